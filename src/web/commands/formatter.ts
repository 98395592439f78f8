/** Gives the page the wording of `raft status` and of the command line's error messages. */

import { stripVTControlCharacters } from "node:util";
import { RaftError } from "../../client/errors.ts";
import { peerNameOfRow } from "../../client/status/rows.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { asParagraph } from "../../diagnostics/format.ts";
import { restartAdvice } from "../../diagnostics/remedies.ts";
import { messageOf } from "../../base/text.ts";
import type { ActionFormatter } from "../actions.ts";
import type { HealthFormatter } from "../collector.ts";
import { toLines } from "../portable/message-lines.ts";
import { explainNameConflict } from "../../cli/cluster/fetch-status.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { formatClientError, formatErrorSummary } from "../../cli/output/client-errors.ts";
import { diagnoseFromThisMachine } from "../../cli/output/status-report.ts";
import { formatSummary, healthOf } from "../../cli/output/status-table.ts";

/** Returns the functions with which the server of `raft ui` formats its messages. */
export function createPageFormatter(
  commandClient: CommandClient,
  context: CommandContext,
): ActionFormatter & { readonly formatHealth: HealthFormatter } {
  const { explain, suggestions } = commandClient;
  return {
    async formatHealth(status) {
      if (status instanceof RaftError) {
        const error = await explainNameConflict(status, commandClient).catch(() => status);
        // The page retries by itself, which helps unless the cluster has been replaced.
        const text = messageOf(explain(error, status.code === "CLUSTER_REPLACED"));
        const [summary = "", ...rest] = stripVTControlCharacters(text).split("\n");
        const problems = rest.length === 0 ? [] : [toLines(rest.join("\n"))];
        return { level: "unreachable", summary, details: [], problems };
      }
      const [summary = "", ...details] = formatSummary(status).map(stripVTControlCharacters);
      const problems = diagnoseFromThisMachine(status, commandClient, context.machine).map(
        ({ message }) => asParagraph(message),
      );
      const health = healthOf(status);
      const level = health === "healthy" || health === "degraded" ? health : "unavailable";
      return { level, summary, details, problems: problems.map(toLines) };
    },
    // `explain` would add the state of the nodes, which the page already shows with the verdict.
    formatError: (error) => formatActionError(error, suggestions),
    formatRestartAdvice(id, status) {
      const row = status.nodes.find((candidate) => candidate.id === id)!;
      return restartAdvice([peerNameOfRow(row)], true);
    },
  };
}

/**
 * Formats the error of an action. The page labels an unknown outcome itself, and has its own advice
 * for an append, because its Retry button supplies the request ID.
 */
function formatActionError(error: RaftError, suggestions: CommandSuggestions): string {
  const format = error.requestId === null ? formatClientError : formatErrorSummary;
  return asParagraph(format(error, suggestions).replace(/^outcome unknown: /, ""));
}
