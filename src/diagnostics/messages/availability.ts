/**
 * Diagnostics for members that do not respond, store entries or vote, and for the resulting loss of
 * quorum.
 */

import { formatNodes } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import { majorityOf } from "../../raft/membership.ts";
import { formatDuration } from "../durations.ts";
import { lines, formatPastTime, type PeerName, PARTITION_CAVEAT } from "../format.ts";
import type { MessageTable } from "../message-context.ts";
import {
  formatSaveClause,
  guide,
  onHosts,
  rebuildAdvice,
  restartAdvice,
  wordsFor,
} from "../remedies.ts";
import { formatOtherKey, type OtherKey } from "./keys.ts";

/** Any of the availability diagnostics that this file describes. */
export type AvailabilityDiagnostic =
  | NoQuorumDiagnostic
  | UnreachableDiagnostic
  | StalledDiagnostic
  | VotingDisabledDiagnostic
  | NodeWarningDiagnostic;

/** Reports that the local node has no leader because too few voters are reachable. */
export interface NoQuorumDiagnostic {
  readonly type: "no quorum";
  /** The unreachable voters. */
  readonly peers: readonly PeerName[];
  /** The number of voters that are needed to elect a leader. */
  readonly quorum: number;
  /** The total number of voters. */
  readonly voters: number;
}

/** Reports members that do not respond, or that have announced their shutdown. */
export interface UnreachableDiagnostic {
  readonly type: "unreachable";
  readonly peers: readonly PeerName[];
  /** The time of the last contact with any of the members. Null if none has ever responded. */
  readonly sinceMs: WallMs | null;
  /** The time between that contact and the creation of this diagnostic. */
  readonly unresponsiveMs: number;
  /** True if all of them announced a graceful shutdown. */
  readonly stopped: boolean;
  /** True if the current command has just killed them. They then also count as stopped. */
  readonly wasKilled?: boolean;
  /**
   * A text that explains how to resume the member, if it is a suspended process on this machine.
   * Null otherwise.
   */
  readonly suspended: string | null;
  /** The details if the member is running, but with another cluster key. */
  readonly otherKey?: OtherKey;
  /**
   * The number of reachable voters and of all voters. Null if another message already gives these
   * numbers.
   */
  readonly voterCounts: Readonly<{ reachable: number; total: number }> | null;
}

/** Reports running members that have entries to store, but make no progress or stay behind. */
export interface StalledDiagnostic {
  readonly type: "stalled";
  readonly peers: readonly PeerName[];
  /** The time for which they have stored no entries, or have lacked a committed one. */
  readonly stalledMs: number;
  /**
   * The reason for the stall. "disk" means that a write on the member has not finished, and
   * "leader's log" means that the leader's log is corrupt.
   */
  readonly cause: "disk" | "leader's log" | "unknown";
}

/** Reports members that refuse to vote because they cannot trust their own logs. */
export interface VotingDisabledDiagnostic {
  readonly type: "voting disabled";
  readonly peers: readonly PeerName[];
  /** A member's own explanation, as a clause that starts in lowercase. */
  readonly reason: string;
  /**
   * True if the member's disk lost entries that it had acknowledged. Such a member must be
   * replaced.
   */
  readonly lostData: boolean;
  /**
   * True if the member's log differs from the leader's log at a committed index. Either log can be
   * the intact one. Ignored if `lostData` is true.
   */
  readonly diverged?: boolean;
  /** The way to regain the vote, if one is known. Ignored if `lostData` or `diverged` is true. */
  readonly remedy?: "new term" | "recover";
}

/** Quotes a warning from a node's status report, for a problem that only that node can detect. */
export interface NodeWarningDiagnostic {
  readonly type: "node warning";
  readonly id: NodeId;
  /** The complete message, as formatted by the reporting node. */
  readonly text: string;
  /** The type of diagnostic that the node has detected, which determines the warning's rank. */
  readonly reportedType?: string;
  /** The other nodes that report the same type. */
  readonly others?: readonly NodeId[];
}

