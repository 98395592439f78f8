/**
 * Tests `raft verify` on a running node. The check skips the active segment, and tolerates files
 * that are replaced or deleted while it runs.
 */

import { describe, expect, it } from "vitest";
import type { Disk } from "../../../../src/base/os/disk.ts";
import { IDENTITY_FILE } from "../../../../src/storage/directory/files.ts";
import { writeIdentity } from "../../../../src/storage/directory/identity.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { type DirectoryReport, verifyDisk } from "../../../../src/storage/offline/verify.ts";
import type { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  withFileOverrides,
  appendText,
  createMemberLogFixture,
  contentsOf,
  corruptRecord,
  flushAll,
  drainMicrotasks,
  SMALL_LIMITS,
  appendAndFlush,
} from "../../../support/storage/log-fixture.ts";

const verifyRunning = (disk: Disk): DirectoryReport => verifyDisk(disk, SMALL_LIMITS, true);

interface RunningNode {
  readonly disk: FakeDisk;
  readonly log: DiskLog;
  /** A record in the second segment. */
  readonly old: Uint8Array;
  /** The last record of the log. */
  readonly last: Uint8Array;
}

/** Returns an open log with three full segments and part of a fourth. */
async function createRunningNode(): Promise<RunningNode> {
  const { disk, log } = createMemberLogFixture();
  const records: Uint8Array[] = [];
  while (usedSegments(disk).length < 4) {
    records.push(appendText(log, 1, [`entry ${log.lastIndex} `.padEnd(1_000, ".")]).slice());
    await flushAll(log);
  }
  const second = contentsOf(disk, usedSegments(disk)[1] ?? "");
  const old = records.find((record) => second.includes(record));
  const last = records.at(-1);
  if (old === undefined || last === undefined) throw new Error("expected records in four segments");
  return { disk, log, old, last };
}

/** Returns the names of the segments that contain data, which excludes the preallocated one. */
function usedSegments(disk: FakeDisk): readonly string[] {
  return disk
    .list()
    .filter((name) => name.endsWith(".log") && contentsOf(disk, name).some((byte) => byte !== 0));
}

/** Returns the state that the report assigns to each of the files in `names`. */
function statesOf({ files }: DirectoryReport, names: readonly string[]): readonly string[] {
  return files.filter(({ file }) => names.includes(file)).map(({ state }) => state);
}

describe("verifyDisk on a running node", () => {
  it("checks every segment except the active one", async () => {
    const { disk, log, last } = await createRunningNode();
    const report = verifyRunning(disk);
    expect(report.ok).toBe(true);
    expect(statesOf(report, usedSegments(disk))).toEqual(["intact", "intact", "intact", "in use"]);
    const sum = report.files.reduce((entries, file) => entries + file.entries, 0);
    expect(sum).toBeGreaterThan(0);
    expect(sum).toBeLessThan(log.lastIndex);
    // The active segment is not checked, because the node is still writing to it.
    corruptRecord(disk, last);
    expect(verifyRunning(disk).ok).toBe(true);
    log.close();
  });

  it("reports a corrupt record in a closed segment", async () => {
    const { disk, log, old } = await createRunningNode();
    corruptRecord(disk, old);
    const report = verifyRunning(disk);
    expect(report.ok).toBe(false);
    expect(statesOf(report, usedSegments(disk))).toEqual(["intact", "corrupt", "intact", "in use"]);
    log.close();
  });

  it("reports an all-zero segment as corrupt, except for the preallocated last segment", async () => {
    const { disk, log } = await createRunningNode();
    for (let step = 0; step < 20; step++) await drainMicrotasks();
    const [first = "", , , newest = ""] = usedSegments(disk);
    const names = usedSegments(disk);
    for (const [name, expected] of [
      [first, ["corrupt", "intact", "intact", "in use"]],
      [newest, ["corrupt", "intact", "in use", "corrupt"]],
    ] as const) {
      disk.overwrite(name, 0, new Uint8Array(65_536));
      const report = verifyRunning(disk);
      expect(report.ok).toBe(false);
      expect(statesOf(report, names)).toEqual(expected);
      expect(report.files.find(({ file }) => file === name)?.reason).toBe(
        "the file contains only zeros",
      );
    }
    log.close();
  });

  it("reports a corrupt identity file, which would prevent a restart", async () => {
    const { disk, log } = await createRunningNode();
    disk.flipBit(IDENTITY_FILE, 200);
    const report = verifyRunning(disk);
    expect(report).toMatchObject({ ok: false, problem: "unreadable" });
    expect(statesOf(report, [IDENTITY_FILE])).toEqual(["corrupt"]);
    log.close();
  });

  it("still succeeds if the node rewrites its identity file during the check", async () => {
    const { disk, log } = await createRunningNode();
    const baseline = verifyRunning(disk);
    let replacementsLeft = 1;
    const view = withFileOverrides(disk, ({ path }) => {
      if (path === IDENTITY_FILE && baseline.identity !== null && replacementsLeft-- > 0)
        writeIdentity(disk, baseline.identity);
      return {};
    });
    expect(verifyRunning(view)).toEqual(baseline);
    expect(replacementsLeft).toBeLessThan(1);
    log.close();
  });

  it("retries if the node truncates its log and deletes a segment during the check", async () => {
    const { disk, log } = await createRunningNode();
    const before = disk.list();
    log.truncate(2);
    await appendAndFlush(log, 2, ["another"], { sequence: 2 });
    await drainMicrotasks();
    expect(before.filter((name) => !disk.exists(name))).not.toEqual([]);
    const lists = [before];
    const view = Object.create(disk, {
      list: { value: () => lists.shift() ?? disk.list() },
    }) as Disk;
    const report = verifyRunning(view);
    expect(lists).toEqual([]);
    expect(report.ok).toBe(true);
    expect(statesOf(report, usedSegments(disk)).at(-1)).toBe("in use");
    log.close();
  });

  it("fails with the file's name if a listed file is still missing after all retries", async () => {
    const { disk, log } = await createRunningNode();
    const listed = [...disk.list(), "0000009999.log"];
    const view = Object.create(disk, { list: { value: () => listed } }) as Disk;
    expect(() => verifyRunning(view)).toThrow(/\.log: no such file/);
    log.close();
  });
});
