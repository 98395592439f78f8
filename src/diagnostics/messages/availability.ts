/**
 * Diagnostics for members that do not respond, store entries or vote, and for the resulting loss of
 * quorum.
 */

import { isLoopback } from "../../base/hosts.ts";
import { formatNodes } from "../../base/lists.ts";
import type { NodeId, WallMs } from "../../base/types.ts";
import { majorityOf } from "../../raft/membership.ts";
import { formatDuration } from "../durations.ts";
import {
  asParagraph,
  formatEntryCount,
  lines,
  formatPastTime,
  spellNumber,
  onHost,
  type PeerName,
  PARTITION_CAVEAT,
} from "../format.ts";
import type { MessageTable } from "../message-context.ts";
import { rebuildAdvice, recoverAdvice, restartAdvice } from "../remedies.ts";
import { formatOtherKey, type OtherKey } from "./keys.ts";

/** Any of the availability diagnostics that this file describes. */
export type AvailabilityDiagnostic =
  | NoQuorumDiagnostic
  | UnreachableDiagnostic
  | StalledDiagnostic
  | VotingDisabledDiagnostic
  | QuorumDataLostDiagnostic
  | NodeWarningDiagnostic;

/** Reports that the local node has no leader, usually because too few voters are reachable. */
export interface NoQuorumDiagnostic {
  readonly type: "no quorum";
  /** The IDs of the unreachable voters. */
  readonly ids: readonly NodeId[];
  /** The number of voters that are needed to elect a leader. */
  readonly quorum: number;
  /** The total number of voters. */
  readonly voters: number;
}

