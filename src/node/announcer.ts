/**
 * When a node asks who is there, and when it says that it leads. Steady state needs neither: both
 * are hints.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { Peers } from "./peers.ts";

/** A new leader says so in a burst: one lost datagram hides nobody. */
const BURST_MS = [0, 100, 400] as const;
/** ... and this often while it holds a quorum. */
const ANNOUNCE_MS = 3_000;
/** While somebody is missing everybody is asked this often. */
const QUERY_MISSING_MS = 1_000;
const QUERY_COMPLETE_MS = 5_000;
/** An election is over by then, unless nobody is where he was. */
const QUERY_LEADERLESS_MS = 50;

export class Announcer {
  readonly #discovery: Discovery;
  readonly #peers: Peers;
  #queryAtMs: MonotonicMs = 0;
  #announceAtMs: MonotonicMs[] = [];

  constructor(discovery: Discovery, peers: Peers) {
    this.#discovery = discovery;
    this.#peers = peers;
  }

  /** This node leads, another one does, or nobody. */
  leaderChanged(nowMs: MonotonicMs): void {
    const core = this.#peers.membership?.core;
    const leads = core?.role === "leader";
    this.#announceAtMs = leads ? BURST_MS.map((delayMs) => nowMs + delayMs) : [];
    if (core?.leader === null)
      this.#queryAtMs = Math.min(this.#queryAtMs, nowMs + QUERY_LEADERLESS_MS);
  }

  /** Call in every turn. */
  tick(nowMs: MonotonicMs): void {
    const announceAtMs = this.#announceAtMs[0];
    if (announceAtMs !== undefined && nowMs >= announceAtMs) {
      this.#announceAtMs.shift();
      if (this.#announceAtMs.length === 0) this.#announceAtMs.push(nowMs + ANNOUNCE_MS);
      this.#discovery.announce();
    }
    if (nowMs >= this.#queryAtMs) {
      const missing = this.#peers.isAnyPeerMissing();
      this.#queryAtMs = nowMs + (missing ? QUERY_MISSING_MS : QUERY_COMPLETE_MS);
      if (missing) this.#discovery.query();
    }
  }
}
