/**
 * The schema of a node's response to the `trace` request, which is sent as JSON.
 *
 * The sender may be malicious, so every list and string has a limit. It may also be of a later
 * release, so the decoder ignores unknown keys, drops a change that it cannot read, and turns an
 * action that it cannot read into a plain "change", which keeps the sequence numbers intact.
 */

import { MAX_MEMBERS } from "../base/limits.ts";
import {
  bool,
  choice,
  DecodeError,
  finiteNumber,
  id16,
  list,
  nodeId,
  nullable,
  rawText,
  type Schema,
  struct,
  text,
  uint,
  type ValueOf,
} from "../base/schema.ts";
import type { CoreEvent, VoteDecision } from "../raft/ready.ts";
import {
  MAX_CHANGES,
  MAX_LABEL_BYTES,
  MAX_LABELS,
  MAX_TERM_RUNS,
  type NodeAction,
  type NodeState,
  type NodeTraceEvent,
  type TracedMessage,
  type TraceReport,
} from "./trace/events.ts";
import { configuration } from "./schemas.ts";
import { messageText } from "./status-report.ts";

/** The decoder's limit on the events in one report. A node's size limit allows far fewer. */
const MAX_EVENTS = 1_024;
const MAX_KIND_CHARACTERS = 32;

type Reader<T> = Pick<Schema<T>, "read">;

/** Creates the schema for a value that is its own JSON form and has no MessagePack form. */
function jsonOnly<T>({ read }: Reader<T>): Schema<T> {
  return { write: () => null, read };
}

/** Creates the schema for a union of objects that are distinguished by the string in `key`. */
function taggedUnion<Key extends string, Table extends Record<string, Reader<object>>>(
  key: Key,
  table: Table,
) {
  type Value = { [Tag in keyof Table]: Record<Key, Tag> & ValueOf<Table[Tag]> }[keyof Table];
  return jsonOnly<Value>({
    read(input) {
      const tag = (input as Partial<Record<Key, unknown>> | null | undefined)?.[key];
      if (typeof tag !== "string" || !Object.hasOwn(table, tag))
        return new DecodeError(`unknown ${key}`);
      const fields = table[tag]!.read(input);
      return fields instanceof DecodeError ? fields : ({ [key]: tag, ...fields } as Value);
    },
  });
}

/** Creates the schema for an object that has the fields of both schemas. */
function intersection<A, B>(first: Schema<A>, second: Schema<B>): Schema<A & B> {
  return jsonOnly({
    read(input) {
      const a = first.read(input);
      if (a instanceof DecodeError) return a;
      const b = second.read(input);
      return b instanceof DecodeError ? b : { ...a, ...b };
    },
  });
}

/** Creates a schema that returns `fallback` for input that `schema` rejects. */
function withFallback<T, F>(schema: Schema<T>, fallback: F): Schema<T | F> {
  return jsonOnly<T | F>({
    read(input) {
      const value = schema.read(input);
      return value instanceof DecodeError ? fallback : value;
    },
  });
}

const role = choice("follower", "pre-candidate", "candidate", "leader");
const nodeIds = list(nodeId, MAX_MEMBERS);
const voteResult = choice("granted", "rejected", "deferred");
const lastEntry = { lastLogIndex: uint, lastLogTerm: uint };

const message: Schema<TracedMessage> = intersection(
  taggedUnion("type", {
    preVote: struct(lastEntry),
    preVoteReply: struct({ result: voteResult, requestTerm: uint }),
    vote: struct({ ...lastEntry, isLeadershipTransfer: bool }),
    voteReply: struct({ result: voteResult }),
    append: struct({ prevLogIndex: uint, prevLogTerm: uint, leaderCommit: uint, lastIndex: uint }),
    appendReply: struct({
      result: choice("matched", "conflict", "diverged", "lost data"),
      prevLogIndex: uint,
      matchIndex: uint,
      hintIndex: uint,
      hintTerm: uint,
      durableIndex: uint,
    }),
    heartbeat: struct({ leaderCommit: uint }),
    heartbeatReply: struct({ durableIndex: uint, commitIndex: uint }),
    installSnapshot: struct({ lastIncludedIndex: uint, lastIncludedTerm: uint, configuration }),
    timeoutNow: struct({}),
    lostData: struct({ matchIndex: uint }),
  } satisfies Record<TracedMessage["type"], unknown>),
  struct({ term: uint, round: uint }),
);

