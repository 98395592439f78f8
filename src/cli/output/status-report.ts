/**
 * Produces the output of `raft status` and `raft members`. Adds information from this machine, such
 * as suspended nodes and a missing network connection, to the cluster's status.
 */

import { isLoopback } from "../../base/hosts.ts";
import type { NodeId } from "../../base/types.ts";
import { statusJson } from "../../client/json.ts";
import type { ClusterStatus, NodeStatus } from "../../client/types.ts";
import { labeled } from "../../diagnostics/format.ts";
import { wrapAtWords } from "../../diagnostics/terminal-width.ts";
import { formatTimingValue } from "../../node/types.ts";
import { connectedInterfaces, describeMissingNetwork, userAtHost } from "../../os/host.ts";
import { clusterIdOf } from "../../protocol/cluster-id.ts";
import type { CommandClient } from "../cluster/with-client.ts";
import type { CommandContext } from "../command.ts";
import {
  readLocalIdentity,
  type LocalNode,
  findLocalNodes,
  describeSuspendedNodes,
} from "../host/local-nodes.ts";
import { formatHealth, formatStatus, isElecting } from "./status-table.ts";
import { terminalColumns } from "./terminal.ts";

/**
 * Formats the cluster status as JSON, or as a table followed by the health summary and advice.
 *
 * @param removed - The node that the current command has just removed, if any.
 */
export function formatStatusReport(
  status: ClusterStatus,
  { client, suggestions }: CommandClient,
  { machine }: CommandContext,
  asJson = false,
  removed: NodeId | null = null,
): string {
  if (asJson) return JSON.stringify(statusJson(status));
  const { shown, suspended, warnings } = addLocalKnowledge(status, client.timings, machine);
  const columns = terminalColumns();
  const text = formatStatus(shown, suggestions, columns, suspended, removed);
  return wrapAtWords([text, ...warnings].join("\n\n"), columns);
}

/** Returns the paragraphs of `raft status` that follow the table, starting with the summary. */
export function formatHealthReport(
  status: ClusterStatus,
  { client, suggestions }: CommandClient,
  { machine }: CommandContext,
): readonly string[] {
  const { shown, suspended, warnings } = addLocalKnowledge(status, client.timings, machine);
  return [...formatHealth(shown, suggestions, suspended), ...warnings];
}

function addLocalKnowledge(
  status: ClusterStatus,
  timings: CommandClient["client"]["timings"],
  machine: CommandContext["machine"],
) {
  const localNodes = status.healthy ? [] : findLocalNodes(machine);
  const isRemote = ({ role, address }: NodeStatus): boolean =>
    role === "unreachable" && address !== null && !isLoopback(address.host);
  const isOffline = status.nodes.some(isRemote) && connectedInterfaces().length === 0;
  return {
    shown: withLocalSuccessors(status, localNodes),
    suspended: describeSuspendedNodes(localNodes, status.cluster),
    warnings: [
      ...(isOffline ? [formatNetworkWarning()] : []),
      ...explainSlowElection(status, timings?.electionMinMs ?? 0),
    ],
  };
}

/** The election timeout from which a wait for an election needs an explanation. */
const LONG_ELECTION_TIMEOUT_MS = 5_000;

/** Returns a paragraph if the cluster is electing a leader and a node has a long timeout. */
function explainSlowElection(status: ClusterStatus, timeoutMs: number): readonly string[] {
  if (!isElecting(status) || timeoutMs < LONG_ELECTION_TIMEOUT_MS) return [];
  return [
    `At least one node runs with --election-timeout ${formatTimingValue(timeoutMs)}, so the election can take that long or longer.`,
  ];
}

function formatNetworkWarning(): string {
  return labeled(
    "warning",
    `${describeMissingNetwork()}\nThe nodes on other machines may be running normally. Check this machine's network first.`,
  );
}

/** Marks the members whose data on this machine was recovered into another cluster. The other
 *  members know that only if they have seen the recovered node running. */
function withLocalSuccessors(
  status: ClusterStatus,
  localNodes: readonly LocalNode[],
): ClusterStatus {
  const leader = status.reports.find(({ id }) => id === status.leader);
  const logId = leader?.predecessor?.clusterId ?? leader?.clusterId;
  const rows = status.nodes.map((row) => {
    const node = localNodes.find(({ cluster, id }) => cluster === status.cluster && id === row.id);
    const bootstrapRecord =
      node === undefined ? null : (readLocalIdentity(node.directory)?.bootstrapRecord ?? null);
    const predecessor = bootstrapRecord?.predecessor ?? null;
    if (node === undefined || bootstrapRecord === null || predecessor === null) return row;
    if (predecessor.clusterId !== logId || predecessor.index <= (leader?.predecessor?.index ?? 0))
      return row;
    const { dataDir } = node;
    return {
      ...row,
      successor: { clusterId: clusterIdOf(bootstrapRecord), userHost: userAtHost(), dataDir },
    };
  });
  return { ...status, nodes: rows };
}
