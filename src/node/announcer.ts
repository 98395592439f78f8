/**
 * When a node asks who is there, and when it says that it leads. Steady state needs neither: both
 * are hints.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Core } from "../raft/core.ts";
import { Peers } from "./peers.ts";

/** A new leader says so in a burst: one lost datagram hides nobody. */
const ANNOUNCE_BURST_DELAYS_MS = [0, 100, 400] as const;
/** ... and this often while it holds a quorum. */
const ANNOUNCE_INTERVAL_MS = 3_000;
/** While somebody is missing everybody is asked this often. */
const QUERY_INTERVAL_MS = 1_000;
const MISSING_PEER_CHECK_INTERVAL_MS = 5_000;
/** An election is over by then, unless nobody is where he was. */
const LEADERLESS_QUERY_DELAY_MS = 50;

/** The dependencies of `Announcer`. */
export interface AnnouncerDependencies {
  readonly peers: Pick<Peers, "isAnyPeerMissing">;
  /** Returns the discovery service, or null until its sockets are open. */
  readonly discovery: () => Pick<Discovery, "announce" | "query"> | null;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () => Pick<Core, "role" | "leader"> | undefined;
}

export class Announcer {
  readonly #deps: AnnouncerDependencies;
  #queryAtMs: MonotonicMs = 0;
  #announceAtMs: MonotonicMs[] = [];

  constructor(deps: AnnouncerDependencies) {
    this.#deps = deps;
  }

  /** This node leads, another one does, or nobody. */
  handleLeaderChange(nowMs: MonotonicMs): void {
    if (this.#deps.discovery() === null) return;
    const core = this.#deps.core();
    const isLeader = core?.role === "leader";
    this.#announceAtMs = isLeader ? ANNOUNCE_BURST_DELAYS_MS.map((delayMs) => nowMs + delayMs) : [];
    if (core?.leader === null)
      this.#queryAtMs = Math.min(this.#queryAtMs, nowMs + LEADERLESS_QUERY_DELAY_MS);
  }

  /** Call in every turn. */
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
