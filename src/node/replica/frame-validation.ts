/**
 * Validates a Raft frame before the core and the log see it.
 *
 * The transport has already authenticated the sender. However, the sender's disk may be corrupt,
 * and a single bad frame must not crash this node.
 */

import type { Frame } from "../../formats/frames.ts";
import { decodeSegmentHeader } from "../../storage/log/segment-header.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";

/**
 * The highest term or round number that a message may contain. Nodes count upward from the values
 * that they receive, so the limit keeps those numbers exact. Even at a thousand elections a second,
 * a cluster would need 8,900 years to reach it.
 */
const MAX_TERM_OR_ROUND = 2 ** 48;

/** Returns the reason why a Raft frame is invalid and must be dropped, or null if it is valid. */
export function validateRaftFrame(
  { message, bytes }: Extract<Frame, { type: "raft" }>,
  log: DiskLog,
): string | null {
  if (message.term > MAX_TERM_OR_ROUND || message.round > MAX_TERM_OR_ROUND)
    return "the term or round number is out of range";
  if (message.type !== "installSnapshot") return null;
  const header = decodeSegmentHeader(bytes ?? new Uint8Array(0));
  if (typeof header === "string") return header;
  if (header.snapshot === null) return "the snapshot does not contain the replicated state";
  if (header.logId !== log.logId) return "the snapshot belongs to another cluster";
  const matchesMessage =
    header.firstIndex === message.lastIncludedIndex + 1 &&
    header.termBefore === message.lastIncludedTerm;
  return matchesMessage ? null : "the snapshot does not match the index and term in the message";
}
