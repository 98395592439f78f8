/** Tests nodes whose disk is full, small or read-only. */
import { spawnSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { acquireLock, lockHolder } from "../../src/storage/directory/lock.ts";
import { preparingName } from "../../src/storage/log/file-names.ts";
import { expectFailure } from "../support/e2e/assertions.ts";
import { until, createFixture } from "../support/e2e/cluster-fixture.ts";
import { canMountTmpfs, fillDisk, mountSmallDisk } from "../support/e2e/small-disk.ts";
import { canTrace } from "../support/e2e/strace.ts";
import { freePorts } from "../bench/free-ports.ts";
import { startEtcdCluster } from "../support/etcd/etcd-fixture.ts";

const canMount = canMountTmpfs();
if (!canMount) console.warn("skipped: a full disk (tmpfs cannot be mounted here)");
if (!canTrace) console.warn("skipped: a disk quota (needs root and strace)");

/**
 * Creates a fixture with a small tmpfs disk. Returns the fixture, the mount point, and the flag
 * that puts a data directory on that disk.
 */
function createSmallDisk(mebibytes: number, option?: string) {
  const fixture = createFixture();
  const disk = mountSmallDisk(fixture, mebibytes, option);
  return { fixture, disk, dataDirFlag: ["--data-dir", join(disk, "1")] };
}

/** Waits for the empty file that the node writes in advance, and needs for a start or a trim. */
async function waitForSpareSegment(disk: string): Promise<void> {
  await until("a spare segment", () => {
    const newest = readdirSync(join(disk, "1"))
      .filter((name) => name.endsWith(".log"))
      .toSorted()
      .at(-1)!;
    return readFileSync(join(disk, "1", newest)).every((byte) => byte === 0);
  });
}

describe.skipIf(!canMount)("raft up on an unusable disk", () => {
  it.each([
    ["is full", "nr_inodes=0", "the disk is full (ENOSPC)\n  Free some space on that disk."],
    [
      "has no free inodes",
      "nr_inodes=2",
      "the disk has no free inodes (ENOSPC)\n  Delete some unrelated files from that disk.",
    ],
  ])(
    "fails with a clear error, in the foreground and in the background (the disk %s)",
    async (_condition, option, reason) => {
      const { fixture, disk, dataDirFlag } = createSmallDisk(1, option);
      if (option === "nr_inodes=0") fillDisk(disk);
      else writeFileSync(join(disk, "filling"), "");
      for (const flags of [[], ["-d"]])
        expect(
          await expectFailure(fixture, ["up", "--id", "1", ...dataDirFlag, ...flags], 8, reason),
        ).toBe(`error: cannot use the data directory ${disk}/1: ${reason}\n`);
    },
  );

  it("suggests a working command to remount a read-only disk", async () => {
    const { fixture, disk, dataDirFlag } = createSmallDisk(100);
    await fixture.bootstrap(1, ...dataDirFlag);
    await fixture.node(1).stop();
    spawnSync("mount", ["-o", "remount,ro", disk]);
    // The command must name the mount point, even if a link leads to a directory below it.
    const link = join(fixture.directory, "link");
    symlinkSync(join(disk, "1"), link);
    const stderr = await expectFailure(
      fixture,
      ["up", "--id", "1", "--data-dir", link],
      8,
      /read-only \(EROFS\)/,
    );
    expect(await fixture.mustRun(["verify", join(disk, "1")])).toMatch(
      /\nNo corruption found\.\n$/,
    );
    const [, remountCommand = "false"] = /^ +sudo (mount .*)$/m.exec(stderr) ?? [];
    expect(spawnSync("sh", ["-c", remountCommand]).status, stderr).toBe(0);
    await fixture.restart(1).ready();
  });
});

describe.skipIf(!canMount)("a full disk", () => {
  it("lets a member and its servers start after a shutdown or a crash", async () => {
    const { fixture, disk, dataDirFlag } = createSmallDisk(100);
    Object.assign(fixture.env, { RAFT_TIMEOUT: "20s", XDG_STATE_HOME: disk, TMPDIR: disk });
    const [port] = await freePorts(1);
    const { server } = await startEtcdCluster(fixture, 1, ...dataDirFlag, "--http", String(port));
    await fixture.mustRun(["kv", "put", "a", "kept"]);
    await waitForSpareSegment(disk);
    for (const end of ["stop", "kill"] as const) {
      await fixture.node(1)[end]();
      fillDisk(disk);
      await fixture.restart(1).ready();
      await server(1).ready();
      await fixture.node(1).waitForLine(/http\.listening/);
      expect(await fixture.mustRun(["kv", "get", "a"])).toContain("kept");
    }
    rmSync(join(disk, "filling"));
    await fixture.runUntil(["send", "there is space again"], 0);
    await until(
      "the node has written its files",
      () => lockHolder(join(disk, "1"))?.holder?.pid === fixture.node(1).pid,
    );
    await fixture.node(1).stop();
    fillDisk(disk);
    await fixture.mustRun(["up", "--id", "1", "-d", ...dataDirFlag]);
    try {
      expect(await fixture.mustRun(["log"])).toContain("there is space again");
    } finally {
      await fixture.mustRun(["stop", "1"]);
    }
  });

  it("keeps a copied node from starting, but lets the user read its log and wipe it", async () => {
    const { fixture, disk, dataDirFlag } = createSmallDisk(100);
    await fixture.bootstrap(1);
    await fixture.mustRun(["send", "kept"]);
    await fixture.node(1).stop();
    // A copy must store its new incarnation before it runs.
    cpSync(fixture.dataDirOf(1), join(disk, "1"), { recursive: true });
    fillDisk(disk);
    const stderr = await expectFailure(
      fixture,
      ["up", "--id", "1", ...dataDirFlag],
      8,
      /Do not delete any files/,
    );
    const [, readCommand = ""] = / (log --offline .*)/.exec(stderr) ?? [];
    expect(await fixture.mustRun(readCommand.split(" "))).toMatch(/ kept\n$/);
    await fixture.mustRun(["wipe", "--yes", ...dataDirFlag]);
  });

  it("makes raft restore exit with code 4, which means that it is safe to retry", async () => {
    const { fixture, dataDirFlag } = createSmallDisk(1);
    await fixture.bootstrap(1);
    await fixture.mustRun(["send", "-q", "-"], { stdin: `${"x".repeat(1_000_000)}\n`.repeat(2) });
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    await expectFailure(
      fixture,
      ["restore", backup, "--id", "1", ...dataDirFlag],
      4,
      /the disk is full/,
    );
  });

  it("makes raft restore advise pruning a backup that has outgrown it", async () => {
    const { fixture, dataDirFlag } = createSmallDisk(40);
    await fixture.bootstrap(1);
    await fixture.mustRun(["send", "-q", "-"], { stdin: `${"x".repeat(1_000_000)}\n`.repeat(45) });
    const backup = join(fixture.directory, "backup");
    await fixture.mustRun(["backup", backup]);
    await fixture.node(1).stop();
    const restore = ["restore", backup, "--id", "1", ...dataDirFlag];
    const stderr = await expectFailure(
      fixture,
      restore,
      4,
      /prune the backup[^]*raft verify \S+backup$/m,
    );
    expect(stderr).not.toContain("Free some space");
    const [oldest] = readdirSync(backup)
      .filter((name) => name.endsWith(".log"))
      .toSorted();
    rmSync(join(backup, oldest!));
    await fixture.mustRun(["verify", backup]);
    await fixture.mustRun(restore);
  });

  it("does not cause a crashed process to be reported as the current user of a data directory", () => {
    const { disk } = createSmallDisk(1);
    const node = join(disk, "1");
    const holder = { user: "ana", host: "lab-07", address: "", machineBootId: null, sinceMs: 0 };
    const crashed = acquireLock(node, { ...holder, pid: 1 });
    const text = readFileSync(join(node, "lock.holder"));
    if (crashed.ok) crashed.lock.release();
    writeFileSync(join(node, "lock.holder"), text);
    fillDisk(disk);
    const next = acquireLock(node, { ...holder, user: "bob", pid: 2 });
    expect(lockHolder(node)?.holder?.user).not.toBe("ana");
    if (next.ok) next.lock.release();
  });

  it("makes a node reject appends but serve reads, until a retention policy frees space", async () => {
    const { fixture, dataDirFlag } = createSmallDisk(40);
    await fixture.bootstrap(1, ...dataDirFlag);
    const entry = "x".repeat(1_000_000);
    const send = () => fixture.run(["send", "-q", "--timeout", "2s", "-"], { stdin: entry });
    let acknowledged = 0;
    let sent = await send();
    for (; sent.code === 0; sent = await send()) acknowledged += 1;
    expect(sent.code).toBe(4);
    const advice =
      /not appended: .*\n +Node 1 has too little free disk space[^]*permanently deletes the oldest entries.*\n +\S+ retention (\S+) --cluster [\w-]+$/m;
    expect(sent.stderr).toMatch(advice);
    const checked = await fixture.run(["status", "--check"]);
    expect(checked.code).toBe(6);
    expect(checked.stdout).toMatch(
      /cannot accept writes\n.*\n\nNode 1 has too little free disk space/,
    );
    const countEntries = async () =>
      (await fixture.mustRun(["log", "--raw"])).length / (entry.length + 1);
    expect(await countEntries()).toBe(acknowledged);
    const backup = ["backup", "-q", join(fixture.directory, "backup"), "--timeout", "5s"];
    expect(await fixture.run(backup)).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/^warning: the backup is complete, but .* free disk space/m),
    });
    await fixture.mustRun(["retention", advice.exec(sent.stderr)?.[1] ?? "", "--yes"]);
    await until("the node accepts appends again", async () => (await send()).code === 0);
    expect(await countEntries()).toBeLessThan(acknowledged);
    expect(await fixture.node(1).stop()).toBe(0);
  });

  it("triggers a warning that trimming the log will not help if other files use the space", async () => {
    const { fixture, disk, dataDirFlag } = createSmallDisk(40);
    fixture.up(1, ...dataDirFlag);
    for (const id of [2, 3]) fixture.up(id);
    await fixture.ready();
    await fixture.waitUntilHealthy();
    const full = /The log uses .* disk.* is free, and a node needs up to/;
    fillDisk(disk);
    await fixture.node(1).waitForLine(full);
    const checked = await fixture.run(["status", "--check"]);
    expect(checked.code).toBe(6);
    expect(checked.stdout).toMatch(
      /cannot tolerate a failure\n.*\n\nNode 1 has too little free disk space/,
    );
    expect(checked.stdout).toMatch(full);
    expect(checked.stdout).toContain("Deleting old entries would free too little space.");
    await fixture.mustRun(["send", "small"]);
    rmSync(join(disk, "filling"));
    await fixture.waitUntilHealthy();
    await fixture.node(1).waitForLine(/node 1 has enough free disk space again/);
  });
});

