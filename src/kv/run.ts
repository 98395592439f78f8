/**
 * Defines the store service, which keeps a server running for its node and for the etcd port.
 *
 *     the node -------------------+
 *                                 v
 *     EtcdPort ----> ApiGate --> EtcdServer --> replica --> RaftClient
 *     (optional)     (one)       (replaced if the replica   (replaced after a
 *                                stops)                     restore or recovery)
 */

import type { LogIndex } from "../base/types.ts";
import {
  isClusterReplaced,
  isRaftError,
  type RaftClient,
  RaftError,
  type RaftErrorCode,
  type ReplicateOptions,
} from "../index.ts";
import { type Clock, sleep } from "../os/clock.ts";
import { memoryLimitBytes } from "../os/memory.ts";
import { EtcdError, etcdError, GRPC_STATUS } from "../protocol/kv/errors.ts";
import { RESERVED_NAME } from "../protocol/state-machines.ts";
import type { Service, ServiceStatus } from "../service/service.ts";
import { ApiGate } from "./etcd/gate.ts";
import { EtcdPort, type PortEvent, type PortOptions } from "./etcd/port.ts";
import { RequestMeter } from "./request-meter.ts";
import type { ServerIdentity } from "./etcd/server/membership.ts";
import { EtcdServer } from "./etcd/server/server.ts";

/** The time after which a starting server reports that the cluster does not respond. */
const PROBE_TIMEOUT_MS = 2_000;
/** The delay before the next start. It doubles after each failure that a retry may not resolve. */
const MIN_RETRY_DELAY_MS = 100;
const MAX_RETRY_DELAY_MS = 5_000;
/** The interval at which the service checks whether a deleted store has been created again. */
const CREATION_CHECK_INTERVAL_MS = 500;

/** A command or a snapshot at which a replica of the store has stopped. */
type UnusableEntry = Parameters<NonNullable<ReplicateOptions["onUnusableEntry"]>>[0];

/** The codes with which a replica reports an {@link UnusableEntry}. */
const UNUSABLE_ENTRY_CODES: ReadonlySet<RaftErrorCode> = new Set([
  "APPLY_FAILED",
  "SNAPSHOT_FAILED",
  "STATE_MACHINE_INCOMPLETE",
]);

const DELETED_PROBLEM =
  "the key-value store was deleted\nTo create a new, empty store, write a key with 'raft kv put'.";

/** What a {@link StoreService} reports while it runs. */
export type EtcdEvent =
  | PortEvent
  /** A replica has caught up. */
  | { readonly type: "serving" }
  /** The store was deleted. The service does not create it again. */
  | { readonly type: "deleted" }
  /**
   * A replica cannot start. Reported once for each cause, although the attempts continue. An
   * operator must act unless the cause is temporary.
   */
  | { readonly type: "waiting"; readonly error: RaftError; readonly isTemporary: boolean }
  /** The replica has stopped, and all connections were closed. A new replica follows. */
  | { readonly type: "replica stopped"; readonly error: RaftError }
  | { readonly type: "snapshot failed"; readonly error: RaftError };

/** The settings of a {@link StoreService}. */
export interface StoreServiceOptions {
  /** The port for etcd's clients, or null for none. Only a service with one creates the store. */
  readonly port: Pick<PortOptions, "endpoint" | "tls" | "sharing"> | null;
  /** The entry of this server in the member list. */
  readonly identity: Omit<ServerIdentity, "clientUrls">;
  /** Opens a client. `isReplacement` is true if the previous client's cluster has been replaced. */
  readonly connect: (isReplacement: boolean) => Promise<RaftClient>;
  /** Returns the cluster ID of the node that relays queries, or null if it has none yet. */
  readonly clusterIdOfNode: () => Promise<string | null>;
  readonly clock: Clock;
  /**
   * Receives the service's events, such as a failure to open its port. The service's status already
   * reflects the event.
   */
  readonly onEvent: (event: EtcdEvent) => void;
  /** Called for each command that the replica applies, and for each read. */
  readonly onProgress: () => void;
}

/**
 * Serves the key-value store until it is closed. It runs an `EtcdServer`, and starts a new one
 * whenever that server's replica of the store stops.
 */
