/**
 * Runs the log model on a disk that also corrupts records. Appends, truncations, repairs and
 * crashes occur in random order, even while the log is still scanning for corruption. After all
 * repairs, the log and its replicated state must equal those of a log that was never corrupt.
 */

import { seededRandom } from "../../src/base/random.ts";
import { afterEach, describe, expect, it } from "vitest";
import { setBuggify } from "../../src/base/buggify.ts";
import { checksumSeed, encodePayloads, encodeRecord } from "../../src/formats/record.ts";
import { CLUSTER_ID, contentsOf, openTestStorage } from "../support/storage/log-fixture.ts";
import { type ModelRecord, LogModel } from "../support/storage/log-model.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 500);
const RESTARTS = 8;

/** A log model that also corrupts records and repairs them. */
class CorruptingLogModel extends LogModel {
  corruptions = 0;
  /** The first index of the most recently corrupted record. */
  private lastCorruptIndex = 1;
  private readonly flipped = new Set<string>();

  /**
   * Flushes the log and then corrupts one record or two consecutive records, with a bias toward the
   * last record. Valid data always follows, so the corruption cannot be mistaken for a torn write.
   */
  corrupt(): void {
    for (let pass = 0; pass < 6; pass += 1) {
      this.flush();
      this.runAllTasks();
      this.nowMs += 200;
      this.log.tick(this.nowMs);
    }
    this.runAllTasks();
    // A truncation reaches the disk only with the next append, so the disk may still differ from
    // the model.
    if (this.earlierLogs.length > 0) return;
    const largeRecords = this.records.filter(({ header }) => header.bytes > 100);
    const i = this.random() < 0.4 ? largeRecords.length - 1 : this.pick(largeRecords.length);
    for (const record of largeRecords.slice(i, i + 1 + this.pick(2))) this.flip(record);
  }

  private flip(record: ModelRecord): void {
    for (const name of this.disk.list().toReversed()) {
      const offset = contentsOf(this.disk, name).indexOf(record.hex, "hex");
      if (offset < 0) continue;
      this.disk.flipBit(name, (offset + 90) * 8);
      // The flipped bytes may be those of a copy of the record.
      for (const { hex } of this.records) if (hex.includes(record.hex)) this.flipped.add(hex);
      this.corruptions += 1;
      this.lastCorruptIndex = record.header.firstIndex;
      return;
    }
  }

  /**
   * Sends the log a simulated member's response for the first corrupt range. The response is one of
   * the following:
   *
   * - A random number of the original records, which rarely matches the range exactly.
   * - A record that was never committed, but whose checksum continues the intact part of the log.
   * - A snapshot, because the member has trimmed the corrupt entries.
   */
  sendRepairData(): void {
    const from = this.log.repair.corruptRanges[0]?.from ?? 0;
    const i = this.records.findIndex(
      ({ header }) => header.firstIndex <= from && from <= header.lastIndex,
    );
    const original = this.records[i];
    if (original === undefined) return;
    const lastTrimmed = this.records[i + this.pick(8)]?.header;
    if (
      this.pick(3) === 0 &&
      lastTrimmed !== undefined &&
      lastTrimmed.lastIndex <= this.commitIndex
    )
      return this.log.repair.handleData(this.snapshotAfter(lastTrimmed), () => {});
    const previousChecksum = this.records[i - 1]?.header.checksum ?? checksumSeed(CLUSTER_ID);
    const neverCommitted = encodeRecord(
      original.header,
      encodePayloads([new Uint8Array(9)]),
      previousChecksum,
    );
    const records = bytesOf(this.records.slice(i, i + 1 + this.pick(5)));
    this.log.repair.handleData(this.pick(5) === 0 ? neverCommitted : records, () => {});
  }

  /** Reads an entry from the disk and bypasses the cache, as the scrubber does. */
  override read(): void {
    const index = this.pick(2) === 0 ? this.lastCorruptIndex : 1 + this.pick(this.log.lastIndex);
    this.log.readFromDisk(Math.min(index, this.log.lastIndex), 1);
    this.log.releaseReadBuffers();
  }