describe.skipIf(!canMount)("a cleaned log that a state machine holds on a full disk", () => {
  it("becomes writable by the steps that raft status advises, and keeps the state", async () => {
    const { fixture, dataDirFlag } = createSmallDisk(200);
    await fixture.bootstrap(1, ...dataDirFlag);
    const client = await fixture.client({ timeoutMs: 30_000 });
    const openCounter = () =>
      client.replicate("counter", {
        initial: () => ({ value: 0 }),
        apply: (state, amount: number) => (state.value += amount),
        snapshot: ({ value }) => String(value),
        restore: (text: string) => ({ value: Number(text) }),
      });
    const counter = await openCounter();
    await counter.propose(42);
    counter.close();
    const megabyte = "x".repeat(1e6);
    for (let count = 0; count < 50; count++) await client.send(megabyte);
    const { lastIndex } = await client.retention();
    await until("a cleaning", async () => {
      await client.kv.transaction({ success: [], failure: [{ put: "never", value: megabyte }] });
      await client.kv.defragment();
      return (await client.retention()).cleanedBefore > lastIndex;
    });
    const send = () => fixture.run(["send", "-q", "--timeout", "3s", "-"], { stdin: megabyte });
    const refusal = await until(
      "a full disk",
      async () => {
        const { stderr } = await send();
        return stderr.includes('"counter"') && stderr;
      },
      120_000,
    );
    expect(refusal).toMatch(/Run its program[^]*enlarge the disk[^]*kv delete/);

    (await openCounter()).close();
    await until("the advised trim", async () => {
      const { stdout } = await fixture.run(["status"]);
      if (stdout.includes("kv defrag")) await fixture.mustRun(["kv", "defrag"]);
      const [trim] = /trim --before \d+/.exec(stdout) ?? [];
      if (trim !== undefined) await fixture.mustRun([...trim.split(" "), "--yes"]);
      return trim !== undefined;
    });
    expect(await (await openCounter()).propose(1)).toBe(43);
  });
});

