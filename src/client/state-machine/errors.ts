/** Builds the errors of state machines and their replicas. */

import { inspect } from "node:util";
import { messageOf, printable } from "../../base/text.ts";
import type { LogIndex } from "../../base/types.ts";
import {
  formatStateMachine,
  MAX_STATE_MACHINES,
  type StateMachineRow,
} from "../../protocol/state-machines.ts";
import { RaftError, reworded } from "../errors.ts";
import { outcomeUnknownError } from "../failures.ts";

/** The length at which a message cuts off a command, in characters. */
const MAX_SHOWN_COMMAND_LENGTH = 300;

const REJECTED_BY_VALIDATE = "invalid argument: validate() rejected the command";

const UNKNOWN_OUTCOME_ADVICE =
  "The command is applied at most once, possibly later. Propose it again only if it has an ID by which apply() recognizes a duplicate.";

/** Returns the error of a replica that could not apply the command at `index`. */
export function applyFailedError(
  name: string,
  index: LogIndex,
  command: unknown,
  cause: unknown,
): RaftError {
  const summary = `the replica of state machine "${name}" has stopped, because it cannot apply the command at index ${index}: ${messageOf(cause)}\nThe command is ${formatUserValue(command)}`;
  const advice =
    "The command is committed and stays in the log, so every replica must apply it. Change apply() to handle the command, then start a new replica. To reject a command, apply() must return a result that says so, instead of throwing. To keep malformed commands out of the log, define validate().";
  return new RaftError("APPLY_FAILED", summary, { details: { index, command }, advice, cause });
}

/** The advice for an `apply` that returns the next state. */
export const MUTATE_STATE_ADVICE = [
  "apply() must mutate its first argument. What it returns is only the result of propose().",
  "  wrong: apply: (state, n) => ({ ...state, value: state.value + n })",
  "  right: apply: (state, n) => { state.value += n; }",
  "To keep a reducer, let the state hold its value:",
  "  apply: (state, command) => { state.current = reducer(state.current, command); }",
  "If the value is only meant as a result, wrap it, as in { preview: result }.",
].join("\n");

/** Returns the error for a command for which `apply` has returned the next state. */
export function stateNotMutatedError(name: string, index: LogIndex): RaftError {
  const summary = `the command at index ${index} has not changed state machine "${name}", because apply() returned a new state instead of mutating the state`;
  const hint = "The command stays in the log, so a corrected apply() may still apply it.";
  return new RaftError("STATE_NOT_MUTATED", summary, { hint, advice: MUTATE_STATE_ADVICE });
}

/** Returns the warning for a result that is either the next state or the answer to a query. */
export function ignoredStateWarning(name: string, index: LogIndex): RaftError {
  const summary = `apply() of state machine "${name}" seems to have returned a new state for the command at index ${index}, but a returned value never replaces the state`;
  return new RaftError("STATE_NOT_MUTATED", summary, { advice: MUTATE_STATE_ADVICE });
}

/** Returns the error for a command that the definition's `validate` has rejected. */
export function invalidCommandError(command: unknown, cause: unknown): RaftError {
  const summary = `${REJECTED_BY_VALIDATE}: ${messageOf(cause)}\nThe command is ${formatUserValue(command)}`;
  const advice = "Nothing was proposed. Correct the command.";
  return new RaftError("INVALID_ARGUMENT", summary, { advice, cause });
}

/** Reports whether `propose` failed because the definition's `validate` rejected the command. */
export function isRejectedByValidate(error: unknown): boolean {
  return error instanceof RaftError && error.summary.startsWith(REJECTED_BY_VALIDATE);
}

/** Formats a command or state for a message, on one line of limited length. */
export function formatUserValue(value: unknown): string {
  const text = inspect(value, {
    depth: 4,
    maxArrayLength: 16,
    compact: true,
    breakLength: Infinity,
  });
  const isCut = text.length > MAX_SHOWN_COMMAND_LENGTH;
  return printable(text.slice(0, MAX_SHOWN_COMMAND_LENGTH)) + (isCut ? "..." : "");
}

/** Returns the error of a replica that has read a command which no `propose` could have written. */
export function decodeFailedError(name: string, index: LogIndex, cause: unknown): RaftError {
  const summary = `the replica of state machine "${name}" has stopped, because it cannot decode the command at index ${index}: ${messageOf(cause)}`;
  const advice =
    "No replica can pass this command. Find the program that appended it, then delete the state machine or restore the cluster from an earlier backup.";
  return new RaftError("APPLY_FAILED", summary, {
    details: { index, command: undefined },
    advice,
    cause,
  });
}

