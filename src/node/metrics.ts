/**
 * Collects the values that `GET /metrics` exports (see docs/metrics.md). Everything here runs on a
 * scrape, so a node that is not monitored does no work for it.
 */

import type { NodeId, NodeIdentity } from "../base/types.ts";
import { sleep, type Clock } from "../base/os/clock.ts";
import { votersOf } from "../raft/membership.ts";
import type { RaftTimings } from "../raft/types.ts";
import type { Endpoint } from "../network/transport/endpoint.ts";
import type { UdpSocket } from "../network/transport/types.ts";
import type { Peers } from "./peers.ts";
import type { Replica } from "./replica/replica.ts";
import type { RequestQueue } from "./request-queue.ts";
import type { RequestRouter } from "./request-router.ts";
import type { LoopScheduler } from "./scheduler.ts";
import type { NodeMetrics, CorruptionCounts } from "./types.ts";

/** The longest wait for other voters. The gateway gives up on a scrape after 2 s. */
const MAX_PROBE_TIMEOUT_MS = 1_000;
const PROBE_POLL_INTERVAL_MS = 10;

const NO_CORRUPTION: CorruptionCounts = { found: 0, repaired: 0, unrepaired: 0 };

/** The dependencies of `collectMetrics`. */
export interface MetricsDependencies {
  readonly self: Pick<NodeIdentity, "id">;
  readonly configuredTimings: RaftTimings;
  readonly clock: Clock;
  readonly socket: Pick<UdpSocket, "queueDrops">;
  readonly endpoint: Pick<Endpoint, "counters" | "helloChanged">;
  readonly peers: Pick<Peers, "statusOf">;
  readonly router: Pick<RequestRouter, "rejectedAppends">;
  readonly requests: Pick<RequestQueue, "dropCount">;
  readonly scheduler: Pick<LoopScheduler, "schedule">;
  /** Returns the replica, or null until this node has bootstrapped or joined a cluster. */
  readonly replica: () => Pick<Replica, "core" | "log" | "corruption"> | null;
}

/** Collects the metrics. If a voter is down, this takes one election timeout, and at most 1 s. */
export async function collectMetrics(deps: MetricsDependencies): Promise<NodeMetrics> {
  const reachableVoters = await countReachableVoters(deps);
  const { router, requests, endpoint, socket } = deps;
  const replica = deps.replica();
  return {
    reachableVoters,
    rejectedAppends: { ...router.rejectedAppends },
    dropped: { ...endpoint.counters.dropped },
    queueDrops: (socket.queueDrops?.() ?? 0) + requests.dropCount,
    corruption: replica?.corruption ?? { entries: NO_CORRUPTION, header: NO_CORRUPTION },
  };
}

/**
 * Counts this node, if it is a voter, and the voters that it has received a message from within the
 * configured election timeout or that respond to a probe now.
 *
 * The probe is necessary because followers rarely send messages to each other, so the time of the
 * last contact alone would reveal a failure only after several seconds.
 */
async function countReachableVoters(deps: MetricsDependencies): Promise<number> {
  const { self, peers, endpoint, scheduler, clock } = deps;
  const replica = deps.replica();
  if (replica === null) return 0;
  const voters = votersOf(replica.core.configuration).map(({ id }) => id);
  const { electionMaxMs } = replica.core.timings;
  const startedMs = clock.monotonicMs();
  const recentSinceMs = startedMs - deps.configuredTimings.electionMaxMs;
  const connectionTo = (id: NodeId) => peers.statusOf(id).connection;
  const isReachable = (id: NodeId): boolean =>
    id === self.id || (connectionTo(id)?.lastContactMs ?? -Infinity) > recentSinceMs;
  const mayStillRespond = (id: NodeId): boolean =>
    !isReachable(id) && connectionTo(id) !== undefined;
  if (voters.some(mayStillRespond)) {
    // Nodes of every version acknowledge a hello, and the transport retransmits it until they do.
    endpoint.helloChanged(startedMs);
    scheduler.schedule();
  }
  const deadlineMs = startedMs + Math.min(electionMaxMs, MAX_PROBE_TIMEOUT_MS);
  while (voters.some(mayStillRespond) && clock.monotonicMs() < deadlineMs)
    await sleep(clock, PROBE_POLL_INTERVAL_MS);
  return voters.filter(isReachable).length;
}
