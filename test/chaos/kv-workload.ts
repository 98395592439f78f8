/** Runs clients of the key-value store, and records what they see for kv-history.ts. */
import type * as rpc from "etcd3";
import type { Random } from "../../src/base/random.ts";
import { between, pick } from "../../src/sim/random-streams.ts";
import { sleep, until } from "../support/e2e/wait.ts";
import {
  DEADLINE_EXCEEDED,
  type GrpcClient,
  GrpcError,
  UNAVAILABLE,
} from "../support/etcd/grpc-client.ts";
import {
  EMPTY_REVISION,
  type KeyVersion,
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

/** The prefixes that are watched through each server: all keys, and one key. */
const WATCHED_PREFIXES = ["/", "/key/a"];
const CALLERS_PER_SERVER = 4;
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
const PROGRESS_REQUEST_INTERVAL_MS = 100;
/** The gRPC status code with which a server rejects a lease that has expired. */
const NOT_FOUND = 5;

/** Concurrent callers, watchers and lease holders, which run until `stop` is called. */
export class KvWorkload {
  readonly #servers: readonly GrpcClient[];
  readonly #random: Random;
  readonly #isSerializable: boolean;
  readonly #operations: KvOperation[] = [];
  readonly #watches: { readonly prefix: string; readonly messages: WatchMessage[] }[] = [];
  readonly #leases: LeaseRecord[] = [];
  readonly #callers: Loops;
  readonly #watchers: Loops;
  readonly #requests: KvRequests;

  /**
   * Starts the clients. The store must be empty.
   *
   * @param isSerializable - True to allow stale gets, which makes the history invalid under faults.
   */
  constructor(servers: readonly GrpcClient[], random: Random, isSerializable = false) {
    this.#servers = servers;
    this.#random = random;
    this.#requests = new KvRequests(random);
    this.#isSerializable = isSerializable;
    const callerOf = (server: GrpcClient) => async () => {
      await this.#call(server, this.#requests.next());
      await sleep(random() * MAX_DELAY_MS);
    };
    // Keep reading from a server that is cut off, while its other callers wait for their writes.
    const readerOf = (server: GrpcClient) => async () => {
      await this.#call(server, READ_ALL, SHORT_TIMEOUT_MS);
      await sleep(random() * MAX_DELAY_MS);
    };
    this.#callers = new Loops([
      ...servers.map(readerOf),
      ...servers.flatMap((server) => Array<Step>(CALLERS_PER_SERVER).fill(callerOf(server))),
      ...Array<Step>(LEASE_HOLDERS).fill((signal) => this.#holdLease(signal)),
    ]);
    this.#watchers = new Loops(
      servers.flatMap((server) =>
        WATCHED_PREFIXES.map((prefix): Step => {
          const messages: WatchMessage[] = [];
          this.#watches.push({ prefix, messages });
          // Also resume through other servers, which may be behind the previous one.
          return (signal) =>
            watch(random() < 0.5 ? server : pick(random, servers), prefix, messages, signal);
        }),
      ),
    );
  }

  /** Waits until every server has acknowledged a new put. */
  async waitForProgress(): Promise<void> {
    await Promise.all(
      this.#servers.map((server, i) => {
        const put = () =>
          this.#call(
            server,
            { conditions: [], steps: [this.#requests.put(KEYS[0]!)] },
            RECOVERY_TIMEOUT_MS,
          );
        return until(
          `server ${i + 1} acknowledges a put`,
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
    for (const server of this.#servers) {
      const isExpired = async () =>
        (await server.call("Lease/LeaseLeases", {})).leases.length === 0 &&
        (await this.#call(server, READ_ALL)).results[0]!.every(({ key }) => KEYS.includes(key));
      await until(
        "abandoned leases expire",
        () => isExpired().catch(ignoreOutage),
        RECOVERY_TIMEOUT_MS,
      );
    }
    const server = this.#servers[0]!;
    const { revision } = await this.#call(server, READ_ALL, RECOVERY_TIMEOUT_MS);
    const isCaughtUp = () => this.#watches.every(({ messages }) => reachedBy(messages) >= revision);
    await until(`every watch reaches revision ${revision}`, isCaughtUp, RECOVERY_TIMEOUT_MS);
    await this.#watchers.stop();
    // An operation without a response may have taken effect in the meantime.
    const last = await this.#call(server, READ_ALL, RECOVERY_TIMEOUT_MS);
    const messages: WatchMessage[] = [];
    const reader = new Loops([(signal) => watch(server, "/", messages, signal)]);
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
    server: GrpcClient,
    request: KvRequest,
    timeoutMs = pick(this.#random, TIMEOUTS_MS),
    lease = "0",
  ): Promise<KvResponse> {
    const callNs = nowNs();
    let response: KvResponse | null = null;
    try {
      const serializable = this.#isSerializable;
      response = await send(server, request, { timeoutMs, lease, serializable });
      this.#requests.handleResponse(request, response);
      return response;
    } finally {
      this.#operations.push({ ...request, callNs, response });
    }
  }

  /** Attaches a key to a new lease, renews the lease through random servers, and abandons it. */
  async #holdLease(signal: AbortSignal): Promise<void> {
    const random = this.#random;
    const anyServer = () => pick(random, this.#servers);
    const endOfTtl = () => nowNs() + LEASE_TTL_SECONDS * 1e9;
    const validUntilNs = endOfTtl();
    const { ID } = await anyServer().call(
      "Lease/LeaseGrant",
      { TTL: LEASE_TTL_SECONDS },
      pick(random, TIMEOUTS_MS),
    );
    const lease = { key: `/lease/${ID}`, validUntilNs, missingNs: null as number | null };
    this.#leases.push(lease);
    try {
      await this.#call(
        anyServer(),
        { conditions: [], steps: [this.#requests.put(lease.key)] },
        undefined,
        ID,
      );
    } catch (error) {
      if (!(error instanceof GrpcError) || error.code !== NOT_FOUND) throw error;
      lease.missingNs = nowNs();
    }
    for (let left = between(random, 0, MAX_RENEWALS); left > 0; left--) {
      await sleep(random() * MAX_RENEWAL_INTERVAL_MS);
      if (signal.aborted) return;
      const renewedUntilNs = endOfTtl();
      const stream = anyServer().stream("Lease/LeaseKeepAlive");
      stream.send({ ID });
      const response = await stream.next(pick(random, TIMEOUTS_MS)).catch(ignoreOutage);
      stream.cancel();
      if (response?.TTL === "0") lease.missingNs ??= nowNs();
      else if (response !== null) lease.validUntilNs = renewedUntilNs;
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
  if (error instanceof GrpcError && [UNAVAILABLE, DEADLINE_EXCEEDED].includes(error.code))
    return null;
  throw error;
}

/** Continues a watch after its last message, until the stream fails or `signal` is aborted. */
async function watch(
  server: GrpcClient,
  prefix: string,
  messages: WatchMessage[],
  signal: AbortSignal,
): Promise<void> {
  const stream = server.stream("Watch/Watch");
  stream.send({ create_request: { ...rangeOf(prefix), start_revision: reachedBy(messages) + 1 } });
  const timer = setInterval(
    () => (signal.aborted ? stream.cancel() : stream.send({ progress_request: {} })),
    PROGRESS_REQUEST_INTERVAL_MS,
  );
  try {
    for (let response; (response = await stream.next(Infinity)) !== null;) {
      if (response.canceled) throw new Error(`a watch was canceled: ${JSON.stringify(response)}`);
      if (response.created) continue;
      const events = response.events.map(({ kv }) => toVersion(kv));
      const revision = events.at(-1)?.modRevision ?? Number(response.header.revision);
      messages.push({ returnNs: nowNs(), revision, events });
    }
  } finally {
    clearInterval(timer);
    stream.cancel();
  }
}

function reachedBy(messages: readonly WatchMessage[]): number {
  return messages.at(-1)?.revision ?? EMPTY_REVISION;
}

/** Sends a request as a Range, Put or DeleteRange if it is one, and otherwise as a Txn. */
async function send(
  server: GrpcClient,
  { conditions, steps }: KvRequest,
  { timeoutMs, lease, serializable }: { timeoutMs: number; lease: string; serializable: boolean },
): Promise<KvResponse> {
  const success = steps.map((step): rpc.IRequestOp => {
    if (step.type === "get") return { request_range: { ...rangeOf(step.key), serializable } };
    const write = { key: Buffer.from(step.key), prev_kv: true };
    if (step.type !== "put") return { request_delete_range: write };
    return { request_put: { ...write, value: Buffer.from(step.value), lease } };
  });
  const compare = conditions.map(({ key, modRevision }): rpc.ICompare => ({
    key: Buffer.from(key),
    target: "Mod",
    mod_revision: modRevision,
  }));
  const only = compare.length === 0 && success.length === 1 ? success[0]! : {};
  const response = await (only.request_range
    ? server.call("KV/Range", only.request_range, timeoutMs)
    : only.request_put
      ? server.call("KV/Put", only.request_put, timeoutMs)
      : only.request_delete_range
        ? server.call("KV/DeleteRange", only.request_delete_range, timeoutMs)
        : server.call("KV/Txn", { compare, success }, timeoutMs));
  const parts =
    "responses" in response
      ? response.responses.map(
          (op) => op.response_range ?? op.response_put ?? op.response_delete_range,
        )
      : [response];
  const revision = Number(response.header.revision);
  return { returnNs: nowNs(), revision, results: parts.map(versionsIn) };
}

function versionsIn(
  response: rpc.IRangeResponse | rpc.IPutResponse | rpc.IDeleteRangeResponse,
): readonly KeyVersion[] {
  if ("kvs" in response) return response.kvs.map(toVersion);
  if ("prev_kvs" in response) return response.prev_kvs.map(toVersion);
  return response.prev_kv ? [toVersion(response.prev_kv)] : [];
}

function toVersion(kv: rpc.IKeyValue): KeyVersion {
  return {
    key: kv.key.toString(),
    value: kv.value.toString(),
    createRevision: Number(kv.create_revision),
    modRevision: Number(kv.mod_revision),
    version: Number(kv.version),
  };
}

/** Returns the range of the ASCII keys that start with `prefix`. */
function rangeOf(prefix: string): { key: Buffer; range_end: Buffer } {
  return { key: Buffer.from(prefix), range_end: Buffer.from(`${prefix}\x7f`) };
}
