/**
 * Implements the lease methods of `RaftClient`. A lease is the common mechanism of locks, run-once
 * jobs and consumers. It gives a name to one holder for as long as that holder keeps renewing it.
 *
 * The client decides whether a request succeeded from the resulting state of the lease, because a
 * response may be lost after an earlier attempt has already taken effect.
 */

import { DEFAULT_TTL_MS, MAX_TTL_MS } from "../base/limits.ts";
import type { LogIndex, MonotonicMs } from "../base/types.ts";
import { sleep } from "../os/clock.ts";
import {
  formatLease,
  formatHolder,
  isHeldBy,
  KIND_NOUNS,
  type LeaseRequest,
  type LeaseChange,
  type LeaseKind,
  type Lease,
  MAX_JOB_DURATION_MS,
  truncateUserHost,
} from "../protocol/leases.ts";
import type { TimeLimit } from "./call.ts";
import { RaftError } from "./errors.ts";
import { withSinceTime } from "./failures.ts";
import { type CallOptions, CALL_OPTION_RULES } from "./options.ts";
import type { RpcOptions, RpcClient } from "./rpc.ts";
import { DEFAULT_CALL_TIMEOUT_MS, CHANGE_TIMEOUT_MS } from "./timeouts.ts";
import {
  checkArgument,
  checkOptions,
  integerBetween,
  required,
  RULES,
  type Rules,
} from "./validation.ts";

/** The delay before a retry if another client's change to the same lease has not committed yet. */
const CONFLICT_RETRY_DELAY_MS = 20;
/** The maximum time for which the leader holds a request that waits for a lease to be released. */
export const MAX_RELEASE_WAIT_MS = 1_000;
/**
 * An unanswered renewal is retransmitted at an interval of the lease's TTL divided by this number.
 */
const RENEWAL_ATTEMPTS_PER_TTL = 100;

/** The options of `acquire`. */
export interface AcquireOptions extends CallOptions {
  /**
   * Identifies the holder with 32 random lowercase hex digits. Use the same ID in every attempt to
   * acquire the lease, and never share it between competing holders. A lease reports the ID as
   * `holder.id`.
   */
  readonly holderId: string;
  /** The name under which other users see the holder, such as "ana@lab-07". */
  readonly userHost: string;
  /**
   * The time to live, from 5,000 to 600,000 ms. A lock or consumer expires no earlier than this
   * long after its last renewal, and a new leader restarts the timer. A run-once job never expires.
   * A cluster with long election timeouts may grant a longer TTL.
   */
  readonly ttlMs: number;
  /**
   * The initial offset of a new consumer, which is the index of the last entry to skip. By default,
   * a new consumer skips all existing entries.
   */
  readonly offset?: LogIndex;
  /**
   * The fencing token of the current holder. If set, the call first waits for up to a second until
   * that holder releases the lease.
   */
  readonly waitForToken?: LogIndex;
  /** Aborts the wait for `waitForToken`. The call then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
}

/** The result of `acquire`. Check `acquired` first, because only the holder gets a `lease`. */
export type AcquireResult =
  | {
      /**
       * The caller holds the lease according to the committed log. The response may have been
       * delayed, so confirm the lease with `renew` before you rely on it.
       */
      readonly acquired: true;
      /** The caller's lease, with its fencing token and the TTL that the cluster granted. */
      readonly lease: Lease;
    }
  | {
      /** Another holder has the lease, or the run-once job has already finished. */
      readonly acquired: false;
      /** The existing lease. Its token is not the caller's, but can serve as `waitForToken`. */
      readonly current: Lease;
    };

/** The options of `renew`. */
export interface RenewOptions {
  /**
   * The TTL that the cluster granted, which is the `ttlMs` of the lease that `acquire` returned.
   */
  readonly ttlMs: number;
  /** The timeout of the call, in milliseconds. Default: half of `ttlMs`. */
  readonly timeoutMs?: number;
  /** Aborts the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
}

/** The result of a run-once job. */
export interface JobResult {
  /** The job's exit code, from 0 to 255. */
  readonly exit: number;
  /** The job's running time in milliseconds. */
  readonly tookMs: number;
}

const ACQUIRE_OPTION_RULES: Rules<AcquireOptions> = {
  holderId: required(RULES.id),
  userHost: required(RULES.string),
  ttlMs: required(integerBetween(DEFAULT_TTL_MS, MAX_TTL_MS)),
  offset: RULES.index,
  waitForToken: RULES.token,
  timeoutMs: RULES.duration,
  signal: RULES.signal,
};

const RENEW_OPTION_RULES: Rules<RenewOptions> = {
  ttlMs: required(integerBetween(1)),
  timeoutMs: RULES.duration,
  signal: RULES.signal,
};

const JOB_RESULT_RULES: Rules<JobResult> = {
  exit: required(integerBetween(0, 255)),
  tookMs: required(RULES.duration),
};

/** Provides the lease methods of `RaftClient`, which inherits from this class. */
export class LeaseClientBase {
  /** @internal */
  protected readonly rpc: RpcClient;
  /** The timeout that the user has chosen for all calls, if any. */
  readonly #timeoutMs: number | undefined;

