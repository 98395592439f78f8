/**
 * Reuses the memory of datagrams and large frames.
 *
 * Allocating a new 60,000-byte buffer costs more than encrypting into it, because the kernel must
 * clear each new page and the memory is not in the CPU cache. This file avoids that cost in two
 * ways:
 *
 * - Outgoing datagrams and chunked frames use buffers from a pool. The socket releases a datagram's
 *   buffer, because only the socket knows when it has been sent. The simulated network never
 *   releases buffers, so it always gets new ones.
 * - Memory that the runtime allocates, such as a received datagram or the output of a cipher, is
 *   freed right after use instead of by the garbage collector.
 *
 * As a result, the bytes of a received frame or datagram are valid only during the callback that
 * receives them. The callee must copy any bytes that it needs later.
 */

import { assert } from "../../base/assert.ts";
import { buggify } from "../../base/buggify.ts";

/**
 * The sizes of pooled buffers: one for a LAN datagram, one for the largest datagram, and several
 * for large frames. The last one holds a frame with the largest record.
 */
const BUFFER_SIZES = [2_048, 65_536, 131_072, 262_144, 524_288, 1_048_576, 2_097_152, 2_228_224];
/**
 * The maximum total size of the free buffers in each size class. One event loop iteration may send
 * this much before the socket releases the first buffer.
 */
const MAX_POOLED_BYTES_PER_SIZE = 4 << 20;

/**
 * The smallest buffer that is freed explicitly. The garbage collector is cheaper for smaller ones.
 */
export const MIN_FREED_BYTES = 4_096;
/**
 * The most that the runtime allocates beyond the requested size. If an `ArrayBuffer` exceeds its
 * view by more than this, it also holds other data and must not be freed.
 */
const MAX_ALLOCATION_SLACK_BYTES = 64;

const freeBuffers = new Map<number, ArrayBufferLike[]>(BUFFER_SIZES.map((size) => [size, []]));
/** The buffers that the pool has handed out. `releaseBuffer` ignores all other memory. */
const buffersInUse = new WeakSet<ArrayBufferLike>();

/**
 * Returns an uninitialized array of `bytes` bytes for the exclusive use of the caller. It is a
 * plain `Uint8Array`, because `slice()` on a `Buffer` would not make a copy.
 */
export function acquireBuffer(bytes: number): Uint8Array {
  const size = BUFFER_SIZES.find((candidate) => bytes <= candidate);
  if (size === undefined) return new Uint8Array(bytes);
  const buffer = freeBuffers.get(size)?.pop() ?? Buffer.allocUnsafeSlow(size).buffer;
  assert(!buffersInUse.has(buffer), "the pool has handed out a buffer that is still in use");
  buffersInUse.add(buffer);
  return new Uint8Array(buffer, 0, bytes);
}

/**
 * Returns a buffer to the pool. The caller must not access `bytes` afterwards. Does nothing if the
 * buffer did not come from the pool or has already been released.
 */
export function releaseBuffer(bytes: Uint8Array): void {
  const { buffer } = bytes;
  if (!buffersInUse.delete(buffer)) return;
  const pool = freeBuffers.get(buffer.byteLength);
  if (pool === undefined) return;
  if ((pool.length + 1) * buffer.byteLength <= MAX_POOLED_BYTES_PER_SIZE) pool.push(buffer);
}

/**
 * Frees the memory of `bytes` immediately, if it is large and has its own `ArrayBuffer`. The caller
 * must not access `bytes` afterwards, because the array may have become empty.
 */
export function freeMemory(bytes: Uint8Array): void {
  if (bytes.length < MIN_FREED_BYTES && !buggify("free small buffer")) return;
  const { buffer } = bytes;
  const ownsBuffer = buffer.byteLength <= bytes.length + MAX_ALLOCATION_SLACK_BYTES;
  if (ownsBuffer && buffer instanceof ArrayBuffer) buffer.transfer(0);
}
