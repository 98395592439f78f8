/**
 * Defines the format of benchmark entries. Each entry is unique and contains its own sequence
 * number. Entries are plain text, because users see them in the output of `raft log`.
 *
 *     b k3f9q 0000000042 abcdefgh...     marker, run ID, sequence number, filler
 *
 * The spaces in this example are not part of the entry.
 */

import type { LogIndex } from "../base/types.ts";

const MARK = "b";
const RUN_CHARACTERS = 5;
const DIGITS = 10;
const DIGITS_FROM = MARK.length + RUN_CHARACTERS;
const ZERO = 0x30;
const FILLER = "abcdefghijklmnopqrstuvwxyz";
const ALPHABET = "0123456789abcdefghjkmnpqrstvwxyz";

/** The size of the smallest benchmark entry, which has no filler after its sequence number. */
export const ENTRY_BYTES_LEAST = DIGITS_FROM + DIGITS;

/**
 * Converts five random bytes to a five-character ID that distinguishes one benchmark run from
 * others.
 */
export function runName(random: Uint8Array): string {
  return Array.from(
    { length: RUN_CHARACTERS },
    (_, at) => ALPHABET[(random[at] ?? 0) % ALPHABET.length],
  ).join("");
}

/**
 * Creates and recognizes the entries of one benchmark run. All of the entries have the same size.
 */
export class EntryForm {
  readonly #model: Buffer;

  /**
   * Creates the format for one benchmark run.
   *
   * @param runId - The result of `createRunId`.
   * @param size - The size of each entry in bytes.
   * @throws {RangeError} If `runId` has the wrong length, or `size` is below
   *   `MIN_BENCH_ENTRY_BYTES`.
   */
  constructor(run: string, size: number) {
    if (run.length !== RUN_CHARACTERS || size < ENTRY_BYTES_LEAST)
      throw new RangeError(`cannot create benchmark entries of ${size} bytes for run "${run}"`);
    this.#model = Buffer.alloc(size, FILLER);
    this.#model.write(`${MARK}${run}${"0".repeat(DIGITS)}`);
  }

  /** The size of each entry in bytes. */
  get size(): number {
    return this.#model.length;
  }

  /**
   * Allocates an entry with sequence number 0. Once the entry is acknowledged, the caller may reuse
   * the buffer with another sequence number.
   */
  blank(): Uint8Array {
    return new Uint8Array(this.#model);
  }

  /** Writes a sequence number, which must be less than 10^10, into `entry`. */
  number(entry: Uint8Array, number: number): void {
    let rest = number;
    for (let at = DIGITS_FROM + DIGITS - 1; at >= DIGITS_FROM; at--) {
      const tens = Math.floor(rest / 10);
      entry[at] = ZERO + (rest - tens * 10);
      rest = tens;
    }
  }

  /**
   * Returns the sequence number of an entry, or null if the entry is not from this benchmark run.
   */
  numberOf(bytes: Uint8Array): number | null {
    if (bytes.length < ENTRY_BYTES_LEAST) return null;
    for (let at = 0; at < DIGITS_FROM; at++) if (bytes[at] !== this.#model[at]) return null;
    let number = 0;
    for (let at = DIGITS_FROM; at < DIGITS_FROM + DIGITS; at++) {
      const digit = (bytes[at] ?? 0) - ZERO;
      if (digit < 0 || digit > 9) return null;
      number = number * 10 + digit;
    }
    return number;
  }

  /** Reports whether an entry still has the size and the filler with which it was sent. */
  isWhole(bytes: Uint8Array): boolean {
    const model = this.#model;
    return (
      bytes.length === model.length &&
      model.compare(bytes, ENTRY_BYTES_LEAST, bytes.length, ENTRY_BYTES_LEAST) === 0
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
const ENTRIES_MAX = 50_000_000;
const CHUNK_BITS = 16;
const CHUNK = 1 << CHUNK_BITS;
const PROBLEMS_TOLD_MAX = 5;

/**
 * Assigns sequence numbers to benchmark entries and records the log index at which each entry was
 * acknowledged.
 */
export class Written {
  readonly #form: EntryForm;
  readonly #entriesMax: number;
  /** The log index of each entry by sequence number, or 0 if the entry is not acknowledged. */
  readonly #acknowledgedAt = new Indexes();
  #sent = 0;
  /** The number of entries that have been acknowledged. */
  acknowledged = 0;
  #firstIndex: LogIndex = Infinity;
  #lastIndex: LogIndex = 0;

  constructor(form: EntryForm, entriesMax = ENTRIES_MAX) {
    this.#form = form;
    this.#entriesMax = entriesMax;
  }

  /** True if the limit on the number of entries has been reached, so the benchmark must stop. */
  get isFull(): boolean {
    return this.#sent >= this.#entriesMax;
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
  next(entry: Uint8Array): number {
    const number = this.#sent++;
    this.#form.number(entry, number);
    return number;
  }

  /** Records that the cluster acknowledged an entry at log index `index`. */
  acknowledge(number: number, index: LogIndex): void {
    this.#acknowledgedAt.set(number, index);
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
    const seenAt = new Indexes();
    const problems: string[] = [];
    let problemCount = 0;
    const note = (text: string): void => {
      if (problemCount++ < PROBLEMS_TOLD_MAX) problems.push(text);
    };
    let verified = 0;
    for await (const { index, bytes } of log) {
      const number = this.#form.numberOf(bytes);
      if (number === null) continue;
      if (number >= this.#sent) {
        note(`Benchmark entry ${number} is at index ${index}, but was never sent.`);
        continue;
      }
      const before = seenAt.get(number);
      const acknowledgedAt = this.#acknowledgedAt.get(number);
      seenAt.set(number, index);
      if (before !== 0)
        note(
          `Benchmark entry ${number} is in the log twice, at index ${before} and at index ${index}.`,
        );
      else if (!this.#form.isWhole(bytes))
        note(`Benchmark entry ${number} at index ${index} is corrupt.`);
      else if (acknowledgedAt === index) verified++;
      else if (acknowledgedAt !== 0)
        note(
          `Benchmark entry ${number} is at index ${index}, but was acknowledged at index ${acknowledgedAt}.`,
        );
    }
    for (let number = 0; number < this.#sent; number++) {
      const index = this.#acknowledgedAt.get(number);
      if (index !== 0 && seenAt.get(number) === 0)
        note(
          `Benchmark entry ${number} was acknowledged at index ${index}, but is not in the log.`,
        );
    }
    return { verified, problems, problemCount };
  }
}

/**
 * Maps sequence numbers to log indexes, with 0 as the default. The table is allocated in chunks, so
 * that growing never copies existing values.
 */
class Indexes {
  readonly #chunks: (Float64Array | undefined)[] = [];

  get(number: number): LogIndex {
    return this.#chunks[number >>> CHUNK_BITS]?.[number & (CHUNK - 1)] ?? 0;
  }

  set(number: number, index: LogIndex): void {
    const at = number >>> CHUNK_BITS;
    const chunk = (this.#chunks[at] ??= new Float64Array(CHUNK));
    chunk[number & (CHUNK - 1)] = index;
  }
}
