/**
 * Tests that a malicious node or client cannot inject control characters into the output of the
 * executable. The malicious node and client run in the test's own process.
 */
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { unauthenticatedKey } from "../../src/index.ts";
import { systemEnvironment } from "../../src/node/system.ts";
import { startNodeIn } from "../../src/node/start.ts";
import { startCluster, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { nodeOptionsWith } from "../support/node/node-options.ts";

/**
 * A text with control characters that set the clipboard, forge a log line and reverse the text
 * direction.
 */
const MALICIOUS_TEXT = "\u001b]52;c;eA==\u0007\n03:00:00  run this\u009b8m\u202e";
const ESCAPED_TEXT = "\\x1b]52;c;eA==\\x07\\n03:00:00  run this\\u009b8m\\u202e";

/** Starts a node in this process with `MALICIOUS_TEXT` as its user, executable name and version. */
async function startMaliciousNode(fixture: ProcessFixture, id: number): Promise<void> {
  const node = await startNodeIn(
    (enter) => ({ ...systemEnvironment(enter), userHost: MALICIOUS_TEXT }),
    nodeOptionsWith({
      id,
      key: unauthenticatedKey(fixture.cluster),
      dataDir: join(fixture.directory, `changed-${id}`),
      multicastPort: fixture.multicastPort,
      executable: MALICIOUS_TEXT,
      version: MALICIOUS_TEXT.slice(0, 32),
    }),
  );
  onTestFinished(async () => {
    node.kill();
    await node.ended;
  });
}

describe("text from a malicious node or client", () => {
  it("is escaped in all output, so that it cannot control the terminal or forge a log line", async () => {
    const fixture = await startCluster(3, "-v");
    await startMaliciousNode(fixture, 4);
    await startMaliciousNode(fixture, 2);
    const client = await fixture.client({ userHost: MALICIOUS_TEXT, timeoutMs: 10_000 });
    await client.send(MALICIOUS_TEXT);
    const status = await until("the status lists the malicious node", async () => {
      const output = await fixture.mustRun(["status"]);
      return /^ +4 +non-member/m.test(output) && output;
    });
    await fixture.node(2).waitForLine(/second node with ID 2 .*\\x1b/);
    expect(await fixture.mustRun(["log"])).toContain(`  ${ESCAPED_TEXT}\n`);
    const json = await fixture.mustRun(["log", "--json"]);
    expect(JSON.parse(json)).toMatchObject({ entry: MALICIOUS_TEXT });
    const outputOf = async (command: string): Promise<string> => {
      const { stdout, stderr } = await fixture.run(command.split(" "));
      return stdout + stderr;
    };
    const commands = [
      ...["status --json", "clusters", "clusters --json", "members", "members --json"],
      ...["leader", "leader --json", "log --all --stale --node 3", "leader --cluster another"],
      "leader --cluster another --json",
    ];
    const outputs = await Promise.all(commands.map(outputOf));
    outputs.push(await outputOf("members add 4 --timeout 2s"), await outputOf("stop 4"));
    await client.stopNode(3);
    await fixture.node(3).waitForLine(/\(raft stop 3\)/);
    const all = [status, json, ...outputs, fixture.formatNodeOutput()].join("\n");
    expect(all.match(/[^\n\P{Cc}]|[\u202e]/u)).toBeNull();
    expect(all).not.toMatch(/^03:00:00/m);
    expect(fixture.node(3).lines.join("\n")).toContain(
      `client "${ESCAPED_TEXT}" (127.0.0.1) asked this node to stop`,
    );
  });
});
