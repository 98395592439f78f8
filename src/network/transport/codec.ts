/**
 * Encodes frames and decodes datagram bodies, using the schemas in formats/frames.ts.
 *
 *     body  = [timeUs, echoUs | null, frame, frame, ...]
 *     frame = [code, field, ...]
 *
 * Every entry passes through four frames: a request, an AppendEntries, and their two responses.
 * These four, and the chunks of large frames, also have handwritten encoders and decoders, which
 * are faster than the generic schema code and use the same bytes.
 */

import { type Schema, nullable, DecodeError, u32 } from "../../base/schema.ts";
import { NULL_BYTE, MsgpackReader, unpack, type MsgpackValue } from "../../base/msgpack.ts";
import {
  allFrames,
  APPEND_ENTRIES_CODE,
  APPEND_ENTRIES_REPLY_CODE,
  CHUNK_CODE,
  type Frame,
  MAX_DATAGRAM_BYTES,
  MAX_FRAME_BYTES,
  MAX_HOPS,
  type LinkFrame,
  applicationFrames,
  RAFT_CODE,
  type RaftFrame,
  raftMessages,
  REQUEST_CODE,
  RESPONSE_CODE,
  APPEND_RESULTS,
  type OutgoingFrame,
  type WireFrame,
} from "../../formats/frames.ts";

const NO_BYTES = new Uint8Array(0);

/** Converts a frame to the array of values that represents it in MessagePack. */
export function encodeFrame(frame: OutgoingFrame | LinkFrame): readonly MsgpackValue[] {
  if (frame.type === "request" && frame.caller === null)
    return [REQUEST_CODE, frame.attemptId, frame.hops, null, frame.body];
  if (frame.type === "response") return [RESPONSE_CODE, frame.attemptId, frame.body];
  if (frame.type === "chunk")
    return [CHUNK_CODE, frame.stream, frame.totalBytes, frame.chunkBytes, frame.index, frame.bytes];
  if (frame.type !== "raft") return allFrames.write(frame);
  const { message, prevChecksum = 0, bytes = NO_BYTES } = frame;
  if (message.type === "append") {
    const { term, round, prevLogIndex, prevLogTerm, leaderCommit } = message;
    const row: MsgpackValue[] = [RAFT_CODE, APPEND_ENTRIES_CODE, term, round];
    row.push(prevLogIndex, prevLogTerm, leaderCommit, prevChecksum, bytes);
    return row;
  }
  if (message.type === "appendReply") {
    const { term, round, prevLogIndex, matchIndex, hintIndex, hintTerm, durableIndex } = message;
    const row = [
      RAFT_CODE,
      APPEND_ENTRIES_REPLY_CODE,
      term,
      round,
      APPEND_RESULTS.indexOf(message.result),
    ];
    row.push(prevLogIndex, matchIndex, hintIndex, hintTerm, durableIndex);
    return row;
  }
  const fields = { ...message, bytes };
  return [RAFT_CODE, ...raftMessages.write(fields)];
}

function readFrame<F>(value: unknown, schema: Schema<F>): RaftFrame | F | DecodeError {
  if (!Array.isArray(value) || value[0] !== RAFT_CODE) return schema.read(value);
  const fields = raftMessages.read(value.slice(1));
  if (fields instanceof DecodeError) return fields;
  if (fields.type === "append") {
    const { prevChecksum, bytes, ...message } = fields;
    return { type: "raft", message: { ...message, records: [] }, prevChecksum, bytes };
  }
  if (fields.type !== "installSnapshot") return { type: "raft", message: fields };
  const { bytes, ...message } = fields;
  return { type: "raft", message, bytes };
}

/** The decrypted and decoded contents of a data message. */
export interface DatagramBody {
  /** The sender's monotonic clock in microseconds, modulo 2^32. */
  readonly timeUs: number;
  /**
   * The latest `timeUs` that the sender got from the receiver, plus the time since it arrived. The
   * receiver subtracts it from its own clock to get the round-trip time. Null if the sender has no
   * timestamp yet.
   */
  readonly echoUs: number | null;
  readonly frames: readonly WireFrame[];
}

const echo = nullable(u32);

/**
 * Decodes the body of a data message. Byte arrays in the result are views into `bytes`.
 *
 * @returns The body, or the reason for dropping it. One invalid frame invalidates the whole body.
 */
export function decodeBody(bytes: Uint8Array): DatagramBody | string {
  return decodeBodyFast(bytes) ?? decodeBodyWithSchema(bytes);
}

/**
 * Decodes a body that contains only chunks, requests, responses, AppendEntries and their replies.
 * Returns null for any other input, which the caller then decodes with the schema.
 */
