/**
 * The retention state: the latest trim entry and the latest retention policy in the log.
 *
 * The leader decides when to trim (node/replica/log-trimmer.ts). The log writer deletes the
 * segments once the trim entry is committed and durable (storage/log/writer.ts).
 */

import type { RetentionPolicy, LogIndex } from "../base/types.ts";

/** The latest trim entry in the log. */
export interface TrimState {
  /** The index of the trim entry itself, or 0 if the log has none. */
  readonly index: LogIndex;
  /** The first index that clients can still read once the trim entry is committed. */
  readonly firstEntry: LogIndex;
}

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
  trim: { index: 0, firstEntry: 1 },
  retention: { index: 0, policy: { bytes: null, ageMs: null } },
};

/**
 * Returns the state after the trim entry at `index`, which trims the entries before `firstEntry`.
 *
 * Whatever the entry contains, the first readable index never decreases, and the trim entry never
 * trims itself.
 */
export function applyTrim(before: TrimState, index: LogIndex, firstEntry: LogIndex): TrimState {
  return { index, firstEntry: Math.max(before.firstEntry, Math.min(firstEntry, index)) };
}
