/**
 * Formats Raft messages and core events for `raft up --verbose` and `raft simulate --trace`.
 *
 * Messages and fields have the names of Figures 2 and 13 of the Raft paper, and of Ongaro's
 * dissertation for PreVote and TimeoutNow.
 */

import type { LogIndex } from "../../base/types.ts";
import type { AppendEntriesReply, RaftMessage } from "../../raft/messages.ts";
import type { CoreEvent, VoteDecision } from "../../raft/ready.ts";
import type { NodeTraceEvent, TracedMessage } from "./events.ts";

/** The name of each type of message. */
export const MESSAGE_NAMES: Readonly<Record<RaftMessage["type"], string>> = {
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

/** A line of text about an event. */
export interface TraceLine {
  /**
   * The subject of the line. A "message" line is complete: "1 -> 2  TimeoutNow  term=3". A "core"
   * line is a clause whose subject is the node: "becomes leader in term 3: ...".
   */
  readonly source: "message" | "core";
  readonly text: string;
}

/**
 * Formats a node's event as the message that the node received, if any, followed by the changes in
 * its core. A message appears only when it is received, so most other events have no lines.
 */
export function formatNodeEvent(event: NodeTraceEvent): readonly TraceLine[] {
  const lines: TraceLine[] = [];
  if (event.type === "receive") {
    const text = `${event.from} -> ${event.node}  ${formatMessage(event.message)}`;
    lines.push({ source: "message", text });
  }
  for (const change of event.changes) {
    // The role event has already reported that this node is the leader.
    const isRedundant = change.type === "leader" && change.leader === event.node;
    if (!isRedundant) lines.push({ source: "core", text: formatCoreEvent(change) });
  }
  return lines;
}

/** Formats a message as its name and fields: "RequestVote reply  term=3 voteGranted=true". */
export function formatMessage(message: TracedMessage): string {
  const fields = [`term=${message.term}`, ...formatFields(message)];
  return `${MESSAGE_NAMES[message.type]}  ${fields.join(" ")}`;
}

function formatFields(message: TracedMessage): readonly string[] {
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
        `entries=${formatEntries(message.prevLogIndex, message.lastIndex)}`,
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
function formatEntries(prevLogIndex: LogIndex, lastIndex: LogIndex): string {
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
    case "vote": {
      const request = event.isPreVote ? "pre-vote" : "vote";
      return `${VOTE_VERBS[event.result]} the ${request} for node ${event.candidate} in term ${event.term}: ${formatVoteReason(event)}`;
    }
    case "yield":
      return `pauses its PreVote for ${event.durationMs} ms in favor of node ${event.to}, which has a lower ID`;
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

const VOTE_VERBS = { granted: "grants", rejected: "rejects", deferred: "defers" } as const;

function formatVoteReason(decision: VoteDecision): string {
  switch (decision.reason) {
    case "log up to date":
      return "the candidate's log is up to date";
    case "repeated request":
      return "it has already voted for this candidate";
    case "log outdated":
      return decision.voterLastTerm === decision.candidateLastTerm
        ? `its log ends at index ${decision.voterLastIndex}, but the candidate's ends at index ${decision.candidateLastIndex}`
        : `its last entry has term ${decision.voterLastTerm}, but the candidate's has term ${decision.candidateLastTerm}`;
    case "stale term":
      return `it is already in term ${decision.currentTerm}`;
    case "already voted":
      return `it has already voted for node ${decision.votedFor}`;
    case "term has leader":
      return `node ${decision.leader} is already the leader of that term`;
    case "voting disabled":
      return decision.detail;
    case "live leader":
      return `node ${decision.leader} is still the leader`;
    case "abstaining":
      return "a restored or recovered cluster may have replaced this cluster";
  }
}
