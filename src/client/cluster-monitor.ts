/**
 * Sends the background queries that keep a client's view of the cluster up to date.
 *
 * These queries are not calls. They are never retransmitted, and no caller waits for them. The
 * `LeaderTracker` learns from whichever responses arrive.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Request } from "../formats/requests.ts";
import type { Connection } from "../network/transport/types.ts";
import type { Call } from "./call.ts";
import { isLate, SUSPICION_MS } from "./failure-detector.ts";
import type { LeaderTracker } from "./leader-tracker.ts";
import { MIN_RETRY_DELAY_MS } from "./retry-policy.ts";

/** The shortest time between two rounds of status requests, which supply the causes for errors. */
const STATUS_INTERVAL_MS = 750;
/** How often the client polls all nodes. A node drops a client that has been idle for a minute. */
const KEEP_ALIVE_INTERVAL_MS = 20_000;
/** How often the client polls all nodes while it is connected to more than one cluster. */
const CONTESTED_POLL_INTERVAL_MS = 500;

/** Sends a request once to each of the nodes, without waiting for a response. */
type SendQuery = (nodes: readonly Connection[], request: Request) => void;

/** Queries the nodes for the current leader and their status, at a limited rate. */
export class ClusterMonitor {
  readonly #clock: Clock;
  readonly #tracker: LeaderTracker;
  readonly #sendQuery: SendQuery;
  #lastLeaderQueryMs: MonotonicMs = -Infinity;
  /** The number of leader queries so far, which selects the node for the next query. */
  #leaderQueryCount = 0;
  #lastStatusQueryMs: MonotonicMs = -Infinity;
  #cancelPoll: () => void = () => undefined;

  /** Starts the periodic polling of all nodes. */
  constructor(clock: Clock, tracker: LeaderTracker, sendQuery: SendQuery) {
    this.#clock = clock;
    this.#tracker = tracker;
    this.#sendQuery = sendQuery;
    this.#schedulePoll();
  }

  /**
   * Tries to locate the target of `call` if the target has stopped responding. The target may have
   * restarted, changed its address or lost leadership.
   *
   * The search escalates: first the client asks a connected node for the current leader, and later
   * it also reruns discovery.
   *
   * @param nextHop - The connection for the next attempt, or undefined if there is no route.
   */
  locateTarget(call: Call, nextHop: Connection | undefined, nowMs: MonotonicMs): void {
    const tracker = this.#tracker;
    const hasRoute = nextHop !== undefined;
    const ageMs = nowMs - call.startedMs;

    // Collect status reports before the call fails, so that the error can state the cause. If there
    // is no route, do this early, because the caller may abort before the deadline.
    const isNearDeadline = call.deadlineMs - nowMs <= Math.min(2 * STATUS_INTERVAL_MS, ageMs);
    const isStalled = !hasRoute && ageMs >= STATUS_INTERVAL_MS;
    if (isNearDeadline || (isStalled && tracker.reportsSince(call.startedMs).length === 0))
      this.requestStatusReports();

    const unresponsiveMs = nowMs - this.#unresponsiveSinceMs(call, nextHop);
    if (hasRoute && unresponsiveMs < SUSPICION_MS.suspect) return;

    // While another node forwards the requests successfully, query less and less often.
    const isForwarded = hasRoute && !isLate(nextHop, nowMs) && call.rejections === 0;
    if (isForwarded && nowMs - this.#lastLeaderQueryMs < unresponsiveMs / 4) return;

    if (unresponsiveMs >= SUSPICION_MS.missing || tracker.connections().length === 0)
      tracker.discover(nowMs);
    this.queryLeader(nowMs);
  }

  /** Asks one responsive node for the current leader. Successive queries go to different nodes. */
  queryLeader(nowMs: MonotonicMs): void {
    const nodes = this.#tracker.nodes().filter((node) => !isLate(node, nowMs));
    if (nodes.length === 0 || nowMs - this.#lastLeaderQueryMs < MIN_RETRY_DELAY_MS) return;
    this.#lastLeaderQueryMs = nowMs;
    this.#sendQuery([nodes[this.#leaderQueryCount++ % nodes.length]!], { type: "leader" });
  }

  /** Reruns discovery and asks every node for its status, so that a message can explain a delay. */
  requestStatusReports(): void {
    const nowMs = this.#clock.monotonicMs();
    const nodes = this.#tracker.nodes();
    this.#tracker.discover(nowMs);
    if (nodes.length === 0 || nowMs - this.#lastStatusQueryMs < STATUS_INTERVAL_MS) return;
    this.#lastStatusQueryMs = nowMs;
    this.#sendQuery(nodes, { type: "status", targetId: null });
  }

  /**
   * Asks every connected node for the current leader, and schedules the next poll.
   *
   * Without this poll, the followers would drop the connection of a client that uses only the
   * leader, and could not notify that client of the next leader.
   */
  pollAllNodes(): void {
    this.#cancelPoll();
    this.#tracker.binding.update(this.#clock.monotonicMs());
    this.#sendQuery(this.#tracker.connections(), { type: "leader" });
    this.#schedulePoll();
  }

  /** Stops the periodic polling. */
  close(): void {
    this.#cancelPoll();
  }

  #schedulePoll(): void {
    const { isContested } = this.#tracker.binding;
    const delayMs = isContested ? CONTESTED_POLL_INTERVAL_MS : KEEP_ALIVE_INTERVAL_MS;
    this.#cancelPoll = this.#clock.after(delayMs, () => this.pollAllNodes());
  }

  /**
   * Returns the time since which the target of a call has been unresponsive, unconnected or
   * unknown. Returns Infinity if the target has acknowledged every datagram.
   *
   * The time can be earlier than the start of the call. Otherwise the client would never search for
   * the leader if its calls were short, or if another node forwarded them.
   */
  #unresponsiveSinceMs({ target, startedMs }: Call, nextHop: Connection | undefined): MonotonicMs {
    const tracker = this.#tracker;
    const { leader, leaderSinceMs } = tracker;
    if (target !== "leader") return nextHop?.unansweredSinceMs ?? startedMs;
    if (leader === null) return Math.max(startedMs, leaderSinceMs);
    return tracker.connection(leader.id, tracker.isOwn)?.unansweredSinceMs ?? leaderSinceMs;
  }
}
