/** Builds successful HTTP responses. Error responses are in problem.ts. */

import { printableJson } from "../base/text.ts";

/** The media type of a response with one JSON object per line. */
export const NDJSON_CONTENT_TYPE = "application/x-ndjson";

/** Returns a 200 response whose body is `value` as one line of JSON. */
export function jsonResponse(
  value: Record<string, unknown>,
  headers?: Record<string, string>,
): Response {
  return bytesResponse(encodeJsonLine(value), "application/json", headers);
}

/** Returns a 200 response that streams lines of JSON. */
export function streamResponse(
  lines: ReadableStream<Uint8Array>,
  headers?: Record<string, string>,
): Response {
  // Disable buffering in nginx, which would otherwise hold back lines until its buffer is full.
  const streamHeaders = { "content-type": NDJSON_CONTENT_TYPE, "x-accel-buffering": "no" };
  return new Response(lines, { headers: { ...streamHeaders, ...headers } });
}

/** Encodes `value` as one line of JSON. */
export function encodeJsonLine(value: Record<string, unknown>): Uint8Array {
  return Buffer.from(`${printableJson(value)}\n`);
}

/**
 * Returns a 200 response with bytes that a client has stored, and with headers that stop a browser
 * from interpreting them as a web page or a script.
 */
export function storedBytesResponse(body: Uint8Array, headers?: Record<string, string>): Response {
  const allHeaders = { "x-content-type-options": "nosniff", ...headers };
  return bytesResponse(body, "application/octet-stream", allHeaders);
}

/** Returns the value of the ETag header for a key that was written at `revision`. */
export function formatEntityTag(revision: number): string {
  return `"${revision}"`;
}

/**
 * Returns a 200 response with the given body. Sets Content-Length explicitly, because a response to
 * HEAD has no body from which the server could derive it.
 */
export function bytesResponse(
  body: Uint8Array,
  contentType: string,
  extraHeaders?: Record<string, string>,
): Response {
  const headers = {
    "content-type": contentType,
    "content-length": String(body.length),
    ...extraHeaders,
  };
  return new Response(body, { headers });
}
