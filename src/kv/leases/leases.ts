/** Defines `StoreLeases`, which runs a `Lessor` while this service's node leads. */

import type { MonotonicMs, Term, WallMs } from "../../base/types.ts";
import { afterPendingIo, type Clock, sleep } from "../../base/os/clock.ts";
import type { StoreQuery, StoreReply } from "../../formats/kv/queries.ts";
import { ignoreReplicaError } from "../replica/errors.ts";
import type { StoreReplica } from "../replica/replica.ts";
import { isForeignLease } from "../store/lease-access.ts";
import type { StoreLease } from "../store/lease-registry.ts";
import type { StoreChange } from "../store/store.ts";
import { MAX_PAUSE_MS } from "./lease-clock.ts";
import { TICK_MS } from "./lease-timers.ts";
import { CONFIRMATION_TIMEOUT_MS, Lessor } from "./lessor.ts";

/**
 * The time for which a lessor must have worked before its service regards an outage as over. By
 * then the lessor has recorded the outage before its takeover in a checkpoint.
 */
const STABLE_MS = 5_000;
/** The longest time for which a batch of renewals waits for those that need a command. */
const MAX_COMMAND_WAIT_MS = 1_000;

type LeaseQuery = StoreQuery<"lease" | "renew">;

/** Returns the reply to a query of a prepared batch, or null if the client must ask again. */
export type LeaseReplier = (
  query: LeaseQuery,
) => StoreReply<"lease"> | "renewalDiskFull" | "permissionDenied" | null;

/** The leases in one service. Only the leader's service has timers, and replies to queries. */
export class StoreLeases {
  readonly #clock: Clock;
  readonly #replica: StoreReplica;
  readonly #firstTerm: Term | null;
  #lessor: Lessor | null = null;
  #isTakingOver = false;
  /** The term and the time of the last tick. */
  #lastTick: { readonly term: Term; readonly atMs: MonotonicMs };
  /** The time since which this process has been running one lessor, without an outage. */
  #stableSinceMs: MonotonicMs;
  /** The last time at which that had lasted for `STABLE_MS`, or 0. */
  #servedAtMs: WallMs = 0;
  #cancelTick = (): void => {};
  #isClosed = false;

  /**
   * @param replica - A replica that is loaded.
   * @param firstTerm - The term of the store's first command if this is the node's first replica.
   *   No lessor has existed before that, so a lessor of this term inherits no lease.
   */
  constructor(clock: Clock, replica: StoreReplica, firstTerm: Term | null) {
    this.#clock = clock;
    this.#replica = replica;
    this.#firstTerm = firstTerm;
    this.#stableSinceMs = clock.monotonicMs();
    this.#lastTick = { term: replica.node.term, atMs: this.#stableSinceMs };
    this.#handleTick();
  }

  /** The last time at which this service's lessor has worked steadily, or 0. */
  get servedAtMs(): WallMs {
    return this.#servedAtMs;
  }