/** Reports a member that does not respond, or that has announced its shutdown. */
export interface UnreachableDiagnostic {
  readonly type: "unreachable";
  readonly peer: PeerName;
  /** The time of the last contact with the member. Null if the member has never responded. */
  readonly sinceMs: WallMs | null;
  /** The time between the last contact with the member and the creation of this diagnostic. */
  readonly unresponsiveMs: number;
  /** True if the member announced a graceful shutdown. */
  readonly stopped: boolean;
  /** True if the current command has just killed the member, which then also counts as stopped. */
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

/** Reports a running member that has entries to store but makes no progress. */
export interface StalledDiagnostic {
  readonly type: "stalled";
  readonly peer: PeerName;
  /** The time for which the member has stored no entries. */
  readonly stalledMs: number;
  /**
   * The reason for the stall. "disk" means that a write on the member has not finished, and
   * "leader's log" means that the leader's log is corrupt.
   */
  readonly cause: "disk" | "leader's log" | "unknown";
}

/** Reports a member that refuses to vote because it cannot trust its own log. */
export interface VotingDisabledDiagnostic {
  readonly type: "voting disabled";
  readonly peer: PeerName;
  /** The member's own explanation, as a clause that starts in lowercase. */
  readonly reason: string;
  /**
   * True if the member's disk lost entries that it had acknowledged. Such a member must be
   * replaced.
   */
  readonly lostData: boolean;
  /** The action that lets the member vote again, if one is known. Ignored if `lostData` is true. */
  readonly remedy?: "replace" | "new term";
}

/** Reports that the voters that still have their original data are too few to form a quorum. */
export interface QuorumDataLostDiagnostic {
  readonly type: "quorum data lost";
  /** The IDs of the voters that are running without their original data. */
  readonly ids: readonly NodeId[];
  /** The number of voters in `ids` that must get their data back to restore the quorum. */
  readonly needed: number;
  /**
   * The reachable member with the longest log, or null if no member is reachable. `knowsCommitted`
   * is false if that member has not learned the commit index since it restarted.
   */
  readonly longestLog: Readonly<{ id: NodeId; entries: number; knowsCommitted: boolean }> | null;
}

/** Quotes a warning from a node's status report, for a problem that only that node can detect. */
export interface NodeWarningDiagnostic {
  readonly type: "node warning";
  readonly id: NodeId;
  /** The complete message, as formatted by the reporting node. */
  readonly text: string;
}

/** The function that formats the message of each availability diagnostic. */
export const AVAILABILITY_MESSAGES: MessageTable<AvailabilityDiagnostic> = {
  // This message gives no advice, because each unreachable node has a diagnostic of its own.
  "no quorum": ({ ids, quorum, voters }) => {
    const requirement = `${quorum} of ${voters} voters ${quorum === 1 ? "is" : "are"} needed`;
    const missing = `${formatNodes(ids)} ${ids.length === 1 ? "is" : "are"} unreachable`;
    if (voters - ids.length < quorum)
      return lines(
        `this node has no leader and cannot reach a quorum (${requirement}; ${missing})`,
        ids.length >= quorum && PARTITION_CAVEAT,
      );
    return `there is no leader at the moment (${requirement} to elect one${ids.length === 0 ? "" : `; ${missing}`})\nEnough voters are reachable, but they have not elected a leader yet.`;
  },

  unreachable: (diagnostic, { suggestions }) =>
    diagnostic.otherKey !== undefined
      ? formatOtherKey(diagnostic.peer.id, diagnostic.otherKey)
      : lines(
          formatUnreachableSince(diagnostic),
          diagnostic.voterCounts !== null &&
            formatQuorumMargin(diagnostic.voterCounts.reachable, diagnostic.voterCounts.total),
          diagnostic.suspended === null
            ? restartAdvice(diagnostic.peer, diagnostic.stopped, suggestions)
            : asSentences(`node ${diagnostic.peer.id} is ${diagnostic.suspended}`),
          // The saved address may be that of the machine on which the node ran last week.
          diagnostic.sinceMs === null &&
            diagnostic.suspended === null &&
            !isLoopback(diagnostic.peer.address?.host ?? "") &&
            "If it has moved and the network has no multicast, give it a running node's address with --peers.",
        ),

  stalled: ({ peer, stalledMs, cause }, { suggestions }) => {
    const heading = `node ${peer.id} has stored no new entries for ${formatDuration(stalledMs)}`;
    if (cause === "disk")
      return lines(
        `${heading} because a write to its disk has not finished`,
        `Check the disk, its mount and its quota ${onHost(peer)}. The node continues as soon as the write finishes.`,
      );
    const transfer = suggestions.adminAdvice(
      `To have a different leader send the entries to node ${peer.id}, transfer leadership:`,
      "transfer-leader",
    );
    if (cause === "leader's log")
      return lines(`${heading}, and the leader's log is corrupt`, transfer);
    return lines(
      `${heading}, although it is reachable and the leader has entries for it`,
      `Check the output of node ${peer.id} ${onHost(peer)} to see whether it rejects the leader's messages. Also check that large UDP datagrams can reach that machine.`,
      transfer,
    );
  },

  "voting disabled": ({ peer, reason, lostData, remedy }, { suggestions }) => {
    const heading = `node ${peer.id} does not vote: ${reason}`;
    if (lostData || remedy === "replace") return lines(heading, rebuildAdvice(peer, suggestions));
    if (remedy === undefined) return heading;
    return lines(
      heading,
      suggestions.adminAdvice(
        "It will vote again when its log is repaired, or when it has caught up with a newly elected leader. To elect a new leader:",
        "transfer-leader",
      ),
    );
  },

  "quorum data lost": ({ ids, needed, longestLog }, { suggestions }) => {
    const isSingular = ids.length === 1;
    const allRestarted = `${formatNodes(ids)} ${isSingular ? "is restarted with its" : "are restarted with their"}`;
    const someRestarted = `${spellNumber(needed)} of these nodes ${needed === 1 ? "is restarted with its" : "are restarted with their"}`;
    return lines(
      `quorum is lost because ${formatNodes(ids)} ${isSingular ? "is running without its" : "are running without their"} original data`,
      `The cluster can continue only if ${needed === ids.length ? allRestarted : someRestarted} original data directory.`,
      longestLog !== null &&
        (longestLog.knowsCommitted
          ? recoverAdvice(longestLog.id, `the machine of node ${longestLog.id}`, suggestions)
          : `Do not wipe node ${longestLog.id}. It has the longest remaining log (${formatEntryCount(longestLog.entries)}).`),
    );
  },

  "node warning": ({ id, text }) => `node ${id} reports: ${text}`,
};

/** Formats the line that says since when a member has been unreachable. */
export function formatUnreachableSince({
  peer: { id },
  sinceMs,
  unresponsiveMs,
  stopped,
  wasKilled = false,
}: Pick<
  UnreachableDiagnostic,
  "peer" | "sinceMs" | "unresponsiveMs" | "stopped" | "wasKilled"
>): string {
  if (sinceMs === null) return `node ${id} has not responded yet`;
  const time = formatPastTime(sinceMs, sinceMs + unresponsiveMs);
  if (wasKilled) return `node ${id} was killed at ${time}`;
  return `node ${id} ${stopped ? "was shut down at" : "has not responded since"} ${time}`;
}

/** Turns a message into lines that can follow the first line of another message. */
function asSentences(message: string): string {
  const [first = "", ...rest] = message.split("\n");
  return lines(asParagraph(first), ...rest);
}

function formatQuorumMargin(reachable: number, voters: number): string {
  const needed = majorityOf(voters);
  const count = `${reachable} of ${voters} voters ${reachable === 1 ? "is" : "are"} reachable`;
  if (reachable < needed) return `Only ${count}, but a quorum needs ${needed}.`;
  if (reachable === needed) return `${count}, which is the minimum for a quorum.`;
  return `${count}, and a quorum needs ${needed}.`;
}
