/** Runs `client.kv` in a simulated process, on the same keys as the clients of etcd's API. */

import { isRaftError } from "../../../src/client/errors.ts";
import type { KvClient, KvEvent } from "../../../src/client/kv/types.ts";
import type { SimClient } from "../../../src/teaching/simulator/client.ts";
import {
  EMPTY_REVISION,
  type KvRequest,
  type KvResponse,
  type WatchMessage,
  type WatchRecord,
} from "../../chaos/kv-history.ts";
import { toTransaction, toVersion } from "../../chaos/kv-native-requests.ts";
import type { WriteLimits } from "./call-order.ts";
import type { Outage, StoreObserver } from "./store-servers.ts";

/** One client, with one watch of all keys. */
export class NativeStoreClient {
  readonly program: SimClient;
  /** The messages of the watch, one for each revision. A new record begins after a compaction. */
  readonly records: (WatchRecord & { readonly messages: WatchMessage[] })[] = [
    { prefix: "/", messages: [] },
  ];
  readonly #kv: Promise<KvClient>;
  readonly #observer: StoreObserver;
  #reachedRevision = EMPTY_REVISION;

  constructor(program: SimClient, observer: StoreObserver) {
    this.program = program;
    this.#kv = program.connect().then((client) => client.kv);
    this.#observer = observer;
  }

  /** Whether the watch has reported every committed change. */
  get hasCaughtUp(): boolean {
    return this.#reachedRevision >= this.#observer.log().store.revision;
  }

  /** Runs `action`, and throws its error unless a fault or an abort explains it. */
  async call<T>(action: (kv: KvClient) => Promise<T>): Promise<T | Outage> {
    try {
      return await action(await this.#kv);
    } catch (error) {
      if (!isRaftError(error)) throw error;
      const isUnknown = error.code === "OUTCOME_UNKNOWN";
      const isRefused = error.isRetryable || ["AMBIGUOUS_CLUSTER", "ABORTED"].includes(error.code);
      if (!isUnknown && !isRefused) throw error;
      const outage = isUnknown ? "unknown outcome" : "refused call";
      this.#observer.count(`native ${outage}`);
      return outage;
    }
  }

  /** Sends a request as a list if it is one, and otherwise as a transaction. */
  send(
    { conditions, steps }: KvRequest,
    limits: WriteLimits,
  ): Promise<Omit<KvResponse, "returnNs"> | Outage> {
    return this.call(async (kv) => {
      if (conditions.length === 0 && steps.length === 1 && steps[0]!.type === "get") {
        const { revision, entries } = await kv.list({ prefix: steps[0]!.key }, limits);
        return { revision, results: [entries.map(toVersion)] };
      }
      const transaction = toTransaction({ conditions, steps }, null);
      const { revision, results } = await kv.transaction(transaction, limits);
      this.#observer.count("native transaction");
      return { revision, results: results.map(({ entries }) => entries.map(toVersion)) };
    });
  }

  /** Renews a lease, and returns its TTL in seconds, or 0 if it does not exist. */
  async renew(id: bigint): Promise<{ readonly ttl: number } | Outage> {
    try {
      return await this.call(async (kv) => ({ ttl: (await kv.renewLease(`${id}`)).ttlMs / 1_000 }));
    } catch (error) {
      if (!isRaftError(error, "LEASE_NOT_FOUND")) throw error;
      return { ttl: 0 };
    }
  }

  /** Watches until a compaction ends the watch. No fault may end it once it has started. */
  async watch(kv: KvClient): Promise<void> {
    let hasStarted = false;
    const options = { from: this.#reachedRevision + 1, onStart: () => (hasStarted = true) };
    try {
      for await (const event of kv.watch({ prefix: "/" }, options)) this.#record(event);
    } catch (error) {
      if (!hasStarted) throw error;
      const afterRevision = isRaftError(error, "COMPACTED") ? error.details.oldestRevision - 1 : 0;
      const { compactRevision } = this.#observer.log().store;
      if (afterRevision <= this.#reachedRevision || afterRevision >= compactRevision)
        throw new Error(`a native watch ended without a reason: ${String(error)}`, {
          cause: error,
        });
      this.#reachedRevision = afterRevision;
      this.records.push({ prefix: "/", afterRevision, messages: [] });
    }
  }

  #record(event: KvEvent): void {
    const { revision } = event;
    const { messages } = this.records.at(-1)!;
    const earlier = messages.at(-1)?.revision === revision ? messages.pop()!.events : [];
    const events = [...earlier, toVersion(event)];
    messages.push({ returnNs: this.#observer.nowNs(), revision, events });
    this.#reachedRevision = revision;
    this.#observer.count("native watch event");
  }
}
