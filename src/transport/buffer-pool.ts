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
const SIZES = [2_048, 65_536, 131_072, 262_144, 524_288, 1_048_576, 2_097_152];
/** Bytes of buffers of each size that are kept for later: a turn may send as many before the first
 *  of them is given back. */
const KEPT_BYTES_MAX = 4 << 20;

/** Smaller ones cost more to free than to leave to the collector. */
const FREED_BYTES_MIN = 4_096;
/** The runtime allocates a little more than it gives; what is larger holds something else too. */
const SURPLUS_BYTES_MAX = 64;

const kept = new Map<number, ArrayBufferLike[]>(SIZES.map((size) => [size, []]));
/** Tells the memory of these buffers from any other. */
const owned = new WeakSet<ArrayBufferLike>();

/** `bytes` bytes of any content; whoever has them alone may write to them. They are no Buffer,
 *  whose `slice()` would not copy. */
export function takeWireMemory(bytes: number): Uint8Array {
  const size = SIZES.find((candidate) => bytes <= candidate);
  if (size === undefined) return new Uint8Array(bytes);
  const buffer = kept.get(size)?.pop() ?? Buffer.allocUnsafeSlow(size).buffer;
  owned.add(buffer);
  return new Uint8Array(buffer, 0, bytes);
}

/** What was in it was sent or taken in, or never will be: nobody looks at its bytes again. Does
 *  nothing for memory from elsewhere, or when it is given back twice. */
export function giveBackWireMemory(bytes: Uint8Array): void {
  const { buffer } = bytes;
  if (!owned.delete(buffer)) return;
  const alike = kept.get(buffer.byteLength);
  if (alike === undefined) return;
  if ((alike.length + 1) * buffer.byteLength <= KEPT_BYTES_MAX) alike.push(buffer);
}

/** Frees what the runtime allocated for `bytes` alone, and nobody else looks at; they are empty
 *  afterwards. */
export function freeMemory(bytes: Uint8Array): void {
  if (bytes.length < FREED_BYTES_MIN && !buggify("free small")) return;
  const { buffer } = bytes;
  const isWhole = buffer.byteLength <= bytes.length + SURPLUS_BYTES_MAX;
  // Node 20, on which the simulator runs too, cannot.
  if (isWhole && buffer instanceof ArrayBuffer && "transfer" in buffer) buffer.transfer(0);
}
