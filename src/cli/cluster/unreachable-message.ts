/**
 * Formats the details of a "cannot reach cluster" error: where the client searched, what it found,
 * and what the user can do next. Performs no I/O.
 */

import { formatList, formatNodes } from "../../base/lists.ts";
import { MIN_DISCOVERY_MS } from "../../client/failures.ts";
import { DEFAULT_CALL_TIMEOUT_MS } from "../../client/timeouts.ts";
import type { DiscoveredCluster, UnreachableDetails } from "../../client/types.ts";
import { type CommandSuggestions, SAME_OPTIONS } from "../../diagnostics/command-suggestions.ts";
import { formatDiagnostic } from "../../diagnostics/diagnostics.ts";
import { advice, asParagraph, abbreviateList } from "../../diagnostics/format.ts";
import { commandMessageContext } from "../../diagnostics/message-context.ts";
import { LOCAL_CLUSTER } from "../../lookup/cluster-choice.ts";

/** The default timeout of client commands, in seconds. */
const DEFAULT_TIMEOUT_SECONDS = DEFAULT_CALL_TIMEOUT_MS / 1_000;

/** A description of a node on this machine that belongs to the unreachable cluster. */
export interface LocalNodeSummary {
  /** A sentence about the node's state and, if the node is stopped, about its data. */
  readonly text: string;
  /** The command that starts the node, possibly together with others, or null if it is running. */
  readonly startCommand: string | null;
  /** The command that deletes the data of the node, if it is stopped. */
  readonly wipeCommand?: string;
  /** True if the node's process is suspended, in which case it cannot respond at any address. */
  readonly isSuspended: boolean;
}

/**
 * Formats the lines that follow the heading of a "cannot reach cluster" error (exit code 3): where
 * the client searched, what it found, and what to do next.
 *
 * @param argv - The command-line arguments after the executable.
 */
export function formatUnreachable(
  details: UnreachableDetails,
  localNodes: readonly LocalNodeSummary[],
  argv: readonly string[],
  suggestions: CommandSuggestions,
): string {
  const messageContext = commandMessageContext(details.cluster, suggestions);
  return [
    ...formatSearchMethods(details),
    ...details.diagnostics.map((diagnostic) =>
      asParagraph(formatDiagnostic(diagnostic, messageContext)),
    ),
    ...formatOtherClusters(details, suggestions),
    ...localNodes.map((node) => asParagraph(node.text)),
    ...formatNextSteps(details, localNodes, argv, suggestions),
    ...formatLeftoverAdvice(details, localNodes),
  ].join("\n");
}

/** Explains how to reach a discovered cluster if the local data has selected the wrong one. */
function formatLeftoverAdvice(
  { cluster, discovered, unrelatedClusterId }: UnreachableDetails,
  localNodes: readonly LocalNodeSummary[],
): readonly string[] {
  const steps: string[] = [];
  if (unrelatedClusterId !== undefined)
    steps.push(
      `If you mean the other cluster, set the environment variable RAFT_CLUSTER_ID=${cluster}:${unrelatedClusterId}`,
    );
  const isDemoLeftover =
    cluster === LOCAL_CLUSTER && discovered.some((other) => other.cluster !== cluster);
  const commands = localNodes.flatMap(({ wipeCommand }) => wipeCommand ?? []);
  if (commands.length > 0 && (unrelatedClusterId !== undefined || isDemoLeftover))
    steps.push(
      advice(
        "If the data on this machine is left over and you no longer need its entries, delete it:",
        ...commands,
      ),
    );
  return steps;
}

function formatSearchMethods({ interfaces, methods }: UnreachableDetails): readonly string[] {
  const discovery = methods.filter((method) => method === "multicast" || method === "broadcast");
  const from = interfaces.length === 0 ? "" : ` from ${formatList(interfaces)}`;
  const clauses = [
    ...(discovery.length === 0 ? [] : [`by ${formatList(discovery)}${from}`]),
    ...(methods.length === discovery.length ? [] : ["at their known addresses"]),
  ];
  return clauses.length === 0 ? [] : [`Searched for nodes ${clauses.join(", and ")}.`];
}

function formatOtherClusters(
  { discovered, cluster }: UnreachableDetails,
  suggestions: CommandSuggestions,
): readonly string[] {
  const others = discovered.filter((other) => other.cluster !== cluster);
  if (others.length === 0) return [];
  const names = others.map((other) => `"${other.cluster}" (${formatClusterState(other)})`);
  return [
    `Discovered other clusters: ${abbreviateList(names, `${suggestions.executable} clusters`).join(", ")}.`,
    "If you meant one of them, add --cluster NAME.",
  ];
}

/**
 * Returns a cluster's state in a few words, such as "leader bob@lab-21" or "waiting for node 3".
 */
export function formatClusterState({ leader, waitingFor }: DiscoveredCluster): string {
  if (leader !== null) return `leader ${leader.userHost || `node ${leader.id}`}`;
  return waitingFor.length > 0 ? `waiting for ${formatNodes(waitingFor)}` : "no leader";
}

function formatNextSteps(
  { seconds, diagnostics, hasNodeKey }: UnreachableDetails,
  localNodes: readonly LocalNodeSummary[],
  [name = "", ...rest]: readonly string[],
  suggestions: CommandSuggestions,
): readonly string[] {
  const steps: string[] = [];
  // Abbreviate the user's other arguments, and put the suggested option before them. After them,
  // the option could be taken for an argument of the program that `raft lock` runs.
  const ellipsis = rest.length > 0 ? " ..." : "";
  const ellipsisNote = rest.length > 0 ? ' (replace "..." with your other arguments):' : ":";
  // If the timeout was shorter than one round of discovery, the nodes may well be running.
  const isTimeoutTooShort = seconds * 1_000 < MIN_DISCOVERY_MS;
  if (isTimeoutTooShort) {
    const command = suggestions.command(`${name} --timeout ${DEFAULT_TIMEOUT_SECONDS}s`, ellipsis);
    steps.push(
      advice(`The timeout may have been too short. To wait longer${ellipsisNote}`, command),
    );
  }
  // If a diagnostic identifies the cause, it has its own advice, and starting a node or specifying
  // an address would not help.
  const isCauseKnown = diagnostics.some(({ type }) => type !== "discovery failed");
  const stopped = localNodes.flatMap(({ startCommand }) => startCommand ?? []);
  const startCommands = [...new Set(stopped)];
  const nodes = stopped.length > 1 ? "these nodes" : "this node";
  const where = startCommands.length > 1 ? ", each in its own terminal" : "";
  const options = stopped.length > 1 ? "with the options that they had" : SAME_OPTIONS;
  if (startCommands.length > 0)
    steps.push(advice(`To start ${nodes}${where}, ${options}:`, ...startCommands));
  else if (hasNodeKey && !isTimeoutTooShort && !isCauseKnown && localNodes.length === 0)
    steps.push(advice("If no node is running yet, start one:", suggestions.upNew(1)));
  if (!isCauseKnown && !localNodes.some(({ isSuspended }) => isSuspended)) {
    const sentence = `If the cluster runs on other machines, specify the address of one of them${ellipsisNote}`;
    steps.push(advice(sentence, suggestions.command(name, ` --peers HOST${ellipsis}`)));
  }
  return steps;
}