  /** Closes the lessor of a term that has ended, and takes over if this node has become leader. */
  handleState(): void {
    const { term, isLeader } = this.#replica.node;
    if (this.#lessor !== null && (!isLeader || term !== this.#lessor.term)) {
      this.#lessor.close();
      this.#lessor = null;
    }
    if (isLeader && this.#lessor === null && !this.#isTakingOver) void this.#takeOver(term);
  }

  /** Updates the timers after the store has applied a command. */
  handleChange(change: StoreChange): void {
    this.#lessor?.handleChange(change);
  }

  /**
   * Performs the renewals in a batch of queries, and returns the function that replies to them.
   *
   * @param leaderTerm - The term in which a quorum has confirmed this node as the leader after the
   *   queries arrived, or null. The store must have applied the read index of that confirmation.
   */
  async prepare(queries: readonly LeaseQuery[], leaderTerm: Term | null): Promise<LeaseReplier> {
    const lessor = leaderTerm === null ? null : this.#lessorOf(leaderTerm);
    if (lessor === null) return () => null;
    const { store } = this.#replica;
    const isDenied = ({ id, owner }: LeaseQuery): boolean =>
      owner !== "" && isForeignLease(store.lease(id), owner);
    const denied = new Set(queries.filter(isDenied));
    const renewals = queries.filter((query) => query.type === "renew" && !denied.has(query));
    const writes = lessor.renew(renewals.map(({ id }) => id));
    let isDiskFull = false;
    if (writes.length > 0) {
      const waited = new AbortController();
      const timeout = sleep(this.#clock, MAX_COMMAND_WAIT_MS, waited.signal).then(() => []);
      const errors = await Promise.race([Promise.all(writes), timeout]);
      waited.abort();
      isDiskFull = errors.some((error) => error?.code === "disk full");
    }
    return (query) => {
      const { type, id } = query;
      if (lessor !== this.#lessor) return null;
      // While the commands were pending, another client may have granted a lease with the same ID.
      if (denied.has(query) || isDenied(query)) return "permissionDenied";
      if (type === "renew" && lessor.mustWait(id)) return isDiskFull ? "renewalDiskFull" : null;
      const lease = store.lease(id);
      const remainingMs = lease === null ? 0 : Math.floor(lessor.remainingMs(lease));
      return { type: "lease", id, ttl: lease?.ttl ?? 0, remainingMs, revision: store.revision };
    };
  }

  /** Returns the time until a lease expires. A follower has no timers, and returns the TTL. */
  estimateRemainingMs(lease: StoreLease): number {
    return this.#lessor?.remainingMs(lease) ?? lease.ttl * 1_000;
  }

  /** Stops renewing and expiring leases. */
  close(): void {
    this.#isClosed = true;
    this.#cancelTick();
    this.#lessor?.close();
    this.#lessor = null;
  }

  /** Starts a lessor without waiting for a query. After a failure, the next tick tries again. */
  async #takeOver(term: Term): Promise<void> {
    this.#isTakingOver = true;
    const confirmation = this.#replica.confirmLeadership(term, CONFIRMATION_TIMEOUT_MS);
    if ((await confirmation.catch(ignoreReplicaError)) !== null) this.#lessorOf(term);
    this.#isTakingOver = false;
  }

  /**
   * Returns the lessor of a term, or null if this node no longer leads in it. The store must have
   * applied a read index of that term, which covers every entry that an earlier lessor has seen.
   */
  #lessorOf(term: Term): Lessor | null {
    const { node, appliedIndex } = this.#replica;
    if (this.#isClosed || !node.isLeader || node.term !== term) return null;
    if (this.#lessor === null) {
      const sinceIndex = term === this.#firstTerm ? 0 : appliedIndex;
      const takeover = { term, sinceIndex, availableAtMs: node.leasesServedAtMs };
      this.#lessor = new Lessor(this.#clock, this.#replica, takeover);
      this.#scheduleTick(TICK_MS);
    }
    return this.#lessor;
  }

  #scheduleTick(delayMs: number): void {
    this.#cancelTick();
    // Round up, because a timer that fires early finds nothing to do and must be set again.
    this.#cancelTick = afterPendingIo(this.#clock, Math.ceil(delayMs), () => this.#handleTick());
  }

  #handleTick(): void {
    if (this.#isClosed) return;
    this.handleState();
    this.#scheduleTick(this.#lessor?.tick() ?? TICK_MS);
    this.#trackAvailability();
  }

  /** Notes whether leases can be renewed, so that a later lessor knows when an outage began. */
  #trackAvailability(): void {
    const nowMs = this.#clock.monotonicMs();
    const { node, msSinceContact } = this.#replica;
    const isStable =
      node.term === this.#lastTick.term &&
      Math.max(msSinceContact, nowMs - this.#lastTick.atMs) <= MAX_PAUSE_MS &&
      this.#lessor?.isAvailable === true;
    this.#lastTick = { term: node.term, atMs: nowMs };
    if (!isStable) this.#stableSinceMs = nowMs;
    // A grace period that only this lessor knows of must look like an outage to the next one.
    else if (nowMs - this.#stableSinceMs >= STABLE_MS && this.#lessor?.isInGracePeriod === false)
      this.#servedAtMs = Math.max(0, Math.floor(this.#clock.wallMs()));
  }
}
