/**
 * Encodes and decodes requests and responses.
 *
 * Appends and their responses have handwritten codecs, because a node handles up to 100,000 of them
 * per second and the generic schema code is two to four times slower. Both produce the same bytes.
 */

import { ID_BYTES, readId, writeId } from "../base/ids.ts";
import {
  MAX_ENTRIES_PER_RECORD,
  MAX_MEMBERS,
  MAX_PAYLOADS_BYTES,
  MAX_NODE_ID,
} from "../base/limits.ts";
import {
  FALSE_BYTE,
  NULL_BYTE,
  numberBytes,
  Packed,
  packedBytes,
  MsgpackReader,
  TRUE_BYTE,
  writeValue,
  writeNumber,
} from "../base/msgpack.ts";
import { decode, encode } from "../base/schema.ts";
import { APPEND_REQUEST_CODE, requests, type Request, type AppendRequest } from "./requests.ts";
import { APPENDED_CODE, responses, type Response } from "./responses.ts";

/** Encodes a request in a new buffer. */
export function encodeRequest(request: Request): Uint8Array {
  return request.type === "append" ? encodeAppend(request) : encode(requests, request);
}

/**
 * Decodes and validates a request. Byte strings in the result share memory with `bytes`, so the
 * caller must copy any that it retains.
 *
 * @returns The request, or a string with the reason why the input is invalid.
 */
export function decodeRequest(bytes: Uint8Array): Request | string {
  return decodeAppend(bytes) ?? decode(requests, bytes);
}

/** Encodes a response in a new buffer. */
export function encodeResponse(response: Response): Uint8Array {
  return response.type === "appended" ? encodeAppended(response) : encode(responses, response);
}

/** Prepares a page of records for encoding, so that they are copied only once, into the frame. */
export function packedPage(page: Extract<Response, { type: "records" }>): Packed {
  return new Packed(responses.write(page));
}

/** Decodes and validates a response. Returns a string with the reason if the input is invalid. */
export function decodeResponse(bytes: Uint8Array): Response | string {
  return decodeAppended(bytes) ?? decode(responses, bytes);
}

type Appended = Extract<Response, { type: "appended" }>;

/** Decodes a valid append request quickly. Returns null to leave all other input to the schema. */
function decodeAppend(bytes: Uint8Array): Extract<Request, { type: "append" }> | null {
  if (
    bytes[0] !== 0x97 ||
    bytes[1] !== APPEND_REQUEST_CODE ||
    bytes[2] !== 0xc4 ||
    bytes[3] !== ID_BYTES
  )
    return null;
  const reader = new MsgpackReader(bytes, 4 + ID_BYTES);
  const firstSequence = reader.uint();
  const entries = reader.uint();
  const sessionStartIndex = reader.uint();
  const ifLast = reader.skipByte(NULL_BYTE) ? null : reader.uint();
  const payloads = reader.bytes();
  const areNumbersValid =
    firstSequence >= 1 && entries >= 1 && sessionStartIndex >= 0 && (ifLast ?? 0) >= 0;
  if (!reader.isAtEnd || !areNumbersValid || entries > MAX_ENTRIES_PER_RECORD) return null;
  if (payloads === null || payloads.length > MAX_PAYLOADS_BYTES) return null;
  const clientId = readId(bytes, 4);
  return {
    type: "append",
    clientId,
    firstSequence,
    count: entries,
    sessionStartIndex,
    ifLast,
    payloads,
  };
}

function encodeAppend(request: AppendRequest): Uint8Array {
  const { clientId, firstSequence, count, sessionStartIndex, ifLast, payloads } = request;
  const numbersBytes =
    numberBytes(firstSequence) + numberBytes(count) + numberBytes(sessionStartIndex);
  const restBytes = packedBytes(ifLast) + packedBytes(payloads);
  const bytes = new Uint8Array(4 + ID_BYTES + numbersBytes + restBytes);
  bytes[0] = 0x97;
  bytes[1] = APPEND_REQUEST_CODE;
  bytes[2] = 0xc4;
  bytes[3] = ID_BYTES;
  writeId(bytes, 4, clientId);
  let offset = writeNumber(bytes, 4 + ID_BYTES, firstSequence);
  offset = writeNumber(bytes, offset, count);
  offset = writeNumber(bytes, offset, sessionStartIndex);
  offset = writeValue(bytes, offset, ifLast);
  writeValue(bytes, offset, payloads);
  return bytes;
}

/** Decodes a valid `appended` response quickly. Returns null to leave other input to the schema. */
function decodeAppended(bytes: Uint8Array): Appended | null {
  if (bytes[0] !== 0x98 || bytes[1] !== APPENDED_CODE) return null;
  const reader = new MsgpackReader(bytes, 2);
  const index = reader.uint();
  const count = reader.uint();
  const term = reader.uint();
  const timeMs = reader.uint();
  const duplicate = reader.skipByte(TRUE_BYTE);
  if (!duplicate && !reader.skipByte(FALSE_BYTE)) return null;
  const persistedOn: number[] = [];
  let remaining = reader.array();
  if (remaining < 0 || remaining > MAX_MEMBERS) return null;
  for (; remaining > 0; remaining--) {
    const id = reader.uint();
    if (id < 1 || id > MAX_NODE_ID) return null;
    persistedOn.push(id);
  }
  const commitIndex = reader.uint();
  if (index < 1 || count < 1 || count > MAX_ENTRIES_PER_RECORD || !reader.isAtEnd) return null;
  if (term < 0 || timeMs < 0 || commitIndex < 0) return null;
  return {
    type: "appended",
    index,
    count,
    term,
    timeMs,
    duplicate,
    persistedOn,
    commitIndex,
  };
}

function encodeAppended(response: Appended): Uint8Array {
  const { index, count, term, timeMs, duplicate, persistedOn, commitIndex } = response;
  const numbersBytes =
    numberBytes(index) + numberBytes(count) + numberBytes(term) + numberBytes(timeMs);
  const restBytes = packedBytes(persistedOn) + numberBytes(commitIndex);
  const bytes = new Uint8Array(3 + numbersBytes + restBytes);
  bytes[0] = 0x98;
  bytes[1] = APPENDED_CODE;
  let offset = writeNumber(bytes, 2, index);
  offset = writeNumber(bytes, offset, count);
  offset = writeNumber(bytes, offset, term);
  offset = writeNumber(bytes, offset, timeMs);
  bytes[offset] = duplicate ? TRUE_BYTE : FALSE_BYTE;
  offset = writeValue(bytes, offset + 1, persistedOn);
  writeNumber(bytes, offset, commitIndex);
  return bytes;
}
