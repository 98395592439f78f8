/** A frame larger than a datagram travels in parts, each acknowledged by itself, and is handed on
 *  whole. */

import type { LinkFrame } from "../protocol/frames.ts";

/** Unfinished bytes of one connection, in each direction. */
export const MAX_UNFINISHED_BYTES = 8 * 1_048_576;
/** A stream of which nothing was heard for so long is forgotten. */
export const STREAM_TIMEOUT_MS = 10_000;
/** Unfinished streams of one connection, in each direction. */
export const MAX_UNFINISHED_STREAMS = 16;
/** Finished streams that are still acknowledged when a late part comes. A sender begins no stream
 *  so far above one that is not finished: it would count as finished. */
export const FINISHED_STREAM_WINDOW = 64;
export const MIN_PROBE_WINDOW_BYTES = 9_600;

/** One part. */
export type Chunk = Extract<LinkFrame, { type: "chunk" }>;
/** What has arrived of a stream: everything below a base, and a bitmap from there. */
export type ChunkAck = Extract<LinkFrame, { type: "chunkAck" }>;

/** Whether part `index` of a bitmap is set. */
export function hasBit(bits: Uint8Array, index: number): boolean {
  return (bits[index >> 3]! & (1 << (index & 7))) !== 0;
}
