/**
 * Draws basic conclusions from the status reports of several nodes, such as which node is the
 * leader. Performs no I/O.
 */

import type { Incarnation, MonotonicMs, NodeId, WallMs } from "../../base/types.ts";
import type { PeerName } from "../../diagnostics/format.ts";
import { isJoinOnly } from "../../formats/hello.ts";
import type { NodeReport, PeerReport } from "../../formats/status-report.ts";

/** A node's status report, with what the client knows from its own connection to that node. */
export interface ReceivedReport {
  readonly report: NodeReport;
  /**
   * The round-trip time between the client and the node. Null if it is unknown or another node
   * relayed the report.
   */
  readonly rttMs: number | null;
  /**
   * The heartbeat interval that the node uses as leader. Null if another node relayed the report.
   */
  readonly heartbeatMs: number | null;
  /** The time on the client's clock at which the report arrived. */
  readonly receivedWallMs: WallMs;
}

/**
 * A node counts as running if a peer had contact with it within this many heartbeat intervals (400
 * ms by default).
 */
const ALIVE_HEARTBEAT_COUNT = 8;
/** The time without a message after which two members are considered out of contact. */
export const MEMBER_CONTACT_TIMEOUT_MS = 2_000;
/**
 * The time without a message after which a non-member is considered unreachable. The time is long
 * because such a node sends only occasional keep-alives.
 */
export const NON_MEMBER_CONTACT_TIMEOUT_MS = 10_000;

/**
 * Returns how recent a peer's last contact with a node must be for that node to count as running.
 */
export function aliveMs(received: readonly ReceivedReport[]): number {
  return (
    ALIVE_HEARTBEAT_COUNT * Math.max(0, ...received.map(({ heartbeatMs }) => heartbeatMs ?? 0))
  );
}

/**
 * Returns the report of the leader with the highest term. Returns null if no node reports being the
 * leader, or if another node knows a leader of a later term.
 */
export function leaderOf(reports: readonly NodeReport[]): NodeReport | null {
  const leaders = reports.filter(({ role, state }) => role === "leader" && state === "member");
  const best = leaders.toSorted((a, b) => b.term - a.term)[0];
  if (best === undefined) return null;
  const isDeposed = reports.some(({ term, leader }) => term > best.term && leader !== null);
  return isDeposed ? null : best;
}

/**
 * Returns the newest configuration that a node reports as committed. If none is committed, returns
 * the oldest reported configuration. Returns null before the bootstrap.
 */
export function newestConfiguration(reports: readonly NodeReport[]): NodeReport["configuration"] {
  const leader = leaderOf(reports);
  const memberReports = reports.filter(
    ({ state, clusterId }) =>
      state === "member" && (leader === null || clusterId === leader.clusterId),
  );
  const configurations = memberReports
    .flatMap(({ configuration, commitIndex }) =>
      configuration ? { configuration, commitIndex } : [],
    )
    .sort((a, b) => a.configuration.index - b.configuration.index);
  const committed = configurations.findLast(
    (candidate) => candidate.configuration.index <= candidate.commitIndex,
  );
  return (committed ?? configurations[0])?.configuration ?? null;
}

/** A node to look up in the reports of its peers. */
export interface NodeSelector {
  readonly id: NodeId;
  /** The ID of the node's data directory. Omitted before the bootstrap, when any one matches. */
  readonly incarnation?: Incarnation;
}

/**
 * Reports whether `peer` describes `node`. The ID alone does not show that, because a node that is
 * still copying the log has an old configuration, in which the ID may belong to a replaced member.
 */
function describes(peer: PeerReport, { id, incarnation }: NodeSelector): boolean {
  return peer.id === id && (incarnation === undefined || peer.incarnation === incarnation);
}

/**
 * Returns the time since `observer` last received a message from `member`, or Infinity if it never
 * has. Returns null if the observer's configuration does not list that member.
 */
export function msSinceContact(observer: NodeReport, member: NodeSelector): number | null {
  const peerReport = observer.peers.find((peer) => peer.member && describes(peer, member));
  return peerReport === undefined ? null : (peerReport.lastContactMs ?? Infinity);
}

