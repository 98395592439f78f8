/** AppendEntries as the follower sees it (§5.3, Figure 2 "Receiver implementation"). */

import { assert } from "../base/assert.ts";
import type { LogIndex, NodeId, NodeIdentity, Term } from "../base/types.ts";
import { commitTo } from "./commit.ts";
import { resetElectionTimer } from "./election-timer.ts";
import type { AppendEntries, AppendEntriesReply, Heartbeat, RecordMetadata } from "./messages.ts";
import { becomeFollower } from "./roles.ts";
import { type CoreState, reply } from "./state.ts";
import type { AppendAction } from "./types.ts";

/** What to do with the records of an append, or null: nothing. */
export function handleAppendEntries(
  state: CoreState,
  from: NodeIdentity,
  append: AppendEntries,
  checksumMismatchIndex: LogIndex | null,
): AppendAction | null {
  if (!acceptLeader(state, from, append)) return reject(state, from, append, "conflict", 0);
  if (state.lostRange !== null)
    return reject(state, from, append, "lost data", state.lostRange.lastIndex);
  if (checksumMismatchIndex !== null)
    return rejectAsDiverged(state, from, append, checksumMismatchIndex);
  if (state.divergedAt !== null) return reject(state, from, append, "diverged", state.divergedAt);
  if (!isWellFormed(append)) return null;

  const { log } = state;
  const localPrevTerm = log.termAt(append.prevLogIndex);
  // What lies below the base is committed, so the leader has it too.
  if (append.prevLogIndex >= log.baseIndex && localPrevTerm !== append.prevLogTerm) {
    if (localPrevTerm !== undefined && append.prevLogIndex <= state.commitIndex) {
      return rejectAsDiverged(state, from, append, append.prevLogIndex);
    }
    return reject(state, from, append, "conflict", 0);
  }
  const firstNew = findFirstNewRecord(state, append.records);
  if (
    firstNew !== null &&
    firstNew.conflictIndex !== null &&
    firstNew.conflictIndex <= state.commitIndex
  ) {
    return rejectAsDiverged(state, from, append, firstNew.conflictIndex);
  }
  const action = firstNew === null ? null : appendRecords(state, append.records, firstNew);

  const lastRecord = append.records[append.records.length - 1];
  const lastNewIndex = lastRecord?.lastIndex ?? append.prevLogIndex;
  const { following } = state;
  following.verifiedIndex = Math.max(following.verifiedIndex, lastNewIndex);
  // New entries are acknowledged when they are durable; a repeated message is answered at once.
  if (action === null) following.isAckDue = true;
  // Not min(leaderCommit, last index here): what follows the verified entries may be another
  // leader's.
  commitTo(state, Math.min(append.leaderCommit, lastNewIndex));
  return action;
}

/** Follows the sender of a leader's message. False when it is of an older term. */
export function acceptLeader(
  state: CoreState,
  from: NodeIdentity,
  message: { readonly term: number; readonly round: number },
): boolean {
  if (message.term < state.hardState.term) return false;
  if (message.term === state.hardState.term && state.following.ackTo !== null) {
    const gapMs = state.nowMs - state.leaderContactMs;
    state.following.longestContactGapMs = Math.max(state.following.longestContactGapMs, gapMs);
  }
  if (message.term > state.hardState.term || state.role !== "follower" || state.leader === null) {
    assert(
      message.term > state.hardState.term || state.role !== "leader",
      `nodes ${state.self.id} and ${from.id} are both leaders in term ${message.term} (§5.2, Election Safety)`,
    );
    const reason = `received a message from node ${from.id}, the leader of term ${message.term}`;
    becomeFollower(state, message.term, from, reason);
  }
  assert(
    state.leader?.id === from.id && state.leader.incarnation === from.incarnation,
    () =>
      `nodes ${state.leader?.id} and ${from.id} are both leaders in term ${message.term} (§5.2, Election Safety)`,
  );
  state.leaderContactMs = state.nowMs;
  resetElectionTimer(state);
  state.following.latestRound = Math.max(state.following.latestRound, message.round);
  state.following.ackTo = from;
  return true;
}

/** A heartbeat verifies nothing: it commits no more than this leader's appends have verified
 *  here. It also asks: a leader names at most what it knows to be here, so one that names less than
 *  was verified has not heard of the rest, and is told again. */
export function handleHeartbeat(state: CoreState, from: NodeIdentity, heartbeat: Heartbeat): void {
  if (acceptLeader(state, from, heartbeat)) {
    const { following } = state;
    commitTo(state, Math.min(heartbeat.leaderCommit, following.verifiedIndex));
    if (following.verifiedIndex > heartbeat.leaderCommit) following.isAckDue = true;
  }
  reply(state, from, {
    type: "heartbeatReply",
    term: state.hardState.term,
    round: heartbeat.round,
    durableIndex: state.durability.durableIndex,
    commitIndex: state.commitIndex,
  });
}

/** The acknowledgement that is due, if any: verified against this leader *and* durable here. */
export function maybeSendAck(state: CoreState): void {
  const { following } = state;
  if (!following.isAckDue || state.hardState.isPending || following.ackTo === null) return;
  if (state.lostRange !== null) return;
  following.isAckDue = false;
  const { durableIndex } = state.durability;
  following.ackedIndex = Math.min(following.verifiedIndex, durableIndex);
  reply(state, following.ackTo, {
    type: "appendReply",
    term: state.hardState.term,
    round: following.latestRound,
    result: "matched",
    prevLogIndex: following.ackedIndex,
    matchIndex: following.ackedIndex,
    hintIndex: following.verifiedIndex,
    hintTerm: 0,
    durableIndex,
  });
}

