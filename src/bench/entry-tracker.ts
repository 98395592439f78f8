/**
 * Records which benchmark entries were sent and acknowledged, and verifies the log against that
 * record. Entries from other clients are ignored, so a cluster that is in use can be measured.
 */

import type { LogIndex } from "../base/types.ts";
import type { EntryFormat } from "./entry-format.ts";

/** The result of comparing the log with the acknowledgments that the benchmark received. */
export interface Verification {
  /** The number of acknowledged entries that are intact and at their acknowledged index. */
  readonly verified: number;
  /** The number of acknowledged entries that were trimmed before they could be verified. */
  readonly trimmed: number;
  /** Descriptions of the first few differences between the log and the acknowledgments. */
  readonly problems: readonly string[];
  /** The total number of problems, including the ones that `problems` omits. */
  readonly problemCount: number;
}

/** An entry that was read from the log. */
interface ReadEntry {
  readonly index: LogIndex;
  readonly bytes: Uint8Array;
}

/** The entries that a read has skipped, because the cluster reported them as trimmed. */
export interface TrimmedRange {
  /** The first index that was skipped. */
  readonly from: LogIndex;
  /** The index after the last one that was skipped. */
  readonly before: LogIndex;
}

/**
 * The default limit on the entries of one benchmark run. Each entry needs 8 bytes of memory during
 * the run and another 8 during verification.
 */
const DEFAULT_MAX_ENTRIES = 50_000_000;
const CHUNK_BITS = 16;
const CHUNK_LENGTH = 1 << CHUNK_BITS;
const MAX_REPORTED_PROBLEMS = 5;

/**
 * Assigns sequence numbers to benchmark entries and records the log index at which each entry was
 * acknowledged.
 */
export class EntryTracker {
  readonly #format: EntryFormat;
  readonly #maxEntries: number;
  /** The log index of each entry by sequence number, or 0 if the entry is not acknowledged. */
  readonly #acknowledgedAt = new IndexTable();
  #sent = 0;
  /** The number of entries that have been acknowledged. */
  acknowledged = 0;
  #firstIndex: LogIndex = Infinity;
  #lastIndex: LogIndex = 0;

  constructor(format: EntryFormat, maxEntries = DEFAULT_MAX_ENTRIES) {
    this.#format = format;
    this.#maxEntries = maxEntries;
  }

  /** True if the limit on the number of entries has been reached, so the benchmark must stop. */
  get isFull(): boolean {
    return this.#sent >= this.#maxEntries;
  }

  /**
   * The lowest and highest index of the acknowledged entries, or null if none was acknowledged.
   * Entries of other clients may be in this range too.
   */
  get span(): { readonly firstIndex: LogIndex; readonly lastIndex: LogIndex } | null {
    if (this.acknowledged === 0) return null;
    return { firstIndex: this.#firstIndex, lastIndex: this.#lastIndex };
  }

  /** Writes the next sequence number into `entry` and returns that number. */
  assignSequence(entry: Uint8Array): number {
    const sequence = this.#sent++;
    this.#format.writeSequence(entry, sequence);
    return sequence;
  }

  /** Records that the cluster acknowledged an entry at log index `index`. */
  acknowledge(sequence: number, index: LogIndex): void {
    this.#acknowledgedAt.set(sequence, index);
    this.acknowledged++;
    if (index < this.#firstIndex) this.#firstIndex = index;
    if (index > this.#lastIndex) this.#lastIndex = index;
  }

  /**
   * Checks that every acknowledged entry is in the log exactly once, intact and at its acknowledged
   * index. An entry that was sent but not acknowledged may appear at most once.
   *
   * @param log - The entries of the log, starting no later than the first entry of this run. An
   *   acknowledged entry may be missing only within a `TrimmedRange`.
   */
  async verify(log: AsyncIterable<ReadEntry | TrimmedRange>): Promise<Verification> {
    const seenAt = new IndexTable();
    const trimmedRanges: TrimmedRange[] = [];
    const problems: string[] = [];
    let problemCount = 0;
    const reportProblem = (text: string): void => {
      if (problemCount++ < MAX_REPORTED_PROBLEMS) problems.push(text);
    };
    let verified = 0;
    for await (const read of log) {
      if ("before" in read) {
        trimmedRanges.push(read);
        continue;
      }
      const { index, bytes } = read;
      const sequence = this.#format.readSequence(bytes);
      if (sequence === null) continue;
      if (sequence >= this.#sent) {
        reportProblem(`Benchmark entry ${sequence} is at index ${index}, but was never sent.`);
        continue;
      }
      const previousIndex = seenAt.get(sequence);
      const acknowledgedAt = this.#acknowledgedAt.get(sequence);
      seenAt.set(sequence, index);
      if (previousIndex !== 0)
        reportProblem(
          `Benchmark entry ${sequence} is in the log twice, at index ${previousIndex} and at index ${index}.`,
        );
      else if (!this.#format.isIntact(bytes))
        reportProblem(`Benchmark entry ${sequence} at index ${index} is corrupt.`);
      else if (acknowledgedAt === index) verified++;
      else if (acknowledgedAt !== 0)
        reportProblem(
          `Benchmark entry ${sequence} is at index ${index}, but was acknowledged at index ${acknowledgedAt}.`,
        );
    }
    let trimmed = 0;
    for (let sequence = 0; sequence < this.#sent; sequence++) {
      const index = this.#acknowledgedAt.get(sequence);
      if (index === 0 || seenAt.get(sequence) !== 0) continue;
      if (trimmedRanges.some(({ from, before }) => from <= index && index < before)) trimmed++;
      else
        reportProblem(
          `Benchmark entry ${sequence} was acknowledged at index ${index}, but is not in the log.`,
        );
    }
    return { verified, trimmed, problems, problemCount };
  }
}

/**
 * Maps sequence numbers to log indexes, with 0 as the default. The table is allocated in chunks, so
 * that growing never copies existing values.
 */
class IndexTable {
  readonly #chunks: (Float64Array | undefined)[] = [];

  get(sequence: number): LogIndex {
    return this.#chunks[sequence >>> CHUNK_BITS]?.[sequence & (CHUNK_LENGTH - 1)] ?? 0;
  }

  set(sequence: number, index: LogIndex): void {
    const i = sequence >>> CHUNK_BITS;
    const chunk = (this.#chunks[i] ??= new Float64Array(CHUNK_LENGTH));
    chunk[sequence & (CHUNK_LENGTH - 1)] = index;
  }
}
