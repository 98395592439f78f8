/** Tests that commands and the library never use a neighbor's cluster in place of the user's. */

import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { expectFailure } from "../support/e2e/assertions.ts";
import { createLan, type LanHost, noLanReason } from "../support/e2e/lan-fixture.ts";

const LIBRARY = JSON.stringify(fileURLToPath(new URL("../../src/index.ts", import.meta.url)));
const PROGRAM = `
  const client = await (await import(${LIBRARY})).RaftClient.connect();
  await client.send("library", { timeoutMs: 2_000 }).catch((error) => console.log(error.message));
  await client.close();`;

/** Creates three machines on which no cluster name is set. */
function createLab(): [LanHost, LanHost, LanHost] {
  const machines = createLan(3);
  for (const machine of machines)
    Object.assign(machine.env, { RAFT_CLUSTER: "", RAFT_TIMEOUT: "20s" });
  return machines as [LanHost, LanHost, LanHost];
}

describe.skipIf(noLanReason !== null)("a machine whose node is down", () => {
  it.each([
    ["group2", []],
    ["raft", ["--data-dir", "../far/away"]],
  ])('keeps addressing its cluster "%s" (options: %j)', async (name, flags) => {
    const [mine, neighbor] = createLab();
    await mine.up(1, "--size", "1", "--cluster", name, ...flags).ready();
    await mine.node(1).kill();
    await neighbor.bootstrap(1);
    const unreachable = new RegExp(`cannot reach cluster "${name}"`);

    const commands = [
      "send x",
      "kv put a b",
      "log",
      "lock",
      "stop 1",
      "members add 2",
      "trim --before 2 --yes",
    ];
    await Promise.all(
      commands.map((command) =>
        expectFailure(mine, [...command.split(" "), "--timeout", "2s"], 3, unreachable),
      ),
    );
    const gateway = mine.start(["http", "8080"]);
    expect(await mine.mustRun(["-e", PROGRAM], { program: process.execPath })).toMatch(unreachable);
    await gateway.waitForLine(unreachable);
    expect(await neighbor.mustRun(["log", "--raw"])).toBe("");
  });

  it("ignores another user's gateway, although its cluster has the same name", async () => {
    const [mine, neighbor] = createLab();
    await mine.bootstrap(1);
    await mine.node(1).kill();
    await neighbor.bootstrap(1);
    const env = { XDG_STATE_HOME: join(mine.directory, "other-user") };
    await mine.start(["http", "8080"], { env }).waitForLine(/http\.listening/);
    await expectFailure(
      mine,
      ["kv", "put", "a", "b", "--timeout", "5s"],
      3,
      "is running, but it was ignored",
    );
    expect((await neighbor.run(["kv", "get", "a"])).code).toBe(9);
  });

  it("writes to its restored cluster, although a neighbor has the same name", async () => {
    const [mine, partner, neighbor] = createLab();
    const backup = join(mine.directory, "backup");
    await mine.bootstrap(1);
    await mine.mustRun(["backup", backup]);
    await mine.node(1).stop();
    await partner.mustRun(["restore", backup, "--id", "2"]);
    await neighbor.up(3, "--voters", "3").ready();
    await partner.up(2).ready();
    await mine.mustRun(["send", "ours"]);
    expect(await partner.mustRun(["log", "--raw"])).toBe("ours\n");
    expect(await neighbor.mustRun(["log", "--raw"])).toBe("");
  });

  it("explains both ways past leftover data", async () => {
    const [mine, other] = createLab();
    await mine.bootstrap(1);
    await mine.node(1).stop();
    await other.bootstrap(1);
    const message = await expectFailure(
      mine,
      ["send", "x", "--timeout", "5s"],
      3,
      "is running, but it was ignored",
    );
    const env = { RAFT_CLUSTER_ID: /RAFT_CLUSTER_ID=(\S+)/.exec(message)![1]! };
    await mine.mustRun(["send", "by ID"], { env });
    await mine.mustRun(["wipe", "1", "--yes"]);
    await mine.mustRun(["send", "after the wipe"]);
    expect(await other.mustRun(["log", "--raw"])).toBe("by ID\nafter the wipe\n");
  });
});
