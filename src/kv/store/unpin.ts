/**
 * Keeps a small result from holding large buffers in memory.
 *
 * The key and value of a version that was read from the store are views of a buffer of records. As
 * long as a response refers to them, they *pin* the whole buffer, even after the store has freed
 * it. Copying every result would prevent that, but a read of the whole store would then double the
 * memory. So a result keeps its views only of those buffers of which it uses a fair share.
 */

import type { Steps } from "../../base/steps.ts";
import type { KeyValue } from "../../formats/kv/messages.ts";

/** The most memory that a result pins, as a multiple of the size of its keys and values. */
export const MAX_PINNED_RATIO = 8;
/** The number of versions that are examined before a pause. */
const STEP_VERSIONS = 2_048;
/** The length from which all results share one copy of a key or a value. */
export const MIN_SHARED_BYTES = 512;

/**
 * The copies that results may still refer to, by the buffer and the offset of their original.
 * Without them, a small request could copy one value for each of its operations or watches.
 */
const sharedCopies = new WeakMap<ArrayBufferLike, Map<number, WeakRef<Uint8Array>>>();

/** The bytes that one result uses of each buffer. `add` all its versions before any `unpin`. */
export class BufferUsage {
  readonly #usedBytes = new Map<ArrayBufferLike, number>();

  /** Counts a version of the result. */
  add({ key, value }: KeyValue): void {
    const { buffer } = key;
    this.#usedBytes.set(buffer, (this.#usedBytes.get(buffer) ?? 0) + key.length + value.length);
  }

  /** Returns `kv` if the result uses a fair share of its buffer, and otherwise a copy. */
  unpin(kv: KeyValue): KeyValue {
    return keepOrCopy(kv, this.#usedBytes.get(kv.key.buffer)!);
  }
}

/** Unpins a version that is a result by itself. */
export function unpin(kv: KeyValue): KeyValue {
  return keepOrCopy(kv, kv.key.length + kv.value.length);
}

/** Unpins the versions of one result, in place. */
export function* unpinAll(kvs: KeyValue[]): Steps<KeyValue[]> {
  const usage = new BufferUsage();
  for (let i = 0; i < kvs.length; i++) {
    usage.add(kvs[i]!);
    if ((i + 1) % STEP_VERSIONS === 0) yield;
  }
  for (let i = 0; i < kvs.length; i++) {
    kvs[i] = usage.unpin(kvs[i]!);
    if ((i + 1) % STEP_VERSIONS === 0) yield;
  }
  return kvs;
}

function keepOrCopy(kv: KeyValue, usedBytes: number): KeyValue {
  if (usedBytes * MAX_PINNED_RATIO >= kv.key.buffer.byteLength) return kv;
  const { key, createRevision, modRevision, version, value, lease } = kv;
  return { key: copyOf(key), createRevision, modRevision, version, value: copyOf(value), lease };
}

function copyOf(bytes: Uint8Array): Uint8Array {
  if (bytes.length < MIN_SHARED_BYTES) return bytes.slice();
  const copies = sharedCopies.get(bytes.buffer) ?? new Map<number, WeakRef<Uint8Array>>();
  const existing = copies.get(bytes.byteOffset)?.deref();
  if (existing !== undefined) return existing;
  const copy = bytes.slice();
  sharedCopies.set(bytes.buffer, copies.set(bytes.byteOffset, new WeakRef(copy)));
  return copy;
}