function decodeBodyFast(bytes: Uint8Array): DatagramBody | null {
  const reader = new MsgpackReader(bytes, 0);
  const elementCount = reader.array();
  const timeUs = reader.uint();
  const echoUs = reader.skipByte(NULL_BYTE) ? null : reader.uint();
  const frames: WireFrame[] = [];
  for (let i = 2; i < elementCount; i++) {
    const frame = readFrameFast(reader);
    if (frame === null) return null;
    frames.push(frame);
  }
  const hasValidTimes = timeUs >>> 0 === timeUs && (echoUs === null || echoUs >>> 0 === echoUs);
  return elementCount >= 2 && hasValidTimes && reader.isAtEnd ? { timeUs, echoUs, frames } : null;
}

function readFrameFast(reader: MsgpackReader): WireFrame | null {
  const fields = reader.array();
  const code = reader.uint();
  if (code === RAFT_CODE) return readRaftFrameFast(reader, fields);
  if (code === CHUNK_CODE && fields === 6) return readChunkFast(reader);
  const attemptId = reader.uint();
  const isRequest = code === REQUEST_CODE && fields === 5;
  const hops = isRequest ? reader.uint() : 0;
  if (isRequest && !reader.skipByte(NULL_BYTE)) return null;
  const body = reader.bytes();
  if (attemptId < 0 || hops < 0 || hops > MAX_HOPS || body === null) return null;
  if (isRequest) return { type: "request", attemptId, hops, caller: null, body };
  return code === RESPONSE_CODE && fields === 3 ? { type: "response", attemptId, body } : null;
}

function readChunkFast(reader: MsgpackReader): LinkFrame | null {
  const stream = reader.uint();
  const totalBytes = reader.uint();
  const chunkBytes = reader.uint();
  const index = reader.uint();
  const bytes = reader.bytes();
  if (stream < 0 || index >>> 0 !== index || bytes === null) return null;
  if (totalBytes < 1 || totalBytes > MAX_FRAME_BYTES) return null;
  if (chunkBytes < 1 || Math.max(chunkBytes, bytes.length) > MAX_DATAGRAM_BYTES) return null;
  return { type: "chunk", stream, totalBytes, chunkBytes, index, bytes };
}

function readRaftFrameFast(reader: MsgpackReader, fields: number): RaftFrame | null {
  const code = reader.uint();
  const term = reader.uint();
  const round = reader.uint();
  if (code === APPEND_ENTRIES_CODE && fields === 9) {
    const prevLogIndex = reader.uint();
    const prevLogTerm = reader.uint();
    const leaderCommit = reader.uint();
    const prevChecksum = reader.uint();
    const bytes = reader.bytes();
    if (Math.min(term, round, prevLogIndex, prevLogTerm, leaderCommit) < 0) return null;
    if (prevChecksum >>> 0 !== prevChecksum || bytes === null) return null;
    const type = "append" as const;
    const message = { type, term, round, prevLogIndex, prevLogTerm, leaderCommit, records: [] };
    return { type: "raft", message, prevChecksum, bytes };
  }
  const result = APPEND_RESULTS[reader.uint()];
  if (code !== APPEND_ENTRIES_REPLY_CODE || fields !== 10 || result === undefined) return null;
  const prevLogIndex = reader.uint();
  const matchIndex = reader.uint();
  const hintIndex = reader.uint();
  const hintTerm = reader.uint();
  const durableIndex = reader.uint();
  if (Math.min(term, round, prevLogIndex, matchIndex, hintIndex, hintTerm, durableIndex) < 0)
    return null;
  const type = "appendReply" as const;
  return {
    type: "raft",
    message: {
      type,
      term,
      round,
      result,
      prevLogIndex,
      matchIndex,
      hintIndex,
      hintTerm,
      durableIndex,
    },
  };
}

/** Decodes the body of a data message like {@link decodeBody}, but without the fast path. */
export function decodeBodyWithSchema(bytes: Uint8Array): DatagramBody | string {
  const value = unpack(bytes);
  if (typeof value === "string") return value;
  const timeUs = u32.read(value[0]);
  const echoUs = echo.read(value[1]);
  if (timeUs instanceof DecodeError || echoUs instanceof DecodeError) return "invalid body";
  const frames: WireFrame[] = [];
  for (let i = 2; i < value.length; i++) {
    const frame = readFrame(value[i], allFrames);
    if (frame instanceof DecodeError) return frame.reason;
    frames.push(frame);
  }
  return { timeUs, echoUs, frames };
}

/** Reports whether `firstChunk` is the beginning of a large AppendEntries frame. */
export function isStartOfAppend(firstChunk: Uint8Array): boolean {
  const reader = new MsgpackReader(firstChunk, 0);
  return reader.array() > 0 && reader.uint() === RAFT_CODE && reader.uint() === APPEND_ENTRIES_CODE;
}

/**
 * Decodes a frame that was reassembled from chunks. Returns the frame, or the reason for dropping
 * it.
 */
export function decodeLargeFrame(bytes: Uint8Array): Frame | string {
  const value = unpack(bytes);
  const frame =
    typeof value === "string" ? new DecodeError(value) : readFrame(value, applicationFrames);
  return frame instanceof DecodeError ? frame.reason : frame;
}
