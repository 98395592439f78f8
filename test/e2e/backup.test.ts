/**
 * Tests `raft backup` on a cluster that is receiving appends, and the commands that read, verify
 * and restore a backup without a cluster.
 */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { expectEqualLogs, parseLog, expectFailure } from "../support/e2e/assertions.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import { createFixture, startCluster, until } from "../support/e2e/cluster-fixture.ts";
import { startHolder } from "../support/e2e/lock-writer.ts";

const LARGE_PAYLOAD = "x".repeat(300_000);

describe("raft backup and raft restore", () => {
  it("creates an incremental backup that can be read offline and checked for corruption", async () => {
    const fixture = await startCluster(3);
    const client = await fixture.client();
    const directory = join(fixture.directory, "backup");
    const writer = new BackgroundWriter(client, (position) =>
      position % 10 === 0 ? `${position} ${LARGE_PAYLOAD}` : `entry ${position};`,
    );
    await until("more than 50 entries are acknowledged", () => writer.acknowledged.size > 50);
    const first = await fixture.mustRun(["backup", directory]);
    const [, lastBackedUp = "0"] =
      /^Backed up entries 1 to (\d+) \(\S+ MB from node \d in \S+\)\.\n$/.exec(first) ?? [];
    expect(Number(lastBackedUp), first).toBeGreaterThanOrEqual(50);
    await writer.stop();
    const { index } = await client.send("the last");
    const before = readFileSync(join(directory, "0000000001.log"));
    const added = `^Backed up entr(y|ies) ${Number(lastBackedUp) + 1}( to ${index})? .* now contains entries 1 to ${index}\\.\n$`;
    expect(await fixture.mustRun(["backup", directory])).toMatch(new RegExp(added));
    const names = readdirSync(directory).toSorted();
    expect(names).toEqual(["0000000001.log", "0000000002.log", "manifest.json"]);
    const [firstSegment = "", lastSegment = ""] = names.map((name) => join(directory, name));
    expect(readFileSync(firstSegment).equals(before)).toBe(true);
    expect(await fixture.mustRun(["backup", "-q", directory])).toBe("");

    const fullLog = await fixture.mustRun(["log", "--raw"]);
    const offline = ["log", "--offline", directory, "--raw"];
    expect(await fixture.mustRun(offline)).toBe(fullLog);
    expect(await fixture.mustRun(["verify", directory])).toMatch(
      /^Backup in .*\n[^]*\nNo corruption found\.\n$/,
    );
    const readDataDir = ["log", "--offline", fixture.dataDirOf(2)];
    await expectFailure(fixture, readDataDir, 8, / is running on this machine/);
    await expectFailure(
      fixture,
      ["backup", fixture.directory],
      8,
      /contains unrelated files, such as /,
    );
    await expectEqualLogs(fixture, index);
    await Promise.all(fixture.nodes.map((node) => node.stop()));
    expect(await fixture.mustRun([...readDataDir, "--raw"])).toBe(fullLog);
    const tail = parseLog(await fixture.mustRun([...readDataDir, "-n", "1", "--json"]));
    expect(tail).toMatchObject([{ index, entry: "the last" }]);

    // Flip one bit. An offline read must print the earlier entries, then the corrupt location.
    const bytes = readFileSync(firstSegment);
    const offset = bytes.indexOf("entry 25;");
    bytes[offset] = (bytes[offset] ?? 0) ^ 1;
    writeFileSync(firstSegment, bytes);
    const location = /0000000001\.log at byte \d+: entr(?:y|ies \d+ to) (\d+) (?:is|are) corrupt/;
    const verified = await fixture.run(["verify", directory]);
    expect(verified.code).toBe(7);
    const [, lastCorrupt] = location.exec(verified.stdout) ?? [];
    await expectFailure(
      fixture,
      ["restore", directory, "--id", "9"],
      7,
      /an intact copy of that file/,
    );
    const partialRead = await fixture.run(offline);
    expect(partialRead).toMatchObject({ code: 7, stderr: expect.stringMatching(location) });
    expect(partialRead.stderr).toContain("To read any later entries, add --from");
    expect(partialRead.stdout).toMatch(/\nentry 24;\n$/);
    expect(fullLog.startsWith(partialRead.stdout)).toBe(true);
    const readAfterCorruption = [...offline, "--from", String(Number(lastCorrupt) + 1)];
    const rest = await fixture.mustRun(readAfterCorruption);
    expect(fullLog.endsWith(rest)).toBe(true);

    truncateSync(lastSegment, readFileSync(lastSegment).length - 10);
    expect((await fixture.run(["verify", directory])).stdout).toMatch(
      /0000000002\.log at byte \d+: /,
    );
    const stderr = expect.stringMatching(/0000000002\.log at byte \d+: the file is truncated/);
    expect(await fixture.run(readAfterCorruption)).toMatchObject({ code: 7, stdout: rest, stderr });
  });

  it("restores a backup as a new cluster that new members can join", async () => {
    const fixture = await startCluster(1);
    await fixture.mustRun(["send", "one", "two"]);
    const directory = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", directory]);
    const restore = ["restore", directory, "--id", "2"];
    await expectFailure(fixture, restore, 8, /two clusters with the same name/);
    await fixture.node(1).stop();
    // The restore must fail, because the fixture's directory contains unrelated files.
    await expectFailure(fixture, [...restore, "--data-dir", fixture.directory], 8, /is not empty/);
    expect(await fixture.mustRun(restore)).toMatch(
      /^Restored the log up to index \d+\. Node 2 is the only member of the new cluster /,
    );
    await expectFailure(
      fixture,
      restore,
      8,
      /is not empty\n +Choose another directory with --data-dir DIR, or save a copy/,
    );
    await fixture.up(2).ready();
    expect(await fixture.mustRun(["send", "three"])).toMatch(/^\d{12,13}002 /);
    await fixture.up(3).waitForLine(/members add 3/);
    await fixture.mustRun(["members", "add", "3", "--timeout", "20s"]);
    for (const flags of [[], ["--node", "3"]])
      expect(await fixture.mustRun(["log", "--raw", ...flags])).toBe("one\ntwo\nthree\n");
    expect(await fixture.mustRun(["log", "-n", "2", "--raw"])).toBe("two\nthree\n");
  });

  it("preserves a lock, which its dead holder then keeps for one TTL", async () => {
    const fixture = await startCluster(1);
    const holder = await startHolder(fixture, "vip", "--ttl", "600s");
    const list = () => fixture.mustRun(["lock", "--json", "--timeout", "20s"]);
    const before = await list();
    const directory = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", directory]);
    await holder.kill();
    await fixture.node(1).stop();
    await fixture.mustRun(["restore", directory, "--id", "2"]);
    await fixture.up(2).ready();
    expect(await list()).toBe(before);
  });

  it("prints one JSON object for raft backup --json, on success and on failure", async () => {
    const fixture = await startCluster(1);
    const client = await fixture.client();
    const directory = join(fixture.directory, "backup");
    const backup = async (): Promise<unknown> =>
      JSON.parse(await fixture.mustRun(["backup", directory, "--json"]));
    const { index } = await client.send("one");
    const common = { cluster: fixture.cluster, directory, first: 1 };
    expect(await backup()).toMatchObject({ ...common, last: index, addedEntries: index });
    await client.send(["two", "three"]);
    const addedBytes = expect.toSatisfy((bytes: number) => bytes > "twothree".length);
    // The second run also copies the entry that reports the first.
    expect(await backup()).toMatchObject({
      ...common,
      last: index + 3,
      addedEntries: 3,
      addedBytes,
    });
    expect(await backup()).toMatchObject({ last: index + 3, addedEntries: 0, addedBytes: 0 });

    const failed = await fixture.run(["backup", fixture.directory, "--json"]);
    expect(failed).toMatchObject({ code: 8, stderr: "" });
    expect(JSON.parse(failed.stdout)).toEqual({
      error: expect.stringContaining("unrelated files"),
    });
  });
});

describe("an interrupted backup", () => {
  it("says that the next run continues", async () => {
    const fixture = createFixture();
    const silentPeer = createSocket("udp4").bind(0, "127.0.0.1");
    onTestFinished(() => void silentPeer.close());
    await once(silentPeer, "listening");
    const peers = ["--peers", `127.0.0.1:${silentPeer.address().port}`, "--timeout", "60s"];
    const backup = fixture.start(["backup", join(fixture.directory, "backup"), ...peers]);
    await once(silentPeer, "message");
    backup.signal("SIGINT");
    await backup.waitForLine(/interrupted\. The next run will continue/);
  });
});
