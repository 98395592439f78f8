/** Whatever the disk refuses, a log does not pass over it: it ends, or, where the disk was full, it
 *  goes on by itself once there is room. */

import { expect, it } from "vitest";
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
/** Longer than a full disk is left alone. */
const TURN_MS = 1_100;
/** Every so many operations one is refused. */
const STRIDE = 3;
const FULL_TURNS = 8;

class Life {
  readonly disk: FakeDisk;
  /** What the log, or its start, said of the disk. */
  readonly errors: string[] = [];
  private readonly entryBytes: number;
  private readonly tasks: (() => void)[] = [];
  private nowMs = 0;

  constructor(entryBytes = 1_000) {
    this.entryBytes = entryBytes;
    this.disk = new FakeDisk({ schedule: (run) => this.tasks.push(run) });
    createTestStore(this.disk);
  }

  /** Writes several segments, reads, truncates, and heals a record that has rotted. From an entry
   *  on the disk is full for some turns, and once more when that record is healed. */
  play(fullAt = Infinity): LogStore | null {
    try {
      const onFatal = ({ message }: DiskError): void => void this.errors.push(message);
      const { log, hardStateStore: hardStates } = openTestStore(this.disk, undefined, { onFatal });
      let old: Uint8Array = new Uint8Array(0);
      for (let at = 1; at <= ENTRIES && this.errors.length === 0; at++) {
        const record = appendText(log, 1, ["x".repeat(this.entryBytes)]);
        if (at === 5) old = record;
        if (at === 30) log.truncate(30);
        if (at === fullAt) this.disk.capacityBytes = this.disk.usedBytes();
        if (at === fullAt + FULL_TURNS) this.disk.capacityBytes = Infinity;
        hardStates.write({ term: at, votedFor: null }, () => {});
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

it.each(["write", "sync", "syncDirectory"] as const)(
  "a %s that fails ends the log",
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

it("a read that fails once loses nothing, or ends the log", () => {
  for (let after = 0; ; after++) {
    const life = new Life();
    life.refuseOnce("read", "", "EIO", after);
    const log = life.play();
    if (life.disk.faults.length > 0) return;
    if (life.errors.length > 0) expect(life.errors.join(), `after ${after}`).toMatch(/EIO/);
    else expect(log === null ? [] : readTexts(log)).toHaveLength(ENTRIES - 1);
  }
});

it.each(["ENOSPC", "EDQUOT"])("%s is waited out, whenever it comes", (code) => {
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
});
