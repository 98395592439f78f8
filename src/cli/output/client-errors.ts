/**
 * Formats the errors of the client library for the command line. This file adds the commands that
 * fit each error's code and details.
 */

import { RaftError, type RaftErrorCode } from "../../client/errors.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { lines } from "../../diagnostics/format.ts";
import {
  releaseStoreAdvice,
  giveUpStateMachineAdvice,
  memberExistsAdvice,
  trimmedReadAdvice,
  twoClustersAdvice,
} from "../../diagnostics/request-failures.ts";

/** Advice for users of the command line, which replaces the library's advice for programmers. */
const COMMAND_LINE_ADVICE: Readonly<Partial<Record<RaftErrorCode, string>>> = {
  CLUSTER_REPLACED:
    "Nothing was changed, and this client will not switch to the new cluster. To use the new cluster, check what its log contains, then restart this command or program.",
  CORRUPT_RESPONSE:
    "Nothing was changed. It is safe to retry, but if the error persists, stop one node at a time and check its data with 'raft verify'.",
};

/** Formats what failed, the commands that can fix the cause, and whether a retry is safe. */
export function formatClientError(error: RaftError, suggestions: CommandSuggestions): string {
  // Keep the library's advice if the error wraps another `RaftError`, because that advice describes
  // a partly completed operation.
  const replacement = error.cause instanceof RaftError ? null : COMMAND_LINE_ADVICE[error.code];
  return lines(formatErrorSummary(error, suggestions), replacement ?? error.advice ?? false);
}

/** Formats what failed and the commands that can fix the cause, without advice about a retry. */
export function formatErrorSummary(error: RaftError, suggestions: CommandSuggestions): string {
  return lines(error.summary, suggestedCommands(error, suggestions) ?? false);
}

function suggestedCommands(error: RaftError, suggestions: CommandSuggestions): string | null {
  if (error.code === "TRIMMED") return trimmedReadAdvice(error.details.firstIndex, suggestions);
  if (error.code === "MEMBER_EXISTS") return memberExistsAdvice([error.details.id], suggestions);
  if (error.code === "AMBIGUOUS_CLUSTER") return twoClustersAdvice(suggestions);
  if (error.code !== "TRIM_BLOCKED") return null;
  const { store, stateMachine } = error.details;
  return stateMachine === undefined
    ? releaseStoreAdvice(store, suggestions)
    : giveUpStateMachineAdvice(stateMachine, suggestions);
}