  /** Performs one random operation while corruption may be being detected or repaired. */
  stepWithCorruption(): void {
    const runs = this.log.state.termRuns;
    const { baseIndex, isStateKnown, lastIndex } = this.log;
    if (isStateKnown && lastIndex > baseIndex) expect(runs[0]?.firstIndex).toBe(baseIndex + 1);
    if (this.random() < 0.15) this.commit();
    if (this.random() < 0.3) this.tick();
    if (this.random() < 0.03) this.log.trimBefore(1 + this.pick(this.commitIndex));
    const choice = this.random();
    if (choice < 0.2) this.sendRepairData();
    else if (choice < 0.4) this.read();
    else if (choice < 0.5) {
      this.truncate();
      const next = this.pick(4);
      if (next === 0) this.installSnapshot();
      if (next > 1) return;
      // Start a new segment, which closes the segment that is being scanned for corruption.
      this.append();
      this.flush();
      this.runAllTasks();
    } else this.step();
  }

  /**
   * Reopens the log after a crash. The last index and checksum must match a record of an acceptable
   * history. Because checksums are chained, the log is then a prefix of that history.
   */
  override recover(): void {
    this.storage = openTestStorage(this.disk);
    const { lastIndex, lastChecksum } = this.log;
    expect(lastIndex).toBeGreaterThanOrEqual(this.ackedIndex);
    const origin = [this.records, ...this.earlierLogs].find((history) => {
      const hasSameEnd = history.some(
        ({ header }) => header.lastIndex === lastIndex && header.checksum === lastChecksum,
      );
      return hasSameEnd || lastIndex === 0;
    });
    expect(origin).toBeDefined();
    this.records = (origin ?? []).filter(({ header }) => header.lastIndex <= lastIndex);
    // A repair must not create corruption, so each corrupt range must contain a record that the
    // test corrupted. A range at the start of the log is exempt, because that record may have been
    // trimmed.
    for (const { from, to } of this.log.repair.corruptRanges.filter(
      (range) => range.from > this.log.baseIndex + 1,
    )) {
      const affected = this.records.filter(
        ({ header }) => header.lastIndex >= from && header.firstIndex <= to,
      );
      expect(
        affected.some(({ hex }) => this.flipped.has(hex)),
        `${from} to ${to}`,
      ).toBe(true);
    }
    this.earlierLogs = [];
    this.ackedIndex = lastIndex;
    this.commitIndex = Math.min(this.commitIndex, lastIndex);
    this.log.markCommitted(this.commitIndex);
    this.term = Math.max(this.term, this.storage.hardState.term);
  }

  /** Reads every entry to detect all corruption, repairs the corruption, and checks the log. */
  repairAllAndCheck(): void {
    setBuggify(null);
    for (let pass = 0; pass < 4; pass += 1) {
      for (let index = 1; index <= this.log.lastIndex; index += 1) this.log.read(index, 1);
      for (
        let attempt = 1;
        attempt < 400 && this.log.repair.corruptRanges.length > 0;
        attempt += 1
      ) {
        this.sendRepairData();
        // Truncated records, corrupt or not, remain on the disk until the next append.
        if (attempt % 20 === 0) this.append();
        this.flush();
        this.tick();
        this.runAllTasks();
      }
      for (let choice = 0; choice < 20; choice += 1) this.tick();
      this.runAllTasks();
    }
    expect([this.log.repair.corruptRanges, this.log.isStateKnown]).toEqual([[], true]);
    this.check();
  }
}

function bytesOf(records: readonly ModelRecord[]): Uint8Array {
  return new Uint8Array(Buffer.concat(records.map(({ hex }) => Buffer.from(hex, "hex"))));
}

afterEach(() => setBuggify(null));

describe("DiskLog under random corruption", () => {
  it("has the correct entries and replicated state after random corruption is repaired", () => {
    let corruptions = 0;
    for (let seed = 1; seed <= SEEDS; seed += 1) {
      const model = new CorruptingLogModel(seededRandom(seed));
      const random = seededRandom(seed);
      for (let restart = 0; restart < RESTARTS; restart += 1) {
        // The segments are so small that a scan would finish in one step. Force shorter steps.
        setBuggify((point) => point === "short step" && random() < 0.95);
        for (let steps = 25; steps > 0; steps -= 1) model.step();
        if (model.random() < 0.6) model.corrupt();
        // Restart, because corruption that is found at startup can leave the replicated state
        // unknown.
        if (model.random() < 0.3) model.crash(false);
        for (let steps = model.pick(60); steps > 0; steps -= 1) model.stepWithCorruption();
        const outcome = model.random();
        if (outcome < 0.7) model.crash(outcome < 0.35);
        else if (outcome < 0.85) model.repairAllAndCheck();
      }
      model.repairAllAndCheck();
      model.crash(false);
      model.repairAllAndCheck();
      corruptions += model.corruptions;
    }
    expect(corruptions).toBeGreaterThan(SEEDS);
  }, 120_000);
});
