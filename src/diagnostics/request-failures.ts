/**
 * Formats the problems that appear both as diagnostics and as errors of the client library.
 *
 * Each message has two parts. A `format…` function describes the problem and names no command, so
 * the library can use it. An `…Advice` function returns the commands that the executable adds.
 */

import { formatList, formatNodes } from "../base/lists.ts";
import type { LogIndex, NodeId, WallMs } from "../base/types.ts";
import type { CommandSuggestions } from "./command-suggestions.ts";
import {
  advice,
  formatDayAndTime,
  formatHost,
  lines,
  type PeerName,
  formatPeer,
  formatSize,
} from "./format.ts";
import { formatSpaceNeeded, retentionAdvice } from "./remedies.ts";

/** Reports nodes that respond and vote, but have too little free disk space for new entries. */
export interface DiskFullDiagnostic {
  readonly type: "disk full";
  readonly peers: readonly PeerName[];
  /** The largest amount of free space on any of these nodes. */
  readonly freeBytes: number;
  /** The size of the log on disk. */
  readonly logBytes: number;
  /** The capacity of the disk, or 0 if it is not known. */
  readonly diskBytes: number;
  /** A size limit for the log that would free enough space. Null if a new limit would not help. */
  readonly suggestedLimitBytes: number | null;
  /** The free space that only the snapshots of the store may use. Absent if it is unused. */
  readonly headroomBytes?: number;
  /** What the store needs, if that keeps the log from being trimmed far enough. */
  readonly store?: StoreRetention;
}

/** The part of the log that cannot be trimmed because the key-value store needs it. */
export interface StoreRetention {
  /** The index of the oldest entry that a node needs in order to load the store. */
  readonly firstIndex: LogIndex;
  /** The size of the log files that cannot be deleted, in bytes. */
  readonly retainedBytes: number;
  /** True if the log begins after `firstIndex`, so that no node can load the store. */
  readonly isIncomplete: boolean;
}

/** Says what ends the store's hold on the log. */
function formatRetentionRemedy({ isIncomplete }: StoreRetention): string {
  return isIncomplete
    ? "The log lacks a part of the store, so no node can load it and write a snapshot. The log cannot be trimmed until the store is emptied."
    : "Those entries can be trimmed only after the store has written a newer snapshot. It does so once the log has grown enough, or when you run 'raft kv defrag' on the machine of any member.";
}

/**
 * Suggests the command that empties an incomplete store. Returns false for a complete one, because
 * its next snapshot releases the log without any loss.
 */
export function clearStoreAdvice(
  { isIncomplete }: StoreRetention,
  suggestions: CommandSuggestions,
): string | false {
  if (!isIncomplete) return false;
  const text = "If the store is no longer needed, permanently delete all its keys and leases:";
  return suggestions.adminAdvice(text, "kv clear");
}

/** Formats the message for a trim that would delete entries that the store needs. */
export function formatTrimBlocked(firstEntry: LogIndex, store: StoreRetention): string {
  return lines(
    `cannot trim before index ${firstEntry} because the key-value store needs the entries from index ${store.firstIndex} on`,
    formatRetentionRemedy(store),
  );
}

/** Says in two or three sentences how much log the store retains, and what ends that. */
export function formatStoreRetention(store: StoreRetention): string {
  return `The key-value store needs the entries from index ${store.firstIndex} on, and so retains ${formatSize(store.retainedBytes)} of the log. ${formatRetentionRemedy(store)}`;
}

