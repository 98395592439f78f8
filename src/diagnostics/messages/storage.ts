/** Diagnostics for corrupt data, full disks and the trimming of the log. */

import { diskReserveBytes } from "../../base/limits.ts";
import type { LogIndex } from "../../base/types.ts";
import { LOG_LIMITS } from "../../storage/types.ts";
import type { CommandSuggestions } from "../command-suggestions.ts";
import { type DiskRemedy, STORE_SNAPSHOT_REMEDY } from "../disk-remedies.ts";
import { formatDuration } from "../durations.ts";
import {
  formatCount,
  formatEntryCount,
  lines,
  onHost,
  type PeerName,
  formatSize,
} from "../format.ts";
import type { MessageTable } from "../message-context.ts";
import { formatWipeClause, guide, onHosts, rebuildAdvice, wordsFor } from "../remedies.ts";
import {
  releaseStoreAdvice,
  formatStoreRetention,
  giveUpStateMachineAdvice,
  SAVE_SNAPSHOT_ADVICE,
  type StateMachineRetention,
  type StoreRetention,
} from "../request-failures.ts";

/** Any of the storage diagnostics that this file describes. */
export type StorageDiagnostic =
  | ClockSkewDiagnostic
  | RetentionDelayedDiagnostic
  | RetentionBlockedDiagnostic
  | CorruptEntriesDiagnostic
  | MissingEntriesDiagnostic
  | DiskFullDiagnostic
  | DiskFillingDiagnostic
  | CorruptLogDiagnostic
  | CorruptHeaderDiagnostic
  | HeadersRepairedDiagnostic;

/**
 * Reports that trimming by age is paused because the members' clocks differ by more than an hour.
 */
export interface ClockSkewDiagnostic {
  readonly type: "clock skew";
}

/**
 * Reports that expired entries are not trimmed yet, because the leader does not trust its clock.
 */
export interface RetentionDelayedDiagnostic {
  readonly type: "retention delayed";
}

/**
 * Reports that the store or a state machine keeps the log too large, for lack of a new snapshot.
 */
export type RetentionBlockedDiagnostic =
  | { readonly type: "retention blocked"; readonly store: StoreRetention }
  | {
      readonly type: "retention blocked";
      readonly stateMachine: StateMachineRetention;
      /** True if even the headroom is used up, so that saves and deletions of keys are refused. */
      readonly isDiskFull: boolean;
    };

/** Reports the corrupt or unreadable entries that the local node has found since it started. */
export interface CorruptEntriesDiagnostic {
  readonly type: "corrupt entries";
  /** The number of corrupt entries that have been repaired. */
  readonly repaired: number;
  /** The number of entries that are still corrupt. */
  readonly remaining: number;
  /**
   * The first index after the corruption, for the advice to trim the log. Null unless the local
   * node is the leader and the only voter.
   */
  readonly intactFrom: LogIndex | null;
}

/** Reports a node that lost its leader while it was catching up, and lacks old entries. */
export interface MissingEntriesDiagnostic {
  readonly type: "missing entries";
  /** The index from which the node has all user entries. */
  readonly firstIndex: LogIndex;
}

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
  /** True if the system refuses to let the log grow although the disk has enough free space. */
  readonly isQuotaLikely?: boolean;
  /** A size limit for the log that would free enough space. Null if a new limit would not help. */
  readonly suggestedLimitBytes: number | null;
  /** The free space that only the snapshots of the store may use. Absent if it is unused. */
  readonly headroomBytes?: number;
  /** What the store needs, if that keeps the log from being trimmed far enough. */
  readonly store?: StoreRetention;
  /** The name of a state machine that keeps the log from being trimmed far enough. */
  readonly stateMachine?: string;
  /** The advice that replaces a size limit, because no limit would free enough space. */
  readonly remedy?: DiskRemedy;
}

/** Reports a disk that will soon be full if the log keeps growing at its current rate. */
export interface DiskFillingDiagnostic {
  readonly type: "disk filling";
  readonly peer: PeerName;
  /** The size of the log on disk. */
  readonly logBytes: number;
  /** The estimated time until the disk is full. */
  readonly fullInMs: number;
  /** A size limit for the log that would free enough space. Null if trimming would not help. */
  readonly suggestedLimitBytes: number | null;
}

