/**
 * Turns an error of the client library into the error that ends a command, and adds what is known
 * about the nodes on this machine.
 */

import { capitalize } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { RaftError, isClusterReplaced } from "../../client/errors.ts";
import { failureJson } from "../../client/json.ts";
import { diagnoseCluster } from "../../client/status-diagnostics.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import { formatUnsupportedData } from "../../diagnostics/directory-errors.ts";
import {
  asParagraph,
  formatDayAndTime,
  formatEntryCount,
  shellQuote,
} from "../../diagnostics/format.ts";
import { CLUSTER_VARIABLE, formatVariable, inheritedClusterId } from "../../lookup/variables.ts";
import { unsupportedReasonOf } from "../../storage/offline/real-directory.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, exitCodeOf } from "../exit-codes.ts";
import {
  tryInspect,
  readInitialVoters,
  type LocalNode,
  findLocalNodes,
  describeSuspendedNodes,
} from "../host/local-nodes.ts";
import { formatClientError, formatErrorSummary } from "../output/client-errors.ts";
import { formatDiagnosticParagraphs, suggestionsForLocalCluster } from "../output/status-table.ts";
import type { ClusterTarget } from "./target.ts";
import { type LocalNodeSummary, formatUnreachable } from "./unreachable-message.ts";

/**
 * The diagnostics that explain why a cluster has no leader. Only `raft status` shows the others.
 */
const NO_LEADER_CAUSES: ReadonlySet<Diagnostic["type"]> = new Set([
  "not bootstrapped",
  "initial members mismatch",
  "unreachable",
  "successor missing",
]);

/**
 * Converts a `RaftError` to a `CommandError` with the matching exit code. Returns any other error
 * unchanged.
 *
 * @param targetNodeId - The node that the command addresses, or null.
 * @param includeAdvice - False to omit the advice on whether to retry.
 */
export function explainClientError(
  error: unknown,
  context: CommandContext,
  { cluster, suggestions }: ClusterTarget,
  targetNodeId: NodeId | null,
  includeAdvice: boolean,
): unknown {
  if (!(error instanceof RaftError)) return error;
  const withMessage = (text: string): CommandError =>
    new CommandError(text, exitCodeOf(error), failureJson(error));

  const allNodes = findLocalNodes(context.machine);
  const text = includeAdvice
    ? formatClientError(error, suggestions)
    : formatErrorSummary(error, suggestions);
  if (error.code === "UNREACHABLE") {
    const details = error.details;
    const nodes = allNodes.filter((node) => node.cluster === details.cluster);
    const summaries = summarizeLocalNodes(nodes, suggestions);
    // If a local node has this name, the name is not the mistake.
    const origin =
      nodes.length === 0 && context.machine.environment[CLUSTER_VARIABLE] === cluster
        ? `\n${capitalize(formatVariable(CLUSTER_VARIABLE, context.machine.envFile))} names cluster "${cluster}".`
        : "";
    return withMessage(
      `${text}\n${formatUnreachable(details, summaries, context.argv, suggestions)}${origin}`,
    );
  }
  const lines = [text];
  if (isClusterReplaced(error) && inheritedClusterId(cluster, context.machine.environment))
    lines.push(
      "This command inherited the old cluster ID from an enclosing 'raft lock', through RAFT_CLUSTER_ID. Restart that outer command.",
    );
  if (error.isRetryable) {
    const isLeaderless = error.code === "NO_LEADER" || error.code === "NOT_BOOTSTRAPPED";
    const status = isLeaderless ? error.details.status : null;
    const suspended = describeSuspendedNodes(allNodes, cluster);
    const suspension = targetNodeId === null ? undefined : suspended.get(targetNodeId);
    if (suspension !== undefined) lines.push(asParagraph(`node ${targetNodeId} is ${suspension}`));
    else if (status !== null) {
      const diagnostics = diagnoseCluster(status, suspended);
      const reasons = diagnostics.filter(({ type }) => NO_LEADER_CAUSES.has(type));
      lines.push(...formatDiagnosticParagraphs(reasons, status, suggestions));
    }
  }
  return withMessage(lines.join("\n"));
}

/**
 * Describes the state and the data of local nodes, which must all belong to one cluster. Omits a
 * stopped node that never joined a bootstrapped cluster, because it has no entries.
 */
export function summarizeLocalNodes(
  nodes: readonly LocalNode[],
  suggestions: CommandSuggestions,
): readonly LocalNodeSummary[] {
  const initialVoters = nodes
    .map(({ directory }) => readInitialVoters(directory))
    .find((ids) => ids !== null);
  const [{ cluster } = { cluster: "" }] = nodes;
  const localSuggestions = suggestionsForLocalCluster(
    cluster,
    initialVoters ?? [],
    nodes,
    suggestions,
  );
  const suspended = describeSuspendedNodes(nodes, cluster);
  let hasUnsupportedData = false;
  return nodes.flatMap((node): LocalNodeSummary | [] => {
    const { id, lock, directory, dataDir } = node;
    const name = `node ${id} of cluster "${cluster}" is`;
    const reason = unsupportedReasonOf(directory);
    if (reason !== null) {
      // The advice is the same for all such nodes.
      if (hasUnsupportedData) return [];
      hasUnsupportedData = true;
      const action = `use the data of node ${id} in ${directory}`;
      const text = formatUnsupportedData(action, reason, suggestions.executable);
      return { text, startCommand: null, isSuspended: false };
    }
    if (lock !== null) {
      const state = suspended.get(id) ?? "running on this machine, but does not respond";
      return { text: `${name} ${state}`, startCommand: null, isSuspended: suspended.has(id) };
    }
    const data = tryInspect(directory);
    if (data === null || (data.identity?.createdAtMs ?? null) === null) return [];
    const { entries, lastUsedMs } = data;
    const where = dataDir === null ? "" : ` ${shellQuote(dataDir)}`;
    const used = lastUsedMs === null ? "" : ` and was last used ${formatDayAndTime(lastUsedMs)}`;
    const contents =
      entries === null
        ? ""
        : `\nIts data directory${where} has ${formatEntryCount(entries)}${used}.`;
    // `up --local` starts only the initial members.
    const isInitial = initialVoters?.includes(id) === true;
    const startCommand = ((isInitial ? localSuggestions : null) ?? suggestions).up(node);
    return {
      text: `${name} on this machine, but is not running${contents}`,
      startCommand,
      wipeCommand: suggestions.withExplicitCluster(cluster).wipe(node),
      isSuspended: false,
    };
  });
}
