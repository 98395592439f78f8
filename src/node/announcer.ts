/**
 * Decides when a node sends discovery queries, and when a leader announces itself. Both only help
 * nodes and clients to find each other. A connected cluster does not depend on them.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Discovery } from "../network/discovery/discovery.ts";
import type { Core } from "../raft/core.ts";
import type { Peers } from "./peers.ts";

/**
 * The delays of a new leader's first announcements. There are several, in case a datagram is lost.
 */
const ANNOUNCE_BURST_DELAYS_MS = [0, 100, 400] as const;
/** The interval between a leader's announcements after the initial burst. */
const ANNOUNCE_INTERVAL_MS = 3_000;
/** The interval between discovery queries while a member or the leader is missing. */
const QUERY_INTERVAL_MS = 1_000;
/**
 * The interval at which a node that is connected to all members checks whether one has gone
 * missing.
 */
const MISSING_PEER_CHECK_INTERVAL_MS = 5_000;
/**
 * The delay between the loss of the leader and a discovery query. An election normally finishes
 * sooner, unless the addresses of the members have changed.
 */
const LEADERLESS_QUERY_DELAY_MS = 50;

/** The dependencies of `Announcer`. */
export interface AnnouncerDependencies {
  readonly peers: Pick<Peers, "isAnyPeerMissing">;
  /** Returns the discovery service, or null until its sockets are open. */
  readonly discovery: () => Pick<Discovery, "announce" | "query"> | null;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () => Pick<Core, "role" | "leader"> | undefined;
}

/** Schedules the discovery queries and the leader announcements of one node. */
export class Announcer {
  readonly #deps: AnnouncerDependencies;
  #queryAtMs: MonotonicMs = 0;
  #announceAtMs: MonotonicMs[] = [];

  constructor(deps: AnnouncerDependencies) {
    this.#deps = deps;
  }

  /**
   * Starts announcing if this node has become the leader, and stops otherwise. If there is no
   * leader, schedules a discovery query.
   */
  handleLeaderChange(nowMs: MonotonicMs): void {
    if (this.#deps.discovery() === null) return;
    const core = this.#deps.core();
    const isLeader = core?.role === "leader";
    this.#announceAtMs = isLeader ? ANNOUNCE_BURST_DELAYS_MS.map((delayMs) => nowMs + delayMs) : [];
    if (core?.leader === null)
      this.#queryAtMs = Math.min(this.#queryAtMs, nowMs + LEADERLESS_QUERY_DELAY_MS);
  }

  /**
   * Sends the announcement or query that is due. Call this method in every iteration of the event
   * loop.
   */
  tick(nowMs: MonotonicMs): void {
    const discovery = this.#deps.discovery();
    if (discovery === null) return;
    const announceAtMs = this.#announceAtMs[0];
    if (announceAtMs !== undefined && nowMs >= announceAtMs) {
      this.#announceAtMs.shift();
      if (this.#announceAtMs.length === 0) this.#announceAtMs.push(nowMs + ANNOUNCE_INTERVAL_MS);
      discovery.announce();
    }
    if (nowMs >= this.#queryAtMs) {
      const isPeerMissing = this.#deps.peers.isAnyPeerMissing();
      this.#queryAtMs =
        nowMs + (isPeerMissing ? QUERY_INTERVAL_MS : MISSING_PEER_CHECK_INTERVAL_MS);
      if (isPeerMissing) discovery.query();
    }
  }
}
