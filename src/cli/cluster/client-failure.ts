/**
 * Turns an error of the client library into the error that ends a command, and adds the diagnosis
 * that `raft status` would print first.
 */

import { isOutOfReach } from "../../client/lookup/own-nodes.ts";
import type { IpFamily } from "../../base/hosts.ts";
import { capitalize } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import {
  causeOfFailure,
  diagnoseUnreachable,
  formatOtherClusters,
} from "../../client/status/diagnosis.ts";
import { RaftError, isClusterReplaced, statusOfError } from "../../client/errors.ts";
import { failureJson } from "../../client/json.ts";
import type { UnreachableDetails } from "../../client/types.ts";
import { formatUnsupportedData } from "../../diagnostics/directory-errors.ts";
import { isNeighbor } from "../../diagnostics/discovery-problems.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import { asSentences, lines, shellQuote } from "../../diagnostics/format.ts";
import { commandMessageContext } from "../../diagnostics/message-context.ts";
import type { Diagnosis } from "../../diagnostics/ranking.ts";
import { wordsFor } from "../../diagnostics/remedies.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import {
  CLUSTER_VARIABLE,
  formatVariable,
  inheritedClusterId,
} from "../../client/lookup/variables.ts";
import { connectedInterfaces, describeMissingNetwork } from "../../base/os/host.ts";
import { unsupportedReasonOf } from "../../storage/offline/real-directory.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, exitCodeOf } from "../exit-codes.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { findLocalNodes, describeSuspendedNodes } from "../host/local-nodes.ts";
import { tryInspect } from "../host/node-data.ts";
import { formatClientError, formatErrorSummary } from "../output/client-errors.ts";
import { diagnoseFromThisMachine, type DiagnosingClient } from "../output/status-report.ts";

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
  commandClient: DiagnosingClient & { readonly expectedFamily: () => IpFamily },
  targetNodeId: NodeId | null,
  includeAdvice: boolean,
): unknown {
  if (!(error instanceof RaftError)) return error;
  const { cluster, suggestions } = commandClient;
  const { machine } = context;
  const nodes = findLocalNodes(machine).filter((node) => node.cluster === cluster);
  const status = statusOfError(error);
  let cause: Diagnosis | null = null;
  if (error.code === "UNREACHABLE") {
    const local = diagnoseSilentNodes(nodes, error.details, suggestions.executable);
    const details = withoutNeighborKeys(error.details, nodes);
    cause = diagnoseUnreachable(details, commandMessageContext(cluster, suggestions), local);
  } else if (status !== null) {
    cause = causeOfFailure(diagnoseFromThisMachine(status, commandClient, machine));
  } else if (error.isRetryable) {
    const targets = nodes.filter(({ id }) => id === targetNodeId);
    cause = diagnoseSuspended(targets, cluster)[0] ?? null;
  }
  const message = lines(
    includeAdvice ? formatClientError(error, suggestions) : formatErrorSummary(error, suggestions),
    ...(cause?.type === "cluster not found"
      ? formatSearchLimits(cluster, commandClient.expectedFamily(), machine)
      : []),
    cause !== null && asSentences(cause.message),
    isClusterReplaced(error) &&
      Boolean(inheritedClusterId(cluster, machine.environment)) &&
      "This command inherited the old cluster ID from an enclosing 'raft lock', through RAFT_CLUSTER_ID. Restart that outer command.",
  );
  return new CommandError(message, exitCodeOf(error), failureJson(error));
}

/** Removes the complaints about the keys of clusters to which none of the local `nodes` belongs. */
function withoutNeighborKeys(
  details: UnreachableDetails,
  nodes: readonly LocalNode[],
): UnreachableDetails {
  const ownIds = nodes.flatMap(({ identity }) => identity?.bootstrapRecord ?? []).map(clusterIdOf);
  const diagnostics = details.diagnostics.filter(
    (each) =>
      each.type !== "key mismatch" || !each.nodes?.every((node) => isNeighbor(node, ownIds)),
  );
  return { ...details, diagnostics };
}

/** Returns the facts about this machine that may explain why a search has found no cluster. */
function formatSearchLimits(
  cluster: string,
  family: IpFamily,
  machine: HostEnvironment,
): readonly (string | false)[] {
  return [
    machine.environment[CLUSTER_VARIABLE] === cluster &&
      `${capitalize(formatVariable(CLUSTER_VARIABLE, machine.envFile))} names cluster "${cluster}".`,
    connectedInterfaces(family).length === 0 && asSentences(describeMissingNetwork(family)),
  ];
}

/** Explains why the cluster's nodes on this machine have not responded. */
function diagnoseSilentNodes(
  nodes: readonly LocalNode[],
  details: UnreachableDetails,
  executable: string,
): readonly Diagnosis[] {
  const diagnoses = [...diagnoseSuspended(nodes, details.cluster)];
  for (const { id, directory } of nodes) {
    const reason = unsupportedReasonOf(directory);
    if (reason === null) continue;
    const action = `use the data of node ${id} in ${directory}`;
    const message = formatUnsupportedData(action, reason, executable);
    diagnoses.push({ type: "unsupported data", message });
  }
  // Several directories can have the data of nodes with the same ID.
  const wordsOf = (group: readonly LocalNode[]) =>
    wordsFor([...new Set(group.map(({ id }) => id))]);
  const subject = (group: readonly LocalNode[]): string =>
    `${wordsOf(group).nodes} ${wordsOf(group).is}`;
  const running = nodes.filter(({ state }) => state === "running here");
  if (running.length > 0) {
    const message = `${subject(running)} running on this machine, but no response has arrived\nLook for the reason in the output of node ${running[0]!.id}.`;
    diagnoses.push({ type: "local node silent", message });
  }
  const distant = nodes.filter(isOutOfReach);
  if (distant.length > 0) {
    const message = `${subject(distant)} running on another machine, ${distant[0]!.holder?.host}, that shares your home directory\nOnly clients on that machine can reach ${wordsOf(distant).them}. Run this command there, or name another cluster with --cluster NAME.`;
    diagnoses.push({ type: "local node silent", message });
  }
  // A node that never joined a bootstrapped cluster has no entries.
  const stopped = nodes.filter(
    ({ state, directory }) =>
      state === "stopped" && (tryInspect(directory)?.identity?.createdAtMs ?? null) !== null,
  );
  const [first] = stopped;
  if (first === undefined) return diagnoses;
  const message = lines(
    `${subject(stopped)} on this machine, but not running`,
    first.dataDir !== null && `The data of node ${first.id} is in ${shellQuote(first.dataDir)}.`,
    formatOtherClusters(details, "add --cluster NAME"),
    `Start ${wordsOf(stopped).them} again, with the command that you used before.`,
  );
  return [...diagnoses, { type: "local node stopped", message }];
}

function diagnoseSuspended(nodes: readonly LocalNode[], cluster: string): readonly Diagnosis[] {
  return [...describeSuspendedNodes(nodes, cluster)].map(([id, state]) => ({
    type: "local node suspended",
    message: `node ${id} is ${state}`,
  }));
}
