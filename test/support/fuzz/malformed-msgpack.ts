/**
 * Generates malicious MessagePack: unexpected types, false lengths, deep nesting and boundary
 * numbers.
 */

import { pack, type MsgpackValue } from "../../../src/base/msgpack.ts";
import { MAX_DATAGRAM_BYTES } from "../../../src/formats/frames.ts";
import type { FuzzRandom } from "./bytes.ts";

/**
 * Bytes that `packHostile` copies to its output as they are, even if they are not valid
 * MessagePack.
 */
export interface RawBytes {
  readonly raw: Uint8Array;
}

/** A MessagePack value that may contain raw bytes at any depth. */
export type HostileValue =
  | Exclude<MsgpackValue, readonly MsgpackValue[]>
  | RawBytes
  | readonly HostileValue[];

/** Numbers at the boundaries of every integer width and size limit that the protocol uses. */
export const BOUNDARY_NUMBERS: readonly number[] = [
  ...[0, 1, 2, 7, 8, 15, 16, 17, 31, 32, 127, 128, 255, 256, 999, 1_000, 1_024, 4_096],
  ...[
    65_507, 65_535, 65_536, 1_048_576, 1_048_577, 2_097_152, 2_097_153, 2_621_440, 2_621_441,
    16_777_216,
  ],
  ...[2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 40, 2 ** 48 - 1, 2 ** 48, 2 ** 52],
  ...[2 ** 53 - 2, 2 ** 53 - 1],
];

const TEXTS = ["", "a", "raft", "10.0.0.1", "999.1.1.1", "\u0000\u001b[31m", "é".repeat(20)];

/**
 * Returns a random value to substitute for a valid field: a boundary number, a value of another
 * type, or invalid MessagePack.
 */
export function hostileValue(random: FuzzRandom, depth = 0): HostileValue {
  switch (random.u32() & 7) {
    case 0:
    case 1:
    case 2:
      return random.pick(BOUNDARY_NUMBERS);
    case 3:
      return invalidValue(random);
    case 4:
      return random.bytes(random.pick([0, 1, 7, 8, 15, 16, 17, 40, 300]));
    case 5:
      return random.pick([null, true, false, ...TEXTS]);
    case 6:
      return random.below(0x1_0000);
    default:
      if (depth > 3) return random.u32();
      return Array.from({ length: random.below(6) }, () => hostileValue(random, depth + 1));
  }
}

/**
 * Returns a value that no valid frame contains: an out-of-range number, random bytes after a type
 * marker, or deeply nested containers.
 */
function invalidValue(random: FuzzRandom): HostileValue {
  const nested = new Uint8Array(random.below(4_000)).fill(random.pick([0x81, 0x91, 0x9f]));
  const numbers = [2 ** 53, 2 ** 63, 1e308, -1, 0.1, 1.5, Number.NaN, Infinity];
  const garbage = { raw: random.bytes(1 + random.below(20)) };
  garbage.raw[0] = 0x80 | garbage.raw[0]!;
  return random.pick([garbage, garbage, garbage, random.pick(numbers), { raw: nested }]);
}

/**
 * Returns a copy of an array in which 1 to 3 elements, at any depth, are replaced, inserted,
 * removed or repeated.
 */
export function mutateStructure(
  random: FuzzRandom,
  value: readonly MsgpackValue[],
): readonly HostileValue[] {
  let result: readonly HostileValue[] = value;
  const mutationCount = 1 + random.below(3);
  for (let i = 0; i < mutationCount; i++) result = mutateStructureOnce(random, result);
  return result;
}

function mutateStructureOnce(
  random: FuzzRandom,
  value: readonly HostileValue[],
): readonly HostileValue[] {
  const result = [...value];
  const index = random.below(result.length + 1);
  const element = result[index];
  if (Array.isArray(element) && !random.oneIn(4)) {
    result[index] = mutateStructureOnce(random, element as readonly HostileValue[]);
    return result;
  }
  switch (random.u32() & 15) {
    case 0:
      result.splice(index, 1);
      return result;
    case 1:
      result.splice(index, 0, hostileValue(random));
      return result;
    case 2:
      if (element !== undefined) result.splice(index, 0, element);
      return result;
    case 3:
      if (element !== undefined) result[index] = Array.from({ length: 17 }, () => element);
      return result;
    default:
      result[index] = hostileValue(random);
      return result;
  }
}

/** Encodes a value as MessagePack, and truncates the result to the maximum datagram size. */
export function packHostile(value: HostileValue): Uint8Array {
  return new Uint8Array(Buffer.concat(encodePieces(value))).subarray(0, MAX_DATAGRAM_BYTES);
}

function encodePieces(value: HostileValue): readonly Uint8Array[] {
  if (isList(value)) {
    const { length } = value;
    const header = length < 16 ? [0x90 | length] : [0xdc, length >>> 8, length];
    return [Uint8Array.from(header), ...value.flatMap(encodePieces)];
  }
  return [isRaw(value) ? value.raw : pack(value)];
}

function isRaw(value: HostileValue): value is RawBytes {
  return typeof value === "object" && value !== null && "raw" in value;
}

function isList(value: HostileValue): value is readonly HostileValue[] {
  return Array.isArray(value);
}
