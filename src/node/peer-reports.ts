/** Builds the part of a node's status report that describes the other nodes. */

import type { MonotonicMs, NodeIdentity } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import type { PeerReport } from "../formats/status-report.ts";
import type { CoreStatus } from "../raft/status.ts";
import type { Member } from "../raft/types.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import type { BootstrapState } from "./bootstrap/bootstrap-state.ts";
import type { Peers } from "./peers.ts";

/** The dependencies of `peerReports`. */
export interface PeerReportDependencies {
  readonly self: Pick<NodeIdentity, "id">;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly endpoint: Pick<Endpoint, "nodes">;
  readonly peers: Peers;
  readonly bootstrapState: Pick<BootstrapState, "effectiveVoters">;
}

/**
 * Returns one report for each other member and each known non-member, sorted by node ID. Before the
 * bootstrap, the initial voters count as members.
 *
 * A process that uses a member's ID with a different data directory gets a separate report, after
 * that of the member.
 */
export function peerReports(
  { self, bootstrapState, peers, endpoint, clock }: PeerReportDependencies,
  status: CoreStatus | null,
): PeerReport[] {
  const [nowMs, wallMs] = [clock.monotonicMs(), clock.wallMs()];
  const members = status?.configuration.members ?? [];
  const configured = status === null ? bootstrapState.effectiveVoters : members.map(({ id }) => id);
  // Omit the nodes of other clusters, because they are not waiting to join this one.
  const knownIds = [...peers.known.values()].flatMap(({ hello }) =>
    peers.isForeign(hello) ? [] : hello.id,
  );
  const ids = [...new Set([...configured, ...knownIds])];
  const rows = ids
    .filter((id) => id !== self.id)
    .map((id): PeerReport => {
      const incarnation = members.find((member) => member.id === id)?.incarnation ?? null;
      const { connection, known, lastContactMs: contactMs, stopped } = peers.statusOf(id);
      const { userHost, address } = peers.nameOf(id);
      const progress = status?.peers.find((peer) => peer.id === id);
      const lastPosition = peers.logPositions.get(id);
      const position =
        incarnation === null || lastPosition?.incarnation === incarnation
          ? lastPosition
          : undefined;
      return {
        id,
        incarnation: incarnation ?? known?.hello.incarnation ?? null,
        userHost,
        address,
        rttMs: connection?.rttMs ?? null,
        lastContactMs: contactMs === null ? null : Math.max(0, nowMs - contactMs),
        lastContactWallMs: contactMs === null ? null : wallMs - (nowMs - contactMs),
        stopped,
        matchIndex:
          position === undefined && progress === undefined
            ? null
            : Math.max(progress?.matchIndex ?? 0, position?.lastIndex ?? 0),
        term: position?.term ?? null,
        member: configured.includes(id),
        successor: peers.successorOf(id),
      };
    });
  return [...rows, ...otherIncarnationReports(peers, members, endpoint.nodes(), nowMs)].sort(
    (a, b) => a.id - b.id,
  );
}

/**
 * Reports the processes that use a member's ID with a different data directory, for example after a
 * wipe or on another machine.
 */
function otherIncarnationReports(
  peers: Peers,
  members: readonly Member[],
  connections: readonly NodeConnection[],
  nowMs: MonotonicMs,
): PeerReport[] {
  return connections.flatMap(({ remote, rttMs, lastContactMs: contactMs }) => {
    // Skip a process that has sent only its first hello. It may have exited because its ID was in
    // use.
    if (rttMs === null) return [];
    const { id, incarnation } = remote.identity;
    const member = members.find((candidate) => candidate.id === id);
    if (member === undefined || member.incarnation === incarnation) return [];
    return {
      id,
      incarnation,
      userHost: remote.hello.userHost,
      address: peers.addressOf(remote),
      rttMs,
      lastContactMs: Math.max(0, nowMs - contactMs),
      lastContactWallMs: null,
      stopped: false,
      matchIndex: null,
      term: null,
      member: false,
      successor: undefined,
    };
  });
}
