/** Builds the status of a single node, which is one row of `raft status`. Performs no I/O. */

import { diskReserveBytes } from "../../base/limits.ts";
import { splitUserHost } from "../../base/hosts.ts";
import type { LogIndex, NodeId } from "../../base/types.ts";
import type { PeerName } from "../../diagnostics/format.ts";
import type { NodeReport, PeerReport } from "../../formats/status-report.ts";
import type { Member } from "../../raft/types.ts";
import { countEntriesBetween } from "../../formats/successor.ts";
import {
  type NodeSelector,
  type ReceivedReport,
  MEMBER_CONTACT_TIMEOUT_MS,
  latestPeerReport,
  msSinceContact,
} from "./reports.ts";
import type { NodeStatus } from "../types.ts";

/** A member that is behind for this long is stalled. A busy disk takes far less for a sync. */
export const STALL_THRESHOLD_MS = 3_000;
/** The reason shown for a member that does not vote because its cluster has been superseded. */
export const SUPERSEDED_REASON =
  "it has discovered a recovered or restored cluster that replaces this one";

/** The information about the whole cluster from which each row is built. */
export interface MergeContext {
  readonly received: readonly ReceivedReport[];
  readonly reports: readonly NodeReport[];
  readonly leader: NodeReport | null;
  /** A node counts as running if a peer had contact with it within this time. */
  readonly aliveMs: number;
}

/**
 * Builds the row of a member from its own report, or from its peers' reports if the member did not
 * respond.
 */
export function memberRow({ id, incarnation, role }: Member, context: MergeContext): NodeStatus {
  const isOwn = ({ report }: ReceivedReport) =>
    report.id === id && report.incarnation === incarnation;
  const own = context.received.find(isOwn);
  return own === undefined
    ? unreachableRow({ id, incarnation }, role, context)
    : reachableRow(own, role, context);
}

/** Builds the row of a node that sent a report. */
export function reachableRow(
  { report, rttMs, receivedWallMs }: ReceivedReport,
  member: NodeStatus["member"],
  { leader, reports, aliveMs: timeoutMs }: MergeContext,
): NodeStatus {
  const peerReport = leader?.peers.find(
    ({ id, incarnation }) => id === report.id && incarnation === report.incarnation,
  );
  const isLeader = leader?.id === report.id;
  const isBootstrapped = report.state === "member";
  const isRemoved = member === "none" && isBootstrapped && report.role !== "leader";
  const role = isRemoved ? "non-member" : report.state === "member" ? report.role : report.state;
  const isMember = member !== "none" && isBootstrapped;
  const cutOff = isMember && leader !== null && isCutOff(report, leader, timeoutMs);
  const { term, lastIndex, commitIndex, firstIndex } = report;
  const { address, uptimeMs, version, votingDisabledReason, lostData, networkDisk, disk } = report;
  const own = {
    address,
    uptimeMs,
    version,
    votingDisabledReason,
    lostData,
    networkDisk,
    disk,
  };
  return {
    ...emptyRow(report.id, member, role),
    ...own,
    ...(isBootstrapped && { term, lastIndex, commitIndex, firstIndex }),
    lag: isLeader || leader === null || !isMember ? null : lagOf(leader, commitIndex),
    lastContactMs: isLeader ? null : (peerReport?.lastContactMs ?? null),
    lastContactWallMs: peerReport?.lastContactWallMs ?? null,
    reachable: true,
    cutOff: cutOff ? nodesInContactWith(report, reports) : null,
    rttMs: isLeader ? null : (peerReport?.rttMs ?? rttMs),
    fsyncMs: report.syncMs,
    longestPauseMs: report.longestPauseMs,
    electionTimeoutMs: report.electionTimeout?.currentMs ?? null,
    electionTimeoutReason: report.electionTimeout?.reason ?? null,
    clockOffsetMs: report.clock === undefined ? null : report.clock.wallMs - receivedWallMs,
    host: hostOf(report.userHost),
    diskFull: !report.acceptsEntries || (isMember && lacksHeadroom(report, leader)),
    ...(isMember && healthOf(report, leader, timeoutMs)),
  };
}

/**
 * Reports whether a member lacks the headroom for snapshots that the leader requires. The member's
 * own figure can be lower, because it depends on the size of its log files.
 */
function lacksHeadroom({ disk }: NodeReport, leader: NodeReport | null): boolean {
  const headroomBytes = leader?.disk.store?.headroomBytes;
  if (headroomBytes === undefined || disk.diskBytes === 0) return false;
  return disk.freeBytes - diskReserveBytes(disk.diskBytes) <= headroomBytes;
}

/** Combines a member's own account of its health with the leader's view of its progress. */
function healthOf(
  { id, health, votingDisabledReason }: NodeReport,
  leader: NodeReport | null,
  timeoutMs: number,
): Pick<NodeStatus, "stalledMs" | "corrupt" | "votingDisabledReason"> {
  const leaderStalledMs =
    leader?.health?.stalledPeers.find((peer) => peer.id === id)?.stalledMs ?? 0;
  const stalledMs = Math.max(leaderStalledMs, health?.writePendingMs ?? 0);
  // If the leader has adapted to slow commits, a member that is about as slow is not stalled.
  const { currentMs = 0, configuredMs = 0 } = leader?.electionTimeout ?? {};
  const thresholdMs = Math.max(STALL_THRESHOLD_MS, timeoutMs, 1.5 * (currentMs - configuredMs));
  return {
    stalledMs: stalledMs < thresholdMs ? null : Math.round(stalledMs),
    corrupt: health !== undefined && (health.corrupt || health.corruptHeader),
    votingDisabledReason:
      votingDisabledReason ??
      (leader !== null && health?.superseded === true ? SUPERSEDED_REASON : null),
  };
}

