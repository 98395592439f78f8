/** Runs clients of the key-value store, and records what they see for kv-history.ts. */
import type { Random } from "../../src/base/random.ts";
import { between, pick } from "../../src/teaching/simulator/random-streams.ts";
import { sleep, until } from "../support/e2e/wait.ts";
import { type CampaignClient, LeaseMissing, NotApplied, Outage } from "./kv-client.ts";
import type { EtcdCampaignClient } from "./kv-etcd-client.ts";
import {
  EMPTY_REVISION,
  type KvHistory,
  type KvOperation,
  type KvRequest,
  type KvResponse,
  type LeaseRecord,
  type WatchMessage,
} from "./kv-history.ts";
import { KEYS, KvRequests, READ_ALL } from "./kv-requests.ts";
import { nowNs } from "./recorder.ts";
import { RECOVERY_TIMEOUT_MS } from "./round.ts";

/** The prefixes that are watched by each client: all keys, and one key. */
const WATCHED_PREFIXES = ["/", "/key/a"];
const CALLERS_PER_CLIENT = 3;
const LEASE_HOLDERS = 4;
/** The shortest TTL that the server grants. */
const LEASE_TTL_SECONDS = 2;
const MAX_RENEWALS = 4;
const MAX_RENEWAL_INTERVAL_MS = 1_500;
/** A timeout that often expires during a fault. */
const SHORT_TIMEOUT_MS = 100;
const TIMEOUTS_MS = [SHORT_TIMEOUT_MS, 500, 3_000];
const MAX_DELAY_MS = 30;
const RETRY_DELAY_MS = 100;

/** Concurrent callers, watchers and lease holders, which run until `stop` is called. */
export class KvWorkload {
  readonly #etcdClients: readonly EtcdCampaignClient[];
  /** The etcd clients, followed by the native clients. */
  readonly #clients: readonly CampaignClient[];
  readonly #random: Random;
  readonly #operations: KvOperation[] = [];
  readonly #watches: { readonly prefix: string; readonly messages: WatchMessage[] }[] = [];
  readonly #leases: LeaseRecord[] = [];
  readonly #callers: Loops;
  readonly #watchers: Loops;
  readonly #requests: KvRequests;

