/**
 * Implements `client.kv.keep`, which writes a key and renews it through outages.
 *
 * An old and a new instance of a service can keep the same key and value for a while. Two rules
 * ensure that the old one does not take the key with it when it stops:
 *
 * - A keeper's first step always writes, so the key then has the lease of the newest keeper.
 * - A keeper stops by revoking its own leases, which deletes the key only if it has one of them.
 */

import { onAbort } from "../../base/abort.ts";
import type { LeaseId } from "../../formats/kv/messages.ts";
import { isOutage, isRaftError, type RaftError } from "../errors.ts";
import { type ClientLifetime, pause, RETRY_DELAY_MS } from "./pause.ts";
import type { KvKeepOptions, KvPutResult, KvRegistration } from "./types.ts";

/** The number of times that a holder renews a lease within its TTL. */
export const RENEWALS_PER_TTL = 3;
/**
 * The number of its latest leases that a keeper revokes when it stops. One is not enough, because a
 * write with an unknown outcome may or may not have replaced the previous lease.
 */
const MAX_OWN_LEASES = 4;

/** The calls with which a keeper maintains its key. Each has the timeout of one call. */
export interface KeptKey {
  /** Returns an unused lease ID for the key. */
  readonly newLease: () => LeaseId;
  /** Grants the lease, and writes the key with it. */
  readonly write: (lease: LeaseId, signal: AbortSignal) => Promise<KvPutResult>;
  /** Renews the key. Returns false if it is gone or differs, so that it must be written. */
  readonly renew: (signal: AbortSignal) => Promise<boolean>;
  readonly revoke: (lease: LeaseId) => Promise<unknown>;
}

/** Keeps one key. `start` may be called once. */
export class Keeper {
  readonly #client: ClientLifetime;
  readonly #key: KeptKey;
  readonly #options: KvKeepOptions;
  readonly #stopping = new AbortController();
  /** The leases of the latest writes that have or may have taken effect, oldest first. */
  #leases: LeaseId[] = [];
  /** The time at which the latest attempt began. The TTL may count from then. */
  #attemptMs = 0;
  #removal: Promise<RaftError | null> | null = null;

  constructor(client: ClientLifetime, key: KeptKey, options: KvKeepOptions) {
    this.#client = client;
    this.#key = key;
    this.#options = options;
  }

  /** Writes the key, however long that takes, and then renews it in the background. */
  async start(): Promise<KvRegistration> {
    const removeAbortHandler = onAbort(this.#options.signal, () => this.#stopping.abort());
    if (this.#options.signal?.aborted === true) this.#stopping.abort();
    try {
      await this.#retryThroughOutages(() => this.#write());
    } catch (error) {
      removeAbortHandler();
      await this.#remove();
      throw error;
    }
    const renewals = this.#renewUntilStopped().finally(removeAbortHandler);
    const close = async (): Promise<RaftError | null> => {
      this.#stopping.abort();
      await Promise.allSettled([renewals]);
      return this.#remove();
    };
    return {
      // Only the program may handle this promise, so that it cannot overlook an error.
      ended: renewals.then(async () => void (await this.#remove())),
      close,
      [Symbol.asyncDispose]: async () => void (await close()),
    };
  }

  get #isStopped(): boolean {
    return this.#stopping.signal.aborted || this.#client.isClosed;
  }

  async #renewUntilStopped(): Promise<void> {
    const { signal } = this.#stopping;
    const intervalMs = this.#options.ttlMs / RENEWALS_PER_TTL;
    try {
      for (;;) {
        const elapsedMs = this.#client.clock.monotonicMs() - this.#attemptMs;
        await pause(this.#client, intervalMs - elapsedMs, signal);
        await this.#retryThroughOutages(async () => {
          if (!(await this.#key.renew(signal))) await this.#write();
        });
      }
    } catch (error) {
      if (!this.#isStopped) throw error;
    }
  }

  /** Repeats `step` until it succeeds or fails for good. Once the keeper stops, each step fails. */
  async #retryThroughOutages(step: () => Promise<void>): Promise<void> {
    const { onUnavailable } = this.#options;
    for (let isWaiting = false; ; isWaiting = true) {
      this.#attemptMs = this.#client.clock.monotonicMs();
      try {
        await step();
        if (isWaiting) onUnavailable?.(null);
        return;
      } catch (error) {
        if (this.#isStopped || !isOutage(error)) throw error;
        if (!isWaiting) onUnavailable?.(error);
      }
      await pause(this.#client, RETRY_DELAY_MS, this.#stopping.signal);
    }
  }

  async #write(): Promise<void> {
    const lease = this.#key.newLease();
    const leases = [...this.#leases, lease].slice(-MAX_OWN_LEASES);
    const result = await this.#key.write(lease, this.#stopping.signal).catch((error: unknown) => {
      if (isRaftError(error, "OUTCOME_UNKNOWN")) this.#leases = leases;
      throw error;
    });
    this.#leases = leases;
    this.#options.onWrite?.(result);
  }

  /** Revokes the keeper's leases once. Returns the error if one of them may still exist. */
  #remove(): Promise<RaftError | null> {
    const revoke = (lease: LeaseId): Promise<RaftError | null> =>
      this.#key.revoke(lease).then(
        () => null,
        (error: RaftError) => (error.code === "LEASE_NOT_FOUND" ? null : error),
      );
    return (this.#removal ??= Promise.all(this.#leases.map(revoke)).then(
      (errors) => errors.find((error) => error !== null) ?? null,
    ));
  }
}
