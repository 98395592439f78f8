/**
 * Converts between a state and the chunks of its snapshot.
 *
 * A snapshot is a sequence of encoded values, each preceded by its length in 4 bytes (big-endian).
 * The sequence is cut into chunks without regard to the boundaries of the values. The first value
 * names the layout: "state" is followed by the whole state, and "values" by the values that the
 * definition's `snapshot` function returned.
 */

import { readU32, writeU32 } from "../../protocol/bytes.ts";
import { FIRST_VERSION } from "../../protocol/state-machines.ts";
import { decodeValue, encodeValue } from "./plain-data.ts";
import type { StateMachine } from "./types.ts";

const LENGTH_BYTES = 4;
const WHOLE_STATE = "state";
const CUSTOM_VALUES = "values";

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
    return cutIntoChunks(
      [encodeValue("layout", WHOLE_STATE), encodeValue("state", state)],
      chunkBytes,
    );
  const values: unknown = definition.snapshot(state);
  if (!Array.isArray(values)) throw new TypeError("snapshot() did not return an array");
  // Copy the array, because it may be a part of the state to which later commands append.
  return cutIntoChunks(encodeEach([...values]), chunkBytes);
}

/**
 * Rebuilds a state from all chunks of its snapshot. A snapshot of the whole state is not passed to
 * `definition.restore`, because an earlier version of the program wrote it without `snapshot`.
 *
 * @param version - The version of the definition that wrote the snapshot.
 * @throws If the chunks are malformed or do not suit `definition`, or if `definition.restore`
 *   throws.
 */
export function restoreSnapshot<State extends object>(
  definition: SnapshotFunctions<State>,
  chunks: readonly Uint8Array[],
  version = FIRST_VERSION,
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
  const layout = values.shift();
  if (layout === WHOLE_STATE) return values[0] as State;
  if (layout !== CUSTOM_VALUES) throw new TypeError("the snapshot has an unknown layout");
  if (definition.restore === undefined)
    throw new TypeError("the snapshot was written by a snapshot() function, so it needs restore()");
  return definition.restore(values, version);
}

function* encodeEach(values: readonly unknown[]): Iterable<Uint8Array> {
  yield encodeValue("layout", CUSTOM_VALUES);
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
