/** Compares running clusters that have the same name, and explains how to keep only one of them.
 *  Performs no I/O. */

import { externalAddress } from "../../base/hosts.ts";
import { formatList } from "../../base/lists.ts";
import type { ClusterId, BootstrapRecord, LogIndex, NodeId } from "../../base/types.ts";
import { isSuperseded as isNodeSuperseded } from "../../client/binding.ts";
import type { SurveyedNode } from "../../client/survey.ts";
import {
  clusterFlag,
  type CommandSuggestions,
  SAME_OPTIONS,
} from "../../diagnostics/command-suggestions.ts";
import { formatHost, type PeerName, shellQuote, shortId } from "../../diagnostics/format.ts";
import { localHosts } from "../../os/host.ts";
import type { NodeReport } from "../../protocol/status-report.ts";
import { votersOf } from "../../raft/membership.ts";
import { clusterIdOf, logIdOf } from "../../protocol/cluster-id.ts";
import { isSuccessorOf } from "../../protocol/successor.ts";
import { type Column, left, formatTable, right } from "./table.ts";

/** The state of one cluster, as reported by its running nodes. */
export interface ClusterSummary {
  readonly clusterId: ClusterId;
  readonly bootstrapRecord: BootstrapRecord;
  readonly voters: readonly NodeId[];
  /** The IDs of all members, including learners. */
  readonly members: readonly NodeId[];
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
      .map(({ report, hello, connection }) => {
        // A node that started without a network may still report its loopback address.
        return {
          ...report,
          address: externalAddress(connection.remote.address, hello.addresses, localHosts(false)),
        };
      })
      .toSorted((a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex);
    const { configuration, lastIndex } = reports[0]!;
    return {
      clusterId,
      bootstrapRecord: group[0]!.hello.bootstrapRecord!,
      voters: votersOf(configuration!).map(({ id }) => id),
      members: configuration!.members.map(({ id }) => id),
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

/** Formats a table of the clusters that share `name`, and the steps that resolve the conflict. */
export function formatNameConflict(
  name: string,
  clusters: readonly ClusterSummary[],
  suggestions: CommandSuggestions,
): string {
  const count = clusters.length === 2 ? "two" : clusters.length;
  const isBlocked = clusters.filter(({ isSuperseded }) => !isSuperseded).length > 1;
  const effect = isBlocked
    ? " A client that reaches more than one of them refuses to use any."
    : "";
  const lines = [
    `${count} clusters are named "${name}"`,
    `Their logs are separate and cannot be merged.${effect}`,
    "",
    formatTable(COLUMNS, clusters),
    "",
    ...clusters.flatMap((cluster) => formatOrigin(cluster, clusters)),
  ];
  if (new Set(clusters.map(({ bootstrapRecord }) => logIdOf(bootstrapRecord))).size > 1) {
    // Suggest a separate file for the new key, because raft.key may already hold the key that both
    // clusters use.
    const keyFile = `--key-file ${name}-separate.key`;
    lines.push(
      `To run unrelated clusters on one network, give one of them a cluster key of its own: create a key file, copy it to all machines of that cluster, and use ${keyFile} for its nodes and clients. To create the file:`,
      `    ${suggestions.executable} key new${clusterFlag(name)} ${keyFile}`,
    );
  }
  for (const kept of clusters) {
    const removed = clusters.filter((cluster) => cluster !== kept);
    lines.push("", ...formatRemoval(kept, removed, suggestions));
  }
  return lines.join("\n").replaceAll("\n\n\n", "\n\n");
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

/** Formats the steps that delete the `removed` clusters and move their nodes to `kept`. */
function formatRemoval(
  kept: ClusterSummary,
  removed: readonly ClusterSummary[],
  suggestions: CommandSuggestions,
): readonly string[] {
  const keptId = shortId(kept.clusterId);
  const removedIds = formatList(removed.map(({ clusterId }) => shortId(clusterId)));
  const lines = [
    `To keep cluster ${keptId} and permanently delete ${removed.length === 1 ? "cluster" : "clusters"} ${removedIds}:`,
  ];
  const removedReports = removed.flatMap(({ reports }) => reports);
  if (removedReports.some(({ disk }) => disk.store !== undefined))
    lines.push(
      "  The saved files omit the key-value store. To keep it, copy each data directory before you delete it.",
    );
  const step = (node: PeerName, action: string, ...commands: string[]): void =>
    void lines.push(
      `  On ${formatHost(node)}, ${action}:`,
      ...commands.map((command) => `      ${command}`),
    );
  for (const { clusterId, reports, members } of removed) {
    for (const report of reports) {
      const { id, address, dataPath } = report;
      const directory = shellQuote(dataPath);
      // Save every node's whole log. The logs may differ even before the index of the recovery, and
      // the remaining nodes can accept entries until they are stopped too.
      const save = `${suggestions.executable} log --offline ${directory} --json > ${shortId(clusterId)}-${id}.jsonl`;
      const isAmbiguous = kept.reports.some(
        (other) => other.id === id && other.address.host === address.host,
      );
      const target = isAmbiguous ? `the process that uses ${directory}` : `node ${id}`;
      const stop = isAmbiguous ? [] : [suggestions.command(`stop ${id}`)];
      step(
        report,
        `stop ${target}, save its log to a file, and delete its data`,
        ...stop,
        save,
        suggestions.wipe(report),
      );
    }
    const running = [...reports, ...kept.reports].map(({ id }) => id);
    for (const id of members.filter((member) => !running.includes(member)))
      lines.push(`  Do not start node ${id} of cluster ${shortId(clusterId)} again.`);
  }
  const keptNode = kept.reports[0]!;
  if (kept.isSuperseded)
    step(keptNode, `put cluster ${keptId} back into service`, suggestions.command("resume"));
  // The nodes must rejoin one at a time, because a full set of empty nodes would bootstrap yet
  // another cluster.
  for (const node of findRejoiningNodes(kept, removed)) {
    const action = kept.members.includes(node.id) ? "replace" : "add";
    step(node, `start the now empty node ${node.id} again ${SAME_OPTIONS}`, suggestions.up(node));
    step(
      keptNode,
      `make node ${node.id} a member of cluster ${keptId}`,
      suggestions.command(`members ${action} ${node.id}`),
    );
  }
  return lines;
}

/**
 * Returns the nodes of the `removed` clusters that should join the `kept` cluster. A node qualifies
 * if its log has the same origin, and no running node of `kept` has its ID.
 */
function findRejoiningNodes(
  kept: ClusterSummary,
  removed: readonly ClusterSummary[],
): readonly PeerName[] {
  const related = removed.filter(
    ({ bootstrapRecord }) => logIdOf(bootstrapRecord) === logIdOf(kept.bootstrapRecord),
  );
  const nodes = new Map(
    related.flatMap(({ reports }) => reports.map((report) => [report.id, report])),
  );
  for (const { id } of kept.reports) nodes.delete(id);
  return sortById([...nodes.values()]);
}

function sortById(reports: readonly NodeReport[]): readonly NodeReport[] {
  return reports.toSorted((a, b) => a.id - b.id);
}
