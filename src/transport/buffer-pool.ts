/** Memory of the wire, used again at once.
 *
 *  A fresh buffer of 60,000 bytes costs more than sealing into it: the kernel clears every page
 *  that is touched for the first time, and none of it is in the processor's caches. So
 *
 *  - datagrams on their way out, and frames that go or come in several of them, lie in buffers that
 *    are kept here. Only the socket knows when a datagram is gone, so it gives the buffer back; a
 *    transport that never does (a simulated network) gets fresh ones. Large frames are given back
 *    by chunks.ts and endpoint.ts.
 *  - what the runtime allocates itself (a datagram that came in, what the cipher returns) is freed
 *    as soon as it was looked at, and not when the collector finds it.
 *
 *  Hence the rule for whoever gets a frame or a datagram: its bytes are lent for the call; who
 *  needs them longer copies them. */

import { buggify } from "../base/buggify.ts";

/** What a buffer holds: a datagram of a network, the largest there is, and ever larger frames. */
const BUFFER_SIZES = [2_048, 65_536, 131_072, 262_144, 524_288, 1_048_576, 2_097_152];
/** Bytes of buffers of each size that are kept for later: a turn may send as many before the first
 *  of them is given back. */
const MAX_POOLED_BYTES_PER_SIZE = 4 << 20;

/** Smaller ones cost more to free than to leave to the collector. */
const MIN_FREED_BYTES = 4_096;
/** The runtime allocates a little more than it gives; what is larger holds something else too. */
const MAX_ALLOCATION_SLACK_BYTES = 64;

const freeBuffers = new Map<number, ArrayBufferLike[]>(BUFFER_SIZES.map((size) => [size, []]));
/** Tells the memory of these buffers from any other. */
const buffersInUse = new WeakSet<ArrayBufferLike>();

/** `bytes` bytes of any content; whoever has them alone may write to them. They are no Buffer,
 *  whose `slice()` would not copy. */
export function acquireBuffer(bytes: number): Uint8Array {
  const size = BUFFER_SIZES.find((candidate) => bytes <= candidate);
  if (size === undefined) return new Uint8Array(bytes);
  const buffer = freeBuffers.get(size)?.pop() ?? Buffer.allocUnsafeSlow(size).buffer;
  buffersInUse.add(buffer);
  return new Uint8Array(buffer, 0, bytes);
}

/** What was in it was sent or taken in, or never will be: nobody looks at its bytes again. Does
 *  nothing for memory from elsewhere, or when it is given back twice. */
export function releaseBuffer(bytes: Uint8Array): void {
  const { buffer } = bytes;
  if (!buffersInUse.delete(buffer)) return;
  const pool = freeBuffers.get(buffer.byteLength);
  if (pool === undefined) return;
  if ((pool.length + 1) * buffer.byteLength <= MAX_POOLED_BYTES_PER_SIZE) pool.push(buffer);
}

/** Frees what the runtime allocated for `bytes` alone, and nobody else looks at; they are empty
 *  afterwards. */
export function freeMemory(bytes: Uint8Array): void {
  if (bytes.length < MIN_FREED_BYTES && !buggify("free small")) return;
  const { buffer } = bytes;
  const ownsBuffer = buffer.byteLength <= bytes.length + MAX_ALLOCATION_SLACK_BYTES;
  // Node 20, on which the simulator runs too, cannot.
  if (ownsBuffer && buffer instanceof ArrayBuffer && "transfer" in buffer) buffer.transfer(0);
}
