/**
 * Implements the follower's side of log replication (§5.3). The numbered steps refer to "Receiver
 * implementation" for AppendEntries in Figure 2. The leader's side is in replication.ts.
 */

import { assert } from "../base/assert.ts";
import type { LogIndex, NodeId, NodeIdentity, Term } from "../base/types.ts";
import { commitTo } from "./commit.ts";
import { measureLeaderSilence } from "./delays.ts";
import { resetElectionTimer } from "./election-timer.ts";
import type { AppendEntries, AppendEntriesReply, Heartbeat, RecordMetadata } from "./messages.ts";
import { becomeFollower } from "./roles.ts";
import { type CoreState, reply } from "./state.ts";
import type { AppendAction } from "./types.ts";

/**
 * Handles an AppendEntries message from a leader.
 *
 * @param checksumMismatchIndex - An index at which the message and the local log have the same term
 *   but different checksums, or null if there is none.
 * @returns The changes that the caller must make to the stored log, or null if there are none.
 */
export function handleAppendEntries(
  state: CoreState,
  from: NodeIdentity,
  append: AppendEntries,
  checksumMismatchIndex: LogIndex | null,
): AppendAction | null {
  // Step 1: reject a message from the leader of an older term.
  if (!acceptLeader(state, from, append)) return reject(state, from, append, "conflict", 0);
  if (state.lostRange !== null)
    return reject(state, from, append, "lost data", state.lostRange.lastIndex);
  if (checksumMismatchIndex !== null)
    return rejectAsDiverged(state, from, append, checksumMismatchIndex);
  if (state.divergedAt !== null) return reject(state, from, append, "diverged", state.divergedAt);
  if (!isWellFormed(append)) return null;

  const { log } = state;
  const localPrevTerm = log.termAt(append.prevLogIndex);
  // Step 2: reject the message unless the log has a matching entry at prevLogIndex. A trimmed entry
  // needs no check, because it is committed and so the leader has the same entry.
  if (append.prevLogIndex >= log.baseIndex && localPrevTerm !== append.prevLogTerm) {
    if (localPrevTerm !== undefined && append.prevLogIndex <= state.commitIndex) {
      return rejectAsDiverged(state, from, append, append.prevLogIndex);
    }
    return reject(state, from, append, "conflict", 0);
  }

  // Steps 3 and 4: delete conflicting entries, and append the entries that are not in the log.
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
  // New entries are acknowledged later, when they are synced to disk. A message without new entries
  // is acknowledged immediately.
  if (action === null) following.isAckDue = true;
  // Step 5: advance the commit index, but not beyond the last entry of this message. Any later
  // entries in the local log may have come from a different leader.
  commitTo(state, Math.min(append.leaderCommit, lastNewIndex));
  return action;
}

/**
 * Recognizes the sender of a message as the current leader, and resets the election timer (§5.2).
 *
 * @returns False, without changing anything, if the message has an older term (§5.1).
 */
