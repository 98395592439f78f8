/**
 * Keeps a small result from holding large buffers in memory.
 *
 * A version that was read from the store refers to a buffer of records. As long as a response has
 * the version, it *pins* the whole buffer, even after the store has freed it. Copying every result
 * would prevent that, but a read of the whole store would then double the memory. So a result
 * refers only to those buffers of which it uses a fair share.
 */

import type { Steps } from "../../base/steps.ts";
import { allocateBuffer } from "../../formats/bytes.ts";
import type { KeyValue } from "../../formats/kv/messages.ts";
import { StoredVersion } from "../../formats/kv/stored-version.ts";

/** The most memory that a result pins, as a multiple of the size of its keys and values. */
export const MAX_PINNED_RATIO = 8;
/** The number of versions that are examined before a pause. */
const STEP_VERSIONS = 2_048;
/** The size of a key and its value from which all results share one copy of them. */
export const MIN_SHARED_BYTES = 512;
/** The maximum size of a *pack*, which is a buffer with the smaller copies of one result. */
const MAX_PACK_BYTES = 64 << 10;

const NO_PACK = allocateBuffer(0);

/**
 * The copies that results may still refer to, by the buffer and the end of their original.
 * Without them, a small request could copy one value for each of its operations or watches.
 */
const sharedCopies = new WeakMap<Buffer, Map<number, WeakRef<Buffer>>>();

/** The bytes that one result uses of each buffer. `add` all its versions before any `unpin`. */
export class BufferUsage {
  readonly #used = new Map<Buffer, { bytes: number }>();
  /** The size of the versions that may yet be copied into a pack. */
  #packableBytes = 0;
  #pack: Buffer = NO_PACK;
  #packedBytes = 0;

  /** Counts a version of the result. */
  add(kv: KeyValue): void {
    if (!(kv instanceof StoredVersion)) return;
    const length = kv.keyLength + kv.valueLength;
    const used = this.#used.get(kv.source);
    if (used === undefined) this.#used.set(kv.source, { bytes: length });
    else used.bytes += length;
    if (length < MIN_SHARED_BYTES) this.#packableBytes += length;
  }

  /** Returns `kv` if the result uses a fair share of its buffer, and otherwise a copy. */
  unpin<Version extends KeyValue>(kv: Version): Version | StoredVersion {
    if (!(kv instanceof StoredVersion)) return kv;
    const { source, start } = kv;
    if (this.#used.get(source)!.bytes * MAX_PINNED_RATIO >= source.length) return kv;
    const length = kv.keyLength + kv.valueLength;
    if (length >= MIN_SHARED_BYTES) return kv.at(sharedCopyOf(source, start, start + length), 0);
    if (this.#packedBytes + length > this.#pack.length) {
      this.#pack = allocateBuffer(Math.min(this.#packableBytes, MAX_PACK_BYTES));
      this.#packedBytes = 0;
    }
    const copy = kv.at(this.#pack, this.#packedBytes);
    this.#packedBytes += source.copy(this.#pack, this.#packedBytes, start, start + length);
    this.#packableBytes -= length;
    return copy;
  }
}

/** Unpins a version that is a result by itself. */
export function unpin(kv: StoredVersion): StoredVersion {
  const usage = new BufferUsage();
  usage.add(kv);
  return usage.unpin(kv);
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

function sharedCopyOf(source: Buffer, start: number, end: number): Buffer {
  const copies = sharedCopies.get(source) ?? new Map<number, WeakRef<Buffer>>();
  const existing = copies.get(end)?.deref();
  if (existing !== undefined) return existing;
  const copy = allocateBuffer(end - start);
  source.copy(copy, 0, start, end);
  sharedCopies.set(source, copies.set(end, new WeakRef(copy)));
  return copy;
}