/** The function that formats the message of each availability diagnostic. */
export const AVAILABILITY_MESSAGES: MessageTable<AvailabilityDiagnostic> = {
  "no quorum": ({ peers, quorum, voters }) => {
    const { nodes, is } = wordsFor(peers);
    return lines(
      `this node has no leader and cannot reach a quorum (${quorum} of ${voters} voters ${quorum === 1 ? "is" : "are"} needed; ${nodes} ${is} unreachable)`,
      peers.length >= quorum && PARTITION_CAVEAT,
      restartAdvice(peers, false),
    );
  },

  unreachable: (diagnostic, { suggestions }) => {
    const { peers, stopped, suspended, otherKey, voterCounts } = diagnostic;
    const { nodes, is } = wordsFor(peers);
    if (otherKey !== undefined) return formatOtherKey(peers, otherKey);
    if (suspended !== null) return `${nodes} ${is} ${suspended}`;
    return lines(
      formatUnreachableSince(diagnostic),
      voterCounts !== null && formatQuorumMargin(voterCounts.reachable, voterCounts.total),
      restartAdvice(peers, stopped),
      !stopped && `If that fails, see ${guide(suggestions, "a-node-does-not-respond")}.`,
    );
  },

  stalled: ({ peers, stalledMs, cause }, { suggestions }) => {
    const { nodes, has, they, them, is } = wordsFor(peers);
    const duration = formatDuration(stalledMs);
    const heading = `${nodes} ${has} been behind the leader for ${duration}`;
    if (cause === "disk")
      return lines(
        `${nodes} ${has} stored no new entries for ${duration} because a write to disk has not finished`,
        `Check the disk, its mount and its quota${onHosts(peers)}. No restart is needed.`,
      );
    if (cause === "leader's log")
      return lines(
        `${heading}, and the leader's log is corrupt`,
        suggestions.adminAdvice("Let a different leader send the entries:", "transfer-leader"),
      );
    return lines(
      heading,
      `${capitalize(they)} ${is} reachable. If the LAG in the status shrinks, wait before you stop another node.`,
      `Otherwise, check that large UDP datagrams can reach ${them}, as described in ${guide(suggestions, "a-node-makes-no-progress")}.`,
    );
  },

  "voting disabled": ({ peers, reason, lostData, diverged, remedy }, { suggestions }) => {
    const { nodes } = wordsFor(peers);
    const heading = `${nodes} ${peers.length === 1 ? "does" : "do"} not vote: ${reason}`;
    // Only one member is rebuilt at a time, because the others' data may be needed.
    const first = peers[0]!;
    if (lostData) return lines(heading, rebuildAdvice(first, suggestions));
    // The warning is in the first line, because a node's brief reports and reminders have no other.
    if (diverged === true)
      return lines(
        `${heading}, so it may be the only copy of some entries, and a restart can delete them`,
        `Stop node ${first.id}${onHosts([first])}. Before it starts again, ${formatSaveClause(first.id, suggestions)}. Then compare the logs, as described in ${guide(suggestions, "two-logs-differ")}.`,
      );
    if (remedy === undefined) return heading;
    if (remedy === "recover")
      return lines(
        heading,
        `Acknowledged entries are missing there, and the other voters are too few to elect a leader that could send them. Wipe no node. Recover from the node with the most recent log, as described in ${guide(suggestions, "if-the-surviving-log-is-corrupt", "operations")}.`,
      );
    return lines(
      heading,
      suggestions.adminAdvice(
        "A node votes again once it has caught up with a new leader. To elect one:",
        "transfer-leader",
      ),
    );
  },

  "node warning": ({ id, text, others = [] }) =>
    `node ${id}${others.length === 0 ? "" : ` (like ${formatNodes(others)})`} reports: ${text}`,
};

/** Formats the line that says since when members have been unreachable. */
export function formatUnreachableSince({
  peers,
  sinceMs,
  unresponsiveMs,
  stopped,
  wasKilled = false,
}: Pick<
  UnreachableDiagnostic,
  "peers" | "sinceMs" | "unresponsiveMs" | "stopped" | "wasKilled"
>): string {
  const { nodes, has, was } = wordsFor(peers);
  if (sinceMs === null) return `${nodes} ${has} not responded yet`;
  const time = formatPastTime(sinceMs, sinceMs + unresponsiveMs);
  if (!stopped) return `${nodes} ${has} not responded since ${time}`;
  return `${nodes} ${was} ${wasKilled ? "killed" : "shut down"}${peers.length === 1 ? "" : ", the last"} at ${time}`;
}

function formatQuorumMargin(reachable: number, voters: number): string {
  const needed = majorityOf(voters);
  const count = `${reachable} of ${voters} voters ${reachable === 1 ? "is" : "are"} reachable`;
  if (reachable < needed) return `Only ${count}, but a quorum needs ${needed}.`;
  if (reachable === needed) return `${count}, which is the minimum for a quorum.`;
  return `${count}, and a quorum needs ${needed}.`;
}
