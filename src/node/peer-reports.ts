/** What a node says of the others, as `raft status` and GET /status show it. */

import { externalAddress } from "../base/hosts.ts";
import type { MonotonicMs, NodeIdentity } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";
import type { PeerReport } from "../protocol/status-report.ts";
import type { CoreStatus } from "../raft/status.ts";
import type { Member } from "../raft/types.ts";
import type { Endpoint } from "../transport/endpoint.ts";
import type { NodeConnection } from "../transport/types.ts";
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

/** One row per configured member (or founder) other than this node and per stranger, by id; under
 *  one id the member first. What another process under a member's id does is the stranger's. */
export function peerReports(
  { self, bootstrapState, peers, endpoint, clock }: PeerReportDependencies,
  status: CoreStatus | null,
): PeerReport[] {
  const [nowMs, wallMs] = [clock.monotonicMs(), clock.wallMs()];
  const members = status?.configuration.members ?? [];
  const configured = status === null ? bootstrapState.effectiveVoters : members.map(({ id }) => id);
  // Whoever belongs to another cluster waits for nobody here.
  const knownIds = [...peers.known.values()].flatMap(({ hello }) =>
    peers.isForeign(hello) ? [] : hello.id,
  );
  const ids = [...new Set([...configured, ...knownIds])];
  const rows = ids
    .filter((id) => id !== self.id)
    .map((id): PeerReport => {
      const incarnation = members.find((member) => member.id === id)?.incarnation ?? null;
      const { connection, known: memory, lastContactMs: lastHeardMs, stopped } = peers.statusOf(id);
      const { userHost, address, dataDir } = peers.nameOf(id);
      const progress = status?.peers.find((peer) => peer.id === id);
      const lastPosition = peers.logPositions.get(id);
      const position =
        incarnation === null || lastPosition?.incarnation === incarnation
          ? lastPosition
          : undefined;
      return {
        id,
        incarnation: incarnation ?? memory?.hello.incarnation ?? null,
        userHost,
        address,
        rttMs: connection?.rttMs ?? null,
        lastContactMs: lastHeardMs === null ? null : Math.max(0, nowMs - lastHeardMs),
        lastContactWallMs: lastHeardMs === null ? null : wallMs - (nowMs - lastHeardMs),
        stopped,
        dataDir,
        matchIndex:
          position === undefined && progress === undefined
            ? null
            : Math.max(progress?.matchIndex ?? 0, position?.lastIndex ?? 0),
        term: position?.term ?? null,
        member: configured.includes(id),
        successor: peers.successorOf(id),
      };
    });
  return [...rows, ...otherIncarnationReports(members, endpoint.nodes(), nowMs)].sort(
    (a, b) => a.id - b.id,
  );
}

/** Processes under a member's id with other data: wiped, or another seat. */
function otherIncarnationReports(
  members: readonly Member[],
  connections: readonly NodeConnection[],
  nowMs: MonotonicMs,
): PeerReport[] {
  return connections.flatMap(({ remote, rttMs, lastContactMs: lastHeardMs }) => {
    // Whoever has answered one hello and nothing else may have ended: its id was taken.
    if (rttMs === null) return [];
    const { id, incarnation } = remote.identity;
    const named = members.find((member) => member.id === id);
    if (named === undefined || named.incarnation === incarnation) return [];
    return {
      id,
      incarnation,
      userHost: remote.hello.userHost,
      address: externalAddress(remote.address, remote.hello.addresses),
      rttMs,
      lastContactMs: Math.max(0, nowMs - lastHeardMs),
      lastContactWallMs: null,
      stopped: false,
      dataDir: remote.hello.dataDir,
      matchIndex: null,
      term: null,
      member: false,
      successor: undefined,
    };
  });
}
