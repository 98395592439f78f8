/**
 * The limits and types that the sender and the receiver of chunk streams share.
 *
 * A frame that is larger than a datagram is split into chunks, which form a numbered *stream*. The
 * receiver acknowledges the chunks individually and delivers the frame when it has all of them.
 *
 * While the network loses nothing, consecutive chunks are sent as a *run*: one chunk frame, which
 * is encrypted once and split into fragments (fragments.ts). A run is much cheaper than its single
 * chunks, but one lost fragment loses all of them. Retransmissions are therefore always single.
 */

import type { LinkFrame } from "../../formats/frames.ts";

/** The maximum total size of the unfinished streams of one connection, in each direction. */
export const MAX_UNFINISHED_BYTES = 8 * 1_048_576;
/** The time without any chunk or acknowledgment after which a stream is abandoned. */
export const STREAM_TIMEOUT_MS = 10_000;
/** The maximum number of streams in progress on one connection, in each direction. */
export const MAX_UNFINISHED_STREAMS = 16;
/**
 * The number of recent stream numbers for which the receiver remembers whether they finished. It
 * treats older streams as finished, so a sender must not run this far ahead of its oldest
 * unfinished stream.
 */
export const FINISHED_STREAM_WINDOW = 64;
/**
 * The smallest size of the congestion window. A node can therefore always
 * send a frame of this size without waiting for an acknowledgment.
 */
export const MIN_CONGESTION_WINDOW_BYTES = 9_600;
/**
 * The factor by which low-priority streams may use more of the receiver's buffer. If the buffers
 * pace the commits, a lagging follower with the same share as the others would never gain.
 */
export const BACKGROUND_WINDOW_FACTOR = 2;

/**
 * The `base` value that acknowledges an entire stream. The receiver uses it for finished streams,
 * whose chunk count it no longer stores.
 */
export const ALL_CHUNKS = 0xffff_ffff;

/**
 * The time for which a node may withhold the acknowledgment of a frame that has arrived as one run,
 * so that it can share a datagram with the reply to that frame.
 */
export const MAX_RUN_ACK_DELAY_MS = 5;

/** A frame that carries one chunk of a larger frame, or a run of consecutive chunks. */
export type Chunk = Extract<LinkFrame, { type: "chunk" }>;
/**
 * A frame that reports which chunks of a stream have arrived: all below `base`, and those marked in
 * a bitmap that starts at `base`.
 */
export type ChunkAck = Extract<LinkFrame, { type: "chunkAck" }>;

/** Reports whether a chunk frame carries more than one chunk. */
export function isRun({ bytes, chunkBytes }: Chunk): boolean {
  return bytes.length > chunkBytes;
}

/** Reports whether bit `index` of a bitmap is set. Bit 0 is the lowest bit of the first byte. */
export function hasBit(bits: Uint8Array, index: number): boolean {
  return (bits[index >> 3]! & (1 << (index & 7))) !== 0;
}