/**
 * Returns the description of `node` from the peer that had contact with that node most recently.
 * Prefers descriptions of a member to those of a non-member with the same ID.
 */
export function latestPeerReport(
  node: NodeSelector,
  reports: readonly NodeReport[],
): PeerReport | null {
  const contactMs = (peer: PeerReport): MonotonicMs => peer.lastContactMs ?? Infinity;
  const descriptions = reports.flatMap(({ peers }) =>
    peers.filter((peer) => describes(peer, node)),
  );
  const members = descriptions.filter(({ member }) => member);
  const candidates = members.length > 0 ? members : descriptions;
  return candidates.toSorted((a, b) => (contactMs(a) < contactMs(b) ? -1 : 1))[0] ?? null;
}

/**
 * Returns the non-members that had recent contact with the leader but sent no report to the client.
 * Such a node can have the same ID as a member.
 *
 * @param knownIds - The IDs of the members or, before the bootstrap, of the initial members.
 */
export function indirectNonMembers(
  knownIds: ReadonlySet<NodeId>,
  received: readonly ReceivedReport[],
  leader: NodeReport | null,
): readonly PeerReport[] {
  return (leader?.peers ?? []).filter((peer) => {
    const { id, incarnation, lastContactMs } = peer;
    if (peer.member || peer.stopped || lastContactMs === null) return false;
    const hasReported = received.some(
      ({ report }) =>
        report.id === id && (report.incarnation === incarnation || !knownIds.has(report.id)),
    );
    // Ignore a non-member whose last contact was before the member with its ID started, because it
    // is an earlier process of that member.
    const member = received.find(({ report }) => report.id === id)?.report;
    const timeoutMs = knownIds.has(id) ? NON_MEMBER_CONTACT_TIMEOUT_MS : MEMBER_CONTACT_TIMEOUT_MS;
    return !hasReported && lastContactMs < Math.min(timeoutMs, member?.uptimeMs ?? Infinity);
  });
}

/**
 * Returns the reports from which to read the list of initial members. Prefers the reports of the
 * initial members themselves, and otherwise uses those of non-members. A node with `--join-only`
 * has no such list.
 */
export function bootstrapReports(all: readonly NodeReport[]): readonly NodeReport[] {
  const reports = all.filter((report) => !isJoinOnly(report));
  const waiting = reports.filter(({ state }) => state === "waiting");
  // A node that others wait for counts too, even if its own list leaves it out.
  const isAwaited = ({ id }: NodeReport): boolean =>
    waiting.some(({ initialVoters }) => initialVoters.includes(id));
  return waiting.length > 0
    ? reports.filter(
        (report) =>
          report.state === "waiting" || (report.state === "non-member" && isAwaited(report)),
      )
    : reports;
}

/** Returns the reports of the members of the newest configuration, highest commit index first. */
export function memberReports(reports: readonly NodeReport[]): readonly NodeReport[] {
  const members = newestConfiguration(reports)?.members ?? [];
  return reports
    .filter(({ id, incarnation }) =>
      members.some((member) => member.id === id && member.incarnation === incarnation),
    )
    .toSorted((a, b) => b.commitIndex - a.commitIndex);
}

/**
 * Reports whether a member is connected to another cluster that has the same name and has not been
 * superseded. The client itself may ignore that cluster, or be unable to reach it.
 */
export function hasNameConflict(reports: readonly NodeReport[]): boolean {
  return memberReports(reports).some(({ warnings }) =>
    warnings.some(({ type }) => type === "two clusters"),
  );
}

/** Returns the members that a member's report describes, including that member itself. */
export function knownMembers(report: NodeReport): readonly PeerName[] {
  return [report, ...report.peers.filter(({ member }) => member)];
}

/** Returns the non-members with which a node has had recent contact, the latest contact first. */
export function runningNonMembers({ peers }: NodeReport): readonly PeerReport[] {
  const contactMs = (peer: PeerReport): number => peer.lastContactMs ?? Infinity;
  return peers
    .filter((peer) => !peer.member && !peer.stopped)
    .filter((peer) => contactMs(peer) < NON_MEMBER_CONTACT_TIMEOUT_MS)
    .toSorted((a, b) => contactMs(a) - contactMs(b));
}