describe.skipIf(!canMount)("the key-value store on a small disk", () => {
  it("survives overwrites, and warns before its keys outgrow the disk", async () => {
    const { fixture, dataDirFlag } = createSmallDisk(100);
    await fixture.bootstrap(1, ...dataDirFlag);
    await fixture.mustRun(["send", "kept"]);
    const { kv } = await fixture.client({ timeoutMs: 20_000 });
    const value = "x".repeat(500_000);
    for (let count = 0; count < 300; count++) await kv.put(`key ${count % 5}`, value);
    expect(await fixture.runUntil(["status", "--check"], 0)).not.toMatch(/outgrowing/);
    expect(await fixture.mustRun(["log"])).toContain("kept");
    for (let count = 0; count < 52; count++) await kv.put(`key ${count}`, value);
    await until("the status warns", async () =>
      (await fixture.run(["status", "-v"])).stdout.includes("store is outgrowing a disk"),
    );
  });
});

describe.skipIf(!canMount)("a store on a full disk", () => {
  it("can be cleared, which lets the policy free the space", async () => {
    const { fixture, disk, dataDirFlag } = createSmallDisk(100);
    await fixture.bootstrap(1, ...dataDirFlag);
    await fixture.mustRun(["retention", "1MB"]);
    const client = await fixture.client({ timeoutMs: 30_000 });
    for (let key = 0; key < 14; key++) await client.kv.put(`${key}`, "x".repeat(1_000_000));
    await until(
      "the policy has trimmed what it can",
      async () => (await client.retention()).firstIndex > 1,
    );
    await waitForSpareSegment(disk);
    fillDisk(disk);
    await until(
      "the node has noticed",
      async () => (await client.status()).nodes[0]?.disk?.freeBytes === 0,
    );
    await fixture.mustRun(["kv", "clear", "--yes"]);
    await until("the log is trimmed", async () => (await client.retention()).bytes < 12e6);
    rmSync(join(disk, "filling"));
    await client.send("there is space again");
  });
});