export class StoreService implements Service {
  readonly #options: StoreServiceOptions;
  readonly #gate: ApiGate;
  readonly #meter: RequestMeter;
  readonly #port: EtcdPort | null;
  readonly #closing = new AbortController();
  #serving: Promise<void> = Promise.resolve();
  #client: RaftClient | null = null;
  /** The first result of `clusterIdOfNode` that is not null. A running node keeps its ID. */
  #nodeClusterId: string | null = null;
  #server: EtcdServer | null = null;
  /** The reason why there is no server. */
  #absence: Pick<ServiceStatus, "state" | "problem"> = { state: "starting", problem: null };
  /** The entry at which the last replica stopped or failed to start, or null. */
  #unusableEntry: UnusableEntry | null = null;
  /** The code of the last failed start that was reported since a server last ran. */
  #reportedCode: string | null = null;

  private constructor(options: StoreServiceOptions) {
    this.#options = options;
    this.#gate = new ApiGate(options.clock);
    this.#meter = new RequestMeter(options.clock);
    const { port, clock, onEvent } = options;
    // End the waiting Lock calls before their connections close. They would otherwise count as
    // canceled by their clients, and lose their positions in the queue.
    const beforeClose = (): void => this.#server?.concurrency.interrupt(etcdError("stopped"));
    this.#port =
      port &&
      new EtcdPort({
        ...port,
        api: this.#gate.api,
        meter: this.#meter,
        clock,
        beforeClose,
        onEvent,
      });
  }

  /**
   * Opens the port, even if the cluster is not available yet, and loads the store in the
   * background.
   */
  static async start(options: StoreServiceOptions): Promise<StoreService> {
    const service = new StoreService(options);
    await service.#port?.open();
    service.#serving = service.#serveClusters();
    return service;
  }

  /** Resolves after `close`. */
  get ended(): Promise<void> {
    return this.#serving;
  }

