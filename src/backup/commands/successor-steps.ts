/** Explains what to do next with a cluster that has just been restored or recovered. */

import { formatPolicyArguments } from "../../cli/commands/retention.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import {
  formatNodeFlags,
  formatWipeCommand,
  type NodeData,
} from "../../diagnostics/directory-errors.ts";
import { OFF } from "../../client/lookup/variables.ts";
import { advice, shellQuote, shortId } from "../../diagnostics/format.ts";
import { orNull } from "../../base/os/disk.ts";
import { openOfflineDisk } from "../../base/os/real-disk.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import { votersOf } from "../../raft/membership.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";

/** Returns the sentence that introduces a restored or recovered node and its new cluster. */
export function formatOnlyMember({ cluster, id, bootstrapRecord }: Identity): string {
  const clusterId = bootstrapRecord === null ? "" : shortId(clusterIdOf(bootstrapRecord));
  return `Node ${id} is the only member of the new cluster "${cluster}" (ID ${clusterId}).`;
}

/**
 * Returns the steps that start the first member of the new cluster, and add the other voters. They
 * contain no `raft up` command, because any of the nodes may be a service.
 *
 * @param source - The directory with the log of the old cluster.
 */
export function formatSuccessorSteps(
  node: NodeData,
  source: string,
  executable: string,
): readonly string[] {
  const start = advice(
    `Start node ${node.id} on this machine. If it is a service, start the service. Otherwise, start it with its usual options and these:`,
    formatNodeFlags(node),
  );
  const voters = tryReadLog(source, (log) => votersOf(log.configuration())) ?? [];
  if (voters.length <= 1) return [start];
  return [
    start,
    "From now on, start every node with --join-only, so that empty nodes cannot bootstrap a second cluster.",
    advice(
      `The old cluster had ${voters.length} voters. To add the other nodes, which moves their old data aside, follow:`,
      `${executable} help operations add-the-other-nodes`,
    ),
  ];
}

/**
 * Returns the steps that start and delete a trial, which is a restore under a new name. None of
 * them affects the original cluster, whatever the variables of the user's shell select.
 *
 * @param original - The name of the cluster whose log was restored.
 */
export function formatTrialSteps(
  node: NodeData & { readonly dataDir: string },
  original: string,
  suggestions: CommandSuggestions,
): readonly string[] {
  const { executable } = suggestions;
  const flags = ` --data-dir ${shellQuote(node.dataDir)} --port ${OFF} --http ${OFF} --etcd ${OFF}`;
  return [
    advice(
      `To try the restored data beside cluster "${original}", start the node without that cluster's ports:`,
      suggestions.command(`up --id ${node.id}`, flags),
    ),
    advice(
      "To end the trial, stop the node, and permanently delete its data:",
      suggestions.command(`stop ${node.id}`),
      formatWipeCommand(node, executable),
    ),
    `If you mean to rename cluster "${original}" instead, stop its nodes, start this node with its usual options and ${formatNodeFlags(node)}, and follow '${executable} help operations add-the-other-nodes'.`,
  ];
}

/**
 * Returns the advice to set the old cluster's retention policy again, if it had one. The new
 * cluster does not inherit it, because it could delete the entries that the user wants to rescue.
 *
 * @param source - The directory with the log of the old cluster.
 */
export function formatLostRetention(
  source: string,
  suggestions: CommandSuggestions,
): readonly string[] {
  const limits = tryReadLog(source, (log) => formatPolicyArguments(log.retentionPolicy())) ?? "";
  if (limits === "") return [];
  return [
    advice(
      `The old cluster had the retention policy "${limits}". The new one has none, so its log can fill the disk. Once the node runs and you have the data that you need, set the policy again, which permanently deletes older entries:`,
      suggestions.command(`retention ${limits}`),
    ),
  ];
}

/** Reads a value from the log in `directory`. Returns null if that log is empty or unreadable. */
function tryReadLog<Value>(directory: string, read: (log: OfflineLog) => Value): Value | null {
  const log = orNull(() => OfflineLog.open(openOfflineDisk(directory)));
  const value = log && orNull(() => read(log));
  log?.close();
  return value;
}
