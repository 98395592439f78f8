/**
 * Tests `raft backup` on a cluster that is receiving appends, and the commands that read, verify
 * and restore a backup without a cluster.
 */
import { readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { LeaseKind } from "../../src/protocol/leases.ts";
import { expectEqualLogs, parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

const LARGE = "x".repeat(300_000);

describe("raft backup and raft restore", () => {
  it("creates an incremental backup that can be read offline and checked for corruption", async () => {
    const made = await startCluster(3);
    const client = await made.client();
    const directory = join(made.directory, "backup");
    const flow = new BackgroundWriter(client, (at) =>
      at % 10 === 0 ? `${at} ${LARGE}` : `entry ${at};`,
    );
    await until("more than 50 entries are acknowledged", () => flow.acknowledged.size > 50);
    const first = await made.mustRun(["backup", directory]);
    const [, there = "0"] =
      /^Backed up entries 1 to (\d+) \(\S+ MB from node \d in \S+\)\.\n$/.exec(first) ?? [];
    expect(Number(there), first).toBeGreaterThanOrEqual(50);
    await flow.stop();
    const { index } = await client.send("the last");
    const before = readFileSync(join(directory, "0000000001.log"));
    const added = `^Backed up entr(y|ies) ${Number(there) + 1}( to ${index})? .* now contains entries 1 to ${index}\\.\n$`;
    expect(await made.mustRun(["backup", directory])).toMatch(new RegExp(added));
    const names = readdirSync(directory).toSorted();
    expect(names).toEqual(["0000000001.log", "0000000002.log", "cluster-name"]);
    const [rotten = "", last = ""] = names.map((name) => join(directory, name));
    expect(readFileSync(rotten).equals(before)).toBe(true);
    expect(await made.mustRun(["backup", "-q", directory])).toBe("");

    const whole = await made.mustRun(["log", "--raw"]);
    const offline = ["log", "--offline", directory, "--raw"];
    expect(await made.mustRun(offline)).toBe(whole);
    expect(await made.mustRun(["verify", directory])).toMatch(
      /^Backup in .*\n[^]*\nNo corruption found\.\n$/,
    );
    const held = ["log", "--offline", made.dataDirOf(2)];
    await expectFailure(made, held, 8, / is running on this machine/);
    await expectFailure(made, ["backup", made.directory], 8, /contains unrelated files, such as /);
    await expectEqualLogs(made, index);
    await Promise.all(made.nodes.map((node) => node.stop()));
    expect(await made.mustRun([...held, "--raw"])).toBe(whole);
    const end = parseLog(await made.mustRun([...held, "-n", "1", "--json"]));
    expect(end).toMatchObject([{ index, entry: "the last" }]);

    // Flip one bit. An offline read must print the earlier entries, then the corrupt location.
    const bytes = readFileSync(rotten);
    const at = bytes.indexOf("entry 25;");
    bytes[at] = (bytes[at] ?? 0) ^ 1;
    writeFileSync(rotten, bytes);
    const place = /0000000001\.log at byte \d+: entr(?:y|ies \d+ to) (\d+) (?:is|are) corrupt/;
    const verified = await made.run(["verify", directory]);
    expect(verified.code).toBe(7);
    const [, to] = place.exec(verified.stdout) ?? [];
    await expectFailure(
      made,
      ["restore", directory, "--id", "9"],
      7,
      /an intact copy of that file/,
    );
    const cut = await made.run(offline);
    expect(cut).toMatchObject({ code: 7, stderr: expect.stringMatching(place) });
    expect(cut.stderr).toContain("To read any later entries, add --from");
    expect(cut.stdout).toMatch(/\nentry 24;\n$/);
    expect(whole.startsWith(cut.stdout)).toBe(true);
    const behind = [...offline, "--from", String(Number(to) + 1)];
    const rest = await made.mustRun(behind);
    expect(whole.endsWith(rest)).toBe(true);

    truncateSync(last, readFileSync(last).length - 10);
    expect((await made.run(["verify", directory])).stdout).toMatch(/0000000002\.log at byte \d+: /);
    const stderr = expect.stringMatching(/0000000002\.log at byte \d+: the file is truncated/);
    expect(await made.run(behind)).toMatchObject({ code: 7, stdout: rest, stderr });
  });

  it("restores a backup as a new cluster that skips ahead in index and accepts new members", async () => {
    const made = await startCluster(1);
    await made.mustRun(["send", "one", "two"]);
    const directory = join(made.directory, "backup");
    await made.mustRun(["backup", directory]);
    const restore = ["restore", directory, "--id", "2"];
    await expectFailure(made, restore, 8, /two clusters with the same name/);
    await made.node(1).stop();
    // The restore must fail, because the fixture's directory contains unrelated files.
    await expectFailure(made, [...restore, "--data-dir", made.directory], 8, /is not empty/);
    expect(await made.mustRun(restore)).toMatch(
      /^Restored the log up to index \d+\. Node 2 is the only member of the new cluster /,
    );
    await expectFailure(
      made,
      restore,
      8,
      /is not empty\n +Move the directory elsewhere first, or choose another directory with --data-dir/,
    );
    await made.up(2).ready();
    expect(await made.mustRun(["send", "three"])).toMatch(/^1000000002 /);
    await made.up(3).waitForLine(/members add 3/);
    await made.mustRun(["members", "add", "3", "--timeout", "20s"]);
    for (const words of [[], ["--node", "3"]])
      expect(await made.mustRun(["log", "--raw", ...words])).toBe("one\ntwo\nthree\n");
    expect(await made.mustRun(["log", "-n", "2", "--raw"])).toBe("two\nthree\n");
  });

  it("preserves consumer offsets, locks and completed jobs in the backup of a trimmed log", async () => {
    const made = await startCluster(1);
    const client = await made.client();
    const wish = { holderId: "a1".repeat(16), userHost: "ana@lab-07", ttlMs: 600_000 };
    const claim = async (name: string, kind: LeaseKind = "consumer") =>
      (await client.acquire(name, kind, wish)).lease.token;
    const [runs, rests, back] = [await claim("runs"), await claim("rests"), await claim("back")];
    await claim("vip", "lock");
    await client.completeJob("job", await claim("job", "once"), { exit: 0, tookMs: 1 });
    await client.release("rests", rests);
    await client.release("back", back);
    const { index } = await client.send("stays");
    await made.mustRun(["trim", "--before", String(index), "--yes"]);
    await client.saveOffset("runs", runs, index);
    // The backup contains the entry that acquires this lease, but that entry does not record the
    // consumer's offset.
    await claim("back");
    const known = async (by: typeof client) =>
      new Set((await by.leases()).map((row) => ({ ...row, live: null })));
    const before = await known(client);
    const directory = join(made.directory, "backup");
    expect(await made.mustRun(["backup", directory])).toMatch(`entries ${index} to `);
    await made.node(1).stop();
    await made.mustRun(["restore", directory, "--id", "2"]);
    await made.up(2).ready();
    expect(await known(await made.client())).toEqual(before);
  });

  it("prints one JSON object for raft backup --json, on success and on failure", async () => {
    const made = await startCluster(1);
    const client = await made.client();
    const directory = join(made.directory, "backup");
    const backup = async (): Promise<unknown> =>
      JSON.parse(await made.mustRun(["backup", directory, "--json"]));
    const { index } = await client.send("one");
    const common = { cluster: made.cluster, directory, first: 1 };
    expect(await backup()).toMatchObject({ ...common, last: index, addedEntries: index });
    await client.send(["two", "three"]);
    const addedBytes = expect.toSatisfy((bytes: number) => bytes > "twothree".length);
    expect(await backup()).toMatchObject({
      ...common,
      last: index + 2,
      addedEntries: 2,
      addedBytes,
    });
    expect(await backup()).toMatchObject({ last: index + 2, addedEntries: 0, addedBytes: 0 });

    const failed = await made.run(["backup", made.directory, "--json"]);
    expect(failed).toMatchObject({ code: 8, stderr: "" });
    expect(JSON.parse(failed.stdout)).toEqual({
      error: expect.stringContaining("unrelated files"),
    });
  });
});
