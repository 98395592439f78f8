/** Helpers for responding to requests. */

import type { RejectionCode, Response } from "../protocol/requests.ts";

/** Where the answer to a request goes. */
export type Respond = (response: Response) => void;

/** Why not. Who leads is added where the answer leaves this node (request-router.ts). */
export function rejection(code: RejectionCode, text = "", number: number | null = null): Response {
  return { type: "rejected", code, text, leader: null, number };
}
