/** The basic tools of the fuzzers: a seeded random number generator and a byte mutator. */

import { type Random, seededRandom } from "../../../src/base/random.ts";

/**
 * A seeded random number generator. A seed produces the same numbers in every JavaScript runtime.
 */
export class FuzzRandom {
  readonly #random: Random;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  /** Returns a random unsigned 32-bit integer. */
  u32(): number {
    return this.below(2 ** 32);
  }

  /** Returns a random integer from 0 to `bound - 1`. The bound must be at most 2^32. */
  below(bound: number): number {
    return Math.floor(this.#random() * bound);
  }

  /** Returns true with a probability of 1 in `n`. */
  oneIn(n: number): boolean {
    return this.below(n) === 0;
  }

  /** Returns a random element of a non-empty array. */
  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)]!;
  }

  /** Returns `length` random bytes. */
  bytes(length: number): Uint8Array {
    const result = new Uint8Array(length);
    for (let offset = 0; offset < length; offset++) result[offset] = this.u32() >>> 24;
    return result;
  }
}

/**
 * Byte values that are likely to expose decoder bugs: MessagePack type markers and length limits.
 */
const INTERESTING_BYTES = [
  ...[0x00, 0x01, 0x7f, 0x80, 0x81, 0x8f, 0x90, 0x91, 0x9f, 0xa0, 0xbf, 0xc0, 0xc1, 0xc2, 0xc3],
  ...[0xc4, 0xc5, 0xc6, 0xc7, 0xc8, 0xc9, 0xca, 0xcb, 0xcc, 0xcd, 0xce, 0xcf, 0xd0, 0xd1, 0xd2],
  ...[0xd3, 0xd4, 0xd5, 0xd6, 0xd7, 0xd8, 0xd9, 0xda, 0xdb, 0xdc, 0xdd, 0xde, 0xdf, 0xe0, 0xff],
];

/**
 * Applies 1 to 8 random mutations in place, between the offsets `from` (inclusive) and `to`
 * (exclusive). At least one byte changes, unless the range is empty.
 */
export function mutate(random: FuzzRandom, bytes: Uint8Array, from: number, to: number): void {
  const span = to - from;
  if (span <= 0) return;
  const mutationCount = 1 + (random.u32() & random.u32() & 7);
  const forcedOffset = from + random.below(span);
  const before = bytes[forcedOffset]!;
  for (let i = 0; i < mutationCount; i++) mutateOnce(random, bytes, from, span);
  if (bytes[forcedOffset] === before) bytes[forcedOffset] = before ^ (1 << (random.u32() & 7));
}

function mutateOnce(random: FuzzRandom, bytes: Uint8Array, from: number, span: number): void {
  const offset = from + random.below(span);
  switch (random.u32() & 7) {
    case 0:
    case 1:
    case 2:
      bytes[offset] = bytes[offset]! ^ (1 << (random.u32() & 7));
      return;
    case 3:
      bytes[offset] = random.u32() & 255;
      return;
    case 4:
    case 5:
      bytes[offset] = random.pick(INTERESTING_BYTES);
      return;
    case 6: {
      const length = Math.min(1 + random.below(8), from + span - offset);
      const source = from + random.below(span);
      bytes.copyWithin(offset, source, Math.min(source + length, from + span));
      return;
    }
    default:
      bytes.fill(
        random.oneIn(2) ? 0xff : 0,
        offset,
        Math.min(offset + 1 + random.below(8), from + span),
      );
  }
}
