/** MessagePack as an enemy writes it: every type there is, false lengths, deep nesting, numbers at
 *  every limit. */

import { pack, type MsgpackValue } from "../../../src/base/msgpack.ts";
import { MAX_DATAGRAM_BYTES } from "../../../src/protocol/frames.ts";
import type { Rolls } from "./bytes.ts";

/** A value that is already bytes. */
export interface Raw {
  readonly raw: Uint8Array;
}

export type HostileWire =
  | Exclude<MsgpackValue, readonly MsgpackValue[]>
  | Raw
  | readonly HostileWire[];

/** Numbers at the edges of every width that is written or checked anywhere. */
export const EDGES: readonly number[] = [
  ...[0, 1, 2, 7, 8, 15, 16, 17, 31, 32, 127, 128, 255, 256, 999, 1_000, 1_024, 4_096],
  ...[65_507, 65_535, 65_536, 1_048_576, 1_048_577, 2_621_440, 2_621_441, 16_777_216],
  ...[2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 40, 2 ** 48 - 1, 2 ** 48, 2 ** 52],
  ...[2 ** 53 - 2, 2 ** 53 - 1],
];

const TEXTS = ["", "a", "raft", "10.0.0.1", "999.1.1.1", "\u0000\u001b[31m", "é".repeat(20)];

/** One value in place of another: at an edge, of another type, or no value of ours at all. */
export function hostileValue(rolls: Rolls, depth = 0): HostileWire {
  switch (rolls.u32() & 7) {
    case 0:
    case 1:
    case 2:
      return rolls.pick(EDGES);
    case 3:
      return strange(rolls);
    case 4:
      return rolls.bytes(rolls.pick([0, 1, 7, 8, 15, 16, 17, 40, 300]));
    case 5:
      return rolls.pick([null, true, false, ...TEXTS]);
    case 6:
      return rolls.below(0x1_0000);
    default:
      if (depth > 3) return rolls.u32();
      return Array.from({ length: rolls.below(6) }, () => hostileValue(rolls, depth + 1));
  }
}

/** What no frame of ours holds: numbers beyond all edges, any type with any length, deep nests. */
function strange(rolls: Rolls): HostileWire {
  const nest = new Uint8Array(rolls.below(4_000)).fill(rolls.pick([0x81, 0x91, 0x9f]));
  const numbers = [2 ** 53, 2 ** 63, 1e308, -1, 0.1, 1.5, Number.NaN, Infinity];
  const odd = { raw: rolls.bytes(1 + rolls.below(20)) };
  odd.raw[0] = 0x80 | odd.raw[0]!;
  return rolls.pick([odd, odd, odd, rolls.pick(numbers), { raw: nest }]);
}

/** A valid array with 1 to 3 of its values, at any depth, replaced, removed or doubled. */
export function disfigure(rolls: Rolls, value: readonly MsgpackValue[]): readonly HostileWire[] {
  let made: readonly HostileWire[] = value;
  const times = 1 + rolls.below(3);
  for (let i = 0; i < times; i++) made = disfigureOnce(rolls, made);
  return made;
}

function disfigureOnce(rolls: Rolls, value: readonly HostileWire[]): readonly HostileWire[] {
  const made = [...value];
  const at = rolls.below(made.length + 1);
  const there = made[at];
  if (Array.isArray(there) && !rolls.oneIn(4)) {
    made[at] = disfigureOnce(rolls, there as readonly HostileWire[]);
    return made;
  }
  switch (rolls.u32() & 15) {
    case 0:
      made.splice(at, 1);
      return made;
    case 1:
      made.splice(at, 0, hostileValue(rolls));
      return made;
    case 2:
      if (there !== undefined) made.splice(at, 0, there);
      return made;
    case 3:
      if (there !== undefined) made[at] = Array.from({ length: 17 }, () => there);
      return made;
    default:
      made[at] = hostileValue(rolls);
      return made;
  }
}

/** The bytes of it, as many as a datagram holds. */
export function packHostile(value: HostileWire): Uint8Array {
  return new Uint8Array(Buffer.concat(partsOf(value))).subarray(0, MAX_DATAGRAM_BYTES);
}

function partsOf(value: HostileWire): readonly Uint8Array[] {
  if (isList(value)) {
    const { length } = value;
    const head = length < 16 ? [0x90 | length] : [0xdc, length >>> 8, length];
    return [Uint8Array.from(head), ...value.flatMap(partsOf)];
  }
  return [isRaw(value) ? value.raw : pack(value)];
}

function isRaw(value: HostileWire): value is Raw {
  return typeof value === "object" && value !== null && "raw" in value;
}

function isList(value: HostileWire): value is readonly HostileWire[] {
  return Array.isArray(value);
}