/** Reports members whose logs have corruption that has not been repaired yet. */
export interface CorruptLogDiagnostic {
  readonly type: "corrupt log";
  readonly peers: readonly PeerName[];
  /**
   * The first index after the corruption. Null if deleting the entries before that index is not
   * advisable.
   */
  readonly intactFrom: LogIndex | null;
  /** True if the cluster has a leader, which is needed to trim the log. */
  readonly hasLeader: boolean;
  /** True if the cluster has no other member, which could repair the log. */
  readonly isOnlyMember: boolean;
}

/** Reports a member with a segment file in which both copies of the header are corrupt. */
export interface CorruptHeaderDiagnostic {
  readonly type: "corrupt header";
  readonly peer: PeerName;
  /** True if the other voters form a quorum without this member. */
  readonly isReplaceable: boolean;
}

/** Reports that the local node has repaired corrupt segment headers. */
export interface HeadersRepairedDiagnostic {
  readonly type: "headers repaired";
  /** The number of headers that the node has repaired since it started. */
  readonly count: number;
}

/** The function that formats the message of each storage diagnostic. */
export const STORAGE_MESSAGES: MessageTable<StorageDiagnostic> = {
  "clock skew": () =>
    lines(
      "old entries are not being trimmed because the members' clocks differ by more than an hour",
      "The age limit of the retention policy depends on these clocks. Set the correct time on every machine.",
    ),

  "retention delayed": () =>
    lines(
      "trimming of expired entries is delayed for up to an hour",
      "The leader has recently restarted, or a clock has jumped. A wrong clock could make entries expire too early, so the leader waits before it deletes them.",
      "No action is needed.",
    ),

  "retention blocked": (diagnostic, { suggestions }) => {
    if ("store" in diagnostic)
      return lines(
        `the key-value store keeps the log from being trimmed to its limits`,
        formatStoreRetention(diagnostic.store),
        releaseStoreAdvice(diagnostic.store, suggestions),
      );
    const { name, firstIndex, retainedBytes } = diagnostic.stateMachine;
    return lines(
      `state machine "${name}" keeps the log from being trimmed`,
      `It needs the entries from index ${firstIndex} on, and so retains ${formatSize(retainedBytes)} of the log.`,
      diagnostic.isDiskFull
        ? "The disks have no space for a newer snapshot. Free some, and then run its program."
        : lines(SAVE_SNAPSHOT_ADVICE, giveUpStateMachineAdvice(name, suggestions)),
    );
  },

  "corrupt entries": ({ repaired, remaining, intactFrom }, { suggestions, machine }) => {
    if (remaining === 0)
      return lines(
        `repaired ${formatCount(repaired, "corrupt entry", "corrupt entries")} with intact copies from other members`,
        `The disk of ${machine} may be failing.`,
      );
    return lines(
      `${formatEntryCount(remaining)} on the disk of ${machine} ${remaining === 1 ? "is" : "are"} corrupt and cannot be read`,
      repairAdvice(intactFrom, suggestions),
    );
  },

  "missing entries": ({ firstIndex }, { machine }) =>
    lines(
      `entries before index ${firstIndex} are missing on ${machine}, because its node has not finished catching up`,
      "The node continues when it reaches a leader. Until then, use another node for a recovery.",
    ),

  "disk full": (diagnostic, { suggestions }) =>
    lines(formatDiskFull(diagnostic), diskFullAdvice(diagnostic, suggestions)),

  "disk filling": ({ peer, logBytes, fullInMs, suggestedLimitBytes }, { suggestions }) =>
    lines(
      `the disk of node ${peer.id} will be full in about ${formatDuration(fullInMs)} if the log keeps growing at its current rate`,
      `The log uses ${formatSize(logBytes)}. Free some disk space ${onHost(peer)}.`,
      suggestedLimitBytes !== null && retentionAdvice(suggestedLimitBytes, suggestions),
    ),

  "corrupt log": ({ peers, intactFrom, hasLeader, isOnlyMember }, { suggestions }) => {
    const heading = `the log of ${wordsFor(peers).nodes} is corrupt`;
    const section = guide(suggestions, "the-log-is-corrupt");
    if (hasLeader || (intactFrom === null && !isOnlyMember))
      return lines(heading, repairAdvice(intactFrom, suggestions));
    return lines(
      heading,
      `No other member can repair it. To save the intact entries or restore a backup, see ${section}.`,
      isOnlyMember && `If you do not need the log, ${formatWipeClause(peers, suggestions)}.`,
    );
  },

  "corrupt header": ({ peer, isReplaceable }, { suggestions }) =>
    lines(
      `node ${peer.id} has a log file with a corrupt header that it cannot repair`,
      "The node may be unable to start again after it stops.",
      isReplaceable
        ? rebuildAdvice(peer, suggestions)
        : `Keep it running until the other voters are healthy, and back up the log now with '${suggestions.command("backup DIR")}'.`,
    ),

  "headers repaired": ({ count }, { machine }) =>
    lines(
      `repaired ${formatCount(count, "corrupt log file header")}`,
      `The disk of ${machine} may be failing.`,
    ),
};