  /** @internal */
  constructor(rpc: RpcClient, timeoutMs?: number) {
    this.rpc = rpc;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * The current time on the client's monotonic clock.
   *
   * @internal
   */
  protected get nowMs(): MonotonicMs {
    return this.rpc.clock.monotonicMs();
  }

  /**
   * Returns the deadline of a call that starts now.
   *
   * @internal
   */
  protected deadlineMs({ timeoutMs }: CallOptions = {}): MonotonicMs {
    return this.nowMs + (timeoutMs ?? this.#timeoutMs ?? DEFAULT_CALL_TIMEOUT_MS);
  }

  /**
   * Returns the time limit of a call that starts now and sends several requests.
   *
   * @internal
   */
  protected timeLimit(options: CallOptions = {}): TimeLimit {
    return { startedMs: this.nowMs, deadlineMs: this.deadlineMs(options) };
  }

  /**
   * Returns the time limit for a change that starts now, after the leader has been found. That is
   * the call's `limit` if the caller has chosen a timeout, and otherwise `CHANGE_TIMEOUT_MS` from
   * now.
   *
   * @internal
   */
  protected changeTimeLimit({ timeoutMs }: CallOptions, limit: TimeLimit): TimeLimit {
    const isChosen = timeoutMs !== undefined || this.#timeoutMs !== undefined;
    return isChosen ? limit : this.timeLimit({ timeoutMs: CHANGE_TIMEOUT_MS });
  }

  /**
   * Tries to acquire a lock, a run-once job or a consumer. If another client holds the lease, the
   * call returns that holder instead of waiting. For a lock, prefer `withLock`, which also waits,
   * renews and releases.
   *
   * @param name - The name of the lease, with 1 to 64 bytes and no control characters.
   * @param kind - "lock", "once" for a run-once job, or "consumer". Messages call the kind "once" a
   *   job.
   * @throws {RaftError} `LEASE_KIND_MISMATCH` if the name belongs to another kind of lease. After
   *   `OUTCOME_UNKNOWN`, the request may still succeed, so repeat the call until it returns a
   *   holder.
   *
   * @example
   * const holderId = crypto.randomUUID().replaceAll("-", "");
   * const options = { holderId, userHost: "ana@lab-07", ttlMs: 5_000 };
   * const result = await client.acquire("vip", "lock", options);
   * if (result.acquired) console.log("fencing token:", result.lease.token);
   * else console.log("held by", result.current.holder?.userHost);
   */
  async acquire(name: string, kind: LeaseKind, options: AcquireOptions): Promise<AcquireResult> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("kind", kind, RULES.leaseKind);
    checkOptions(options, ACQUIRE_OPTION_RULES);
    const { holderId, ttlMs, offset = null, waitForToken, signal } = options;
    const waitMs = waitForToken === undefined ? 0 : MAX_RELEASE_WAIT_MS;
    const limit = { startedMs: this.nowMs, deadlineMs: this.deadlineMs(options) + waitMs };
    const holder = { id: holderId, userHost: truncateUserHost(options.userHost) };
    const acquire = { type: "acquire", name, kind, holder, ttlMs, offset } as const;
    const getRequest = { type: "get", name, token: 0 } as const;
    let query: LeaseRequest =
      waitForToken === undefined ? getRequest : { type: "wait", name, token: waitForToken, waitMs };
    for (; ; query = getRequest) {
      const observed = await this.#request(query, limit, { signal });
      let [lease] = observed.rows;
      checkKind(lease, kind);
      if (lease === undefined || lease.holder === null)
        [lease] = (
          await this.#request({ ...acquire, afterIndex: observed.commitIndex }, limit)
        ).rows;
      // If the lease has no holder, another client's acquisition or release has not committed yet.
      if (lease !== undefined && lease.holder !== null) {
        const isOwn = lease.holder.id === holderId && lease.done === null;
        return isOwn ? { acquired: true, lease } : { acquired: false, current: lease };
      }
      await sleep(this.rpc.clock, CONFLICT_RETRY_DELAY_MS);
    }
  }

  /**
   * Renews a lease and reports whether `token` still holds it.
   *
   * Call this method every `ttlMs / 10`. Read the clock before each call. If the call returns true,
   * you may rely on the lease for `0.9 * ttlMs` from that reading. All work that depends on the
   * lease must stop by then, unless a later renewal succeeds. `LeaseDeadlines` implements these
   * rules with a margin. It asks the work to stop at `0.5 * ttlMs` and kills it at `0.8 * ttlMs`.
   *
   * @param token - The fencing token that you received when you acquired the lease.
   * @returns True if a quorum confirmed the lease, or false if the lease has been lost.
   * @throws {RaftError} If the call times out. Treat the lease as not renewed.
   *
   * @example
   * const { token, ttlMs } = lease;
   * const isHeld = await client.renew("vip", token, { ttlMs });
   */
  async renew(name: string, token: LogIndex, options: RenewOptions): Promise<boolean> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    checkOptions(options, RENEW_OPTION_RULES);
    const { ttlMs, timeoutMs = ttlMs / 2, signal } = options;
    const rpcOptions: RpcOptions = { retryIntervalMs: ttlMs / RENEWAL_ATTEMPTS_PER_TTL, signal };
    const { rows } = await this.#request(
      { type: "get", name, token },
      this.deadlineMs({ timeoutMs }),
      rpcOptions,
    );
    return isHeldBy(rows[0], token);
  }