/** More is durable: the leader hears of it if it covers something verified and not yet
 *  acknowledged. */
export function maybeScheduleAck(state: CoreState): void {
  const { following, durability } = state;
  if (Math.min(following.verifiedIndex, durability.durableIndex) > following.ackedIndex) {
    following.isAckDue = true;
  }
}

interface FirstNewRecord {
  /** Position in the message of the first record that is not in the log. */
  readonly position: number;
  /** Where the log must be truncated first: an entry of another term stands there (§5.3). */
  readonly conflictIndex: LogIndex | null;
}

/** Entries that are here already are skipped, never truncated: an old or doubled append conflicts
 *  with nothing, and what follows its entries may be newer (Figure 2, step 3). */
function findFirstNewRecord(
  state: CoreState,
  records: readonly RecordMetadata[],
): FirstNewRecord | null {
  const { log } = state;
  for (const [at, record] of records.entries()) {
    if (record.lastIndex <= log.baseIndex) continue;
    const term = log.termAt(record.firstIndex);
    if (term === undefined) return { position: at, conflictIndex: null };
    if (term !== record.term) return { position: at, conflictIndex: record.firstIndex };
    if (log.termAt(record.lastIndex) === record.term) continue;
    // Only a term that was guessed, because damage hides the entry, begins like this and ends not.
    assert(
      !state.isMembershipKnown,
      `record ${record.firstIndex}..${record.lastIndex} of term ${record.term} has a different length in the local log`,
    );
    return { position: at, conflictIndex: record.firstIndex };
  }
  return null;
}

function appendRecords(
  state: CoreState,
  records: readonly RecordMetadata[],
  firstNew: FirstNewRecord,
): AppendAction {
  const { log } = state;
  const truncateFrom = firstNew.conflictIndex;
  if (truncateFrom !== null) truncateLog(state, truncateFrom, records[firstNew.position]!.term);
  const appendFrom = records[firstNew.position]?.firstIndex ?? null;
  for (let at = firstNew.position; at < records.length; at++) {
    const record = records[at]!;
    assert(
      record.firstIndex === log.lastIndex + 1,
      () => `record ${record.firstIndex} would leave a gap in the log`,
    );
    log.append(record.lastIndex, record.term);
    if (record.members === undefined) continue;
    const configuration = { index: record.firstIndex, members: record.members };
    state.configurations.append(configuration);
    state.outbox.addEvent({ type: "configuration", configuration, reason: "appended" });
  }
  return { truncateFrom, appendFrom, installSnapshot: false };
}

/** Only a conflict truncates, and never a committed entry. */
function truncateLog(state: CoreState, index: LogIndex, leaderEntryTerm: Term): void {
  assert(
    index > state.commitIndex,
    `cannot truncate at index ${index}, because the commit index is ${state.commitIndex}`,
  );
  assert(
    index > state.following.verifiedIndex,
    `cannot truncate at index ${index}, because that entry matches the leader's log`,
  );
  state.outbox.addEvent({
    type: "truncated",
    firstIndex: index,
    lastIndex: state.log.lastIndex,
    localEntryTerm: state.log.termAt(index) ?? 0,
    leaderEntryTerm,
  });
  state.log.truncateFrom(index);
  state.durability.discardAfter(index - 1);
  if (!state.configurations.truncateFrom(index)) return;
  const configuration = state.configurations.latest;
  state.outbox.addEvent({ type: "configuration", configuration, reason: "rolled back" });
}

/** The same place with other contents on committed ground: one of the two logs is wrong, and this
 *  node cannot tell which. It keeps everything, stops voting and appending, and says so. */
function rejectAsDiverged(
  state: CoreState,
  from: NodeIdentity,
  append: AppendEntries,
  index: LogIndex,
): null {
  markDiverged(state, from.id, index);
  return reject(state, from, append, "diverged", index);
}

/** Notes a divergence from `peer` at `index`, once. */
export function markDiverged(state: CoreState, peer: NodeId, index: LogIndex): void {
  if (state.divergedAt !== null) return;
  state.divergedAt = index;
  state.outbox.addEvent({ type: "diverged", peer, index });
}

function reject(
  state: CoreState,
  from: NodeIdentity,
  append: AppendEntries,
  result: AppendEntriesReply["result"],
  matchIndex: LogIndex,
): null {
  const { log, durability } = state;
  // Entries of terms above prevTerm cannot be the leader's at or below prevIndex; committed ones
  // agree.
  const hintIndex = Math.max(
    log.lastIndexOfTermAtMost(append.prevLogIndex, append.prevLogTerm),
    Math.min(state.commitIndex, append.prevLogIndex),
  );
  reply(state, from, {
    type: "appendReply",
    term: state.hardState.term,
    round: append.round,
    result,
    prevLogIndex: append.prevLogIndex,
    matchIndex,
    hintIndex,
    hintTerm: log.termAt(hintIndex) ?? 0,
    durableIndex: durability.durableIndex,
  });
  return null;
}

/** Records without gaps, in terms that rise from prevTerm to the leader's. */
function isWellFormed(append: AppendEntries): boolean {
  let nextIndex = append.prevLogIndex + 1;
  let term = append.prevLogTerm;
  for (const record of append.records) {
    if (record.firstIndex !== nextIndex || record.lastIndex < record.firstIndex) return false;
    if (record.term < term || record.term > append.term) return false;
    nextIndex = record.lastIndex + 1;
    term = record.term;
  }
  return true;
}
