/**
 * Defines the format of benchmark entries. Each entry is unique and contains its own sequence
 * number. Entries are plain text, because users see them in the output of `raft log`.
 *
 *     b k3f9q 0000000042 abcdefgh...     marker, run ID, sequence number, filler
 *
 * The spaces in this example are not part of the entry.
 */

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
    if (this.#template.compare(bytes, 0, SEQUENCE_OFFSET, 0, SEQUENCE_OFFSET) !== 0) return null;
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