/** Returns the error for a state that could not be turned into a snapshot. */
export function captureFailedError(name: string, cause: unknown): RaftError {
  const summary = `cannot write a snapshot of state machine "${name}": ${messageOf(cause)}`;
  const advice =
    "The log cannot be trimmed until a snapshot is written. Keep only plain data in the state, or convert the state with snapshot() and restore().";
  return new RaftError("SNAPSHOT_FAILED", summary, { advice, cause });
}

/** Returns the error for a complete snapshot that could not be turned into a state. */
export function restoreFailedError(name: string, cause: unknown): RaftError {
  const summary = `cannot load the snapshot of state machine "${name}": ${messageOf(cause)}`;
  const advice =
    "Nothing was changed. Check that restore() and migrate() accept the snapshots of every version of the program.";
  return new RaftError("SNAPSHOT_FAILED", summary, { advice, cause });
}

/** Returns the error of a replica that has read the record that deletes its state machine. */
export function deletedError(name: string, index: LogIndex): RaftError {
  const summary = `the replica of state machine "${name}" has stopped, because the state machine was deleted at index ${index}`;
  const advice = "A new replica of this name would create a new, empty state machine.";
  return new RaftError("STATE_MACHINE_DELETED", summary, { advice });
}

/** Returns the error of a replica whose version is lower than that of its state machine. */
export function upgradedError({ name, version }: StateMachineRow, ownVersion: number): RaftError {
  const summary = `state machine "${name}" has been upgraded to version ${version}, but this program has version ${ownVersion}`;
  const advice = `The state is intact. Run a program that has version ${version} or later.`;
  return new RaftError("STATE_MACHINE_UPGRADED", summary, { details: { version }, advice });
}

/** Returns the error for a state machine whose snapshot or later commands are not in the log. */
export function incompleteError(name: string, reason: string): RaftError {
  const summary = `state machine "${name}" is incomplete: ${reason}`;
  const hint =
    "This happens if a cluster is restored or recovered from a log that lacks a part of the state machine.";
  const advice =
    "Nothing was changed. Restore the cluster from a complete backup, or delete the state machine to start again from its initial state.";
  return new RaftError("STATE_MACHINE_INCOMPLETE", summary, { hint, advice });
}

/** Returns the error for a new name while the table is full. */
export function tooManyError(name: string, existing: readonly string[]): RaftError {
  const summary = `cannot create ${formatStateMachine(name)}: the cluster already has the maximum of ${MAX_STATE_MACHINES} state machines (${existing.join(", ")})`;
  const advice = "Nothing was changed. Delete a state machine that is no longer needed.";
  return new RaftError("TOO_MANY_STATE_MACHINES", summary, { advice });
}

/** Converts the error that ended a replica's reading of the log into the reason for its stop. */
export function readFailedError(name: string, cause: RaftError): RaftError {
  const heading = `the replica of state machine "${name}" has stopped`;
  if (cause.code !== "TRIMMED")
    return reworded(cause, `${heading}: ${cause.summary}`, { advice: cause.advice, cause });
  const summary = `${heading}, because it fell behind and the log was trimmed past index ${cause.details.requestedIndex}`;
  const advice = "Start a new replica, which loads the latest snapshot.";
  return reworded(cause, summary, { hint: null, advice, cause });
}

/** Returns the error for a call to a replica that has been closed. */
export function replicaClosedError(name: string): RaftError {
  return new RaftError("CLOSED", `the replica of state machine "${name}" is closed`, {
    advice: "Nothing was changed. It is safe to retry with a new replica.",
  });
}

/**
 * Returns the error for a proposal that is or may be in the log, but has no result.
 *
 * @param cause - The error of the append or the reason for the replica's stop, if there is one.
 */
export function unknownProposalError(summary: string, cause?: RaftError): RaftError {
  const causes =
    cause?.code === "OUTCOME_UNKNOWN"
      ? cause.details
      : { isClusterReplaced: cause?.code === "CLUSTER_REPLACED" };
  return outcomeUnknownError(summary, { advice: UNKNOWN_OUTCOME_ADVICE, cause }, causes);
}
