/**
 * Converts between a state and the chunks of its snapshot.
 *
 * A snapshot is a sequence of encoded values, each preceded by its length in 4 bytes (big-endian).
 * The sequence is cut into chunks without regard to the boundaries of the values. The first value
 * names the layout: "state" is followed by the whole state, and "values" by the values that the
 * definition's `snapshot` function returned.
 */

import { readU32, writeU32 } from "../../protocol/bytes.ts";
import { cutIntoChunks } from "../../protocol/snapshots.ts";
import { decodeValue, encodeValue } from "./plain-data.ts";
import type { SnapshotLoader, StateMachine } from "./types.ts";

const LENGTH_BYTES = 4;
const WHOLE_STATE = "state";
const CUSTOM_VALUES = "values";

type SnapshotFunctions<State extends object> = Pick<
  StateMachine<State, unknown, unknown>,
  "snapshot" | "restore" | "createLoader"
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
  const cut = (encoded: Iterable<Uint8Array>) => cutIntoChunks(withLengths(encoded), chunkBytes);
  if (definition.snapshot === undefined)
    return cut([encodeValue("layout", WHOLE_STATE), encodeValue("state", state)]);
  const values: unknown = definition.snapshot(state);
  // Reject other iterators, such as `map.entries()`, because they would show later commands.
  if (Object.prototype.toString.call(values) === "[object Generator]")
    return cut(encodeEach(values as Generator));
  if (!Array.isArray(values))
    throw new TypeError("snapshot() did not return an array or a generator");
  // Copy the array, because it may be a part of the state to which later commands append.
  return cut(encodeEach([...values]));
}

/**
 * Rebuilds a state from the chunks of its snapshot as they arrive. It retains only the bytes of an
 * incomplete value. A snapshot of the whole state is not passed to the definition's functions,
 * because an earlier version of the program wrote it without `snapshot`.
 */
export class SnapshotReader<State extends object> {
  /** The total size of the chunks so far. */
  bytes = 0;
  readonly #definition: SnapshotFunctions<State>;
  readonly #version: number;
  /** The receiver of the values, or null until the layout has been read. */
  #loader: SnapshotLoader<State> | null = null;
  /**
   * The bytes that are not decoded yet, followed by free space. It must be a `Buffer`, or else a
   * `Buffer` in the state would be decoded as a plain `Uint8Array`.
   */
  #pending = Buffer.alloc(0);
  #pendingBytes = 0;
  #failure: { readonly error: unknown } | null = null;

  /** @param version - The version of the definition that wrote the snapshot. */
  constructor(definition: SnapshotFunctions<State>, version: number) {
    this.#definition = definition;
    this.#version = version;
  }

  /**
   * Decodes the values that end in the next chunk. It leaves any error to `finish`, because the
   * cause may be a missing chunk, which the caller can detect only at the end.
   */
  add(chunk: Uint8Array): void {
    this.bytes += chunk.length;
    try {
      if (this.#failure === null) this.#decode(chunk);
    } catch (error) {
      this.#failure = { error };
    }
  }

  /**
   * Returns the state after the last chunk.
   *
   * @throws If the chunks are malformed or do not suit the definition, or if its functions threw.
   */
  finish(): State {
    if (this.#failure !== null) throw this.#failure.error;
    if (this.#loader === null || this.#pendingBytes > 0)
      throw new RangeError("the last value is truncated");
    return this.#loader.finish();
  }

  #decode(chunk: Uint8Array): void {
    const length = this.#pendingBytes + chunk.length;
    if (length > this.#pending.length) {
      const larger = Buffer.allocUnsafeSlow(2 * length);
      this.#pending.copy(larger, 0, 0, this.#pendingBytes);
      this.#pending = larger;
    }
    const pending = this.#pending;
    pending.set(chunk, this.#pendingBytes);
    let offset = 0;
    while (offset + LENGTH_BYTES <= length) {
      const end = offset + LENGTH_BYTES + readU32(pending, offset);
      if (end > length) break;
      const value = decodeValue(pending, offset + LENGTH_BYTES, end);
      if (this.#loader === null) this.#loader = this.#createLoader(value);
      else this.#loader.add(value);
      offset = end;
    }
    if (offset > 0) pending.copyWithin(0, offset, length);
    this.#pendingBytes = length - offset;
  }

  #createLoader(layout: unknown): SnapshotLoader<State> {
    const definition = this.#definition;
    const values: unknown[] = [];
    const add = (value: unknown): void => void values.push(value);
    if (layout === WHOLE_STATE) return { add, finish: () => values[0] as State };
    if (layout !== CUSTOM_VALUES) throw new TypeError("the snapshot has an unknown layout");
    if (definition.createLoader !== undefined) return definition.createLoader(this.#version);
    if (definition.restore === undefined)
      throw new TypeError(
        "the snapshot was written by a snapshot() function, so it needs restore()",
      );
    return { add, finish: () => definition.restore!(values, this.#version) };
  }
}

function* encodeEach(values: Iterable<unknown>): Iterable<Uint8Array> {
  yield encodeValue("layout", CUSTOM_VALUES);
  let position = 0;
  for (const value of values) yield encodeValue(`snapshot()[${position++}]`, value);
}

function* withLengths(values: Iterable<Uint8Array>): Iterable<Uint8Array> {
  const length = new Uint8Array(LENGTH_BYTES);
  for (const value of values) {
    writeU32(length, 0, value.length);
    yield length;
    yield value;
  }
}
