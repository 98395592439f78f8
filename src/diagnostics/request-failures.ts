/**
 * Formats the problems that appear both as diagnostics and as errors of the client library.
 *
 * Each message has two parts. A `format…` function describes the problem and names no command, so
 * the library can use it. An `…Advice` function returns the commands that the executable adds.
 */

import { formatList, formatNodes } from "../base/lists.ts";
import { capitalize } from "../base/text.ts";
import type { LogIndex, NodeId, WallMs } from "../base/types.ts";
import { formatStateMachine, RESERVED_NAME } from "../protocol/state-machines.ts";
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
  /** The free space that only the snapshots of state machines may use. Absent without any. */
  readonly headroomBytes?: number;
  /** The state machine that keeps the log from being trimmed far enough, if there is one. */
  readonly stateMachine?: RetainingStateMachine;
}

/** A state machine, and the part of the log that cannot be trimmed because of it. */
export interface RetainingStateMachine {
  readonly name: string;
  /** The index of the oldest entry that a new replica needs. */
  readonly firstIndex: LogIndex;
  /** The size of the log files that cannot be deleted, in bytes. */
  readonly retainedBytes: number;
  /** True if the log begins after `firstIndex`, so that no replica can start. */
  readonly isIncomplete: boolean;
}

/** Says what ends a state machine's hold on the log. */
export function formatRetainerRemedy({ name, isIncomplete }: RetainingStateMachine): string {
  if (name === RESERVED_NAME)
    return isIncomplete
      ? "The log lacks a part of the store, so no node can load it and write a snapshot. The log cannot be trimmed until the store is deleted."
      : "Those entries can be trimmed only after the store has written a newer snapshot. It does so once the log has grown enough, or when you run 'raft kv defrag' on the machine of any member.";
  return isIncomplete
    ? "The state machine is incomplete, so no replica can start and write a snapshot. The log cannot be trimmed until the state machine is deleted."
    : "Those entries can be trimmed only after a replica has written a newer snapshot, or after the state machine has been deleted. A running replica writes a snapshot once the log has grown enough, or when its program calls snapshot().";
}

/**
 * Suggests the command that deletes the store. Returns false for a complete key-value store,
 * because its next snapshot releases the log without any loss.
 */
export function deleteStateMachineAdvice(
  { name, isIncomplete }: RetainingStateMachine,
  suggestions: CommandSuggestions,
): string | false {
  if (name !== RESERVED_NAME || !isIncomplete) return false;
  return suggestions.adminAdvice(
    "If the store is no longer needed, permanently delete it with all keys and leases:",
    "kv clear",
  );
}

/** Formats the message for a trim that would delete entries that a state machine needs. */
export function formatTrimBlocked(
  firstEntry: LogIndex,
  stateMachine: RetainingStateMachine,
): string {
  const { name, firstIndex } = stateMachine;
  return lines(
    `cannot trim before index ${firstEntry} because ${formatStateMachine(name)} needs the entries from index ${firstIndex} on`,
    formatRetainerRemedy(stateMachine),
  );
}

/** Says in two or three sentences how much log a state machine retains, and what ends that. */
export function formatRetainer(stateMachine: RetainingStateMachine): string {
  const { name, firstIndex, retainedBytes } = stateMachine;
  return `${capitalize(formatStateMachine(name))} needs the entries from index ${firstIndex} on, and so retains ${formatSize(retainedBytes)} of the log. ${formatRetainerRemedy(stateMachine)}`;
}

/** Formats the message that says which nodes have a full disk, and how much space they need. */
export function formatDiskFull(diagnostic: DiskFullDiagnostic): string {
  const { peers, freeBytes, logBytes, diskBytes, suggestedLimitBytes } = diagnostic;
  const { headroomBytes = 0, stateMachine } = diagnostic;
  const nodes = formatNodes(peers.map(({ id }) => id));
  const [has, resumes] =
    peers.length === 1 ? ["has", "The node then resumes"] : ["have", "The nodes then resume"];
  const share = `${formatSize(logBytes)} of the ${formatSize(diskBytes)} disk`;
  const usage =
    suggestedLimitBytes === null && stateMachine === undefined
      ? `The log uses only ${share}, so trimming it would not free enough space.`
      : `The log uses ${share}, and at most ${formatSize(freeBytes)} is free.`;
  return lines(
    `${nodes} ${has} too little free disk space to store new entries`,
    diskBytes > 0 && formatSpaceNeeded(diskBytes),
    headroomBytes > 0 &&
      `In addition, it keeps ${formatSize(headroomBytes)} free for the snapshots of the key-value store and of state machines.`,
    diskBytes > 0 && usage,
    stateMachine !== undefined && formatRetainer(stateMachine),
    stateMachine?.name === RESERVED_NAME &&
      !stateMachine.isIncomplete &&
      "A snapshot needs as much free space as the keys take. If it does not fit, delete keys with 'raft kv delete'.",
    `Free some disk space on ${formatList([...new Set(peers.map((peer) => formatHost(peer)))])}. ${resumes} automatically.`,
  );
}

/** Suggests the commands that let the log shrink on a full disk. Returns null if none helps. */
export function diskFullAdvice(
  { suggestedLimitBytes, stateMachine }: DiskFullDiagnostic,
  suggestions: CommandSuggestions,
): string | null {
  const text = lines(
    suggestedLimitBytes !== null && retentionAdvice(suggestedLimitBytes, suggestions),
    stateMachine !== undefined && deleteStateMachineAdvice(stateMachine, suggestions),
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
