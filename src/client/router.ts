/** Chooses the node that receives the next attempt of a call. */

import type { MonotonicMs } from "../base/types.ts";
import { leastOperationOf } from "../formats/permissions.ts";
import type { NodeConnection } from "../network/transport/types.ts";
import { isSuperseded } from "./binding.ts";
import type { Call } from "./call.ts";
import { type FailureDetector, SUSPICION_MS } from "./failure-detector.ts";
import type { LeaderTracker, NodeFilter } from "./leader-tracker.ts";
import type { MachineRefusals } from "./machine-refusals.ts";

/**
 * After this many attempts without a response, a call alternates between sending to the leader
 * directly and asking another node to forward the request.
 */
const MAX_DIRECT_ATTEMPTS = 3;
/** The time for which calls that prefer the leader start elsewhere after it has failed one. */
const AVOID_LEADER_MS = 5_000;

/** The next hop of a request. */
export interface RequestRoute {
  readonly to: NodeConnection;
  /** 1 if the receiving node should forward the request to the leader, and 0 otherwise. */
  readonly hops: number;
}

/** Routes the calls of one client, and steers them away from nodes that have failed. */
export class Router {
  /**
   * The node that most recently served a call for any node. Later such calls try this node first,
   * so that a reader gets consecutive pages from the same node.
   */
  preferredNode: NodeConnection | null = null;
  readonly #tracker: LeaderTracker;
  readonly #detector: FailureDetector;
  readonly #refusals: Pick<MachineRefusals, "isRefusing">;
  /** The time at which a call that prefers the leader last had to move on from it. */
  #leaderFailedMs: MonotonicMs = -Infinity;

  constructor(
    tracker: LeaderTracker,
    detector: FailureDetector,
    refusals: Pick<MachineRefusals, "isRefusing">,
  ) {
    this.#refusals = refusals;
    this.#tracker = tracker;
    this.#detector = detector;
  }

  /** Returns the route for the next attempt of `call`, or null if the call must wait for one. */
  route(call: Call, nowMs: MonotonicMs): RequestRoute | null {
    const { target } = call;
    if (target === "leader") return this.#routeToLeader(call, nowMs);
    const isEligible = this.#eligibleNodes(call, nowMs);
    const to =
      target === "any"
        ? this.#chooseAnyNode(call, isEligible, nowMs)
        : this.#tracker.connection(target, isEligible);
    return to === undefined ? null : { to, hops: 0 };
  }

  /** Returns the responsive members that could serve or forward `call`, unless it names a node. */
  candidatesFor({ target }: Call, nowMs: MonotonicMs): readonly NodeConnection[] {
    if (typeof target === "number") return [];
    return this.#tracker
      .nodes(this.#tracker.isOwn)
      .filter((node) => node.remote.hello.hasJoined && this.#detector.isAvailable(node, nowMs));
  }

  /**
   * Starts with the preferred node, and moves to the next node after each failed attempt. A call
   * with the trait `prefersLeader` starts with the leader instead.
   */
  #chooseAnyNode(
    call: Call,
    isEligible: NodeFilter | undefined,
    nowMs: MonotonicMs,
  ): NodeConnection | undefined {
    const nodes = this.#tracker.nodes(isEligible);
    const failures = call.rejections + call.unansweredAttempts;
    let first = -1;
    if (this.#prefersLeader(call)) {
      const leaderId = this.#tracker.leader?.id;
      first = nodes.findIndex(
        (node) =>
          node.remote.identity.id === leaderId && this.#detector.isAvailable(node, call.startedMs),
      );
      if (failures > 0 && call.startedMs > this.#leaderFailedMs) this.#leaderFailedMs = nowMs;
    }
    if (first < 0) first = nodes.findIndex((node) => node === this.preferredNode);
    const position = Math.max(0, first) + failures;
    return nodes[position % Math.max(1, nodes.length)];
  }

  #prefersLeader({ traits, startedMs }: Call): boolean {
    if (traits.prefersLeader !== true) return false;
    // After the leader has failed such a call, new calls avoid it for a while. Calls that had
    // already started keep their order of nodes, so that they still try each node in turn.
    return startedMs <= this.#leaderFailedMs || startedMs > this.#leaderFailedMs + AVOID_LEADER_MS;
  }

  /** Routes directly to the leader if it responds, and otherwise through a node that forwards. */
  #routeToLeader(call: Call, nowMs: MonotonicMs): RequestRoute | null {
    const tracker = this.#tracker;
    const { leader } = tracker;
    if (leader === null) return null;
    const direct = tracker.connection(leader.id, tracker.isOwn);
    const avoidsLeader = this.#shouldAvoidLeader(call, direct, nowMs);
    if (direct !== undefined && !avoidsLeader) return { to: direct, hops: 0 };

    if (leader.address !== null) tracker.dial(leader.address);
    const forwarders = tracker
      .nodes(tracker.isOwn)
      .filter((node) => node !== direct && this.#detector.isAvailable(node, nowMs))
      .filter((node) => !this.#isRefusedBy(node, call, nowMs));
    // Try the forwarders in rotation, because some of them may be unable to reach the leader too.
    const position = call.rejections + ((call.unansweredAttempts + 1) >> 1);
    const forwarder = forwarders[position % Math.max(1, forwarders.length)];
    if (forwarder === undefined) return direct === undefined ? null : { to: direct, hops: 0 };

    // Give the handshake with a new leader time to finish before using a forwarder.
    const isConnecting =
      leader.address !== null && nowMs - tracker.leaderSinceMs < SUSPICION_MS.suspect;
    return isConnecting && !avoidsLeader ? null : { to: forwarder, hops: 1 };
  }

  /** Reports whether a node would refuse a call, because it knows of no member on this machine. */
  #isRefusedBy(node: NodeConnection, { request }: Call, nowMs: MonotonicMs): boolean {
    return this.#refusals.isRefusing(node, nowMs) && leastOperationOf(request) === "data";
  }

  #shouldAvoidLeader(call: Call, leader: NodeConnection | undefined, nowMs: MonotonicMs): boolean {
    if (leader !== undefined && this.#isRefusedBy(leader, call, nowMs)) return true;
    // A forwarded copy of a large request would compete with the replication of the original.
    if (call.isLarge && leader !== undefined && this.#detector.isAvailable(leader, nowMs))
      return false;
    if (call.unansweredAttempts >= MAX_DIRECT_ATTEMPTS) return call.unansweredAttempts % 2 === 1;
    // If the leader became unresponsive during this call, the first retransmissions still go to the
    // leader directly, because a forwarded request puts load on two nodes.
    const asOfMs = call.unansweredAttempts === 0 ? nowMs : call.startedMs;
    return leader !== undefined && !this.#detector.isAvailable(leader, asOfMs);
  }

  /**
   * Returns a filter for the nodes that may serve `call`, or undefined if every node may.
   *
   * The first successful read binds the client to a cluster permanently. An unbound client
   * therefore gives discovery time to find a current cluster before it reads from a superseded one.
   */
  #eligibleNodes({ request, traits, startedMs }: Call, nowMs: MonotonicMs): NodeFilter | undefined {
    const { binding } = this.#tracker;
    if (traits.needsCurrentCluster === true)
      return (node) => !binding.isForeign(node) && !isSuperseded(node);
    if (request.type !== "read") return undefined;
    const isDiscovering = binding.clusterId === null && nowMs - startedMs < SUSPICION_MS.missing;
    return (node) => !binding.isForeign(node) && !(isDiscovering && isSuperseded(node));
  }
}
