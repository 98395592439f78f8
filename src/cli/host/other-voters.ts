/** Explains how the other machines join a cluster that has just been restored or recovered. */

import type { NodeId } from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice } from "../../diagnostics/format.ts";
import { orNull } from "../../os/disk.ts";
import { openOfflineDisk } from "../../os/real-disk.ts";
import { votersOf } from "../../raft/membership.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";

/**
 * Returns the steps that add the other voters of the old cluster, whose log is in `directory`.
 * Returns none if it had a single voter, or if its members cannot be read.
 *
 * @param id - The first member of the new cluster.
 * @param hadEtcd - True if the old cluster is known to have served etcd's API.
 */
export function formatOtherVoters(
  directory: string,
  id: NodeId,
  suggestions: CommandSuggestions,
  hadEtcd = false,
): readonly string[] {
  const log = orNull(() => OfflineLog.open(openOfflineDisk(directory)));
  const voters = (log && orNull(() => votersOf(log.configuration()))) ?? [];
  log?.close();
  // If the first member has a new ID, it takes the place of one old voter.
  const ids = voters
    .flatMap((voter) => (voter.id === id ? [] : voter.id))
    .slice(0, voters.length - 1);
  if (ids.length === 0) return [];
  return [
    ...ids.map((other) =>
      advice(
        `Then run this on the machine for node ${other}, with ${formatUsualOptions(hadEtcd)}. Skip the wipe if it has no old data:`,
        `${suggestions.wipe(other)} --save-old old-node-${other}`,
        suggestions.up(other),
      ),
    ),
    advice("Finally, run this here:", suggestions.command(`members add ${ids.join(" ")}`)),
  ];
}

/** Formats the reminder of the options that a suggested `raft up` command cannot know. */
export function formatUsualOptions(hadEtcd: boolean): string {
  return `that node's usual options${hadEtcd ? ", including --etcd" : ""}`;
}
