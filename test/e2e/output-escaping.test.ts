/**
 * Tests that neither a path nor a malicious node or client can inject control characters into the
 * output of the executable. The malicious node and client run in the test's own process.
 */
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { unauthenticatedKey } from "../../src/index.ts";
import { systemEnvironment } from "../../src/node/system.ts";
import { startNodeIn } from "../../src/node/start.ts";
import {
  createFixture,
  startCluster,
  until,
  type ProcessFixture,
} from "../support/e2e/cluster-fixture.ts";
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

describe.skipIf(process.platform === "win32")("a path with escape sequences", () => {
  const NAME = "é👩\u200d🔬\u001b[31m\ufeff";
  const SHOWN_NAME = "é👩\u200d🔬\\x1b[31m\\ufeff";

  it("is escaped in results, errors and the node's log", async () => {
    const fixture = await startCluster(1);
    const backup = join(fixture.directory, `backup-${NAME}`);
    const data = ["--cluster", "restored", "--data-dir", join(fixture.directory, `data-${NAME}`)];
    await fixture.mustRun(["send", "first"]);
    await fixture.mustRun(["backup", backup]);
    for (const command of [
      ["verify", backup],
      ["lock", "job", "--", `missing-${NAME}`],
      ["restore", backup, "--id", "1", ...data],
      ["wipe", "1", ...data],
      ["up", "--id", "2", "--key-file", join(fixture.directory, NAME)],
    ]) {
      const { stdout, stderr } = await fixture.run(command);
      expect(stdout + stderr, command[0]).toContain(SHOWN_NAME);
      expect(stdout + stderr, command[0]).not.toMatch(/[^\n\P{Cc}]|\ufeff/u);
    }
    const node = fixture.start(["up", "--id", "1", "--size", "1", ...data]);
    await node.waitForLine(/data-é.*\\x1b\[31m\\ufeff/);
  });

  it("cannot add a line to a result", async () => {
    const fixture = await startCluster(1);
    const [backup, data] = ["backup", "data"].map((name) => join(fixture.directory, `${name}\nx`));
    await fixture.mustRun(["backup", backup!]);
    expect(await fixture.mustRun(["verify", backup!])).toContain("backup\\nx");
    const restore = ["restore", backup!, "--id", "1", "--cluster", "restored", "--data-dir", data!];
    expect(await fixture.mustRun(restore)).toMatch(/^The data is in .*data\\nx\.$/m);
  });

  it("stays unchanged in a pipe if it is the result of the command", async () => {
    const fixture = createFixture();
    mkdirSync(join(fixture.directory, NAME));
    const path = join(fixture.directory, NAME, "raft.key");
    expect(await fixture.mustRun(["key", "new", "--key-file", path])).toBe(`${path}\n`);
    expect(existsSync(path)).toBe(true);
  });
});

describe("a byte order mark", () => {
  it("is escaped in a list of keys, but stays in a value and in the name of a lock", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client();
    await client.kv.put("\ufeffkey", "\ufeffvalue");
    expect(await fixture.mustRun(["kv", "list"])).toBe("\\ufeffkey\t\\ufeffvalue\n");
    expect(await fixture.mustRun(["kv", "get", "\ufeffkey"])).toContain("\ufeffvalue");
    await client.withLock("a\ufeff", async () => {
      expect(await client.locks()).toMatchObject([{ name: "a\ufeff" }]);
    });
  });
});

describe.skipIf(process.platform === "win32")("raft's own styles", () => {
  it("are not escaped", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client();
    await client.withLock("job", async () => {
      for (const command of ["status", "members", "clusters", "lock", "help locks"]) {
        const { stdout } = await fixture.run(command.split(" "), {
          env: { FORCE_COLOR: "1", NO_COLOR: "" },
        });
        expect(stdout, command).toContain("\u001b[1m");
        expect(stdout, command).not.toContain("\\x1b[");
      }
    });
  });
});
