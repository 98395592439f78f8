/** Builds successful HTTP responses. Error responses are in problem.ts. */

import { printableJson } from "../../base/text.ts";

/** Returns a 200 response whose body is `value` as one line of JSON. */
export function jsonResponse(value: Record<string, unknown>): Response {
  return bytesResponse(Buffer.from(`${printableJson(value)}\n`), "application/json");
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
