/**
 * Checks that the log never ignores a disk error. A failed write or sync stops the log. On a full
 * disk, the log continues by itself once there is free space.
 */

import { describe, expect, it, vi } from "vitest";
import { type DiskError, DiskFailure } from "../../../../src/base/os/disk.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import { FakeDisk } from "../../../support/storage/fake-disk.ts";
import {
  appendAndFlush,
  appendText,
  contentsOf,
  createLogFixture,
  createTestStorage,
  corruptRecord,
  startFlush,
  readWithSeek,
  openTestStorage,
  oversizedSegments,
  readTexts,
} from "../../../support/storage/log-fixture.ts";

const ENTRIES = 40;
/** The simulated time per loop iteration. It exceeds the retry delay for a full disk. */
const ITERATION_MS = 1_100;
/** The distance between the operations at which a fault is injected in successive runs. */
const STRIDE = 3;
/** The number of loop iterations for which the disk stays full. */
const DISK_FULL_ITERATIONS = 8;

/** Runs a fixed workload on a log, and collects the disk errors that the log reports. */
class WorkloadFixture {
  readonly disk: FakeDisk;
  /** The messages of the errors that the log reported or threw. */
  readonly errors: string[] = [];
  private readonly entryBytes: number;
  private readonly tasks: (() => void)[] = [];
  private nowMs = 0;

  constructor(entryBytes = 1_000) {
    this.entryBytes = entryBytes;
    this.disk = new FakeDisk({ schedule: (run) => this.tasks.push(run) });
    createTestStorage(this.disk);
  }

  /**
   * Writes several segments, reads, truncates, and repairs a corrupt record.
   *
   * @param fullAt - The entry at which the disk becomes full for a while. If it is given, one write
   *   of the repair also finds the disk full.
   * @returns The log, or null if the workload threw.
   */
  run(fullAt = Infinity): DiskLog | null {
    try {
      const onFatal = ({ message }: DiskError): void => void this.errors.push(message);
      const { log, hardStateFile } = openTestStorage(this.disk, undefined, { onFatal });
      let oldRecord: Uint8Array = new Uint8Array(0);
      for (let index = 1; index <= ENTRIES && this.errors.length === 0; index++) {
        const record = appendText(log, 1, ["x".repeat(this.entryBytes)]);
        if (index === 5) oldRecord = record;
        if (index === 30) log.truncate(30);
        if (index === fullAt) this.disk.capacityBytes = this.disk.usedBytes();
        if (index === fullAt + DISK_FULL_ITERATIONS) this.disk.capacityBytes = Infinity;
        hardStateFile.write({ term: index, votedFor: null }, () => {});
        this.iterate(log);
        log.read(1 + (index >> 1), 1);
      }
      this.disk.capacityBytes = Infinity;
      for (let i = 0; i < 5; i++) this.iterate(log);
      this.disk.withoutFaults(() => corruptRecord(this.disk, oldRecord));
      readWithSeek(log, 5);
      if (fullAt < Infinity) this.failOnce("write", ".log", this.disk.diskFullCode);
      for (let i = 0; i < 20 && this.errors.length === 0; i++) {
        log.repair.handleData(oldRecord, () => {});
        this.iterate(log);
      }
      return log;
    } catch (thrown) {
      this.errors.push(String(thrown));
      return null;
    }
  }

  failOnce(
    operation: FakeDisk["faults"][number]["operation"],
    path: string,
    code: string,
    after = 0,
  ): void {
    this.disk.faults.push({ operation, path, code, after });
  }

  private iterate(log: DiskLog): void {
    startFlush(log);
    this.runAllTasks();
    log.tick((this.nowMs += ITERATION_MS));
    this.runAllTasks();
    log.releaseReadBuffers();
    this.disk.withoutFaults(() => expect(oversizedSegments(this.disk)).toEqual([]));
  }

  private runAllTasks(): void {
    while (this.tasks.length > 0) this.tasks.shift()?.();
  }
}

describe("DiskLog with disk errors", () => {
  it.each(["write", "sync", "syncDirectory"] as const)(
    "stops with a fatal error if a disk operation fails at any point (operation: %s)",
    (operation) => {
      for (let after = 0; ; after += STRIDE) {
        const fixture = new WorkloadFixture();
        fixture.failOnce(operation, "", "EIO", after);
        fixture.run();
        const hasFailed = fixture.disk.faults.length === 0;
        expect(fixture.errors.join(), `after ${after}`).toMatch(hasFailed ? /EIO/ : /^$/);
        if (!hasFailed) return;
      }
    },
  );

  it("writes no sync marker after the preallocation has failed in the same tick", async () => {
    const errors: string[] = [];
    let hasSpace = false;
    const { disk, log } = createLogFixture(undefined, {
      onFatal: ({ code }) => void errors.push(code),
      canAllocate: () => hasSpace,
    });
    log.tick(0);
    await appendAndFlush(log, 1, ["a"]);
    const before = contentsOf(disk, log.activeSegmentName);
    hasSpace = true;
    vi.spyOn(disk, "open").mockImplementationOnce((name) => {
      throw new DiskFailure("EIO", name, "open failed");
    });
    log.tick(ITERATION_MS);
    expect(errors).toEqual(["EIO"]);
    expect(contentsOf(disk, log.activeSegmentName).equals(before)).toBe(true);
  });

  it("never loses entries silently if a disk read fails", () => {
    for (let after = 0; ; after++) {
      const fixture = new WorkloadFixture();
      fixture.failOnce("read", "", "EIO", after);
      const log = fixture.run();
      if (fixture.disk.faults.length > 0) return;
      if (fixture.errors.length > 0) expect(fixture.errors.join(), `after ${after}`).toMatch(/EIO/);
      else expect(log === null ? [] : readTexts(log)).toHaveLength(ENTRIES - 1);
    }
  });

  it.each(["ENOSPC", "EDQUOT"])(
    "continues without an error if the disk is temporarily full at any point (error code: %s)",
    (code) => {
      for (let fullAt = 1; fullAt <= ENTRIES; fullAt++) {
        const fixture = new WorkloadFixture(1_000 + 7 * fullAt);
        fixture.disk.diskFullCode = code;
        const log = fixture.run(fullAt);
        expect(fixture.errors, `full at ${fullAt}`).toEqual([]);
        expect([log?.acceptsEntries, log?.unflushedBytes, log?.repair.corruptRanges]).toEqual([
          true,
          0,
          [],
        ]);
        expect(log === null ? [] : readTexts(log)).toHaveLength(ENTRIES - 1);
      }
    },
  );
});
