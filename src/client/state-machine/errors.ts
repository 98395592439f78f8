/** Builds the errors of the replicas of state machines. */

import { messageOf, printable } from "../../base/text.ts";
import type { LogIndex } from "../../base/types.ts";
import { formatSize } from "../../diagnostics/format.ts";
import { snapshotPrefix } from "../../formats/snapshot-head.ts";
import { RaftError, reworded, SAFE_TO_RETRY } from "../errors.ts";
import { outcomeUnknownError } from "../failures.ts";

/** The length at which a message cuts off an entry, in characters. */
const MAX_SHOWN_ENTRY_LENGTH = 300;

const UNKNOWN_OUTCOME_ADVICE =
  "The command is applied at most once, possibly later. Propose it again only if it has an ID by which apply() recognizes a duplicate.";

function formatReplica(name: string): string {
  return `the replica of state machine "${name}"`;
}

/** Returns the error of a replica that could not apply the entry at `index`. */
export function applyFailedError(
  name: string,
  index: LogIndex,
  entry: string,
  cause: unknown,
): RaftError {
  const ellipsis = entry.length > MAX_SHOWN_ENTRY_LENGTH ? "..." : "";
  const shown = printable(entry.slice(0, MAX_SHOWN_ENTRY_LENGTH)) + ellipsis;
  const summary = `${formatReplica(name)} has stopped, because it cannot apply the command at index ${index}: ${messageOf(cause)}\nThe entry is: ${shown}`;
  const advice =
    "The command is committed and stays in the log, so every replica must apply it. Change apply() to handle the command, then start a new replica. To reject a command, apply() must return a result that says so, instead of throwing. If the state came from a snapshot, first check that restore() has rebuilt all of it.";
  return new RaftError("APPLY_FAILED", summary, { details: { index }, advice, cause });
}

/** Returns the error for a command that `JSON.stringify` cannot convert. */
export function invalidCommandError(cause: unknown): RaftError {
  const summary = `invalid argument: the command cannot be converted to JSON: ${messageOf(cause)}`;
  const advice =
    "Nothing was proposed. Use only objects, arrays, strings, numbers, booleans and null.";
  return new RaftError("INVALID_ARGUMENT", summary, { advice, cause });
}

/** Returns the error of a replica that needs the entries from `next` on, which were trimmed. */
export function entriesTrimmedError(name: string, next: LogIndex, firstIndex: LogIndex): RaftError {
  const summary = `${formatReplica(name)} has stopped, because it needs the entries from index ${next} on, but those before index ${firstIndex} have been trimmed`;
  const advice = `The trimmed entries may have included commands, so the replica cannot skip them. Only a snapshot can replace them, which needs snapshot() and restore() in the definition. With those, call replicate() again. If that fails too, call saveSnapshot() on a replica that is still running. If the state machine is new, or to give up its state, begin at the oldest retained entry: pass the option { from: ${firstIndex} } to replicate() for every replica.`;
  return new RaftError("TRIMMED", summary, {
    details: { requestedIndex: next, firstIndex },
    advice,
  });
}

/** Returns the error for a snapshot at `index` whose following entries were trimmed. */
export function snapshotTrimmedError(
  name: string,
  index: LogIndex,
  details: { readonly requestedIndex: LogIndex; readonly firstIndex: LogIndex },
): RaftError {
  const summary = `cannot start ${formatReplica(name)}, because its snapshot ends at index ${index}, and the entries before index ${details.firstIndex} have been trimmed`;
  const advice =
    "Nothing was changed. The trimmed entries may have included commands. To rescue the state or give it up, see 'raft help troubleshooting a-trim-has-passed-a-snapshot'.";
  return new RaftError("TRIMMED", summary, { details, advice });
}

/** Explains why a failed save fails the start of a new state machine. */
export function firstSaveFailedError(name: string, cause: unknown): unknown {
  if (!(cause instanceof RaftError)) return cause;
  const summary = `cannot start ${formatReplica(name)} without a first snapshot, which protects its commands from trims: ${cause.summary}`;
  // The program has proposed nothing, so it need not know whether the save had an effect.
  return cause.code === "OUTCOME_UNKNOWN" || cause.code === "LEASE_LOST"
    ? new RaftError("BUSY", summary, { advice: SAFE_TO_RETRY, cause })
    : reworded(cause, summary, { advice: cause.advice, cause });
}

/** Returns the error for a first snapshot that a trim has passed during every attempt. */
export function snapshotPassedError(name: string): RaftError {
  const summary = `the log is trimmed faster than a snapshot of state machine "${name}" can be saved`;
  return new RaftError("BUSY", summary, { advice: SAFE_TO_RETRY });
}

/** Returns the error for a snapshot that is incomplete, or belongs to another log. */
export function unusableSnapshotError(name: string, reason: string): RaftError {
  const summary = `cannot start ${formatReplica(name)} from its snapshot, because ${reason}`;
  const advice = `Nothing was changed. If a replica is still running, call its saveSnapshot(). Otherwise, run 'raft retention unlimited --cluster NAME', and then delete the keys with the prefix ${snapshotPrefix(name)} to give up the snapshot. A new replica then has only the commands that are still in the log.`;
  return new RaftError("SNAPSHOT_UNUSABLE", summary, { advice });
}

