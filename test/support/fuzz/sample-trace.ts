/**
 * Provides a trace report with every type of event, message, change and vote decision. Its encoding
 * is recorded in test/unit/network/transport/golden.txt, so the values must not change.
 */

import type { CoreEvent, VoteDecision } from "../../../src/raft/ready.ts";
import type {
  NodeAction,
  NodeState,
  TracedMessage,
  TraceReport,
} from "../../../src/formats/trace/events.ts";
import { hex16 } from "../transport/sample-hellos.ts";

const configuration = {
  index: 3,
  members: [{ id: 1, incarnation: hex16(1), role: "voter" }],
} as const;
const logs = { candidateLastTerm: 2, candidateLastIndex: 9, voterLastTerm: 3, voterLastIndex: 8 };

/** A sample of every reason for a vote decision. */
export const VOTE_DECISIONS: readonly VoteDecision[] = [
  { result: "granted", reason: "log up to date", ...logs, candidateLastTerm: 4 },
  { result: "granted", reason: "repeated request" },
  { result: "rejected", reason: "log outdated", ...logs },
  { result: "rejected", reason: "stale term", currentTerm: 6 },
  { result: "rejected", reason: "already voted", votedFor: 3 },
  { result: "rejected", reason: "term has leader", leader: 3 },
  { result: "rejected", reason: "voting disabled", detail: "its disk lost entry 7" },
  { result: "deferred", reason: "live leader", leader: 3 },
  { result: "deferred", reason: "abstaining" },
];

const request = { type: "vote", isPreVote: false, candidate: 2, term: 5 } as const;
const changes: readonly CoreEvent[] = [
  { type: "role", role: "leader", term: 5, reason: "elected", votes: [1, 2] },
  { type: "leader", leader: 1, term: 5, reason: "elected" },
  ...VOTE_DECISIONS.map((decision) => ({ ...request, ...decision })),
  { type: "yield", to: 2, durationMs: 50 },
  { type: "configuration", configuration, reason: "rolled back" },
  { type: "transfer", to: 2, outcome: "timed out" },
  { type: "truncated", firstIndex: 7, lastIndex: 8, localEntryTerm: 2, leaderEntryTerm: 3 },
  { type: "lostData", peer: 2, matchIndex: 8, durableIndex: 6 },
  { type: "diverged", peer: 2, index: 7 },
];

const base = { term: 5, round: 200 };
const last = { lastLogIndex: 8, lastLogTerm: 3 };
const hint = { hintIndex: 6, hintTerm: 2, durableIndex: 4 };
const messages: readonly TracedMessage[] = [
  { type: "preVote", ...base, ...last },
  { type: "preVoteReply", ...base, result: "deferred", requestTerm: 6 },
  { type: "vote", ...base, ...last, isLeadershipTransfer: true },
  { type: "voteReply", ...base, result: "granted" },
  { type: "append", ...base, prevLogIndex: 7, prevLogTerm: 3, leaderCommit: 6, lastIndex: 8 },
  { type: "appendReply", ...base, result: "conflict", prevLogIndex: 7, matchIndex: 0, ...hint },
  { type: "heartbeat", ...base, leaderCommit: 6 },
  { type: "heartbeatReply", ...base, durableIndex: 7, commitIndex: 6 },
  { type: "installSnapshot", ...base, lastIncludedIndex: 4, lastIncludedTerm: 2, configuration },
  { type: "timeoutNow", ...base },
  { type: "lostData", ...base, matchIndex: 7 },
];

const actions: readonly NodeAction[] = [
  { type: "start" },
  ...messages.map((message) => ({ type: "receive" as const, from: 2, message })),
  { type: "send", to: 3, message: messages[0]! },
  { type: "timer" },
  { type: "append", firstIndex: 7, lastIndex: 8 },
  { type: "sync", what: "vote" },
  { type: "change" },
];

const state: NodeState = {
  role: "candidate",
  term: 5,
  votedFor: 1,
  leader: null,
  voters: [1, 2, 3],
  learners: [4],
  termRuns: [{ firstIndex: 2, term: 3 }],
  lastIndex: 8,
  durableIndex: 7,
  commitIndex: 6,
  votes: [1],
  matchIndexes: [{ id: 2, matchIndex: 4 }],
  timer: { timeoutMs: 300.5, remainingMs: 20.25 },
};

const labels = [{ index: 8, term: 3, kind: "entry", text: "<b>zoë\n" }];

/** A report of node 1. Its last event has all the changes and a label. */
export const TRACE_REPORT: TraceReport = {
  node: 1,
  bootId: hex16(0xbb),
  isAdmin: true,
  nowMs: 12_000.5,
  state,
  tail: labels,
  firstSequence: 40,
  events: actions.map((action, i) => {
    const effects = action.type === "change" ? { changes, entries: labels } : {};
    const counts = { folded: 9, skipped: 10 };
    return {
      ...action,
      node: 1,
      timeMs: i,
      state,
      changes: [],
      entries: [],
      ...effects,
      ...counts,
    };
  }),
  hasMore: true,
};
