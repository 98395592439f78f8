/** Draws basic conclusions from the status reports of several nodes, such as which node is the
 *  leader. Performs no I/O. */

import type { MonotonicMs, NodeId } from "../base/types.ts";
import type { NodeReport, PeerReport } from "../protocol/status-report.ts";

/** A node's report and what this client measured of it. */
export interface ReceivedReport {
  readonly report: NodeReport;
  readonly rttMs: number | null;
  /** Between its heartbeats, when it leads; null: it was asked through another node. */
  readonly heartbeatMs: number | null;
}

/** Whoever another node heard so lately is there; so many of the default are 400 ms. */
const ALIVE_HEARTBEAT_COUNT = 8;
/** Heard within this time: there, if only as others see it. */
export const MEMBER_CONTACT_TIMEOUT_MS = 2_000;
/** Whoever waits, for the founding or outside, says little: a keep-alive, and some patience. */
export const NON_MEMBER_CONTACT_TIMEOUT_MS = 10_000;

export function aliveMs(received: readonly ReceivedReport[]): number {
  return (
    ALIVE_HEARTBEAT_COUNT * Math.max(0, ...received.map(({ heartbeatMs }) => heartbeatMs ?? 0))
  );
}

/** Whoever says that it leads, in the highest term that anybody is in. */
export function leaderOf(reports: readonly NodeReport[]): NodeReport | null {
  const leaders = reports.filter(({ role, state }) => role === "leader" && state === "member");
  const best = leaders.toSorted((a, b) => b.term - a.term)[0];
  if (best === undefined) return null;
  const deposed = reports.some(({ term, leader }) => term > best.term && leader !== null);
  return deposed ? null : best;
}

/** The configuration with the highest index that its reporter knows committed; else the oldest
 *  known. */
export function newestConfiguration(reports: readonly NodeReport[]): NodeReport["configuration"] {
  const leader = leaderOf(reports);
  const isBootstrapped = reports.filter(
    ({ state, clusterId }) =>
      state === "member" && (leader === null || clusterId === leader.clusterId),
  );
  const known = isBootstrapped
    .flatMap(({ configuration, commitIndex }) =>
      configuration ? { configuration, commitIndex } : [],
    )
    .sort((a, b) => a.configuration.index - b.configuration.index);
  const committed = known.findLast((one) => one.configuration.index <= one.commitIndex);
  return (committed ?? known[0])?.configuration ?? null;
}

/** The report of the member or founder by whoever had contact last. */
export function latestPeerReport(id: NodeId, reports: readonly NodeReport[]): PeerReport | null {
  const contactMs = (peer: PeerReport): MonotonicMs => peer.lastContactMs ?? Infinity;
  const all = reports.flatMap(({ peers }) => peers.filter((peer) => peer.id === id));
  const members = all.filter(({ member }) => member);
  const peerReport = members.length > 0 ? members : all;
  return peerReport.toSorted((a, b) => (contactMs(a) < contactMs(b) ? -1 : 1))[0] ?? null;
}

/** Strangers that only the leader hears, and heard lately; also one under a member's id. */
export function indirectNonMembers(
  known: ReadonlySet<NodeId>,
  received: readonly ReceivedReport[],
  leader: NodeReport | null,
): readonly PeerReport[] {
  return (leader?.peers ?? []).filter((peer) => {
    const { id, incarnation, lastContactMs } = peer;
    if (peer.member || peer.stopped || lastContactMs === null) return false;
    const hasReported = received.some(
      ({ report }) =>
        report.id === id && (report.incarnation === incarnation || !known.has(report.id)),
    );
    // Whoever fell silent before the member began is its own former self, which was replaced.
    const member = received.find(({ report }) => report.id === id)?.report;
    const timeoutMs = known.has(id) ? NON_MEMBER_CONTACT_TIMEOUT_MS : MEMBER_CONTACT_TIMEOUT_MS;
    return !hasReported && lastContactMs < Math.min(timeoutMs, member?.uptimeMs ?? Infinity);
  });
}

/** While none of the founders is here, whoever waits outside knows for whom. */
export function bootstrapReports(reports: readonly NodeReport[]): readonly NodeReport[] {
  const waiting = reports.filter(({ state }) => state === "waiting");
  return waiting.length > 0 ? waiting : reports;
}
