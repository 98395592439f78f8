/**
 * Detects duplicate append requests, so that a retry never appends an entry twice (§8, thesis
 * §6.3).
 *
 * A client numbers its entries 1, 2, 3 and so on, and the leader appends them only in that order.
 * The last sequence number of each client is therefore enough to classify a request. The session
 * table (session-table.ts) stores that number. The leader's append queue calls `checkSequence` for
 * every request and acts on the result.
 */

import type { LogIndex } from "../../base/types.ts";
import type { AppendRequest } from "../../formats/requests.ts";
import type { ClientSession } from "./session-table.ts";

/**
 * How the sequence numbers of a request relate to the client's entries in the log.
 *
 * - `next`: The request directly follows the client's last entry, so the leader can append it.
 * - `duplicate`: Every sequence number of the request is already in the log.
 * - `overlap`: Only some are in the log. The client has reused a request ID for a longer request.
 * - `early`: An earlier request of the same client has not arrived yet.
 * - `expired`: The session may have been evicted, so a duplicate could go undetected.
 */
export type SequenceCheck = "next" | "duplicate" | "overlap" | "early" | "expired";

/**
 * Classifies an append request by its sequence numbers.
 *
 * @param session - The client's row in the session table, or undefined if the table has none.
 * @param evictedUpTo - The last index of the most recently evicted session, or 0 if there is none.
 */
export function checkSequence(
  request: Pick<AppendRequest, "firstSequence" | "count" | "sessionStartIndex">,
  session: ClientSession | undefined,
  evictedUpTo: LogIndex,
): SequenceCheck {
  const { firstSequence, count } = request;
  const lastSequence = session?.lastSequence ?? 0;
  if (firstSequence + count - 1 <= lastSequence) return "duplicate";
  if (firstSequence <= lastSequence) return "overlap";
  // All entries of a session come after the index at which the session started. If that index is
  // at least `evictedUpTo`, the session cannot have been evicted, so the client is new.
  if (session === undefined && request.sessionStartIndex < evictedUpTo) return "expired";
  return firstSequence > lastSequence + 1 ? "early" : "next";
}