const logComparison = {
  candidateLastTerm: uint,
  candidateLastIndex: uint,
  voterLastTerm: uint,
  voterLastIndex: uint,
};

const voteDecision = taggedUnion("reason", {
  "log up to date": struct({ result: choice("granted"), ...logComparison }),
  "repeated request": struct({ result: choice("granted") }),
  "log outdated": struct({ result: choice("rejected"), ...logComparison }),
  "stale term": struct({ result: choice("rejected"), currentTerm: uint }),
  "already voted": struct({ result: choice("rejected"), votedFor: nodeId }),
  "term has leader": struct({ result: choice("rejected"), leader: nodeId }),
  "voting disabled": struct({ result: choice("rejected"), detail: messageText }),
  "live leader": struct({ result: choice("deferred"), leader: nodeId }),
  abstaining: struct({ result: choice("deferred") }),
} satisfies Record<VoteDecision["reason"], unknown>);

const coreEvent: Schema<CoreEvent> = taggedUnion("type", {
  role: struct({ role, term: uint, reason: messageText, votes: nodeIds }),
  leader: struct({ leader: nullable(nodeId), term: uint, reason: messageText }),
  vote: intersection(struct({ isPreVote: bool, candidate: nodeId, term: uint }), voteDecision),
  yield: struct({ to: nodeId, durationMs: finiteNumber }),
  configuration: struct({ configuration, reason: choice("appended", "committed", "rolled back") }),
  transfer: struct({ to: nodeId, outcome: choice("ordered", "timed out") }),
  truncated: struct({
    firstIndex: uint,
    lastIndex: uint,
    localEntryTerm: uint,
    leaderEntryTerm: uint,
  }),
  lostData: struct({ peer: nodeId, matchIndex: uint, durableIndex: uint }),
  diverged: struct({ peer: nodeId, index: uint }),
} satisfies Record<CoreEvent["type"], unknown>);

const changesOrNulls = list(withFallback(coreEvent, null), MAX_CHANGES);
const changes = jsonOnly<readonly CoreEvent[]>({
  read(input) {
    const values = changesOrNulls.read(input);
    return values instanceof DecodeError ? values : values.filter((value) => value !== null);
  },
});

const action: Schema<NodeAction> = taggedUnion("type", {
  start: struct({}),
  send: struct({ to: nodeId, message }),
  receive: struct({ from: nodeId, message }),
  timer: struct({}),
  append: struct({ firstIndex: uint, lastIndex: uint }),
  sync: struct({ what: choice("log", "vote") }),
  change: struct({}),
} satisfies Record<NodeAction["type"], unknown>);

const state: Schema<NodeState> = struct({
  role,
  term: uint,
  votedFor: nullable(nodeId),
  leader: nullable(nodeId),
  voters: nodeIds,
  learners: nodeIds,
  termRuns: list(struct({ firstIndex: uint, term: uint }), MAX_TERM_RUNS),
  lastIndex: uint,
  durableIndex: uint,
  commitIndex: uint,
  // A candidate that an uncommitted entry removes lists its own vote, although it is not a member.
  votes: list(nodeId, MAX_MEMBERS + 1),
  matchIndexes: list(struct({ id: nodeId, matchIndex: uint }), MAX_MEMBERS + 1),
  timer: nullable(struct({ timeoutMs: finiteNumber, remainingMs: finiteNumber })),
});

const labels = list(
  struct({
    index: uint,
    term: uint,
    kind: text(MAX_KIND_CHARACTERS),
    text: rawText(MAX_LABEL_BYTES),
  }),
  MAX_LABELS,
);

const event: Schema<NodeTraceEvent> = intersection(
  withFallback(action, { type: "change" } as const),
  struct({
    node: nodeId,
    timeMs: finiteNumber,
    state,
    changes,
    entries: labels,
    folded: uint,
    skipped: uint,
  }),
);

const reportFields = struct({
  node: nodeId,
  bootId: id16,
  nowMs: finiteNumber,
  state: nullable(state),
  tail: labels,
  firstSequence: uint,
  events: list(event, MAX_EVENTS),
  hasMore: bool,
  isAdmin: bool,
});

/** The schema of `TraceReport`. It rejects a report that contains the events of another node. */
export const traceReport = jsonOnly<TraceReport>({
  read(input) {
    const report = reportFields.read(input);
    if (report instanceof DecodeError) return report;
    const isConsistent = report.events.every(({ node }) => node === report.node);
    return isConsistent ? report : new DecodeError("an event of another node");
  },
});
