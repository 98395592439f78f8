/**
 * Converts between a state and the chunks of its snapshot.
 *
 * A snapshot is a sequence of encoded values, each preceded by its length in 4 bytes (big-endian).
 * The sequence is cut into chunks without regard to the boundaries of the values. Unless the state
 * machine defines `snapshot` and `restore`, the only value is the whole state.
 */

import { readU32, writeU32 } from "../../protocol/bytes.ts";
import { decodeValue, encodeValue } from "./plain-data.ts";
import type { StateMachine } from "./types.ts";

const LENGTH_BYTES = 4;

type SnapshotFunctions<State extends object> = Pick<
  StateMachine<State, unknown, unknown>,
  "snapshot" | "restore"
>;

/**
 * Captures the state as it is now, and returns an iterator over the chunks of its snapshot. Each
 * chunk is valid only until the next one is requested.
 *
 * @throws If the state is not plain data, or if `definition.snapshot` throws. The iterator throws
 *   if it reaches a value that is not plain data.
 */
export function captureSnapshot<State extends object>(
  definition: SnapshotFunctions<State>,
  state: State,
  chunkBytes: number,
): Iterable<Uint8Array> {
  if (definition.snapshot === undefined)
    return cutIntoChunks([encodeValue("state", state)], chunkBytes);
  const values: unknown = definition.snapshot(state);
  if (!Array.isArray(values)) throw new TypeError("snapshot() did not return an array");
  // Copy the array, because it may be a part of the state to which later commands append.
  return cutIntoChunks(encodeEach([...values]), chunkBytes);
}

/**
 * Rebuilds a state from all chunks of its snapshot.
 *
 * @throws If the chunks are malformed or do not suit `definition`, or if `definition.restore`
 *   throws.
 */
export function restoreSnapshot<State extends object>(
  definition: SnapshotFunctions<State>,
  chunks: readonly Uint8Array[],
): State {
  // Decode from a `Buffer`, so that each `Buffer` in the state is restored as a `Buffer`.
  const bytes = Buffer.concat(chunks);
  const values: unknown[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const start = offset + LENGTH_BYTES;
    offset = start + readU32(bytes, offset);
    if (offset > bytes.length) throw new RangeError("the last value is truncated");
    values.push(decodeValue(bytes, start, offset));
  }
  if (definition.restore !== undefined) return definition.restore(values);
  if (values.length !== 1)
    throw new TypeError("the snapshot was written by a snapshot() function, so it needs restore()");
  return values[0] as State;
}

function* encodeEach(values: readonly unknown[]): Iterable<Uint8Array> {
  for (const [position, value] of values.entries())
    yield encodeValue(`snapshot()[${position}]`, value);
}

function* cutIntoChunks(values: Iterable<Uint8Array>, chunkBytes: number): Iterable<Uint8Array> {
  const chunk = new Uint8Array(chunkBytes);
  const length = new Uint8Array(LENGTH_BYTES);
  let filled = 0;
  for (const value of values) {
    writeU32(length, 0, value.length);
    for (const part of [length, value]) {
      for (let offset = 0; offset < part.length;) {
        const piece = part.subarray(offset, offset + chunkBytes - filled);
        chunk.set(piece, filled);
        offset += piece.length;
        filled += piece.length;
        if (filled < chunkBytes) continue;
        yield chunk;
        filled = 0;
      }
    }
  }
  if (filled > 0) yield chunk.subarray(0, filled);
}
