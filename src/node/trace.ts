/**
 * Formats Raft messages and core events for `raft up --verbose` and `raft simulate --trace`.
 *
 * Messages and fields have the names of Figures 2 and 13 of the Raft paper, and of Ongaro's
 * dissertation for PreVote and TimeoutNow.
 */

import type { LogIndex, NodeId } from "../base/types.ts";
import { readRecordHeader } from "../protocol/record.ts";
import type { AppendEntriesReply, RaftMessage } from "../raft/messages.ts";
import type { CoreEvent } from "../raft/ready.ts";

const MESSAGE_NAMES: Readonly<Record<RaftMessage["type"], string>> = {
  preVote: "PreVote",
  preVoteReply: "PreVote reply",
  vote: "RequestVote",
  voteReply: "RequestVote reply",
  append: "AppendEntries",
  appendReply: "AppendEntries reply",
  heartbeat: "AppendEntries (heartbeat)",
  heartbeatReply: "AppendEntries reply (heartbeat)",
  installSnapshot: "InstallSnapshot",
  timeoutNow: "TimeoutNow",
  lostData: "Data loss notice",
};

/** Formats the messages that one node receives. */
export class MessageTrace {
  readonly #heartbeats = new Map<string, string>();

  /**
   * Returns the line for a received message, or null for a heartbeat or heartbeat reply that is
   * identical to the previous one from the same sender.
   *
   * @param records - The encoded records of an AppendEntries message.
   */
  line(to: NodeId, from: NodeId, message: RaftMessage, records?: Uint8Array): string | null {
    const { type } = message;
    const line = `${from} -> ${to}  ${formatMessage(message, records)}`;
    if (type !== "heartbeat" && type !== "heartbeatReply") return line;
    const key = `${from} ${type}`;
    if (this.#heartbeats.get(key) === line) return null;
    this.#heartbeats.set(key, line);
    return line;
  }
}

/**
 * Formats a message as its name and fields: "RequestVote reply  term=3 voteGranted=true".
 *
 * @param records - The encoded records of an AppendEntries message.
 */
export function formatMessage(message: RaftMessage, records?: Uint8Array): string {
  const fields = [`term=${message.term}`, ...formatFields(message, records)];
  return `${MESSAGE_NAMES[message.type]}  ${fields.join(" ")}`;
}

function formatFields(message: RaftMessage, records: Uint8Array | undefined): readonly string[] {
  switch (message.type) {
    case "preVote":
    case "vote":
      return [`lastLogIndex=${message.lastLogIndex}`, `lastLogTerm=${message.lastLogTerm}`];
    case "preVoteReply":
    case "voteReply":
      return message.result === "deferred"
        ? ["voteGranted=false", "(the voter still has a leader, or is abstaining)"]
        : [`voteGranted=${message.result === "granted"}`];
    case "append":
      return [
        `prevLogIndex=${message.prevLogIndex}`,
        `prevLogTerm=${message.prevLogTerm}`,
        `entries=${formatEntries(message.prevLogIndex, records)}`,
        `leaderCommit=${message.leaderCommit}`,
      ];
    case "appendReply":
      return formatAppendResult(message);
    case "heartbeat":
      return [`leaderCommit=${message.leaderCommit}`];
    case "heartbeatReply":
      return [`lastIndexOnDisk=${message.durableIndex}`, `commitIndex=${message.commitIndex}`];
    case "lostData":
      return [`matchIndex=${message.matchIndex}`];
    case "installSnapshot":
      return [
        `lastIncludedIndex=${message.lastIncludedIndex}`,
        `lastIncludedTerm=${message.lastIncludedTerm}`,
      ];
    case "timeoutNow":
      return [];
  }
}

function formatAppendResult(reply: AppendEntriesReply): readonly string[] {
  const { prevLogIndex, matchIndex, hintIndex, hintTerm } = reply;
  switch (reply.result) {
    case "matched":
      return ["success=true", `matchIndex=${matchIndex}`];
    case "conflict":
      return [
        `success=false prevLogIndex=${prevLogIndex} hintIndex=${hintIndex} hintTerm=${hintTerm}`,
      ];
    case "diverged":
      return ["success=false", `(the logs differ at committed index ${matchIndex})`];
    case "lost data":
      return [
        "success=false",
        `(the follower lost acknowledged entries up to index ${matchIndex})`,
      ];
  }
}

/** Returns the indexes of the entries: "[40..44]", "[40]" or "[]". */
function formatEntries(prevLogIndex: LogIndex, records: Uint8Array = new Uint8Array(0)): string {
  let lastIndex = prevLogIndex;
  let offset = 0;
  while (offset < records.length) {
    const header = readRecordHeader(records, offset);
    if (typeof header === "string") return "corrupt";
    lastIndex = header.lastIndex;
    offset += header.bytes;
  }
  if (lastIndex === prevLogIndex) return "[]";
  return lastIndex === prevLogIndex + 1 ? `[${lastIndex}]` : `[${prevLogIndex + 1}..${lastIndex}]`;
}

/** Formats an event as a clause whose subject is the node: "becomes leader in term 3: ...". */
export function formatCoreEvent(event: CoreEvent): string {
  switch (event.type) {
    case "role": {
      const { role, term, reason } = event;
      // A pre-candidate stays in its term and asks about the next one (thesis §9.6).
      return role === "pre-candidate"
        ? `starts a PreVote for term ${term + 1}: ${reason}`
        : `becomes ${role} in term ${term}: ${reason}`;
    }
    case "leader":
      return event.leader === null
        ? `no longer knows a leader (term ${event.term})`
        : `recognizes node ${event.leader} as the leader of term ${event.term}`;
    case "configuration": {
      const { configuration, reason } = event;
      const members = configuration.members.map(
        ({ id, role }) => `${id}${role === "voter" ? "" : ` (${role})`}`,
      );
      return `${CONFIGURATION_VERBS[reason]} the configuration at index ${configuration.index}: members ${members.join(", ")}`;
    }
    case "truncated": {
      const { firstIndex, lastIndex, localEntryTerm, leaderEntryTerm } = event;
      const deleted =
        firstIndex === lastIndex ? `entry ${firstIndex}` : `entries ${firstIndex} to ${lastIndex}`;
      return `truncates its log, deleting uncommitted ${deleted}: its entry at index ${firstIndex} has term ${localEntryTerm}, but the leader's has term ${leaderEntryTerm}`;
    }
    case "transfer":
      return event.outcome === "ordered"
        ? `sends TimeoutNow to transfer leadership to node ${event.to}`
        : `aborts the leadership transfer to node ${event.to}, because it timed out`;
    case "lostData":
      return `learns that node ${event.peer} has lost acknowledged entries after index ${event.durableIndex}`;
    case "diverged":
      return `finds that its log differs from the log of node ${event.peer} at committed index ${event.index}`;
  }
}

const CONFIGURATION_VERBS = {
  appended: "appends",
  committed: "commits",
  "rolled back": "reverts to",
} as const;
