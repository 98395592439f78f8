/** Defines the errors of the store's replica. */

import type { LogIndex } from "../../base/types.ts";
import type { Rejection } from "../../formats/responses.ts";

/**
 * The reason why a call of the replica has failed. A proposal has had no effect, and never will,
 * unless the code is "unknown outcome".
 *
 * - "no leader": No leader has served the call in time, or the term of the call has ended.
 * - "busy": The leader or this node was overloaded until the call timed out.
 * - "disk full": The nodes have no space for the entries.
 * - "unknown outcome": The proposal may have been appended. It takes effect at most once.
 * - "stopped": The replica has stopped, or has abandoned its proposals.
 */
export type ReplicaErrorCode = "no leader" | "busy" | "disk full" | "unknown outcome" | "stopped";

const MESSAGES: Readonly<Record<ReplicaErrorCode, string>> = {
  "no leader": "no leader has responded in time",
  busy: "the cluster is overloaded",
  "disk full": "the nodes have no disk space",
  "unknown outcome": "the leader has not confirmed the write in time",
  stopped: "the store service is stopping or loading the store again",
};

/** An expected failure of a read or a proposal. Any other error is a bug. */
export class ReplicaError extends Error {
  override readonly name = "ReplicaError";
  readonly code: ReplicaErrorCode;

  constructor(code: ReplicaErrorCode) {
    super(MESSAGES[code]);
    this.code = code;
  }
}

/** Returns null for a `ReplicaError`, and throws any other error again. */
export function ignoreReplicaError(error: unknown): null {
  if (!(error instanceof ReplicaError)) throw error;
  return null;
}

/** Returns the code for a call that has timed out after this rejection, or without any. */
export function codeOf(rejection: Rejection | null): ReplicaErrorCode {
  if (rejection?.code === "disk full" || rejection?.code === "busy") return rejection.code;
  return "no leader";
}

/** A committed command or snapshot that no replica can use. The message is for the operator. */
export class UnusableEntryError extends Error {
  override readonly name = "UnusableEntryError";
  /** The index of the command, or of the snapshot record. */
  readonly index: LogIndex;
  /** The last index before the entry's record. `raft restore --to` cannot split a record. */
  readonly restoreIndex: LogIndex;

  /** @param action - What the replica was trying to do, such as "apply the command". */
  constructor(action: string, index: LogIndex, recordIndex: LogIndex, reason: string) {
    super(`the key-value store cannot ${action} at index ${index}: ${reason}`);
    this.index = index;
    this.restoreIndex = recordIndex - 1;
  }
}