/**
 * Says how corrupt entries are repaired or, if no member seems to have a copy, how to trim the log
 * up to `intactFrom`.
 */
function repairAdvice(intactFrom: LogIndex | null, suggestions: CommandSuggestions): string {
  if (intactFrom === null)
    return "A node repairs its log as soon as it can reach a member that has an intact copy, so keep all members running.";
  return suggestions.adminAdvice(
    `If no member has an intact copy, new members cannot join until the corrupt entries are trimmed. To permanently delete all entries before index ${intactFrom}, including the intact ones:`,
    `trim --before ${intactFrom}`,
  );
}

/** Returns the free space with which a node can always store new entries, in bytes. */
export function neededFreeBytes(diskBytes: number, headroomBytes = 0): number {
  const { minSegmentBytes, maxSegmentBytes } = LOG_LIMITS;
  const reserveBytes = Math.max(diskReserveBytes(diskBytes), 2 * minSegmentBytes);
  return reserveBytes + maxSegmentBytes + headroomBytes;
}

/** Formats the message that says which nodes have a full disk, and how much space they need. */
function formatDiskFull(diagnostic: DiskFullDiagnostic): string {
  const { peers, freeBytes, logBytes, diskBytes, headroomBytes, store } = diagnostic;
  const { nodes, has } = wordsFor(peers);
  const free = diagnostic.isQuotaLikely
    ? `The disk has ${formatSize(freeBytes)} free. Unless that space was freed just now, the likely cause is a disk quota.`
    : `At most ${formatSize(freeBytes)} is free, and a node needs up to ${formatSize(neededFreeBytes(diskBytes, headroomBytes))}.`;
  const retained =
    store === undefined
      ? ""
      : `, of which the key-value store retains ${formatSize(Math.min(store.retainedBytes, logBytes))}`;
  return lines(
    `${nodes} ${has} too little free disk space to store new entries`,
    diskBytes > 0 &&
      `The log uses ${formatSize(logBytes)} of the ${formatSize(diskBytes)} disk${retained}. ${free}`,
  );
}

/** Says how to make a full disk writable. Steps that lose no data come first. */
function diskFullAdvice(diagnostic: DiskFullDiagnostic, suggestions: CommandSuggestions): string {
  const { peers, stateMachine, remedy, isQuotaLikely } = diagnostic;
  if (stateMachine === undefined || remedy !== undefined)
    return lines(
      `${isQuotaLikely ? "Delete other files that count toward the disk quota" : "Free some disk space"}${onHosts(peers)}. No restart is needed.`,
      shrinkLogAdvice(diagnostic, suggestions),
    );
  return lines(
    `State machine "${stateMachine}" holds the log. Run its program, then check again.`,
    `If it saves no snapshot within 10 minutes, enlarge the disk${onHosts(peers)}.`,
    giveUpStateMachineAdvice(stateMachine, suggestions, "As the last resort"),
  );
}

/** Says how to let the log shrink on a full disk. Returns false if it will shrink by itself. */
function shrinkLogAdvice(
  { suggestedLimitBytes, store, remedy: reported }: DiskFullDiagnostic,
  suggestions: CommandSuggestions,
): string | false {
  if (suggestedLimitBytes !== null) return retentionAdvice(suggestedLimitBytes, suggestions);
  const remedy = reported ?? (store?.isIncomplete === false ? STORE_SNAPSHOT_REMEDY : undefined);
  if (remedy?.subcommand) return suggestions.adminAdvice(remedy.text, remedy.subcommand);
  if (store === undefined) return remedy?.text ?? false;
  const section = guide(suggestions, "if-a-disk-is-full", "operations");
  return remedy === undefined ? `If you cannot, see ${section}.` : `${remedy.text} See ${section}.`;
}

/** Offers a size limit for the log as an alternative to freeing disk space. */
function retentionAdvice(bytes: number, suggestions: CommandSuggestions): string {
  return suggestions.adminAdvice(
    "If you cannot, limit the log, which permanently deletes the oldest entries on all nodes:",
    `retention ${formatSize(bytes).replace(" ", "")}`,
  );
}
