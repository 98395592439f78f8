/**
 * Compares running clusters that have the same name, and explains how to keep only one of them.
 * Performs no I/O.
 */

import type { ClusterId, BootstrapRecord, LogIndex, NodeId } from "../../base/types.ts";
import { isSuperseded as isNodeSuperseded } from "../../client/binding.ts";
import type { SurveyedNode } from "../../client/survey.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { shortId } from "../../diagnostics/format.ts";
import { guide } from "../../diagnostics/remedies.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import { votersOf } from "../../raft/membership.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import { isSuccessorOf } from "../../formats/successor.ts";
import { type Column, left, formatPlainTable, right } from "./table.ts";

/** The state of one cluster, as reported by its running nodes. */
export interface ClusterSummary {
  readonly clusterId: ClusterId;
  readonly bootstrapRecord: BootstrapRecord;
  readonly voters: readonly NodeId[];
  readonly leader: NodeId | null;
  readonly lastIndex: LogIndex;
  /** True if the cluster's nodes have stopped voting because another cluster has replaced it. */
  readonly isSuperseded: boolean;
  /** The status reports of the cluster's running nodes, with the most up-to-date log first. */
  readonly reports: readonly NodeReport[];
}

/**
 * Groups the nodes that have a log by cluster ID, and summarizes each cluster. A restored or
 * recovered cluster is listed after the cluster that it was created from.
 */
export function summarizeClusters(nodes: readonly SurveyedNode[]): readonly ClusterSummary[] {
  const withLog = nodes.filter(
    ({ hello, report }) => hello.bootstrapRecord && report.configuration,
  );
  const groups = Map.groupBy(withLog, ({ hello }) => clusterIdOf(hello.bootstrapRecord!));
  const summaries = [...groups].map(([clusterId, group]): ClusterSummary => {
    const reports = group
      .map(({ report }) => report)
      .toSorted((a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex);
    const { configuration, lastIndex } = reports[0]!;
    return {
      clusterId,
      bootstrapRecord: group[0]!.hello.bootstrapRecord!,
      voters: votersOf(configuration!).map(({ id }) => id),
      leader: reports.find(({ role }) => role === "leader")?.id ?? null,
      lastIndex,
      isSuperseded: group.some(({ connection }) => isNodeSuperseded(connection)),
      reports,
    };
  });
  const origin = ({ bootstrapRecord }: ClusterSummary): LogIndex =>
    bootstrapRecord.predecessor?.index ?? 0;
  return summaries.toSorted((a, b) => origin(a) - origin(b));
}

const COLUMNS: readonly Column<ClusterSummary>[] = [
  left("CLUSTER ID", ({ clusterId }) => shortId(clusterId)),
  left("VOTERS", ({ voters }) => voters.join(",")),
  left("LEADER", ({ leader }) => String(leader ?? "none")),
  right("LAST INDEX", ({ lastIndex }) => String(lastIndex)),
  left("RUNNING NODES", ({ reports }) =>
    sortById(reports)
      .map(({ id, userHost }) => `${id} (${userHost})`)
      .join(", "),
  ),
];

/** Formats a table of the clusters that share `name`, and says how to keep only one. */
export function formatNameConflict(
  name: string,
  clusters: readonly ClusterSummary[],
  suggestions: CommandSuggestions,
): string {
  const count = clusters.length === 2 ? "two" : clusters.length;
  const areSeveralActive = clusters.filter(({ isSuperseded }) => !isSuperseded).length > 1;
  const effect = areSeveralActive
    ? " Some clients refuse to use any of them. Others keep to one, so a lock can have a holder in each."
    : "";
  const lines = [
    `${count} clusters are named "${name}"`,
    `Their logs are separate and cannot be merged.${effect}`,
    "",
    formatPlainTable(COLUMNS, clusters),
    "",
    ...clusters.flatMap((cluster) => formatOrigin(cluster, clusters)),
    `Choose one cluster. Stop all other nodes, move their data aside with '${suggestions.executable} wipe ID --cluster ${name} --save-old DIR', and start them again one at a time. For the steps, or to keep both clusters, see ${guide(suggestions, "two-clusters-have-the-same-name")}.`,
  ];
  return lines.join("\n");
}

function formatOrigin(
  { clusterId, bootstrapRecord, isSuperseded }: ClusterSummary,
  all: readonly ClusterSummary[],
): readonly string[] {
  const lines: string[] = [];
  const id = shortId(clusterId);
  if (isSuperseded) lines.push(`Cluster ${id} has been replaced, so its nodes do not vote.`);
  if (bootstrapRecord.predecessor === null) return lines;
  const source = all.findLast((other) => isSuccessorOf(bootstrapRecord, other.bootstrapRecord));
  const from = source === undefined ? "" : ` from cluster ${shortId(source.clusterId)}`;
  return [
    ...lines,
    `Cluster ${id} was restored or recovered${from} at index ${bootstrapRecord.predecessor.index}.`,
  ];
}

function sortById(reports: readonly NodeReport[]): readonly NodeReport[] {
  return reports.toSorted((a, b) => a.id - b.id);
}
