/** Turns the errors of `client.kv` into those of `raft kv`, with commands as their remedies. */

import { quoted, shellQuote } from "../../base/text.ts";
import { RaftError, SAFE_TO_RETRY } from "../../client/errors.ts";
import { keyValueJson } from "../../client/json.ts";
import type { KvEntry } from "../../client/kv/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import { truncateToWidth } from "../../diagnostics/terminal-width.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import { CommandError, EXIT } from "../../cli/exit-codes.ts";
import { formatBytes } from "../../cli/output/entries.ts";
import { formatRangeOptions, type KvRequest } from "./request.ts";

/** The maximum number of terminal columns of a value that an error message repeats. */
const MAX_ECHO_COLUMNS = 60;

/** Converts a `RaftError` to a `CommandError` with its code. Returns other errors unchanged. */
export function explainKvError(
  error: unknown,
  request: KvRequest,
  { explain, suggestions }: Pick<CommandClient, "explain" | "suggestions">,
): unknown {
  if (!(error instanceof RaftError)) return error;
  if (error.code === "CONDITION_FAILED")
    return conditionFailedError(request.key, error.details.current);
  const remedy = formatRemedy(error, request, suggestions);
  const { message, exitCode, details } = explain(error, remedy === null) as CommandError;
  return new CommandError(lines(message, remedy ?? false), exitCode, {
    ...details,
    code: error.code,
    ...((error.code === "COMPACTED" || error.code === "FUTURE_REVISION") && error.details),
  });
}

function conditionFailedError(key: string, current: KvEntry | null): CommandError {
  const state =
    current === null
      ? "does not exist"
      : `has the value "${truncateToWidth(formatBytes(current.valueBytes), MAX_ECHO_COLUMNS)}", written at revision ${current.revision}`;
  return new CommandError(
    `the condition does not hold: ${quoted(key)} ${state}\nNothing was changed.`,
    EXIT.conditionFailed,
    { code: "CONDITION_FAILED", current: current === null ? null : keyValueJson(current) },
  );
}

/** Returns the advice that replaces the library's, or null to keep the library's. */
function formatRemedy(
  { code }: RaftError,
  request: KvRequest,
  suggestions: CommandSuggestions,
): string | null {
  const { action, key, isPrefix, revision } = request;
  if (action === "quota" && code === "OUTCOME_UNKNOWN")
    return advice("The quota may have been changed. To check:", suggestions.command("kv quota"));
  if (action === "quota" && code === "STORE_FULL")
    return advice(
      "Nothing was changed. Choose a larger quota. To see what fills the store:",
      suggestions.command("kv quota"),
    );
  if (action === "clear" && code === "OUTCOME_UNKNOWN")
    return advice("The store may have been emptied. To check:", suggestions.command("kv quota"));
  const command = suggestions.command(isPrefix ? "kv list" : "kv get");
  const read = `${command}${formatRangeOptions(request)}${key.startsWith("-") ? " --" : ""} ${shellQuote(key)}`;
  if (code === "OUTCOME_UNKNOWN" && action !== "defrag")
    return advice(
      "The change may have been applied, or may still be applied later. To check:",
      read,
    );
  if (action === "watch" && ["COMPACTED", "FUTURE_REVISION", "CLUSTER_REPLACED"].includes(code))
    return advice("Read the current keys, then start a new watch:", read);
  if (code === "COMPACTED" && isPrefix && revision === null)
    return "The store was compacted during the list. Run the command again. If another program reads its output, save the list to a file first.";
  if (code === "COMPACTED" || code === "FUTURE_REVISION")
    return lines(
      code === "COMPACTED" &&
        "A backup may still hold that revision. To read it there, add --offline DIR.",
      advice("To read at the current revision:", read),
    );
  if (code === "LEASE_LOST")
    return "Nothing was changed. This command was started by 'raft lock', so it can write only while that lock is held.";
  if (code === "STORE_FULL")
    return advice(
      "Nothing was changed. Reads still work. To see what fills the store, and how to make room:",
      suggestions.command("kv quota"),
    );
  // The library's advice is about its abort signal, which here stands for Ctrl-C.
  return code === "ABORTED" ? SAFE_TO_RETRY : null;
}