  status(): ServiceStatus {
    const server = this.#server;
    const common = {
      store: server && { ...server.usage(), memoryLimitBytes: memoryLimitBytes() },
      address: this.#port?.address ?? null,
      requests: this.#meter.stats(),
      stoppedAt: this.#unusableEntry,
    };
    const problem = this.#port?.problem ?? null;
    if (problem !== null) return { ...common, state: "down", problem };
    if (server === null) return { ...common, ...this.#absence };
    return { ...common, state: server.hasLeader ? "serving" : "waiting", problem: null };
  }

  async call(body: Uint8Array, readIndex: LogIndex | null = null): Promise<Uint8Array | null> {
    this.#nodeClusterId ??= await this.#options.clusterIdOfNode();
    // The node's clients must not get the keys of another cluster. This service may have moved to a
    // successor, or may have found a cluster of the same name before its node joined one.
    if (this.#server === null || this.#client?.clusterId !== this.#nodeClusterId) return null;
    return this.#server.handleNative(body, readIndex).catch((error: unknown) => {
      this.#options.onEvent({ type: "internal error", error });
      return null;
    });
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.allSettled([this.#serving]);
    // The port waits for the pending calls, so the server must run until it has closed.
    await this.#port?.close();
    await this.#server?.close();
    await this.#client?.close();
  }

  /**
   * Serves the cluster's store. If a restore or recovery replaces the cluster, connects to the new
   * cluster and serves its store.
   */
  async #serveClusters(): Promise<void> {
    const { connect, clock } = this.#options;
    for (let isReplacement = false; ; isReplacement = true) {
      this.#client = await connect(isReplacement);
      if ((await this.#serve(this.#client)) === "ended") return;
      await this.#client.close();
      await sleep(clock, MIN_RETRY_DELAY_MS, this.#closing.signal);
    }
  }

  /**
   * Keeps an `EtcdServer` running for the cluster of `client`.
   *
   * @returns "replaced" if a restored or recovered cluster has taken over, or "ended" if the
   *   service should stop. In the second case, the last server may still be running.
   */
  async #serve(client: RaftClient): Promise<"ended" | "replaced"> {
    const { clock, port } = this.#options;
    const { signal } = this.#closing;
    let mustExist = port === null;
    let delayMs = MIN_RETRY_DELAY_MS;
    while (!signal.aborted) {
      try {
        const rows = await this.#orAbort(client.stateMachines({ timeoutMs: PROBE_TIMEOUT_MS }));
        const exists = rows.some(({ name }) => name === RESERVED_NAME);
        // A replica that a trim has overtaken may have missed the deletion of its state machine.
        if (mustExist && !exists) {
          this.#handleDeletion();
          await sleep(clock, CREATION_CHECK_INTERVAL_MS, signal);
          continue;
        }
        mustExist = exists;
        const server = await this.#start(client, mustExist);
        mustExist = true;
        delayMs = MIN_RETRY_DELAY_MS;
        await this.#orAbort(server.stopped);
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof RaftError)) throw error;
        await this.#handleFailure(error);
        if (isClusterReplaced(error)) return "replaced";
        await sleep(clock, delayMs, signal);
        if (!error.isRetryable) delayMs = Math.min(2 * delayMs, MAX_RETRY_DELAY_MS);
      }
    }
    return "ended";
  }

  async #start(client: RaftClient, mustExist: boolean): Promise<EtcdServer> {
    const { clock, identity, onEvent, onProgress } = this.#options;
    // A lasting problem stays in the status until an attempt succeeds.
    if (this.#absence.state !== "down") this.#absence = { state: "loading", problem: null };
    const server = await EtcdServer.start({
      client,
      clock,
      mustExist,
      signal: this.#closing.signal,
      identity: {
        ...identity,
        clientUrls: () => this.#port?.clientUrls() ?? [],
      },
      onProgress,
      meter: this.#meter,
      onSnapshotError: (error) => onEvent({ type: "snapshot failed", error }),
      onUnusableEntry: (entry) => (this.#unusableEntry = entry),
    });
    this.#unusableEntry = null;
    this.#server = server;
    this.#absence = { state: "loading", problem: null };
    this.#reportedCode = null;
    this.#gate.open(server);
    onEvent({ type: "serving" });
    return server;
  }

  async #handleFailure(cause: RaftError): Promise<void> {
    if (!UNUSABLE_ENTRY_CODES.has(cause.code)) this.#unusableEntry = null;
    const entry = this.#unusableEntry;
    const error = entry === null ? cause : unusableEntryError(entry, cause);
    const server = this.#server;
    this.#server = null;
    this.#gate.shut();
    // Make clients connect again, because their watches and revisions belong to the old replica.
    if (server !== null) this.#port?.closeConnections();
    if (isDeletion(error)) this.#handleDeletion();
    else if (server === null || entry !== null) this.#handleFailedStart(error);
    else this.#options.onEvent({ type: "replica stopped", error });
    await server?.close();
  }

  #handleFailedStart(error: RaftError): void {
    // In a cluster without a key, a node's service gets its permission when the node is added.
    const isDenied = error.code === "PERMISSION_DENIED";
    const isTemporary = error.isRetryable || isClusterReplaced(error) || isDenied;
    if (isTemporary) this.#absence = { state: "waiting", problem: isDenied ? error.summary : null };
    else this.#refuse(error.message);
    if (this.#reportedCode !== error.code)
      this.#options.onEvent({ type: "waiting", error, isTemporary });
    this.#reportedCode = error.code;
  }

  #handleDeletion(): void {
    const { port, onEvent } = this.#options;
    this.#unusableEntry = null;
    // A service without a port has no clients left, and its node is about to stop it.
    if (port === null) return;
    const isNew = this.#absence.problem !== DELETED_PROBLEM;
    this.#refuse(DELETED_PROBLEM);
    if (isNew) onEvent({ type: "deleted" });
  }

  /** Reports a problem that lasts until an operator acts. Clients get its first line. */
  #refuse(problem: string): void {
    this.#absence = { state: "down", problem };
    this.#gate.shut(new EtcdError(GRPC_STATUS.unavailable, `raft: ${problem.split("\n", 1)[0]}`));
  }

  /** Settles like `promise`, but rejects as soon as the service closes. */
  #orAbort<T>(promise: Promise<T>): Promise<T> {
    const { signal } = this.#closing;
    return new Promise((resolve, reject) => {
      const abort = (): void => reject(signal.reason as Error);
      signal.addEventListener("abort", abort);
      if (signal.aborted) abort();
      void promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
    });
  }
}

/** Replaces the library's message, whose advice is for the author of a state machine. */
function unusableEntryError({ kind, index, reason }: UnusableEntry, cause: RaftError): RaftError {
  const action = kind === "command" ? "apply the command" : "load the snapshot";
  const summary = `the key-value store cannot ${action} at index ${index}: ${reason}`;
  const options = { advice: "'raft status' shows how to recover.", cause };
  if (kind === "snapshot") return new RaftError("SNAPSHOT_FAILED", summary, options);
  return new RaftError("APPLY_FAILED", summary, { ...options, details: { index, command: null } });
}

function isDeletion(error: RaftError): boolean {
  return (
    isRaftError(error, "STATE_MACHINE_DELETED") || isRaftError(error, "STATE_MACHINE_NOT_FOUND")
  );
}
