/** Helpers for responding to requests. */

import type { RejectionCode, Response } from "../formats/responses.ts";

/** Sends the response to one request. */
export type Respond = (response: Response) => void;

/**
 * Builds a response that rejects a request. The request router adds the current leader before it
 * sends the response.
 *
 * @param number - A detail whose meaning depends on `code`, such as the first index after a trim.
 */
export function rejection(code: RejectionCode, text = "", number: number | null = null): Response {
  return { type: "rejected", code, text, leader: null, number };
}
