/** Converts a Raft message from its form on the wire to its form in a trace. */

import type { LogIndex } from "../base/types.ts";
import type { RaftMessage } from "../raft/messages.ts";
import type { TracedMessage } from "./trace/events.ts";
import { readRecordHeader } from "./record.ts";

/**
 * Returns the message of a frame without its records.
 *
 * @param records - The encoded records of an AppendEntries message. A malformed record and the
 *   records after it are not counted.
 */
export function toTracedMessage(
  message: RaftMessage,
  records: Uint8Array = new Uint8Array(0),
): TracedMessage {
  if (message.type !== "append") return message;
  let lastIndex = message.prevLogIndex;
  for (let offset = 0; offset < records.length;) {
    const header = readRecordHeader(records, offset);
    if (typeof header === "string") break;
    lastIndex = header.lastIndex;
    offset += header.bytes;
  }
  return withLastIndex(message, lastIndex);
}

/**
 * Returns a message without its records, for a caller that already knows their last index.
 *
 * @param last - The last index in an AppendEntries message, or null if it has no entries.
 */
export function withLastIndex(message: RaftMessage, last: LogIndex | null): TracedMessage {
  if (message.type !== "append") return message;
  const { type, term, round, prevLogIndex, prevLogTerm, leaderCommit } = message;
  const lastIndex = last ?? prevLogIndex;
  return { type, term, round, prevLogIndex, prevLogTerm, leaderCommit, lastIndex };
}