/** Returns the error for a snapshot that `restore` has refused. */
export function restoreFailedError(name: string, cause: unknown): RaftError {
  const summary = `cannot start ${formatReplica(name)} from its snapshot, because restore() has failed: ${messageOf(cause)}`;
  const advice =
    "Nothing was changed. Change restore() to handle this snapshot, which another version of the program may have saved.";
  return new RaftError("SNAPSHOT_UNUSABLE", summary, { advice, cause });
}

/** Returns the error for a new snapshot that would exceed the quota of the store. */
export function noRoomError(name: string, bytes: number): RaftError {
  const summary = `the key-value store has no room for a new snapshot of state machine "${name}", which has ${formatSize(bytes)}`;
  const advice =
    "Any previous snapshot is intact. The quota needs room for two snapshots. Run 'raft kv quota' to see what fills the store, make room or raise the quota, and then retry.";
  return new RaftError("STORE_FULL", summary, { advice });
}

/** Returns the error for a save whose chunks another client has deleted. */
export function snapshotDeletedError(name: string): RaftError {
  const summary = `the keys of a new snapshot of state machine "${name}" were deleted during the save`;
  return new RaftError("BUSY", summary, { advice: SAFE_TO_RETRY });
}

/**
 * Returns the error for a snapshot that the store has compacted during every attempt to read it.
 */
export function snapshotCompactedError(name: string): RaftError {
  const summary = `cannot start ${formatReplica(name)}, because the key-value store discards its history faster than the snapshot can be read`;
  return new RaftError("BUSY", summary, { advice: SAFE_TO_RETRY });
}

/** Replaces the advice of `withLock`, whose callback and options the program does not know. */
export function saveFailedError(error: unknown): unknown {
  if (!(error instanceof RaftError) || !(error.isRetryable || error.code === "LEASE_LOST"))
    return error;
  const hint = error.code === "LEASE_LOST" ? null : error.hint;
  const advice = "Any previous snapshot is intact. It is safe to retry.";
  return reworded(error, error.summary, { hint, advice, cause: error });
}

/** Returns the error for `saveSnapshot` on a replica whose definition has no `snapshot`. */
export function noSnapshotsError(name: string): RaftError {
  const summary = `invalid argument: state machine "${name}" cannot save a snapshot, because its definition lacks snapshot() and restore()`;
  const advice = "Nothing was changed. Add both functions to the definition.";
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Returns the error for a starting point that the log has not reached. */
export function beyondLogError(name: string, from: LogIndex, lastIndex: LogIndex): RaftError {
  const summary = `invalid argument: ${formatReplica(name)} cannot start at index ${from}, because the log ends at index ${lastIndex}`;
  const advice = "Nothing was changed. Correct the option from.";
  return new RaftError("INVALID_ARGUMENT", summary, { advice });
}

/** Converts the error that ended a replica's reading of the log into the reason for its stop. */
export function readFailedError(name: string, cause: RaftError): RaftError {
  const summary = `${formatReplica(name)} has stopped: ${cause.summary}`;
  return reworded(cause, summary, { advice: cause.advice, cause });
}

/** Returns the error for a call to a replica that has been closed. */
export function closedError(name: string): RaftError {
  return new RaftError("CLOSED", `${formatReplica(name)} is closed`, {
    advice: "Nothing was changed. It is safe to retry with a new replica.",
  });
}

/** Returns the error for a call whose replica has not applied the entry at `index` in time. */
export function laggingError(appliedIndex: LogIndex, index: LogIndex): RaftError {
  const summary = `the replica did not catch up in time: it has reached index ${appliedIndex}, but the call needs index ${index}`;
  return new RaftError("NO_RESPONSE", summary, { advice: SAFE_TO_RETRY });
}

/**
 * Returns the error of a proposal that has no result.
 *
 * @param error - The error of the append, or of the wait for the result.
 * @param committedAt - The index of the command, or null if the append has failed.
 * @param stopReason - The reason why the replica has stopped, or null if it still runs.
 */
export function proposalError(
  error: unknown,
  committedAt: LogIndex | null,
  stopReason: Error | null,
): unknown {
  if (!(error instanceof RaftError)) return error;
  const mayBeInLog =
    committedAt !== null || error.code === "OUTCOME_UNKNOWN" || error.code === "REQUEST_ID_EXPIRED";
  // A replica that stops closes its session, so the session's error does not name the real reason.
  const cause = stopReason instanceof RaftError ? stopReason : error;
  if (!mayBeInLog) return cause;
  // The advice of `send` would suggest a retry with a request ID, which `propose` does not take.
  const options = { advice: UNKNOWN_OUTCOME_ADVICE, cause };
  if (cause.code === "OUTCOME_UNKNOWN")
    return outcomeUnknownError(cause.summary, options, cause.details);
  const summary =
    committedAt === null
      ? `outcome unknown: the command has no result, because ${cause.summary}`
      : `outcome unknown: the command was committed at index ${committedAt}, but has no result, because ${cause.summary}`;
  const isClusterReplaced = cause.code === "CLUSTER_REPLACED";
  return outcomeUnknownError(summary, options, { isClusterReplaced });
}