  /**
   * Releases a lock or a consumer, so that a waiting client can acquire it immediately. The call
   * also succeeds if `token` no longer holds the lease. A consumer must save its offset first,
   * because the token is invalid afterward.
   *
   * The call has no effect on a run-once job. End a job with `completeJob`, or use `deleteLease` to
   * let it run again.
   *
   * @throws {RaftError} If the call times out. The lease then expires once the cluster has received
   *   no renewal for one TTL. Leader changes can delay that, but not prevent it.
   *
   * @example
   * await client.release("vip", lease.token);
   */
  async release(name: string, token: LogIndex): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    // Any response means that the token no longer holds a lock or a consumer.
    await this.#request({ type: "release", name, token, deletes: false });
  }

  /**
   * Records that a consumer has processed all entries up to index `offset`. The saved offset never
   * decreases.
   *
   * @throws {RaftError} `LEASE_LOST` if `token` no longer holds the consumer,
   *   `LEASE_KIND_MISMATCH` if `token` belongs to a lock or a job, or `REJECTED` if `offset` is
   *   beyond the end of the log.
   *
   * @example
   * await client.saveOffset("mailer", lease.token, entry.index);
   */
  async saveOffset(name: string, token: LogIndex, offset: LogIndex): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    checkArgument("offset", offset, RULES.index);
    const change = { type: "offset", name, token, offset } as const;
    return this.#recordProgress(change, (lease) => (lease.offset ?? 0) >= offset);
  }

  /**
   * Records that a run-once job has finished. The job cannot be acquired again while it is among
   * the 10,000 most recently finished jobs.
   *
   * @throws {RaftError} `LEASE_LOST` if `token` no longer holds the job, or
   *   `LEASE_KIND_MISMATCH` if `token` belongs to a lock or a consumer.
   *
   * @example
   * await client.completeJob("report-2030-01", lease.token, { exit: 0, tookMs: 1_200 });
   */
  async completeJob(name: string, token: LogIndex, result: JobResult): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("token", token, RULES.token);
    checkOptions(result, JOB_RESULT_RULES, "result");
    const { exit, tookMs } = result;
    const recordedMs = Math.min(Math.round(tookMs), MAX_JOB_DURATION_MS);
    const change = { type: "done", name, token, exit, tookMs: recordedMs } as const;
    return this.#recordProgress(change, (lease) => lease.done !== null);
  }

  /**
   * Returns the committed state of one lock, consumer or job, or undefined if the name is not in
   * use. The call does not renew the lease.
   *
   * @throws {RaftError} If no leader responds before the timeout.
   *
   * @example
   * const offset = (await client.lease("mailer"))?.offset;
   */
  async lease(name: string, options: CallOptions = {}): Promise<Lease | undefined> {
    checkArgument("name", name, RULES.leaseName);
    checkOptions(options, CALL_OPTION_RULES);

    const { rows } = await this.#request({ type: "get", name, token: 0 }, this.deadlineMs(options));
    return rows[0];
  }

  /**
   * Lists the held locks, the jobs and the consumers, including consumers that are not running.
   *
   * @param kind - Limits the list to one kind of lease.
   * @throws {RaftError} If no leader responds before the timeout.
   *
   * @example
   * for (const { name, holder } of await client.leases("lock")) console.log(name, holder);
   */
  async leases(kind?: LeaseKind): Promise<readonly Lease[]> {
    if (kind !== undefined) checkArgument("kind", kind, RULES.leaseKind);
    const { rows } = await this.#request({ type: "get", name: null, token: 0 });
    return kind === undefined ? rows : rows.filter((lease) => lease.kind === kind);
  }

  /**
   * Deletes a consumer that is not running, together with its offset, or a job that was started but
   * did not finish.
   *
   * @throws {RaftError} `LEASE_NOT_FOUND`, `LEASE_KIND_MISMATCH`, `LEASE_IN_USE` or `JOB_FINISHED`.
   *
   * @example
   * await client.deleteLease("mailer", "consumer");
   */
  async deleteLease(name: string, kind: LeaseKind): Promise<void> {
    checkArgument("name", name, RULES.leaseName);
    checkArgument("kind", kind, RULES.leaseKind);
    const limit = this.timeLimit();
    const [lease] = (await this.#request({ type: "get", name, token: 0 }, limit)).rows;
    if (lease === undefined)
      throw new RaftError("LEASE_NOT_FOUND", `there is no ${KIND_NOUNS[kind]} named "${name}"`);
    checkKind(lease, kind);
    const { token } = lease;
    const deletion = { type: "release", name, token, deletes: true } as const;
    const [remaining] = (await this.#request(deletion, this.changeTimeLimit({}, limit))).rows;
    if (remaining?.token !== token) return;
    throw notDeletedError(remaining);
  }

  /**
   * Repeats a change until `isApplied` accepts the state of the lease. Throws `LEASE_LOST` if the
   * token of the change no longer holds the lease.
   */
  async #recordProgress(
    change: Exclude<LeaseChange, { type: "acquire" | "checkpoint" }>,
    isApplied: (lease: Lease) => boolean,
  ): Promise<void> {
    const { name, token } = change;
    for (const limit = this.timeLimit(); ; await sleep(this.rpc.clock, CONFLICT_RETRY_DELAY_MS)) {
      const [lease] = (await this.#request(change, limit)).rows;
      if (lease?.token === token) {
        checkKind(lease, change.type === "done" ? "once" : "consumer");
        if (isApplied(lease)) return;
      }
      if (isHeldBy(lease, token)) continue;
      const subject = change.type === "done" ? "the result of job" : "the offset of consumer";
      throw new RaftError(
        "LEASE_LOST",
        `cannot save ${subject} "${name}": token ${token} is no longer valid\nCurrently, ${formatCurrentHolder(name, lease)}.`,
      );
    }
  }

  #request(
    request: LeaseRequest,
    limit: MonotonicMs | TimeLimit = this.deadlineMs(),
    options?: RpcOptions,
  ) {
    return this.rpc.request({ type: "leases", operation: request }, "leader", limit, options);
  }
}

function checkKind(lease: Lease | undefined, kind: LeaseKind): void {
  if (lease !== undefined && lease.kind !== kind)
    throw new RaftError(
      "LEASE_KIND_MISMATCH",
      `"${lease.name}" is the name of a ${KIND_NOUNS[lease.kind]}, not of a ${KIND_NOUNS[kind]}\nLocks, run-once jobs and consumers cannot share a name.`,
    );
}

function notDeletedError(lease: Lease): RaftError {
  const { done, holder, sinceMs } = lease;
  const heading = `cannot delete ${formatLease(lease)}`;
  if (done !== null)
    return new RaftError("JOB_FINISHED", `${heading}: it has already finished`, {
      advice: "To run the job again, give it a different name.",
    });
  const [reason, advice] =
    holder === null
      ? ["another client changed it at the same time", "It is safe to retry."]
      : [withSinceTime(`it is in use by ${holder.userHost}`, sinceMs), "Stop that process first."];
  return new RaftError("LEASE_IN_USE", `${heading}: ${reason}`, { advice });
}

function formatCurrentHolder(name: string, lease: Lease | undefined): string {
  return withSinceTime(formatHolder(name, lease), lease?.sinceMs ?? null);
}
