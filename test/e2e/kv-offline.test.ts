/** Tests `raft kv get` and `raft kv list` with `--offline`. */

import { rmSync } from "node:fs";
import { join } from "node:path";
import { assert, describe, expect, it, onTestFinished, vi } from "vitest";
import { kvCommand } from "../../src/kv/commands/kv.ts";
import { encodeCommand } from "../../src/formats/kv/commands.ts";
import { Store } from "../../src/kv/store/store.ts";
import { fakeCommandContext, fakeHost } from "../support/cli/fake-command-context.ts";
import { parseLine, runCommand } from "../support/cli/run-command.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";
import { connectProposer } from "../support/etcd/raw-appends.ts";

async function start() {
  const fixture = await startCluster(1);
  fixture.env["RAFT_TIMEOUT"] = "20s";
  const client = await fixture.client({ timeoutMs: 20_000 });
  return { fixture, client, backup: join(fixture.directory, "backup") };
}

/** Returns the arguments of the command that a message suggests. */
function suggestedArgs(message: string): string[] {
  return /^ +\S*raft (kv .*)$/m.exec(message)![1]!.split(" ");
}

describe("raft kv --offline", () => {
  it("prints from a backup and from a stopped node what the cluster has printed", async () => {
    const { fixture, client, backup } = await start();
    await client.kv.put("app/color", "blue");
    await client.kv.defragment();
    await client.kv.put("app/color", "red");
    await client.kv.put("app/logo", Uint8Array.of(0xff, 0x0a));
    await client.kv.put("other", "x");
    const commands = [
      ["get", "app/color"],
      ["get", "app/color", "--revision", "2", "--json"],
      ["get", "app/logo", "--raw"],
      ["get", "app/", "--prefix", "--revision", "3", "--json"],
      ["list"],
      ["list", "none/", "--json"],
      ["list", "--start", "app/d", "--end", "other"],
      ["list", "app/", "--limit", "1", "--json"],
      ["list", "app/", "--keys-only", "--json"],
    ];
    const runAll = (...flags: string[]) =>
      Promise.all(commands.map((args) => fixture.mustRun(["kv", ...args, ...flags])));
    const online = await runAll();
    await fixture.mustRun(["backup", backup]);
    const dataDir = fixture.dataDirOf(1);
    await expectFailure(fixture, ["kv", "list", "--offline", dataDir], 8, /is running/);
    await fixture.node(1).stop();

    expect(await runAll("--offline", backup)).toEqual(online);
    expect(await runAll("--offline", dataDir)).toEqual(online);
    const missing = ["kv", "get", "missing", "--offline", backup];
    await expectFailure(fixture, missing, 9, /^error: the key "missing" does not exist\n$/);
    const put = ["kv", "put", "a", "b", "--offline", backup];
    await expectFailure(fixture, put, 2, /--offline can be used only with 'kv get' or 'kv list'/);
  });

  it("reads and prints a list page by page, also at a compacted revision", async () => {
    const { fixture, client, backup } = await start();
    const keys = Array.from({ length: 30 }, (_, i) => `large/${10 + i}`);
    await Promise.all(keys.map((key) => client.kv.put(key, "x".repeat(100_000))));
    const { revision } = await client.kv.put("small", "x");
    const online = await fixture.mustRun(["kv", "list", "--json"]);
    await client.kv.compact((await client.kv.delete({ prefix: "large/" })).revision);
    await fixture.mustRun(["backup", backup]);

    const args = ["list", "--json", "--offline", backup, "--revision", `${revision}`];
    const line = await parseLine(kvCommand, args);
    assert(line.type === "ok");
    const context = fakeCommandContext(fakeHost(), args, []);
    const writes = vi.spyOn(context.terminal, "writeOutput");
    const reads = vi.spyOn(Store.prototype, "readPage");
    onTestFinished(() => reads.mockRestore());
    expect(await runCommand(kvCommand, line.args, context)).toBe(0);
    const texts = writes.mock.calls.map(([text]) => text);
    expect(texts.join("")).toBe(online);
    expect(Math.max(...texts.map(({ length }) => length))).toBeLessThan(400_000);
    // A single read of all keys would need as much memory again as the store.
    expect(reads.mock.calls.length).toBeGreaterThan(keys.length / 3);
  });

  it("leads to the last value of a deleted key that the store has compacted", async () => {
    const { fixture, client, backup } = await start();
    await client.kv.put("db/password", "secret");
    const deletion = await client.kv.delete("db/password");
    const { revision } = await client.kv.put("later", "x");
    const proposer = connectProposer(client);
    await proposer.propose(encodeCommand({ type: "compact", revision }));
    await fixture.mustRun(["backup", backup]);
    await client.kv.defragment();
    await client.kv.put("last", "y");
    await fixture.mustRun(["backup", backup]);
    const get = ["kv", "get", "db/password"];
    await expectFailure(fixture, [...get, "--revision", "2"], 8, /compacted[^]*--offline DIR/);

    const offline = [...get, "--offline", backup];
    const hint = /It was deleted at revision 3, on \d+ \w+ \d\d:\d\d\./;
    const notFound = await expectFailure(fixture, offline, 9, hint);
    expect(await fixture.mustRun(suggestedArgs(notFound))).toBe("secret\n");
    const rawNotFound = await expectFailure(fixture, [...offline, "--raw"], 9, "was deleted");
    expect(suggestedArgs(rawNotFound)).toContain("--raw");
    expect(JSON.parse((await fixture.run([...offline, "--json"])).stdout)).toMatchObject({
      code: "KEY_NOT_FOUND",
      deleted: { revision: deletion.revision, timeMs: expect.any(Number) },
    });
    const list = await fixture.run(["kv", "list", "db/", "--offline", backup]);
    expect(list).toMatchObject({ code: 0, stdout: "" });
    expect(await fixture.mustRun(suggestedArgs(list.stderr))).toBe("db/password\tsecret\n");

    const future = [...offline, "--revision", "6"];
    await expectFailure(fixture, future, 8, /holds only revisions 1 to 5\n.* a newer backup/);
    rmSync(join(backup, "0000000001.log"));
    const compacted = await fixture.run([...offline, "--revision", "2", "--json"]);
    expect(compacted.code).toBe(8);
    expect(JSON.parse(compacted.stdout)).toMatchObject({
      code: "COMPACTED",
      heldRevisions: [{ from: 4, to: 5 }],
    });
  });

  it("leads to the last value of a key that was deleted between two stretches", async () => {
    const { fixture, client, backup } = await start();
    await client.kv.put("db/password", "secret");
    await fixture.mustRun(["backup", backup]);
    await client.kv.delete("db/password");
    const { revision } = await client.kv.put("later", "x");
    const proposer = connectProposer(client);
    await proposer.propose(encodeCommand({ type: "compact", revision }));
    await client.kv.defragment();
    const { snapshotIndex } = JSON.parse(await fixture.mustRun(["status", "--json"])).storeLog;
    await fixture.mustRun(["trim", "--before", String(snapshotIndex), "--yes"]);
    await fixture.mustRun(["backup", backup]);

    const get = ["kv", "get", "db/password", "--offline", backup];
    const notFound = await expectFailure(fixture, get, 9, "It still existed at revision 2,");
    expect(await fixture.mustRun(suggestedArgs(notFound))).toBe("secret\n");
    const list = await fixture.run(["kv", "list", "db/", "--offline", backup]);
    expect(await fixture.mustRun(suggestedArgs(list.stderr))).toBe("db/password\tsecret\n");
  });

  it("distinguishes a log without a store, with a deleted store and with an incomplete one", async () => {
    const { fixture, client, backup } = await start();
    const list = ["kv", "list", "--offline", backup];
    await fixture.mustRun(["backup", backup]);
    expect(await fixture.run(list)).toMatchObject({ code: 0, stdout: "", stderr: "" });
    await expectFailure(fixture, [...list, "--revision", "2"], 8, /holds only revision 1/);

    await client.kv.put("color", "blue");
    await fixture.mustRun(["backup", backup]);
    await client.kv.put("color", "red");
    await fixture.mustRun(["backup", backup]);
    await fixture.mustRun(["kv", "clear", "--yes"]);
    await fixture.mustRun(["backup", backup]);
    expect(await fixture.mustRun(list)).toBe("");
    expect(await fixture.mustRun([...list, "--revision", "3"])).toBe("color\tred\n");

    rmSync(join(backup, "0000000004.log"));
    const stderr = expect.stringMatching(/^warning: the backup lacks its newest files/);
    expect(await fixture.run(list)).toMatchObject({ code: 0, stdout: "color\tred\n", stderr });
    for (const name of ["0000000001.log", "0000000002.log"]) rmSync(join(backup, name));
    for (const args of [list, [...list, "--revision", "3"]])
      await expectFailure(fixture, args, 7, /the key-value store is incomplete/);
  });
});
