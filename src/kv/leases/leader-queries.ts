/** Passes the renewals and TTL queries of etcd's clients to the leader's service, in batches. */

import type { MonotonicMs } from "../../base/types.ts";
import { CallTimer } from "../../base/os/call-timer.ts";
import { type Clock, sleep } from "../../base/os/clock.ts";
import { type EtcdError, etcdError } from "../../formats/kv/errors.ts";
import type { LeaseId } from "../../formats/kv/messages.ts";
import { MAX_BATCH_QUERIES, type StoreQuery, type StoreReply } from "../../formats/kv/queries.ts";
import { ReplicaError } from "../replica/errors.ts";
import type { StoreReplica } from "../replica/replica.ts";

/** The pause before the queries are repeated to which the leader has not replied. */
const RETRY_DELAY_MS = 10;

interface PendingQuery {
  readonly query: StoreQuery<"lease" | "renew">;
  readonly deadlineMs: MonotonicMs;
  readonly resolve: (reply: StoreReply<"lease">) => void;
  readonly reject: (error: ReplicaError | EtcdError) => void;
}

/** The queries that wait for the leader. The leader's own service takes the same path. */
export class LeaderQueries {
  readonly #clock: Clock;
  readonly #replica: Pick<StoreReplica, "node" | "askLeader">;
  readonly #timer: CallTimer;
  readonly #pending = new Set<PendingQuery>();
  #nextBatch: PendingQuery[] = [];

  constructor(clock: Clock, replica: Pick<StoreReplica, "node" | "askLeader">) {
    this.#clock = clock;
    this.#replica = replica;
    this.#timer = new CallTimer(clock, (nowMs) => this.#expire(nowMs));
  }

  /**
   * Reads or renews a lease. Queries that begin together share one request and one read index.
   *
   * @param owner - The name of a limited client, which must own the lease, or else "".
   * @throws {ReplicaError} If the leader's service has not replied in time, or cannot renew.
   * @throws {EtcdError} If the lease has another owner.
   */
  send(
    type: "lease" | "renew",
    id: LeaseId,
    owner: string,
    timeoutMs: number,
  ): Promise<StoreReply<"lease">> {
    return new Promise((resolve, reject) => {
      const query = { type, id, isForwarded: true, owner };
      const call = { query, deadlineMs: this.#clock.monotonicMs() + timeoutMs, resolve, reject };
      this.#pending.add(call);
      this.#timer.fireBy(call.deadlineMs);
      // A query must not join a request that has been sent, which may already have been served.
      if (this.#nextBatch.push(call) === 1) this.#clock.defer(() => this.#flush());
    });
  }

  /** Fails all pending queries. */
  close(): void {
    this.#timer.cancel();
    for (const call of this.#pending) this.#fail(call, "stopped");
  }

  #flush(): void {
    while (this.#nextBatch.length > 0)
      void this.#request(this.#nextBatch.splice(0, MAX_BATCH_QUERIES));
  }

  /** Sends a batch, and then again the queries that are still pending. */
  async #request(calls: readonly PendingQuery[]): Promise<void> {
    const batch = calls.filter((call) => this.#pending.has(call));
    if (batch.length === 0) return;
    const deadlineMs = Math.max(...batch.map((call) => call.deadlineMs));
    const queries = batch.map(({ query }) => query);
    try {
      const timeoutMs = deadlineMs - this.#clock.monotonicMs();
      const replies = await this.#replica.askLeader(queries, timeoutMs);
      for (const [position, call] of batch.entries()) {
        const reply = replies[position];
        if (reply?.type === "lease" && this.#pending.delete(call)) call.resolve(reply);
        else if (
          reply?.type === "error" &&
          reply.name === "permissionDenied" &&
          this.#pending.delete(call)
        )
          call.reject(etcdError(reply.name));
        // The only other error is "renewalDiskFull".
        else if (reply?.type === "error") this.#fail(call, "disk full");
      }
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error;
      if (error.code === "stopped") for (const call of batch) this.#fail(call, "stopped");
    }
    if (!batch.some((call) => this.#pending.has(call))) return;
    await sleep(this.#clock, RETRY_DELAY_MS);
    return this.#request(batch);
  }

  #expire(nowMs: MonotonicMs): void {
    const code = this.#replica.node.leaderId === null ? "no leader" : "unknown outcome";
    for (const call of this.#pending)
      if (call.deadlineMs <= nowMs) this.#fail(call, code);
      else this.#timer.fireBy(call.deadlineMs);
  }

  #fail(call: PendingQuery, code: ReplicaError["code"]): void {
    if (this.#pending.delete(call)) call.reject(new ReplicaError(code));
  }
}
