/**
 * Tests that a malicious node or client cannot inject control characters into the output of the
 * executable. The malicious node and client run in the test's own process.
 */
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { DEFAULT_TIMINGS, unauthenticatedKey } from "../../src/index.ts";
import { systemEnvironment } from "../../src/node/environment.ts";
import { startNodeIn } from "../../src/node/start.ts";
import { startCluster, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";

/**
 * A text with control characters that set the clipboard, forge a log line and reverse the text
 * direction.
 */
const EVIL = "\u001b]52;c;eA==\u0007\n03:00:00  run this\u009b8m\u202e";
const SHOWN = "\\x1b]52;c;eA==\\x07\\n03:00:00  run this\\u009b8m\\u202e";

/** Starts a node in this process with `MALICIOUS_TEXT` as its user, executable name and version. */
async function changedNode(made: ProcessFixture, id: number): Promise<void> {
  const node = await startNodeIn((enter) => ({ ...systemEnvironment(enter), userHost: EVIL }), {
    id,
    key: unauthenticatedKey(made.cluster),
    initialVoters: [1, 2, 3],
    hasExplicitVoters: false,
    dataDir: join(made.directory, `changed-${id}`),
    dataDirArgument: null,
    peers: [],
    listen: null,
    port: null,
    loopbackOnly: true,
    mtuBytes: null,
    timings: DEFAULT_TIMINGS,
    multicastPort: made.multicastPort,
    verbose: false,
    executable: EVIL,
    version: EVIL.slice(0, 32),
    onEvent: () => undefined,
  });
  onTestFinished(async () => {
    node.kill();
    await node.ended;
  });
}

describe("text from a malicious node or client", () => {
  it("is escaped in all output, so that it cannot control the terminal or forge a log line", async () => {
    const made = await startCluster(3, "-v");
    await changedNode(made, 4);
    await changedNode(made, 2);
    const client = await made.client({ userHost: EVIL, timeoutMs: 10_000 });
    await client.send(EVIL);
    const status = await until("the status lists the malicious node", async () => {
      const shown = await made.mustRun(["status"]);
      return /^ +4 +non-member/m.test(shown) && shown;
    });
    await made.node(2).waitForLine(/second node with ID 2 .*\\x1b/);
    expect(await made.mustRun(["log"])).toContain(`  ${SHOWN}\n`);
    const json = await made.mustRun(["log", "--json"]);
    expect(JSON.parse(json)).toMatchObject({ entry: EVIL });
    const ask = async (command: string): Promise<string> => {
      const { stdout, stderr } = await made.run(command.split(" "));
      return stdout + stderr;
    };
    const questions = [
      ...["status --json", "clusters", "clusters --json", "members", "members --json"],
      ...["leader", "leader --json", "log --all --stale --node 3", "leader --cluster another"],
      "leader --cluster another --json",
    ];
    const told = await Promise.all(questions.map(ask));
    told.push(await ask("members add 4 --timeout 2s"), await ask("stop 4"));
    await client.stopNode(3);
    await made.node(3).waitForLine(/\(raft stop 3\)/);
    const all = [status, json, ...told, made.formatNodeOutput()].join("\n");
    expect(all.match(/[^\n\P{Cc}]|[\u202e]/u)).toBeNull();
    expect(all).not.toMatch(/^03:00:00/m);
    expect(made.node(3).lines.join("\n")).toContain(
      `client "${SHOWN}" (127.0.0.1) asked this node to stop`,
    );
  });
});