/** Formats the message that says which nodes have a full disk, and how much space they need. */
export function formatDiskFull(diagnostic: DiskFullDiagnostic): string {
  const { peers, freeBytes, logBytes, diskBytes, suggestedLimitBytes } = diagnostic;
  const { headroomBytes = 0, store } = diagnostic;
  const nodes = formatNodes(peers.map(({ id }) => id));
  const [has, resumes] =
    peers.length === 1 ? ["has", "The node then resumes"] : ["have", "The nodes then resume"];
  const share = `${formatSize(logBytes)} of the ${formatSize(diskBytes)} disk`;
  const usage =
    suggestedLimitBytes === null && store === undefined
      ? `The log uses only ${share}, so trimming it would not free enough space.`
      : `The log uses ${share}, and at most ${formatSize(freeBytes)} is free.`;
  return lines(
    `${nodes} ${has} too little free disk space to store new entries`,
    diskBytes > 0 && formatSpaceNeeded(diskBytes),
    headroomBytes > 0 &&
      `In addition, it keeps ${formatSize(headroomBytes)} free for the snapshots of the key-value store.`,
    diskBytes > 0 && usage,
    store !== undefined && formatStoreRetention(store),
    store?.isIncomplete === false &&
      "A snapshot needs as much free space as the keys take. If it does not fit, delete keys with 'raft kv delete'.",
    `Free some disk space on ${formatList([...new Set(peers.map((peer) => formatHost(peer)))])}. ${resumes} automatically.`,
  );
}

/** Suggests the commands that let the log shrink on a full disk. Returns null if none helps. */
export function diskFullAdvice(
  { suggestedLimitBytes, store }: DiskFullDiagnostic,
  suggestions: CommandSuggestions,
): string | null {
  const text = lines(
    suggestedLimitBytes !== null && retentionAdvice(suggestedLimitBytes, suggestions),
    store !== undefined && clearStoreAdvice(store, suggestions),
  );
  return text === "" ? null : text;
}

/** Formats the message for a read that failed because the log now starts at `firstIndex`. */
export function formatTrimmedRead(requestedIndex: LogIndex, firstIndex: LogIndex): string {
  return `cannot read from index ${requestedIndex}: entries before index ${firstIndex} have been trimmed`;
}

/** Suggests the command that reads from the oldest entry that has not been trimmed. */
export function trimmedReadAdvice(firstIndex: LogIndex, suggestions: CommandSuggestions): string {
  const command = suggestions.command(`log --from ${firstIndex}`);
  return advice("To read from the oldest available entry:", command);
}

/**
 * Formats the message for a node that cannot join because a member with a different data directory
 * has the same ID.
 *
 * @param createdAtMs - The time of the cluster's bootstrap, or null to omit it.
 * @param isSelf - Whether the node that cannot join is the one that prints the message.
 */
export function formatMemberExists(
  id: NodeId,
  cluster: string,
  createdAtMs: WallMs | null = null,
  isSelf = false,
): string {
  const created = createdAtMs === null ? "" : ` (created ${formatDayAndTime(createdAtMs)})`;
  return lines(
    `node ${id} cannot rejoin cluster "${cluster}"${created}`,
    `The cluster already has a member with ID ${id}, and that member used a different data directory. Its data was wiped or moved, or it ran on another machine.`,
    `${isSelf ? "This" : "The new"} node will keep running, but it cannot vote until it replaces that old member.`,
  );
}

/** Suggests the commands that replace the member `id`, or start the node in another cluster. */
export function memberExistsAdvice(id: NodeId, suggestions: CommandSuggestions): string {
  return lines(
    advice(
      "To replace the old member, run this on the machine of any other member:",
      suggestions.command(`members replace ${id}`),
    ),
    advice("If you meant to join a different cluster:", suggestions.upInCluster(id, "NAME")),
  );
}

/**
 * Formats the message for two running clusters that have the same name. `peers` has one node of
 * each cluster. `newer` is the position in `peers` of the cluster that was created from the other's
 * log, or null if there is none.
 */
export function formatTwoClusters(
  { peers, newer }: { peers: readonly [PeerName, PeerName]; newer: 0 | 1 | null },
  cluster: string,
): string {
  return lines(
    `two clusters are named "${cluster}"`,
    `One includes ${formatPeer(peers[0], true)}, and the other includes ${formatPeer(peers[1], true)}.` +
      (newer === null
        ? ""
        : ` The cluster of node ${peers[newer].id} is the newer one; it was recovered or restored from the other's log.`),
    "Their logs are separate, and a write could go to either cluster. Stop all nodes of one of them.",
  );
}

/** Suggests the command that compares two clusters with the same name. */
export function twoClustersAdvice(suggestions: CommandSuggestions): string {
  return advice(
    "To compare the clusters and see how to remove one:",
    suggestions.command("clusters"),
  );
}
