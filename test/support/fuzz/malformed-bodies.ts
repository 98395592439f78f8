/** Generates the hostile bodies that an attacker with a valid key encrypts and sends. */

import { pack } from "../../../src/base/msgpack.ts";
import { encodeFrame } from "../../../src/network/transport/codec.ts";
import { type FuzzRandom, mutate } from "./bytes.ts";
import { hostileValue, mutateStructure, packHostile, type RawBytes } from "./malformed-msgpack.ts";
import { frames, rpcFrames } from "./sample-frames.ts";

/** The fields of every sample frame. */
export const FRAME_FIELDS = [...frames, ...rpcFrames].map(encodeFrame);

const PACKED_FRAMES: readonly RawBytes[] = FRAME_FIELDS.map((fields) => ({ raw: pack(fields) }));

/** Returns the body of a data message, which is usually malformed. */
export function malformedBody(random: FuzzRandom): Uint8Array {
  const choice = random.below(7);
  if (choice < 4) return mutatedBody(random);
  return choice < 6 ? restructuredBody(random) : generatedBody(random);
}

/**
 * Returns a datagram body with a few sample frames, usually with mutated bytes. Rarely, the body
 * instead repeats one frame until the datagram is full.
 */
function mutatedBody(random: FuzzRandom): Uint8Array {
  const frame = random.pick(PACKED_FRAMES);
  if (random.oneIn(4_096)) {
    const length = Math.floor((random.oneIn(2) ? 1_100 : 60_000) / frame.raw.length);
    return packHostile([7, null, ...Array.from({ length }, () => frame)]);
  }
  const others = Array.from({ length: random.u32() & random.u32() & 7 }, () =>
    random.pick(PACKED_FRAMES),
  );
  const body = packHostile([4_097, 128, frame, ...others]);
  if (!random.oneIn(4)) mutate(random, body, random.oneIn(8) ? 0 : 6, body.length);
  return body.subarray(0, random.oneIn(32) ? random.below(body.length) : body.length);
}

function restructuredBody(random: FuzzRandom): Uint8Array {
  const count = 1 + (random.u32() & 1);
  const mutated = Array.from({ length: count }, () =>
    mutateStructure(random, random.pick(FRAME_FIELDS)),
  );
  const timestamps = random.oneIn(16) ? [hostileValue(random), hostileValue(random)] : [7, null];
  return packHostile([...timestamps, ...mutated]);
}

function generatedBody(random: FuzzRandom): Uint8Array {
  const items = Array.from({ length: random.below(20) }, () => hostileValue(random));
  return packHostile(random.oneIn(2) ? [7, null, [1 + random.below(14), ...items]] : items);
}
