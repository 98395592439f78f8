/**
 * Collects the values that `GET /metrics` exports (see docs/metrics.md). Everything here runs on a
 * scrape, so a node that is not monitored does no work for it.
 */

import type { NodeId } from "../base/types.ts";
import { sleep } from "../os/clock.ts";
import { votersOf } from "../raft/membership.ts";
import type { NodeParts, NodeMetrics, CorruptionCounts } from "./types.ts";

/** The longest wait for other voters. The gateway gives up on a scrape after 2 s. */
const PROBE_TIMEOUT_MS_MAX = 1_000;
const PROBE_POLL_INTERVAL_MS = 10;

const NO_CORRUPTION: CorruptionCounts = { found: 0, repaired: 0, unrepaired: 0 };

/** Collects the metrics. If a voter is down, this takes one election timeout, and at most 1 s. */
export async function collectMetrics(parts: NodeParts): Promise<NodeMetrics> {
  const reachableVoters = await countReachableVoters(parts);
  const { peers, service, endpoint, socket } = parts;
  const member = peers.membership;
  return {
    reachableVoters,
    rejectedAppends: { ...service.rejectedAppends },
    dropped: { ...endpoint.counters.dropped },
    queueDrops: socket.queueDrops?.() ?? 0,
    corruption: member?.corruption ?? { entries: NO_CORRUPTION, header: NO_CORRUPTION },
    lastClientIndex: member?.log.lastUserIndexAt(member.core.commitIndex) ?? 0,
    consumers: [...(member?.log.names.active ?? [])].flatMap(({ kind, name, offset: position }) =>
      kind === "consumer" ? { name, offset: position ?? 0 } : [],
    ),
  };
}

/**
 * Counts this node, if it is a voter, and the voters that it has received a message from within the
 * election timeout or that respond to a probe now.
 *
 * The probe is necessary because followers rarely send messages to each other, so the time of the
 * last contact alone would reveal a failure only after several seconds.
 */
async function countReachableVoters(parts: NodeParts): Promise<number> {
  const { self, peers, endpoint, turns, clock, options } = parts;
  if (peers.membership === null) return 0;
  const voters = votersOf(peers.membership.core.configuration).map(({ id }) => id);
  const { electionMaxMs } = options.timings;
  const startedMs = clock.monotonicMs();
  const connectionTo = (id: NodeId) => peers.statusOf(id).connection;
  const isReachable = (id: NodeId): boolean =>
    id === self.id || (connectionTo(id)?.lastContactMs ?? -Infinity) > startedMs - electionMaxMs;
  const mayStillRespond = (id: NodeId): boolean =>
    !isReachable(id) && connectionTo(id) !== undefined;
  if (voters.some(mayStillRespond)) {
    // Nodes of every version acknowledge a hello, and the transport retransmits it until they do.
    endpoint.helloChanged(startedMs);
    turns.schedule();
  }
  const deadlineMs = startedMs + Math.min(electionMaxMs, PROBE_TIMEOUT_MS_MAX);
  while (voters.some(mayStillRespond) && clock.monotonicMs() < deadlineMs)
    await sleep(clock, PROBE_POLL_INTERVAL_MS);
  return voters.filter(isReachable).length;
}
