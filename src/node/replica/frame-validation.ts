/**
 * Validation: what a raft frame must be before the core and the log see it. A datagram was opened,
 * so whoever sent it holds the key; its disk may have rotted all the same, and one frame must not
 * end a node.
 */

import type { Frame } from "../../protocol/frames.ts";
import { decodeSegmentHeader } from "../../storage/log/segment-header.ts";
import type { LogStore } from "../../storage/log/store.ts";

/** No cluster gets here: a thousand elections a second take 8,900 years. Terms and rounds are
 *  counted upwards from what others say, and must stay exact. */
const MAX_TERM_OR_ROUND = 2 ** 48;

/** Why the frame is dropped, or null. */
export function validateRaftFrame(
  { message, bytes }: Extract<Frame, { type: "raft" }>,
  log: LogStore,
): string | null {
  if (message.term > MAX_TERM_OR_ROUND || message.round > MAX_TERM_OR_ROUND)
    return "the term or round number is out of range";
  if (message.type !== "installSnapshot") return null;
  const header = decodeSegmentHeader(bytes ?? new Uint8Array(0));
  if (typeof header === "string") return header;
  if (header.snapshot === null) return "the snapshot does not contain the replicated state";
  if (header.clusterId !== log.clusterId) return "the snapshot belongs to another cluster";
  const matchesMessage =
    header.firstIndex === message.lastIncludedIndex + 1 &&
    header.termBefore === message.lastIncludedTerm;
  return matchesMessage ? null : "the snapshot does not match the index and term in the message";
}
