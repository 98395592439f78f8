/** `raft clusters` lists all clusters that respond to discovery on this network. */

import { DEFAULT_CLUSTER } from "../../base/access.ts";
import { formatAddress } from "../../base/hosts.ts";
import { formatNodes } from "../../base/lists.ts";
import type { DiscoveredCluster } from "../../client/types.ts";
import { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { labeled, shortId } from "../../diagnostics/format.ts";
import { customFlag, FLAGS } from "../args/options.ts";
import { CLIENT_FLAGS, type CommandClient, withClient } from "../cluster/with-client.ts";
import { defineRaftCommand } from "../command.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import {
  type ClusterSummary,
  formatNameConflict,
  summarizeClusters,
} from "../output/name-conflict.ts";
import { type Column, left, formatTable } from "../output/table.ts";
import { printableLines } from "../../base/text.ts";

/** The declaration of `raft clusters`. */
export const clustersCommand = defineRaftCommand({
  name: "clusters",
  overview: [
    "The list includes other people's clusters. If several have the same name and cluster key as yours, the command compares them, and says how to remove all but one.",
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: {
    json: FLAGS.json,
    ...CLIENT_FLAGS,
    cluster: customFlag(
      "cluster",
      "Name of your own cluster, which selects the cluster key to use. Other clusters are still listed",
      `the name stored in the key file; without a key file, the cluster that is installed as a systemd service on this machine; if there is none, "${DEFAULT_CLUSTER}"`,
    ),
  },
  json: {
    shape:
      "{clusters: [{cluster, clusterId, auth, keyDiffers, version, leader: {id, userHost}, waitingFor, nodes: [{id, userHost, address}], voters, lastIndex}]}",
    fields: [
      ["auth", '"key" if the cluster uses a cluster key, otherwise "none"'],
      ["keyDiffers", "True if the cluster has the same name as yours but a different cluster key"],
      [
        "version",
        'Protocol version of the cluster, compared with yours: "same", "older" or "newer"',
      ],
      ["waitingFor", "Initial members that must still start before the cluster can bootstrap"],
      [
        "voters, lastIndex",
        "Set only if several clusters have the same name and you have their cluster key; otherwise null",
      ],
    ],
  },
  commonOptions: ["json", "peers"],
  examples: [["clusters", "Show the name, leader and nodes of each cluster"]],
  exitCodes: [3, 130],
  async run(args, context) {
    const show = async (commandClient: CommandClient): Promise<ExitCode> => {
      const discovered = await commandClient.client.clusters();
      if (discovered.length === 0)
        throw new CommandError("no cluster was discovered on this network", 3, { clusters: [] });
      const conflicts = await findConflicts(discovered, commandClient);
      const summaries = conflicts.flatMap(({ clusters }) => clusters);
      const clusters = discovered.map((cluster) => {
        const summary = summaries.find(({ clusterId }) => clusterId === cluster.clusterId);
        const nodes = cluster.nodes.map((node) => ({
          ...node,
          address: formatAddress(node.address),
        }));
        const { voters = null, lastIndex = null } = summary ?? {};
        return { ...cluster, voters, lastIndex, nodes };
      });
      const rows = discovered.map((cluster) => {
        if (cluster.clusterId === null || !hasDuplicateName(cluster, discovered)) return cluster;
        return { ...cluster, cluster: `${cluster.cluster} (${shortId(cluster.clusterId)})` };
      });
      const byName = rows.toSorted((a, b) => (a.cluster < b.cluster ? -1 : 1));
      const advice = conflicts.map((conflict) =>
        labeled(
          "warning",
          formatNameConflict(conflict.name, conflict.clusters, conflict.suggestions),
        ),
      );
      const text = args.isEnabled("json")
        ? JSON.stringify({ clusters })
        : [formatTable(COLUMNS, byName), ...advice.map(printableLines)].join("\n\n");
      await context.terminal.writeOutput(`${text}\n`, { isVerbatim: !args.isEnabled("json") });
      return 0;
    };
    return withClient(args, context, show, { isForAllClusters: true });
  },
});

/**
 * The maximum number of duplicate cluster names to investigate. The limit is needed because an
 * attacker can forge any number of discovery responses.
 */
const MAX_CONFLICTS = 4;

/** Two or more running clusters that have the same name. */
interface NameConflict {
  readonly name: string;
  readonly clusters: readonly ClusterSummary[];
  readonly suggestions: CommandSuggestions;
}

/** Reports whether another bootstrapped cluster has the same name and kind of authentication. */
function hasDuplicateName(
  candidate: DiscoveredCluster,
  all: readonly DiscoveredCluster[],
): boolean {
  return all.some(
    ({ cluster, auth, clusterId }) =>
      cluster === candidate.cluster &&
      auth === candidate.auth &&
      ![null, candidate.clusterId].includes(clusterId),
  );
}

/** Queries the nodes of clusters that share a name. Omits clusters whose key this client lacks. */
async function findConflicts(
  discovered: readonly DiscoveredCluster[],
  { client, cluster: ownName, suggestions: ownSuggestions }: CommandClient,
): Promise<readonly NameConflict[]> {
  const duplicates = discovered.filter(
    (candidate) => candidate.clusterId !== null && hasDuplicateName(candidate, discovered),
  );
  const targets = new Map(
    duplicates.map((candidate) => [`${candidate.cluster} ${candidate.auth}`, candidate]),
  );
  const pending = [...targets.values()].slice(0, MAX_CONFLICTS).map(async (target) => {
    const name = target.cluster;
    const nodes = await client.survey((survey) => survey.nodes(), target);
    const suggestions =
      name === ownName ? ownSuggestions : new CommandSuggestions(ownSuggestions.executable, name);
    return { name, clusters: summarizeClusters(nodes), suggestions };
  });
  return (await Promise.all(pending)).filter(({ clusters }) => clusters.length > 1);
}

function formatAccess({ version, keyDiffers, auth }: DiscoveredCluster): string {
  if (version !== "same") return `incompatible (${version})`;
  if (auth === "none") return "no authentication";
  return keyDiffers ? "different cluster key" : "cluster key required";
}

const COLUMNS: readonly Column<DiscoveredCluster>[] = [
  left("CLUSTER", (discovered) => discovered.cluster),
  left("ACCESS", formatAccess),
  left("STATE", formatClusterState),
  left("NODES", ({ nodes }) => nodes.map((node) => `${node.id} (${node.userHost})`).join(", ")),
];

/**
 * Returns a cluster's state in a few words, such as "leader bob@lab-21" or "waiting for node 3".
 */
function formatClusterState({ leader, waitingFor }: DiscoveredCluster): string {
  if (leader !== null) return `leader ${leader.userHost || `node ${leader.id}`}`;
  return waitingFor.length > 0 ? `waiting for ${formatNodes(waitingFor)}` : "no leader";
}