  /** Starts the clients, which all use the same keys and leases. The store must be empty. */
  constructor(
    etcdClients: readonly EtcdCampaignClient[],
    nativeClients: readonly CampaignClient[],
    random: Random,
  ) {
    const clients = [...etcdClients, ...nativeClients];
    this.#etcdClients = etcdClients;
    this.#clients = clients;
    this.#random = random;
    this.#requests = new KvRequests(random);
    const callerOf = (client: CampaignClient) => async () => {
      await this.#call(client, this.#requests.next());
      await sleep(random() * MAX_DELAY_MS);
    };
    // Keep reading from a server that is cut off, while its other callers wait for their writes.
    const readerOf = (client: CampaignClient) => async () => {
      await this.#call(client, READ_ALL, SHORT_TIMEOUT_MS);
      await sleep(random() * MAX_DELAY_MS);
    };
    this.#callers = new Loops([
      ...clients.map(readerOf),
      ...clients.flatMap((client) => Array<Step>(CALLERS_PER_CLIENT).fill(callerOf(client))),
      ...Array<Step>(LEASE_HOLDERS).fill((signal) => this.#holdLease(signal)),
    ]);
    this.#watchers = new Loops(
      clients.flatMap((client) =>
        WATCHED_PREFIXES.map((prefix): Step => {
          const messages: WatchMessage[] = [];
          this.#watches.push({ prefix, messages });
          // A native watch resumes by itself. An etcd watch also resumes through other servers,
          // which may be behind the previous one.
          const isNative = nativeClients.includes(client);
          return (signal) =>
            watch(
              isNative || random() < 0.5 ? client : pick(random, etcdClients),
              prefix,
              messages,
              signal,
            );
        }),
      ),
    );
  }

  /** Waits until every client has completed a new put. */
  async waitForProgress(): Promise<void> {
    await Promise.all(
      this.#clients.map((client, i) => {
        const put = () =>
          this.#call(
            client,
            { conditions: [], steps: [this.#requests.put(KEYS[0]!)] },
            RECOVERY_TIMEOUT_MS,
          );
        return until(
          `client ${i + 1} completes a put`,
          () => put().catch(ignoreOutage),
          RECOVERY_TIMEOUT_MS,
        );
      }),
    );
  }

  /**
   * Stops the callers, waits until all leases have expired and all watches have caught up, and
   * returns the history. All servers must be running or about to start.
   *
   * @throws If one of these waits times out, or a client has received an unexpected error.
   */
  async finish(): Promise<KvHistory> {
    await this.#callers.stop();
    for (const client of this.#etcdClients) {
      const isExpired = async () =>
        (await client.countLeases()) === 0 &&
        (await this.#call(client, READ_ALL)).results[0]!.every(({ key }) => KEYS.includes(key));
      await until(
        "abandoned leases expire",
        () => isExpired().catch(ignoreOutage),
        RECOVERY_TIMEOUT_MS,
      );
    }
    const client = this.#clients[0]!;
    // Change a key that every watch selects, because native watches have no progress notifications.
    const put = { conditions: [], steps: [this.#requests.put(KEYS[0]!)] };
    const { revision } = await this.#call(client, put, RECOVERY_TIMEOUT_MS);
    const isCaughtUp = () => this.#watches.every(({ messages }) => reachedBy(messages) >= revision);
    await until(`every watch reaches revision ${revision}`, isCaughtUp, RECOVERY_TIMEOUT_MS);
    await this.#watchers.stop();
    // An operation without a response may have taken effect in the meantime.
    const last = await this.#call(client, READ_ALL, RECOVERY_TIMEOUT_MS);
    const messages: WatchMessage[] = [];
    const reader = new Loops([(signal) => watch(client, "/", messages, signal)]);
    const isRead = () => reachedBy(messages) >= last.revision;
    try {
      await until("a new watch returns all changes", isRead);
    } finally {
      await reader.stop();
    }
    const changes = messages.flatMap(({ events }) => events);
    return { operations: this.#operations, watches: this.#watches, leases: this.#leases, changes };
  }

  /** Stops all clients, and throws the first unexpected error that one of them has received. */
  async stop(): Promise<void> {
    await Promise.all([this.#callers.stop(), this.#watchers.stop()]);
  }

  /** Sends a request, and records it whether or not it gets a response. */
  async #call(
    client: CampaignClient,
    request: KvRequest,
    timeoutMs = pick(this.#random, TIMEOUTS_MS),
    lease: string | null = null,
  ): Promise<KvResponse> {
    const callNs = nowNs();
    try {
      const response = { ...(await client.send(request, timeoutMs, lease)), returnNs: nowNs() };
      this.#requests.handleResponse(request, response);
      this.#operations.push({ ...request, callNs, response });
      return response;
    } catch (error) {
      // Omit a request that must have no effect, so that nothing explains a change that it makes.
      if (!(error instanceof NotApplied))
        this.#operations.push({ ...request, callNs, response: null });
      throw error;
    }
  }

  /** Attaches a key to a new lease, renews the lease through random clients, and abandons it. */
  async #holdLease(signal: AbortSignal): Promise<void> {
    const random = this.#random;
    const anyClient = () => pick(random, this.#clients);
    const endOfTtl = () => nowNs() + LEASE_TTL_SECONDS * 1e9;
    const validUntilNs = endOfTtl();
    const id = await anyClient().grant(LEASE_TTL_SECONDS, pick(random, TIMEOUTS_MS));
    const lease = { key: `/lease/${id}`, validUntilNs, missingNs: null as number | null };
    this.#leases.push(lease);
    try {
      await this.#call(
        anyClient(),
        { conditions: [], steps: [this.#requests.put(lease.key)] },
        undefined,
        id,
      );
    } catch (error) {
      if (!(error instanceof LeaseMissing)) throw error;
      lease.missingNs = nowNs();
    }
    for (let left = between(random, 0, MAX_RENEWALS); left > 0; left--) {
      await sleep(random() * MAX_RENEWAL_INTERVAL_MS);
      if (signal.aborted) return;
      const renewedUntilNs = endOfTtl();
      const exists = await anyClient().renew(id, pick(random, TIMEOUTS_MS)).catch(ignoreOutage);
      if (exists === false) lease.missingNs ??= nowNs();
      else if (exists === true) lease.validUntilNs = renewedUntilNs;
    }
  }
}

type Step = (signal: AbortSignal) => Promise<void>;

/** Repeats each step concurrently. After an outage, a step runs again with a delay. */
class Loops {
  readonly #stopped = new AbortController();
  readonly #ended: Promise<PromiseSettledResult<void>[]>;

  constructor(steps: readonly Step[]) {
    const { signal } = this.#stopped;
    const retryLater = (error: unknown) => (ignoreOutage(error), sleep(RETRY_DELAY_MS));
    this.#ended = Promise.allSettled(
      steps.map(async (step) => {
        while (!signal.aborted) await step(signal).catch(retryLater);
      }),
    );
  }

  /** Waits for the running steps, and throws the error that has ended a loop, if there is one. */
  async stop(): Promise<void> {
    this.#stopped.abort();
    for (const outcome of await this.#ended)
      if (outcome.status === "rejected") throw outcome.reason;
  }
}

/** Returns null if a fault explains the error, and throws the error otherwise. */
function ignoreOutage(error: unknown): null {
  if (error instanceof Outage) return null;
  throw error;
}

/** Continues a watch after its last message, until the stream fails or `signal` is aborted. */
function watch(
  client: CampaignClient,
  prefix: string,
  messages: WatchMessage[],
  signal: AbortSignal,
): Promise<void> {
  return client.watch(
    prefix,
    reachedBy(messages) + 1,
    (message) => messages.push({ ...message, returnNs: nowNs() }),
    signal,
  );
}

function reachedBy(messages: readonly WatchMessage[]): number {
  return messages.at(-1)?.revision ?? EMPTY_REVISION;
}