describe.skipIf(!canMount)("the etcd port of a node with a full disk", () => {
  it("has the alarm NOSPACE until there is space again", async () => {
    const { fixture, disk, dataDirFlag } = createSmallDisk(64);
    const etcd = (await startEtcdCluster(fixture, 1, ...dataDirFlag)).server(1);
    const health = async (query = "") => (await fetch(`${etcd.url}/health${query}`)).text();
    const poll = { timeout: 60_000, interval: 200 };
    expect(await health()).toContain('"true"');
    fillDisk(disk);
    await expect.poll(() => health(), poll).toContain("ALARM NOSPACE");
    await expect.poll(() => health("?exclude=NOSPACE"), poll).toContain('"true"');
    expect((await fixture.run(["status", "--check"])).code).toBe(6);
    rmSync(join(disk, "filling"));
    await expect.poll(() => health(), poll).toContain('"true"');
  });
});

describe.skipIf(!canTrace)("a disk quota", () => {
  it("is named as the likely cause of a refused entry, because much space is free", async () => {
    const fixture = createFixture();
    // Only the writes that prepare later log files fail.
    const files = [3, 4, 5].map(
      (number) => `-P${join(fixture.dataDirOf(1), preparingName(number))}`,
    );
    const fault = "inject=write,pwrite64,pwritev,fallocate:error=EDQUOT";
    const wrapper = ["strace", "-D", "-f", "-o", "/dev/null", ...files, "-e", fault];
    await fixture.start(["up", "--id", "1", "--size", "1"], { wrapper }).ready();
    const stdin = "x".repeat(1_000_000);
    const refusal = await until("an entry is refused", async () => {
      const { stderr } = await fixture.run(["send", "-q", "-"], { stdin });
      return stderr.includes("The log uses") && stderr.replaceAll(/\s+/g, " ");
    });
    expect(refusal).toContain("the likely cause is a disk quota");
    expect(refusal).not.toContain("a node needs");
  });
});
