/**
 * Formats the problems that appear both as diagnostics and as errors of the client library.
 *
 * Each message has two parts. A `format…` function describes the problem and names no command, so
 * the library can use it. An `…Advice` function returns the commands that the executable adds.
 */

import type { LogIndex, NodeId, WallMs } from "../base/types.ts";
import { snapshotPrefix } from "../formats/snapshot-head.ts";
import type { CommandSuggestions } from "./command-suggestions.ts";
import {
  advice,
  formatDayAndTime,
  lines,
  type PeerName,
  formatPeer,
  formatSize,
} from "./format.ts";
import { wordsFor } from "./remedies.ts";

/** The part of the log that cannot be trimmed because the key-value store needs it. */
export interface StoreRetention {
  /** The index of the oldest entry that a node needs in order to load the store. */
  readonly firstIndex: LogIndex;
  /** The size of the log files that cannot be deleted, in bytes. */
  readonly retainedBytes: number;
  /** True if the log begins after `firstIndex`, so that no node can load the store. */
  readonly isIncomplete: boolean;
}

/** The part of the log that cannot be trimmed because a user's state machine needs it. */
export interface StateMachineRetention {
  /** The name that programs pass to `replicate`. */
  readonly name: string;
  /** The index of the first entry that its snapshot does not include. */
  readonly firstIndex: LogIndex;
  /** The size of the log files from that index on, in bytes. */
  readonly retainedBytes: number;
  /** The estimated size of the user entries in those files. A cleaning can delete the rest. */
  readonly userBytes: number;
  /** True if a replica holds the lock for a save. On a full disk, that lock never expires. */
  readonly isLocked: boolean;
}

/** Says why the store's hold on the log cannot end by itself. Returns false if it can. */
function formatIncomplete({ isIncomplete }: StoreRetention): string | false {
  return isIncomplete && "The log lacks a part of the store, so no node can write a snapshot.";
}

/**
 * Suggests the command that ends the store's hold on the log. A snapshot does that without any
 * loss, but an incomplete store can only be emptied.
 */
export function releaseStoreAdvice(
  { isIncomplete }: StoreRetention,
  suggestions: CommandSuggestions,
): string {
  if (!isIncomplete)
    return suggestions.adminAdvice("To release them with a newer snapshot:", "kv defrag");
  const text =
    "If the store is no longer needed, permanently delete all its keys and leases, which also destroys your state machines:";
  return suggestions.adminAdvice(text, "kv clear");
}

/** Formats the message for a trim that would delete entries that the store needs. */
export function formatTrimBlocked(firstEntry: LogIndex, store: StoreRetention): string {
  return lines(
    `cannot trim before index ${firstEntry} because the key-value store needs the entries from index ${store.firstIndex} on`,
    formatIncomplete(store) || "They can be trimmed once the store has a newer snapshot.",
  );
}

/** Formats the leader's rejection of a trim that would pass a state machine's snapshot. */
export function formatTrimBlockedByStateMachine(
  firstEntry: LogIndex,
  { name, firstIndex }: StateMachineRetention,
): string {
  return `cannot trim before index ${firstEntry} because state machine "${name}" needs the entries from index ${firstIndex} on`;
}

/**
 * Returns the state machine that a rejected trim or a "retention blocked" warning names, if any.
 */
export function parseBlockingStateMachine(text: string): string | null {
  return /state machine "([\w.-]+)"/.exec(text)?.[1] ?? null;
}

/** The warning that accompanies every command and advice that deletes all keys of the store. */
export const STATE_MACHINES_WARNING =
  "That destroys your state machines, unless the log still has all their commands, because their snapshots are keys.";

/** The sentences that say how a state machine gets a newer snapshot. */
export const SAVE_SNAPSHOT_ADVICE =
  "To release them, run its program. A replica replaces a snapshot that is ten minutes old, and saveSnapshot() does so at once.";

/** Suggests the command that ends a state machine's hold on the log, and destroys its state. */
export function giveUpStateMachineAdvice(
  name: string,
  suggestions: CommandSuggestions,
  condition = "If it is no longer needed",
): string {
  const sentence = `${condition}, stop its replicas, and permanently delete its state:`;
  return advice(sentence, suggestions.command(`kv delete --prefix ${snapshotPrefix(name)}`));
}

/** Says how much log the store retains. */
export function formatStoreRetention(store: StoreRetention): string {
  const retained = `The key-value store needs the entries from index ${store.firstIndex} on, and so retains ${formatSize(store.retainedBytes)} of the log.`;
  return [retained, formatIncomplete(store)].filter(Boolean).join(" ");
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
 * Formats the message for nodes that cannot join because members with other data directories have
 * their IDs.
 *
 * @param createdAtMs - The time of the cluster's bootstrap, or null to omit it.
 */
export function formatMemberExists(
  ids: readonly NodeId[],
  cluster: string,
  createdAtMs: WallMs | null = null,
): string {
  const { nodes, they, was } = wordsFor(ids);
  const created = createdAtMs === null ? "" : ` (created ${formatDayAndTime(createdAtMs)})`;
  return lines(
    `${nodes} cannot rejoin cluster "${cluster}"${created}`,
    `The cluster knows ${nodes} with other data, so ${they} ${was} wiped, or started with another --id or on another machine than before.`,
  );
}

/** Suggests the commands that let the running nodes replace the members with the same IDs. */
export function memberExistsAdvice(
  ids: readonly NodeId[],
  suggestions: CommandSuggestions,
): string {
  const { them } = wordsFor(ids);
  return advice(
    `To let ${them} rejoin, leave ${them} running, and run this on the machine of any other member:`,
    ...ids.map((id) => suggestions.command(`members replace ${id}`)),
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
        : ` The cluster of node ${peers[newer].id} was recovered or restored from the other.`),
    "Their logs are separate. Stop all nodes of one of them.",
  );
}

/** Suggests the command that compares two clusters with the same name. */
export function twoClustersAdvice(suggestions: CommandSuggestions): string {
  return advice(
    "To compare the clusters and see how to remove one:",
    suggestions.command("clusters"),
  );
}
