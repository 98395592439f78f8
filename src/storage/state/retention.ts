/**
 * The retention state: the latest trim entry, cleaning and retention policy in the log.
 *
 * The leader decides when to trim (node/disk-space/log-trimmer.ts). The log writer deletes the
 * segments once the trim entry is committed and durable (storage/log/writer.ts).
 */

import type { RetentionPolicy, LogIndex, Predecessor } from "../../base/types.ts";

/** The latest trim entry in the log. */
export interface TrimState {
  /** The index of the trim entry itself, or 0 if the log has none. */
  readonly index: LogIndex;
  /** The first index that clients can still read once the trim entry is committed. */
  readonly firstEntry: LogIndex;
  /**
   * An upper bound for the index of the last user entry before `firstEntry`. A backup that has this
   * index has missed no user entry.
   */
  readonly lastClientIndex: LogIndex;
}

/** The latest cleaning in the log (formats/cleaning.ts). */
export interface CleaningState {
  /** The index of the cleaning record, or 0 if the log has none. */
  readonly index: LogIndex;
  /** The first index of the cleaned range that clients can read. A later trim raises it. */
  readonly firstEntry: LogIndex;
  /** The index after the cleaned range. */
  readonly before: LogIndex;
  /** The total size of the records in the copies, in bytes. */
  readonly bytes: number;
}

/** The state of a log that has never been cleaned. */
export const NO_CLEANING: CleaningState = { index: 0, firstEntry: 1, before: 1, bytes: 0 };

/** The latest retention policy in the log. */
export interface RetentionState {
  /** The index of the entry that set the policy, or 0 if the log has none. */
  readonly index: LogIndex;
  readonly policy: RetentionPolicy;
}

/**
 * The retention state of a new cluster, which trims nothing until an operator sets a policy. A
 * restored or recovered cluster also starts with this state.
 */
export const INITIAL_RETENTION = {
  trim: { index: 0, firstEntry: 1, lastClientIndex: 0 },
  retention: { index: 0, policy: { bytes: null, ageMs: null } },
};

/**
 * Returns the state after the trim entry at `index`, which trims the entries before `firstEntry`.
 *
 * Whatever the entry contains, the first readable index never decreases, and the trim entry never
 * trims itself.
 */
export function applyTrim(
  before: TrimState,
  index: LogIndex,
  firstEntry: LogIndex,
  lastClientIndex: LogIndex = firstEntry - 1,
): TrimState {
  return {
    index,
    firstEntry: Math.max(before.firstEntry, Math.min(firstEntry, index)),
    lastClientIndex: Math.max(before.lastClientIndex, lastClientIndex),
  };
}

/** Returns the state of a cleaning without the entries that `trim` deletes. */
export function trimCleaning(cleaning: CleaningState, { firstEntry }: TrimState): CleaningState {
  return firstEntry > cleaning.firstEntry ? { ...cleaning, firstEntry } : cleaning;
}

/**
 * Returns the first index from which a log has all user entries.
 *
 * The copies count only if they reach up to the complete part of the log. They were appended after
 * their range, so the log then stores them too.
 *
 * @param firstReadableIndex - The index from which the log has entries of all kinds.
 */
export function firstRetainedIndexOf(
  { firstEntry, before }: CleaningState,
  firstReadableIndex: LogIndex,
): LogIndex {
  return before < firstReadableIndex
    ? firstReadableIndex
    : Math.min(firstEntry, firstReadableIndex);
}

/**
 * Returns the index before which all entries are known to be trimmed. If a log has its user
 * entries only from a later index on, the others are missing. That happens to a follower that
 * catches up, because it deletes old entries before it has their copies, or the trim entry.
 */
export function firstUntrimmedIndexOf(trim: TrimState, predecessor: Predecessor | null): LogIndex {
  if (predecessor === null) return trim.firstEntry;
  // An inherited trim proves nothing, because a backup can have the entries that it has deleted.
  return Math.max(predecessor.firstIndex, trim.index > predecessor.index ? trim.firstEntry : 1);
}
