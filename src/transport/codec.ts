/** Every frame, field by field: what processes say to each other once they have met, and of
 *  themselves when they meet.
 *
 *      body  = [timeUs, echoUs | null, frame, frame, ...]
 *      frame = [code, field, ...]      in the order written here
 *
 *  Codes and places are the wire format: never change one, only add. */

import {
  type Schema,
  nullable,
  NULL_BYTE,
  MsgpackReader,
  DecodeError,
  u32,
  unpack,
  type MsgpackValue,
} from "../base/schema.ts";
import {
  allFrames,
  APPEND_CODE,
  APPEND_REPLY_CODE,
  type Frame,
  HOPS_MAX,
  type LinkFrame,
  ownFrames,
  RAFT_CODE,
  type RaftFrame,
  raftMessages,
  REQUEST_CODE,
  RESPONSE_CODE,
  RESULTS,
  type SentFrame,
  type WireFrame,
} from "../protocol/frames.ts";

const NO_BYTES = new Uint8Array(0);

/** The four frames that each entry needs, a request, an append and their answers, are written out
 *  here and read in place below: a loop over fields takes longer. */
export function encodeFrame(frame: SentFrame | LinkFrame): readonly MsgpackValue[] {
  if (frame.type === "request") return [REQUEST_CODE, frame.requestId, frame.hops, frame.body];
  if (frame.type === "response") return [RESPONSE_CODE, frame.requestId, frame.body];
  if (frame.type !== "raft") return allFrames.write(frame);
  const { message, prevChain = 0, bytes = NO_BYTES } = frame;
  if (message.type === "append") {
    const { term, round, prevIndex, prevTerm, commitIndex } = message;
    const row: MsgpackValue[] = [RAFT_CODE, APPEND_CODE, term, round];
    row.push(prevIndex, prevTerm, commitIndex, prevChain, bytes);
    return row;
  }
  if (message.type === "appendReply") {
    const { term, round, prevIndex, matchIndex, hintIndex, hintTerm, durableIndex } = message;
    const row = [RAFT_CODE, APPEND_REPLY_CODE, term, round, RESULTS.indexOf(message.result)];
    row.push(prevIndex, matchIndex, hintIndex, hintTerm, durableIndex);
    return row;
  }
  const said = { ...message, bytes };
  return [RAFT_CODE, ...raftMessages.write(said)];
}

function readFrame<F>(given: unknown, others: Schema<F>): RaftFrame | F | DecodeError {
  if (!Array.isArray(given) || given[0] !== RAFT_CODE) return others.read(given);
  const said = raftMessages.read(given.slice(1));
  if (said instanceof DecodeError) return said;
  if (said.type === "append") {
    const { prevChain, bytes, ...message } = said;
    return { type: "raft", message: { ...message, records: [] }, prevChain, bytes };
  }
  if (said.type !== "installSnapshot") return { type: "raft", message: said };
  const { bytes, ...message } = said;
  return { type: "raft", message, bytes };
}

export interface Body {
  /** The sender's clock, microseconds, modulo 2^32. */
  readonly timeUs: number;
  /** The last timeUs heard from the receiver plus how long it was held here; null: none heard
   *  yet. */
  readonly echoUs: number | null;
  readonly frames: readonly WireFrame[];
}

const echo = nullable(u32);

/** The body of a datagram, or the reason to drop it: one bad frame drops them all. Byte strings in
 *  it alias the datagram. */
export function decodeBody(bytes: Uint8Array): Body | string {
  return decodeExchange(bytes) ?? decodeAnyBody(bytes);
}

/** Of those four frames alone; null: the schema says what it is, or why it is nothing. */
function decodeExchange(bytes: Uint8Array): Body | null {
  const reader = new MsgpackReader(bytes, 0);
  const values = reader.array();
  const timeUs = reader.uint();
  const echoUs = reader.skipByte(NULL_BYTE) ? null : reader.uint();
  const frames: WireFrame[] = [];
  for (let i = 2; i < values; i++) {
    const frame = frameInPlace(reader);
    if (frame === null) return null;
    frames.push(frame);
  }
  const areTimes = timeUs >>> 0 === timeUs && (echoUs === null || echoUs >>> 0 === echoUs);
  return values >= 2 && areTimes && reader.isAtEnd ? { timeUs, echoUs, frames } : null;
}

function frameInPlace(reader: MsgpackReader): Frame | null {
  const fields = reader.array();
  const code = reader.uint();
  if (code === RAFT_CODE) return raftInPlace(reader, fields);
  const requestId = reader.uint();
  const hops = fields === 4 ? reader.uint() : 0;
  const body = reader.bytes();
  if (requestId < 0 || hops < 0 || hops > HOPS_MAX || body === null) return null;
  if (code === REQUEST_CODE && fields === 4) return { type: "request", requestId, hops, body };
  return code === RESPONSE_CODE && fields === 3 ? { type: "response", requestId, body } : null;
}

function raftInPlace(reader: MsgpackReader, fields: number): RaftFrame | null {
  const code = reader.uint();
  const term = reader.uint();
  const round = reader.uint();
  if (code === APPEND_CODE && fields === 9) {
    const prevIndex = reader.uint();
    const prevTerm = reader.uint();
    const commitIndex = reader.uint();
    const prevChain = reader.uint();
    const bytes = reader.bytes();
    if (Math.min(term, round, prevIndex, prevTerm, commitIndex) < 0) return null;
    if (prevChain >>> 0 !== prevChain || bytes === null) return null;
    const type = "append" as const;
    const message = { type, term, round, prevIndex, prevTerm, commitIndex, records: [] };
    return { type: "raft", message, prevChain, bytes };
  }
  const result = RESULTS[reader.uint()];
  if (code !== APPEND_REPLY_CODE || fields !== 10 || result === undefined) return null;
  const prevIndex = reader.uint();
  const matchIndex = reader.uint();
  const hintIndex = reader.uint();
  const hintTerm = reader.uint();
  const durableIndex = reader.uint();
  if (Math.min(term, round, prevIndex, matchIndex, hintIndex, hintTerm, durableIndex) < 0)
    return null;
  const type = "appendReply" as const;
  return {
    type: "raft",
    message: {
      type,
      term,
      round,
      result,
      prevIndex,
      matchIndex,
      hintIndex,
      hintTerm,
      durableIndex,
    },
  };
}

export function decodeAnyBody(bytes: Uint8Array): Body | string {
  const given = unpack(bytes);
  if (typeof given === "string") return given;
  const timeUs = u32.read(given[0]);
  const echoUs = echo.read(given[1]);
  if (timeUs instanceof DecodeError || echoUs instanceof DecodeError) return "not a body";
  const frames: WireFrame[] = [];
  for (let i = 2; i < given.length; i++) {
    const frame = readFrame(given[i], allFrames);
    if (frame instanceof DecodeError) return frame.reason;
    frames.push(frame);
  }
  return { timeUs, echoUs, frames };
}

/** Reports whether `firstChunk` is the beginning of a large AppendEntries frame. */
export function beginsAppend(firstChunk: Uint8Array): boolean {
  const reader = new MsgpackReader(firstChunk, 0);
  return reader.array() > 0 && reader.uint() === RAFT_CODE && reader.uint() === APPEND_CODE;
}

/** A frame that came whole through a chunk stream, or the reason to drop it. */
export function decodeLargeFrame(bytes: Uint8Array): Frame | string {
  const given = unpack(bytes);
  const frame = typeof given === "string" ? new DecodeError(given) : readFrame(given, ownFrames);
  return frame instanceof DecodeError ? frame.reason : frame;
}