/**
 * Counts the committed entries after `index`. In a restored cluster only retained entries count,
 * because index gaps before the start of the log may be unknown.
 */
export function lagOf(
  { predecessor, firstIndex, commitIndex }: NodeReport,
  index: LogIndex,
): number {
  const after = predecessor === null ? index : Math.max(index, firstIndex - 1);
  return Math.max(0, countEntriesBetween(predecessor, after, commitIndex));
}

/**
 * Reports whether a member and the leader have been out of contact for too long, in either
 * direction. Only the time since the leader's election counts.
 */
function isCutOff(member: NodeReport, leader: NodeReport, timeoutMs: number): boolean {
  const noContactMs = Math.max(
    msSinceContact(leader, member) ?? 0,
    msSinceContact(member, leader) ?? 0,
  );
  return (
    Math.min(leader.leaderSinceMs ?? 0, noContactMs) >=
    Math.max(MEMBER_CONTACT_TIMEOUT_MS, timeoutMs)
  );
}

/** Returns the IDs of the nodes that recently received a message from `member`. */
function nodesInContactWith(member: NodeReport, reports: readonly NodeReport[]): NodeId[] {
  return reports
    .filter((report) => (msSinceContact(report, member) ?? Infinity) < MEMBER_CONTACT_TIMEOUT_MS)
    .map(({ id }) => id);
}

/**
 * Builds the row of a node that sent no report.
 *
 * The log position comes from the leader. The time of last contact and the shutdown flag come from
 * the peer with the latest contact, because a new leader was recently a follower, and followers
 * rarely exchange messages.
 */
function unreachableRow(
  node: NodeSelector,
  member: NodeStatus["member"],
  { reports, leader, aliveMs: timeoutMs }: MergeContext,
): NodeStatus {
  const latest = latestPeerReport(node, reports);
  const peerReport = latestPeerReport(node, leader === null ? reports : [leader]) ?? latest;
  // A match index of 0 means that this leader has received no acknowledgment from the node, so the
  // last index is unknown.
  const lastIndex = peerReport?.matchIndex || null;
  const stopped = latest?.stopped ?? false;
  return {
    ...emptyRow(node.id, member, "unreachable"),
    term: peerReport?.term ?? null,
    lastIndex,
    commitIndex: lastIndex,
    lag: leader === null || lastIndex === null ? null : lagOf(leader, lastIndex),
    lastContactMs: latest?.lastContactMs ?? null,
    lastContactWallMs: latest?.lastContactWallMs ?? null,
    reachable: !stopped && (peerReport?.lastContactMs ?? Infinity) < timeoutMs,
    stopped,
    successor: peerReport?.successor ?? latest?.successor,
    address: peerReport?.address ?? latest?.address ?? null,
    host: hostOf(peerReport?.userHost ?? latest?.userHost ?? null),
  };
}

/** Builds the row of an initial member of a cluster that has not been bootstrapped yet. */
export function initialMemberRow(id: NodeId, context: MergeContext): NodeStatus {
  const own = context.received.find(({ report }) => report.id === id);
  const peerReport = latestPeerReport({ id }, context.reports);
  if (own !== undefined)
    return {
      ...reachableRow(own, "none", context),
      lastContactMs: peerReport?.lastContactMs ?? null,
      rttMs: peerReport?.rttMs ?? null,
    };
  if (peerReport === null || peerReport.lastContactMs === null)
    return emptyRow(id, "none", "undiscovered");
  const reachable = peerReport.lastContactMs < MEMBER_CONTACT_TIMEOUT_MS;
  const role = reachable ? "waiting" : "unreachable";
  return { ...unreachableRow({ id }, "none", context), reachable, role };
}

/** Builds the row of a non-member from the leader's description of that node. */
export function nonMemberRow(peer: PeerReport): NodeStatus {
  return {
    ...emptyRow(peer.id, "none", "non-member"),
    reachable: true,
    lastContactMs: peer.lastContactMs,
    rttMs: peer.rttMs,
    address: peer.address,
    host: hostOf(peer.userHost),
  };
}

/** Returns a row in which nothing is known about the node except its ID, membership and role. */
export function emptyRow(
  id: NodeId,
  member: NodeStatus["member"],
  role: NodeStatus["role"],
): NodeStatus {
  return {
    id,
    member,
    role,
    term: null,
    lastIndex: null,
    commitIndex: null,
    lag: null,
    lastContactMs: null,
    lastContactWallMs: null,
    reachable: false,
    cutOff: null,
    stopped: false,
    rttMs: null,
    fsyncMs: null,
    longestPauseMs: null,
    electionTimeoutMs: null,
    electionTimeoutReason: null,
    clockOffsetMs: null,
    address: null,
    host: null,
    uptimeMs: null,
    version: null,
    firstIndex: null,
    votingDisabledReason: null,
    lostData: false,
    networkDisk: false,
    diskFull: false,
    stalledMs: null,
    corrupt: false,
    disk: null,
  };
}

function hostOf(userHost: string | null): string | null {
  return userHost === null ? null : splitUserHost(userHost).host;
}

/** Returns the details by which a message identifies the node of a row. */
export function peerNameOfRow({ id, host, address }: NodeStatus): PeerName {
  return { id, userHost: host, address };
}
