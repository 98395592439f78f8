/** Tests that `raft verify` loads the store, and that no command accepts an incomplete backup. */

import { cpSync, mkdirSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { STATE_MACHINES_WARNING } from "../../src/diagnostics/request-failures.ts";
import { encodeCommand } from "../../src/formats/kv/commands.ts";
import { EMPTY_IMPORT, IMPORT_STEP } from "../../src/formats/kv/import.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { startCluster } from "../support/e2e/cluster-fixture.ts";
import { connectProposer } from "../support/etcd/raw-appends.ts";

const [FIRST_FILE, SECOND_FILE] = ["0000000001.log", "0000000002.log"];

async function start() {
  const fixture = await startCluster(1);
  fixture.env["RAFT_TIMEOUT"] = "20s";
  const client = await fixture.client({ timeoutMs: 20_000 });
  return { fixture, client, backup: join(fixture.directory, "backup") };
}

/** Starts a cluster, and backs it up after each of two puts. */
async function startWithTwoRuns() {
  const started = await start();
  for (const key of ["a", "b"]) {
    await started.client.kv.put(key, "x");
    await started.fixture.mustRun(["backup", started.backup]);
  }
  return started;
}

describe("raft verify", () => {
  it("prints the keys, size and revision of the store in a backup and in a stopped node", async () => {
    const { fixture, client, backup } = await start();
    await client.kv.put("gone", "x");
    await client.kv.put("kept", "x".repeat(2_000));
    await client.kv.defragment();
    await client.kv.delete("gone");
    const { revision } = await client.kv.put("later", "x");
    const { dataBytes } = await client.kv.quota();
    await fixture.mustRun(["backup", backup]);
    const running = await fixture.run(["verify", fixture.dataDirOf(1)]);
    expect(running).toMatchObject({
      code: 8,
      stdout: expect.stringContaining("Nothing was checked"),
    });
    await fixture.node(1).stop();

    for (const directory of [backup, fixture.dataDirOf(1)]) {
      expect(await fixture.mustRun(["verify", directory])).toMatch(
        /\nNo corruption found\.\nThe key-value store has 2 keys \(2\.2 kB\) at revision 5\.\n$/,
      );
      expect(await fixture.mustRun(["verify", "-q", directory])).toBe("");
      expect(JSON.parse(await fixture.mustRun(["verify", directory, "--json"]))).toMatchObject({
        ok: true,
        directories: [{ store: { keys: 2, dataBytes, revision }, problems: [] }],
      });
    }
  });

  it("fails for a directory without a backup", async () => {
    const { fixture, backup } = await start();
    mkdirSync(backup);
    await expectFailure(fixture, ["verify", "-q", backup], 2, /no node data or backup/);
  });

  it("fails for a later directory even if the reader has closed the pipe", async () => {
    const { fixture, backup } = await startWithTwoRuns();
    const parent = join(fixture.directory, "copies");
    for (const name of ["a", "b", "c"]) cpSync(backup, join(parent, name), { recursive: true });
    truncateSync(join(parent, "c", SECOND_FILE), 100);
    // The process substitution has exited before the command starts.
    const wrapper = ["bash", "-c", 'exec > >(true); wait $!; exec "$@"', "bash"];
    expect((await fixture.run(["verify", parent], { wrapper })).code).toBe(7);
    const { stdout } = await fixture.run(["verify", "-q", parent]);
    expect(stdout.match(/^Backup in .*/gm)).toEqual([`Backup in ${join(parent, "c")}`]);
  });
});

describe("an incomplete backup", () => {
  it.each([
    { lacks: "its oldest file", file: FIRST_FILE, reason: /key-value store is incomplete/ },
    { lacks: "its newest file", file: SECOND_FILE, reason: /backup lacks its newest files/ },
    { lacks: "its manifest", file: "manifest.json", reason: /its first run has not finished/ },
  ])("fails raft verify and raft restore if it lacks $lacks", async ({ file, reason }) => {
    const { fixture, backup } = await startWithTwoRuns();
    rmSync(join(backup, file));
    const verified = await fixture.run(["verify", "-q", backup]);
    expect(verified).toMatchObject({ code: 7, stdout: expect.stringMatching(reason) });
    const json = await fixture.run(["verify", "--json", backup]);
    expect(json.code).toBe(7);
    expect(JSON.parse(json.stdout)).toMatchObject({
      ok: false,
      directories: [{ ok: false, problems: [expect.stringMatching(reason)] }],
    });
    const restore = ["restore", backup, "--id", "2", "--cluster", "second"];
    const refusal = await expectFailure(fixture, restore, 8, reason);
    // The messages may speak of the user's state machines, but must not call the store one.
    const messages = `${verified.stdout}${refusal}`.replaceAll(STATE_MACHINES_WARNING, "");
    expect(messages).not.toMatch(/state.machine|replica/i);
    const forced = await fixture.run([...restore, "--ignore-incomplete"]);
    expect(forced).toMatchObject({ code: 0, stderr: expect.stringMatching(reason) });

    if (file === FIRST_FILE) {
      await expectFailure(fixture, ["backup", "-q", backup], 7, reason);
      await fixture.mustRun(["kv", "defrag"]);
    }
    await fixture.mustRun(["backup", backup]);
    expect(await fixture.mustRun(["verify", backup])).toContain("has 2 keys");
  });

  it("fails raft verify and raft restore if it ends during an import", async () => {
    const { fixture, client, backup } = await start();
    await client.kv.setQuota(100e6);
    const request = { ...EMPTY_IMPORT, id: 1, step: IMPORT_STEP.begin, revision: 9 };
    await connectProposer(client).propose(encodeCommand({ type: "import", request }));
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    const reason = /ends during an import/;
    const stdout = expect.stringMatching(reason);
    expect(await fixture.run(["verify", backup])).toMatchObject({ code: 7, stdout });
    await expectFailure(fixture, ["restore", backup, "--id", "2"], 8, reason);
    await fixture.mustRun(["verify", fixture.dataDirOf(1)]);
  });
});
