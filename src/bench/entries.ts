/**
 * Defines the format of benchmark entries. Each entry is unique and contains its own sequence
 * number. Entries are plain text, because users see them in the output of `raft log`.
 *
 *     b k3f9q 0000000042 abcdefgh...     marker, run ID, sequence number, filler
 *
 * The spaces in this example are not part of the entry.
 */

import type { LogIndex } from "../base/types.ts";

const MARKER = "b";
const RUN_ID_LENGTH = 5;
const SEQUENCE_DIGITS = 10;
const SEQUENCE_OFFSET = MARKER.length + RUN_ID_LENGTH;
const ASCII_ZERO = 0x30;
const FILLER = "abcdefghijklmnopqrstuvwxyz";
const ALPHABET = "0123456789abcdefghjkmnpqrstvwxyz";

/** The size of the smallest benchmark entry, which has no filler after its sequence number. */
export const MIN_BENCH_ENTRY_BYTES = SEQUENCE_OFFSET + SEQUENCE_DIGITS;

/**
 * Converts five random bytes to a five-character ID that distinguishes one benchmark run from
 * others.
 */
export function createRunId(random: Uint8Array): string {
  return Array.from(
    { length: RUN_ID_LENGTH },
    (_, i) => ALPHABET[(random[i] ?? 0) % ALPHABET.length],
  ).join("");
}

/**
 * Creates and recognizes the entries of one benchmark run. All of the entries have the same size.
 */
export class EntryFormat {
  readonly #template: Buffer;

  /**
   * Creates the format for one benchmark run.
   *
   * @param runId - The result of `createRunId`.
   * @param size - The size of each entry in bytes.
   * @throws {RangeError} If `runId` has the wrong length, or `size` is below
   *   `MIN_BENCH_ENTRY_BYTES`.
   */
  constructor(runId: string, size: number) {
    if (runId.length !== RUN_ID_LENGTH || size < MIN_BENCH_ENTRY_BYTES)
      throw new RangeError(`cannot create benchmark entries of ${size} bytes for run "${runId}"`);
    this.#template = Buffer.alloc(size, FILLER);
    this.#template.write(`${MARKER}${runId}${"0".repeat(SEQUENCE_DIGITS)}`);
  }

  /** The size of each entry in bytes. */
  get size(): number {
    return this.#template.length;
  }

  /**
   * Allocates an entry with sequence number 0. Once the entry is acknowledged, the caller may reuse
   * the buffer with another sequence number.
   */
  createEntry(): Uint8Array {
    return new Uint8Array(this.#template);
  }

  /** Writes a sequence number, which must be less than 10^10, into `entry`. */
  writeSequence(entry: Uint8Array, sequence: number): void {
    let rest = sequence;
    for (let i = SEQUENCE_OFFSET + SEQUENCE_DIGITS - 1; i >= SEQUENCE_OFFSET; i--) {
      const tens = Math.floor(rest / 10);
      entry[i] = ASCII_ZERO + (rest - tens * 10);
      rest = tens;
    }
  }

  /**
   * Returns the sequence number of an entry, or null if the entry is not from this benchmark run.
   */
  readSequence(bytes: Uint8Array): number | null {
    if (bytes.length < MIN_BENCH_ENTRY_BYTES) return null;
    for (let i = 0; i < SEQUENCE_OFFSET; i++) if (bytes[i] !== this.#template[i]) return null;
    let sequence = 0;
    for (let i = SEQUENCE_OFFSET; i < SEQUENCE_OFFSET + SEQUENCE_DIGITS; i++) {
      const digit = (bytes[i] ?? 0) - ASCII_ZERO;
      if (digit < 0 || digit > 9) return null;
      sequence = sequence * 10 + digit;
    }
    return sequence;
  }

  /** Reports whether an entry still has the size and the filler with which it was sent. */
  isIntact(bytes: Uint8Array): boolean {
    const template = this.#template;
    return (
      bytes.length === template.length &&
      template.compare(bytes, MIN_BENCH_ENTRY_BYTES, bytes.length, MIN_BENCH_ENTRY_BYTES) === 0
    );
  }
}

// ---------------------------------------------------------------------------------------------
// What a load sent and was told, held against the log: every acknowledged entry must be there once,
// whole, at its index. Entries of others may stand between them.

/** The result of comparing the log with the acknowledgments that the benchmark received. */
export interface Verification {
  /** The number of acknowledged entries that are intact and at their acknowledged index. */
  readonly verified: number;
  /** Descriptions of the first few differences between the log and the acknowledgments. */
  readonly problems: readonly string[];
  /** The total number of problems, including the ones that `problems` omits. */
  readonly problemCount: number;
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
   * @param log - The entries of the log, starting no later than the first entry of this run.
   */
  async verify(
    log: AsyncIterable<{ readonly index: LogIndex; readonly bytes: Uint8Array }>,
  ): Promise<Verification> {
    const seenAt = new IndexTable();
    const problems: string[] = [];
    let problemCount = 0;
    const reportProblem = (text: string): void => {
      if (problemCount++ < MAX_REPORTED_PROBLEMS) problems.push(text);
    };
    let verified = 0;
    for await (const { index, bytes } of log) {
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
    for (let sequence = 0; sequence < this.#sent; sequence++) {
      const index = this.#acknowledgedAt.get(sequence);
      if (index !== 0 && seenAt.get(sequence) === 0)
        reportProblem(
          `Benchmark entry ${sequence} was acknowledged at index ${index}, but is not in the log.`,
        );
    }
    return { verified, problems, problemCount };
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
