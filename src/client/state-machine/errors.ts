/** Builds the errors of the replicas of state machines. */

import { messageOf, printable } from "../../base/text.ts";
import type { ClusterId, LogIndex } from "../../base/types.ts";
import { shortId } from "../../diagnostics/format.ts";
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
    "The command is committed and stays in the log, so every replica must apply it. Change apply() to handle the command, then start a new replica. To reject a command, apply() must return a result that says so, instead of throwing.";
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
  const advice = `The trimmed entries may have included commands, so the replica cannot skip them. A state that was saved at index ${firstIndex - 1} or later can continue. To give up the state and begin again at the oldest retained entry, pass the option { from: ${firstIndex} } to replicate() for every replica, without a saved state.`;
  return new RaftError("TRIMMED", summary, {
    details: { requestedIndex: next, firstIndex },
    advice,
  });
}

/** Returns the error for a saved state that belongs to another cluster than the client. */
export function otherClusterError(name: string, savedId: ClusterId, ownId: ClusterId): RaftError {
  const summary = `cannot start ${formatReplica(name)} from the saved state, because that state is from another cluster (ID ${shortId(savedId)}) than the one that responds (ID ${shortId(ownId)})`;
  const hint =
    "A restore or recovery creates a new cluster, whose log may lack commands that the saved state includes.";
  const advice =
    "Nothing was changed. To rebuild the state from this cluster's log, start the replica without the saved state.";
  return new RaftError("CLUSTER_REPLACED", summary, { hint, advice });
}

/** Returns the error for a starting point that the log has not reached. */
export function beyondLogError(name: string, from: LogIndex, lastIndex: LogIndex): RaftError {
  const summary = `invalid argument: ${formatReplica(name)} cannot start at index ${from}, because the log ends at index ${lastIndex}`;
  const advice = "Nothing was changed. Correct the option from or saved.";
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
