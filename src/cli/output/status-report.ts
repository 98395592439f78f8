/**
 * Produces the output of `raft status` and `raft members`. Adds information from this machine, such
 * as suspended nodes and a missing network connection, to the cluster's status.
 */

import { familyOf, isLoopback } from "../../base/hosts.ts";
import type { NodeId } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { diagnoseStatus } from "../../client/status/diagnosis.ts";
import { statusJson } from "../../client/json.ts";
import { memberReports } from "../../client/status/reports.ts";
import type { ClusterStatus, NodeStatus } from "../../client/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import { commandMessageContext } from "../../diagnostics/message-context.ts";
import type { Diagnosis } from "../../diagnostics/ranking.ts";
import { wrapAtWords } from "../../diagnostics/terminal-width.ts";
import { formatTimingValue } from "../../node/types.ts";
import { connectedInterfaces, describeMissingNetwork, userAtHost } from "../../base/os/host.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import type { CommandContext } from "../command.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { findLocalNodes, describeSuspendedNodes } from "../host/local-nodes.ts";
import {
  diagnoseOpenPorts,
  diagnoseUnevenPorts,
  noteInsecureNodes,
  notePublicMetrics,
} from "./open-ports.ts";
import { formatStatus, isElecting } from "./status-table.ts";
import { terminalColumns } from "./terminal.ts";

/** The election timeout from which a wait for an election needs an explanation. */
const LONG_ELECTION_TIMEOUT_MS = 5_000;

/** The parts of a command's open client that a diagnosis needs. */
export interface DiagnosingClient {
  readonly client: RaftClient;
  readonly cluster: string;
  readonly suggestions: CommandSuggestions;
}

/** The amount of detail in a status: the first problem, everything, or everything as JSON. */
export type StatusFormat = "brief" | "verbose" | "json";

/**
 * Formats the cluster status as JSON, or as a table followed by the health summary and advice.
 *
 * @param removed - The node that the current command has just removed, if any.
 */
export function formatStatusReport(
  status: ClusterStatus,
  commandClient: DiagnosingClient,
  { machine }: CommandContext,
  format: StatusFormat,
  removed: NodeId | null = null,
): string {
  const problems = [
    ...diagnoseFromThisMachine(status, commandClient, machine, removed),
    ...(format === "verbose" ? noteInsecureNodes(status.reports) : []),
    ...(format === "brief" ? [] : notePublicMetrics(status.reports)),
  ];
  if (format === "json") return JSON.stringify({ ...statusJson(status), problems });
  const columns = terminalColumns();
  const options = { isVerbose: format === "verbose", columns };
  return wrapAtWords(formatStatus(status, problems, commandClient.suggestions, options), columns);
}

/** Returns the ranked problems of a cluster, including those that only this machine can see. */
export function diagnoseFromThisMachine(
  status: ClusterStatus,
  { client, suggestions }: DiagnosingClient,
  machine: CommandContext["machine"],
  removed: NodeId | null = null,
): readonly Diagnosis[] {
  const localNodes = status.healthy ? [] : findLocalNodes(machine);
  const diagnoses = [
    ...diagnoseNetwork(status),
    ...diagnoseSlowElection(status, client.timings?.electionMinMs ?? 0),
    ...diagnoseOpenPorts(status.reports),
    ...diagnoseUnevenPorts(memberReports(status.reports)),
    ...diagnoseInheritedBackup(status, suggestions),
  ];
  return diagnoseStatus(
    withLocalSuccessors(status, localNodes),
    commandMessageContext(status.cluster, suggestions),
    { diagnoses, suspended: describeSuspendedNodes(localNodes, status.cluster), removed },
  );
}

/** Reports that this machine has no network, if nodes on other machines fail to respond. */
function diagnoseNetwork({ nodes }: ClusterStatus): readonly Diagnosis[] {
  const isRemote = ({ role, address }: NodeStatus): boolean =>
    role === "unreachable" && address !== null && !isLoopback(address.host);
  const host = nodes.find(isRemote)?.address?.host;
  if (host === undefined || connectedInterfaces(familyOf(host)).length > 0) return [];
  const message = `${describeMissingNetwork(familyOf(host))}\nThe nodes on other machines may be running normally.\nCheck this machine's network cable or Wi-Fi.`;
  return [{ type: "no network", message }];
}

function diagnoseSlowElection(status: ClusterStatus, timeoutMs: number): readonly Diagnosis[] {
  if (!isElecting(status) || timeoutMs < LONG_ELECTION_TIMEOUT_MS) return [];
  const message = `at least one node runs with --election-timeout ${formatTimingValue(timeoutMs)}, so the election can take that long or longer`;
  return [{ type: "slow election", message }];
}

function diagnoseInheritedBackup(
  { lastBackup }: ClusterStatus,
  suggestions: CommandSuggestions,
): readonly Diagnosis[] {
  if (lastBackup?.inherited !== true) return [];
  const message = lines(
    "the last backup was made before the restore or recovery",
    advice("Back up this cluster to a new directory:", suggestions.command("backup NEW-DIR")),
  );
  return [{ type: "inherited backup", message }];
}

/**
 * Marks the members whose data on this machine was recovered into another cluster. The other
 * members know that only if they have seen the recovered node running.
 */
function withLocalSuccessors(
  status: ClusterStatus,
  localNodes: readonly LocalNode[],
): ClusterStatus {
  const leader = status.reports.find(({ id }) => id === status.leader);
  const logId = leader?.predecessor?.clusterId ?? leader?.clusterId;
  const rows = status.nodes.map((row) => {
    const node = localNodes.find(({ cluster, id }) => cluster === status.cluster && id === row.id);
    const bootstrapRecord = node?.identity?.bootstrapRecord ?? null;
    const predecessor = bootstrapRecord?.predecessor ?? null;
    if (node === undefined || bootstrapRecord === null || predecessor === null) return row;
    if (predecessor.clusterId !== logId || predecessor.index <= (leader?.predecessor?.index ?? 0))
      return row;
    return {
      ...row,
      successor: { clusterId: clusterIdOf(bootstrapRecord), userHost: userAtHost() },
    };
  });
  return { ...status, nodes: rows };
}