export function acceptLeader(
  state: CoreState,
  from: NodeIdentity,
  message: { readonly term: Term; readonly round: number },
): boolean {
  if (message.term < state.hardState.term) return false;
  if (message.term === state.hardState.term && state.following.ackTo !== null) {
    const gapMs = state.nowMs - state.leaderContactMs;
    state.following.longestContactGapMs = Math.max(state.following.longestContactGapMs, gapMs);
    measureLeaderSilence(state);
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

/**
 * Commits up to an entry that is known to be committed, if this follower has it. The index and the
 * term identify the entry and all entries before it (Log Matching Property, §5.3), so the report
 * may come from the leader of any term.
 */
export function handleCommitReport(state: CoreState, index: LogIndex, term: Term): void {
  const isVerified = state.role === "follower" && index <= state.following.verifiedIndex;
  if (isVerified && state.divergedAt === null && state.log.termAt(index) === term)
    commitTo(state, index);
}

/**
 * Handles a heartbeat from a leader.
 *
 * A heartbeat has no consistency check, so the follower commits only entries that earlier messages
 * have shown to match this leader's log.
 *
 * The leader caps `leaderCommit` at the follower's matchIndex. If the follower has matched more
 * entries than that, its acknowledgment may have been lost, so it sends another.
 */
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

/**
 * Sends a scheduled acknowledgment to the leader. The acknowledgment covers only entries that both
 * match the leader's log and are synced to the local disk.
 */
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

/**
 * Schedules an acknowledgment if a disk write has synced entries that match the leader's log and
 * are not acknowledged yet.
 */
export function maybeScheduleAck(state: CoreState): void {
  const { following, durability } = state;
  if (Math.min(following.verifiedIndex, durability.durableIndex) > following.ackedIndex) {
    following.isAckDue = true;
  }
}

/** The first record in an AppendEntries message that the local log does not have. */
interface FirstNewRecord {
  /** The position of the record in the message's `records` array. */
  readonly position: number;
  /**
   * The index at which the local log has an entry of a different term and must be truncated (§5.3).
   * Null if the record only extends the log.
   */
  readonly conflictIndex: LogIndex | null;
}

/**
 * Finds the first record that the local log does not have. Returns null if it has all of them.
 *
 * Only a conflict in terms leads to truncation (Figure 2, step 3). A late or duplicate message must
 * not truncate the log, because the entries after its records may be newer.
 */
function findFirstNewRecord(
  state: CoreState,
  records: readonly RecordMetadata[],
): FirstNewRecord | null {
  const { log } = state;
  for (const [position, record] of records.entries()) {
    if (record.lastIndex <= log.baseIndex) continue;
    const term = log.termAt(record.firstIndex);
    if (term === undefined) return { position, conflictIndex: null };
    if (term !== record.term) return { position, conflictIndex: record.firstIndex };
    if (log.termAt(record.lastIndex) === record.term) continue;
    // The local log has the record's term at its first index but not at its last. That is possible
    // only if the local terms are estimates, because corrupt entries could not be read.
    assert(
      !state.isLogStateKnown,
      `record ${record.firstIndex}..${record.lastIndex} of term ${record.term} has a different length in the local log`,
    );
    return { position, conflictIndex: record.firstIndex };
  }
  return null;
}

/** Truncates conflicting entries and appends the new records (Figure 2, steps 3 and 4). */
function appendRecords(
  state: CoreState,
  records: readonly RecordMetadata[],
  firstNew: FirstNewRecord,
): AppendAction {
  const { log } = state;
  const truncateFrom = firstNew.conflictIndex;
  if (truncateFrom !== null) truncateLog(state, truncateFrom, records[firstNew.position]!.term);
  const appendFrom = records[firstNew.position]?.firstIndex ?? null;
  for (let position = firstNew.position; position < records.length; position++) {
    const record = records[position]!;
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

/** Deletes the conflicting entry at `index` and all later entries, including any configurations. */
function truncateLog(state: CoreState, index: LogIndex, leaderEntryTerm: Term): void {
  assert(
    state.log.termAt(index) !== leaderEntryTerm || !state.isLogStateKnown,
    `cannot truncate at index ${index}, because its term does not conflict with the leader's`,
  );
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

/**
 * Rejects an AppendEntries message because the two logs differ where Raft guarantees that they are
 * equal. One of the logs is wrong, and this node cannot tell which. It therefore keeps its log, but
 * stops voting and appending.
 */
function rejectAsDiverged(
  state: CoreState,
  from: NodeIdentity,
  append: AppendEntries,
  index: LogIndex,
): null {
  markDiverged(state, from.id, index);
  return reject(state, from, append, "diverged", index);
}

/** Records that the local log has diverged from the log of `peer`, unless that is already known. */
export function markDiverged(state: CoreState, peer: NodeId, index: LogIndex): void {
  if (state.divergedAt !== null) return;
  state.divergedAt = index;
  state.outbox.addEvent({ type: "diverged", peer, index });
}

/** Sends a rejection to the leader, with a hint for finding the point where the logs match. */
function reject(
  state: CoreState,
  from: NodeIdentity,
  append: AppendEntries,
  result: AppendEntriesReply["result"],
  matchIndex: LogIndex,
): null {
  const { log, durability } = state;
  // Up to prevLogIndex, the leader has no term above prevLogTerm, so the hint skips local entries
  // with higher terms. It never skips committed entries, because those always match.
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

/**
 * Checks that the records have consecutive indexes, and that their terms never decrease and lie
 * between `prevLogTerm` and the leader's term.
 */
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
