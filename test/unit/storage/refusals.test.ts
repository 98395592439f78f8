/**
 * Checks that the log never ignores a disk error. A failed write or sync stops the log. On a full
 * disk, the log continues by itself once there is free space.
 */

import { describe, expect, it } from "vitest";
import type { DiskError } from "../../../src/os/disk.ts";
import type { LogStore } from "../../../src/storage/log/store.ts";
import {
  appendText,
  createTestStore,
  corruptRecord,
  startFlush,
  readWithSeek,
  openTestStore,
  oversizedSegments,
  readTexts,
} from "../../support/storage/log-fixture.ts";
import { FakeDisk } from "../../support/storage/fake-disk.ts";

const ENTRIES = 40;
/** The simulated time per loop iteration. It exceeds the retry delay for a full disk. */
const TURN_MS = 1_100;
/** The distance between the operations at which a fault is injected in successive runs. */
const STRIDE = 3;
/** The number of loop iterations for which the disk stays full. */
const FULL_TURNS = 8;

/** Runs a fixed workload on a log, and collects the disk errors that the log reports. */
class Life {
  readonly disk: FakeDisk;
  /** The messages of the errors that the log reported or threw. */
  readonly errors: string[] = [];
  private readonly entryBytes: number;
  private readonly tasks: (() => void)[] = [];
  private nowMs = 0;

  constructor(entryBytes = 1_000) {
    this.entryBytes = entryBytes;
    this.disk = new FakeDisk({ schedule: (run) => this.tasks.push(run) });
    createTestStore(this.disk);
  }

  /**
   * Writes several segments, reads, truncates, and repairs a corrupt record.
   *
   * @param fullAt - The entry at which the disk becomes full for a while. If it is given, one write
   *   of the repair also finds the disk full.
   * @returns The log, or null if the workload threw.
   */
  play(fullAt = Infinity): LogStore | null {
    try {
      const onFatal = ({ message }: DiskError): void => void this.errors.push(message);
      const { log, hardStateStore } = openTestStore(this.disk, undefined, { onFatal });
      let old: Uint8Array = new Uint8Array(0);
      for (let at = 1; at <= ENTRIES && this.errors.length === 0; at++) {
        const record = appendText(log, 1, ["x".repeat(this.entryBytes)]);
        if (at === 5) old = record;
        if (at === 30) log.truncate(30);
        if (at === fullAt) this.disk.capacityBytes = this.disk.usedBytes();
        if (at === fullAt + FULL_TURNS) this.disk.capacityBytes = Infinity;
        hardStateStore.write({ term: at, votedFor: null }, () => {});
        this.turn(log);
        log.read(1 + (at >> 1), 1);
      }
      this.disk.capacityBytes = Infinity;
      for (let turn = 0; turn < 5; turn++) this.turn(log);
      this.disk.withoutFaults(() => corruptRecord(this.disk, old));
      readWithSeek(log, 5);
      if (fullAt < Infinity) this.refuseOnce("write", ".log", this.disk.diskFullCode);
      for (let turn = 0; turn < 20 && this.errors.length === 0; turn++) {
        log.repair.handleData(old, () => {});
        this.turn(log);
      }
      return log;
    } catch (thrown) {
      this.errors.push(String(thrown));
      return null;
    }
  }

  refuseOnce(
    operation: FakeDisk["faults"][number]["operation"],
    path: string,
    code: string,
    after = 0,
  ): void {
    this.disk.faults.push({ operation, path, code, after });
  }

  private turn(log: LogStore): void {
    startFlush(log);
    this.settle();
    log.tick((this.nowMs += TURN_MS));
    this.settle();
    log.releaseReadBuffers();
    this.disk.withoutFaults(() => expect(oversizedSegments(this.disk)).toEqual([]));
  }

  private settle(): void {
    while (this.tasks.length > 0) this.tasks.shift()?.();
  }
}

describe("LogStore with disk errors", () => {
  it.each(["write", "sync", "syncDirectory"] as const)(
    "stops with a fatal error if a %s fails at any point",
    (operation) => {
      for (let after = 0; ; after += STRIDE) {
        const life = new Life();
        life.refuseOnce(operation, "", "EIO", after);
        life.play();
        const isRefused = life.disk.faults.length === 0;
        expect(life.errors.join(), `after ${after}`).toMatch(isRefused ? /EIO/ : /^$/);
        if (!isRefused) return;
      }
    },
  );

  it("either loses no entries or stops with a fatal error if one read fails", () => {
    for (let after = 0; ; after++) {
      const life = new Life();
      life.refuseOnce("read", "", "EIO", after);
      const log = life.play();
      if (life.disk.faults.length > 0) return;
      if (life.errors.length > 0) expect(life.errors.join(), `after ${after}`).toMatch(/EIO/);
      else expect(log === null ? [] : readTexts(log)).toHaveLength(ENTRIES - 1);
    }
  });

  it.each(["ENOSPC", "EDQUOT"])(
    "continues without an error after a temporary %s at any point",
    (code) => {
      for (let fullAt = 1; fullAt <= ENTRIES; fullAt++) {
        const life = new Life(1_000 + 7 * fullAt);
        life.disk.diskFullCode = code;
        const log = life.play(fullAt);
        expect(life.errors, `full at ${fullAt}`).toEqual([]);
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
