/**
 * Runs the log model on a disk that also corrupts records. Appends, truncations, repairs and
 * crashes occur in random order, even while the log is still scanning for corruption. After all
 * repairs, the log and its replicated state must equal those of a log that was never corrupt.
 */

import { seededRandom } from "../../src/base/random.ts";
import { afterEach, describe, expect, it } from "vitest";
import { setBuggify } from "../../src/base/buggify.ts";
import { checksumSeed, encodePayloads, encodeRecord } from "../../src/protocol/record.ts";
import { CLUSTER_ID, contentsOf, openTestStore } from "../support/storage/log-fixture.ts";
import { type ModelRecord, LogModel } from "../support/storage/log-model.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 500);
const LIVES = 8;

/** A log model that also corrupts records and repairs them. */
class RottingModel extends LogModel {
  rots = 0;
  /** The first index of the most recently corrupted record. */
  private rotten = 1;
  private readonly flipped = new Set<string>();

  /**
   * Flushes the log and then corrupts one record or two consecutive records, with a bias toward the
   * last record. Valid data always follows, so the corruption cannot be mistaken for a torn write.
   */
  rot(): void {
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
    const long = this.records.filter(({ header: head }) => head.bytes > 100);
    const at = this.random() < 0.4 ? long.length - 1 : this.pick(long.length);
    for (const record of long.slice(at, at + 1 + this.pick(2))) this.flip(record);
  }

  private flip(record: ModelRecord): void {
    for (const name of this.disk.list().toReversed()) {
      const at = contentsOf(this.disk, name).indexOf(record.hex, "hex");
      if (at < 0) continue;
      this.disk.flipBit(name, (at + 90) * 8);
      this.flipped.add(record.hex);
      this.rots += 1;
      this.rotten = record.header.firstIndex;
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
  heal(): void {
    const from = this.log.repair.corruptRanges[0]?.from ?? 0;
    const at = this.records.findIndex(
      ({ header: head }) => head.firstIndex <= from && from <= head.lastIndex,
    );
    const right = this.records[at];
    if (right === undefined) return;
    const gone = this.records[at + this.pick(8)]?.header;
    if (this.pick(3) === 0 && gone !== undefined && gone.lastIndex <= this.commitIndex)
      return this.log.repair.handleData(this.snapshotAfter(gone), () => {});
    const before = this.records[at - 1]?.header.checksum ?? checksumSeed(CLUSTER_ID);
    const other = encodeRecord(right.header, encodePayloads([new Uint8Array(9)]), before);
    const records = bytesOf(this.records.slice(at, at + 1 + this.pick(5)));
    this.log.repair.handleData(this.pick(5) === 0 ? other : records, () => {});
  }

  /** Reads an entry from the disk and bypasses the cache, as the scrubber does. */
  override read(): void {
    const index = this.pick(2) === 0 ? this.rotten : 1 + this.pick(this.log.lastIndex);
    this.log.readFromDisk(Math.min(index, this.log.lastIndex), 1);
    this.log.releaseReadBuffers();
  }

  /** Performs one random operation while corruption may be being detected or repaired. */
  rottenStep(): void {
    const runs = this.log.state.termRuns;
    const { baseIndex, isStateKnown: derivedKnown, lastIndex } = this.log;
    if (derivedKnown && lastIndex > baseIndex) expect(runs[0]?.firstIndex).toBe(baseIndex + 1);
    if (this.random() < 0.15) this.commit();
    if (this.random() < 0.3) this.tick();
    if (this.random() < 0.03) this.log.trimBefore(1 + this.pick(this.commitIndex));
    const turn = this.random();
    if (turn < 0.2) this.heal();
    else if (turn < 0.4) this.read();
    else if (turn < 0.5) {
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
    this.store = openTestStore(this.disk);
    const { lastIndex, lastChecksum: lastChain } = this.log;
    expect(lastIndex).toBeGreaterThanOrEqual(this.ackedIndex);
    const origin = [this.records, ...this.earlierLogs].find((kept) => {
      const ends = kept.some(
        ({ header: head }) => head.lastIndex === lastIndex && head.checksum === lastChain,
      );
      return ends || lastIndex === 0;
    });
    expect(origin).toBeDefined();
    this.records = (origin ?? []).filter(({ header: head }) => head.lastIndex <= lastIndex);
    // A repair must not create corruption, so each corrupt range must contain a record that the
    // test corrupted. A range at the start of the log is exempt, because that record may have been
    // trimmed.
    for (const { from, to } of this.log.repair.corruptRanges.filter(
      (gap) => gap.from > this.log.baseIndex + 1,
    )) {
      const lost = this.records.filter(
        ({ header: head }) => head.lastIndex >= from && head.firstIndex <= to,
      );
      expect(
        lost.some(({ hex }) => this.flipped.has(hex)),
        `${from} to ${to}`,
      ).toBe(true);
    }
    this.earlierLogs = [];
    this.ackedIndex = lastIndex;
    this.commitIndex = Math.min(this.commitIndex, lastIndex);
    this.log.markCommitted(this.commitIndex);
    this.term = Math.max(this.term, this.store.hardState.term);
  }

  /** Reads every entry to detect all corruption, repairs the corruption, and checks the log. */
  becomeWhole(): void {
    setBuggify(null);
    for (let pass = 0; pass < 4; pass += 1) {
      for (let index = 1; index <= this.log.lastIndex; index += 1) this.log.read(index, 1);
      for (let tries = 1; tries < 400 && this.log.repair.corruptRanges.length > 0; tries += 1) {
        this.heal();
        // Truncated records, corrupt or not, remain on the disk until the next append.
        if (tries % 20 === 0) this.append();
        this.flush();
        this.tick();
        this.runAllTasks();
      }
      for (let turn = 0; turn < 20; turn += 1) this.tick();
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

describe("LogStore under random corruption", () => {
  it("has the correct entries and replicated state after random corruption is repaired", () => {
    let rots = 0;
    for (let seed = 1; seed <= SEEDS; seed += 1) {
      const model = new RottingModel(seededRandom(seed));
      const random = seededRandom(seed);
      for (let life = 0; life < LIVES; life += 1) {
        // The segments are so small that a scan would finish in one step. Force shorter steps.
        setBuggify((place) => place === "short step" && random() < 0.95);
        for (let steps = 25; steps > 0; steps -= 1) model.step();
        if (model.random() < 0.6) model.rot();
        // Restart, because corruption that is found at startup can leave the replicated state
        // unknown.
        if (model.random() < 0.3) model.crash(false);
        for (let steps = model.pick(60); steps > 0; steps -= 1) model.rottenStep();
        const end = model.random();
        if (end < 0.7) model.crash(end < 0.35);
        else if (end < 0.85) model.becomeWhole();
      }
      model.becomeWhole();
      model.crash(false);
      model.becomeWhole();
      rots += model.rots;
    }
    expect(rots).toBeGreaterThan(SEEDS);
  }, 120_000);
});
