/**
 * Joins the transports and the server, and keeps a server running behind one open port.
 *
 *     listenEtcd --> ApiGate --> EtcdServer --> replica --> RaftClient
 *     (one)          (one)       (replaced if the replica   (replaced after a
 *                                stops)                     restore or recovery)
 */

import { isClusterReplaced, isRaftError, type RaftClient, RaftError } from "../index.ts";
import { type Clock, sleep } from "../os/clock.ts";
import { EtcdError, GRPC_STATUS } from "../protocol/kv/errors.ts";
import { ApiGate } from "./gate.ts";
import { EtcdServer } from "./server/server.ts";
import { STATE_MACHINE_NAME } from "./store/definition.ts";
import { type EtcdListener, listenEtcd } from "./transport/listener.ts";

/** The time after which a starting server reports that the cluster does not respond. */
const PROBE_TIMEOUT_MS = 2_000;
/** The delay before the next start. It doubles after each failure that a retry may not resolve. */
const MIN_RETRY_DELAY_MS = 100;
const MAX_RETRY_DELAY_MS = 5_000;

/** What {@link runEtcd} reports while it runs. */
export type EtcdEvent =
  /** The port is open. Calls wait until the server is "serving". */
  | { readonly type: "listening"; readonly port: number; readonly url: string }
  /** A replica has caught up. */
  | { readonly type: "serving"; readonly client: RaftClient }
  /**
   * A replica cannot start. Reported once for each cause, although the attempts continue. An
   * operator must act unless the cause is temporary.
   */
  | { readonly type: "waiting"; readonly error: RaftError; readonly isTemporary: boolean }
  /** The replica has stopped, and all connections were closed. A new replica follows. */
  | { readonly type: "replica stopped"; readonly error: RaftError }
  | { readonly type: "snapshot failed"; readonly error: RaftError }
  /** A call has failed because of a bug. */
  | { readonly type: "internal error"; readonly error: unknown };

/** The settings of {@link runEtcd}. */
export interface RunEtcdOptions {
  /** The TCP port, or 0 for any free port. */
  readonly port: number;
  /** Returns the body for `GET /raft`, given the current client if there is one yet. */
  readonly identify: (client: RaftClient | null) => object;
  /** The name of this server in the member list. */
  readonly name: string;
  /** True to create the state machine only when the first call arrives. */
  readonly isOnDemand: boolean;
  /** Opens a client. `isReplacement` is true if the previous client's cluster has been replaced. */
  readonly connect: (isReplacement: boolean) => Promise<RaftClient>;
  readonly clock: Clock;
  /** Stops the server. */
  readonly signal: AbortSignal;
  readonly onEvent: (event: EtcdEvent) => void;
}

/**
 * Serves etcd's API until `signal` is aborted or the state machine is deleted, and resolves with
 * the reason. The port opens immediately, even if the cluster is not available yet.
 *
 * @throws {ListenError} If the port is in use or not permitted.
 */
export async function runEtcd(options: RunEtcdOptions): Promise<"stopped" | "deleted"> {
  const { port, clock, signal, onEvent } = options;
  const gate = new ApiGate(clock);
  const onInternalError = (error: unknown): void => onEvent({ type: "internal error", error });
  let client: RaftClient | null = null;
  const identify = (): object => options.identify(client);
  const listener = await listenEtcd({ port, identify, api: gate.api, onInternalError });
  const runner = new ServerRunner(gate, listener, options);
  try {
    onEvent({ type: "listening", port: listener.port, url: runner.url });
    for (;;) {
      client = await options.connect(client !== null);
      const outcome = await runner.serve(client);
      if (outcome !== "replaced") return outcome;
      await client.close();
      await sleep(clock, MIN_RETRY_DELAY_MS, signal);
    }
  } finally {
    // The listener waits for the pending calls, so the server must run until it has closed.
    await listener.close();
    await runner.closeServer();
    await client?.close();
  }
}

/** Starts one server after another behind a gate. */
class ServerRunner {
  /** The URL at which local clients reach the port. */
  readonly url: string;
  readonly #gate: ApiGate;
  readonly #listener: EtcdListener;
  readonly #options: RunEtcdOptions;
  #server: EtcdServer | null = null;
  /** The code of the last failed start that was reported since a server last ran. */
  #reportedCode: string | null = null;

  constructor(gate: ApiGate, listener: EtcdListener, options: RunEtcdOptions) {
    this.url = `http://127.0.0.1:${listener.port}`;
    this.#gate = gate;
    this.#listener = listener;
    this.#options = options;
  }

  /** Runs servers for the cluster of `client`. After "stopped", the last one may still run. */
  async serve(client: RaftClient): Promise<"stopped" | "deleted" | "replaced"> {
    const { clock, signal, isOnDemand, onEvent } = this.#options;
    let hasExisted = false;
    let delayMs = MIN_RETRY_DELAY_MS;
    while (!signal.aborted) {
      try {
        const rows = await this.#orAbort(client.stateMachines({ timeoutMs: PROBE_TIMEOUT_MS }));
        const exists = rows.some(({ name }) => name === STATE_MACHINE_NAME);
        // A replica that a trim has overtaken may have missed the deletion of its state machine.
        if (hasExisted && !exists) return "deleted";
        if (isOnDemand && !exists) await this.#orAbort(this.#gate.demanded);
        hasExisted = exists;
        const server = await this.#start(client);
        hasExisted = true;
        delayMs = MIN_RETRY_DELAY_MS;
        onEvent({ type: "serving", client });
        await this.#orAbort(server.stopped);
      } catch (error) {
        if (signal.aborted) break;
        if (!(error instanceof RaftError)) throw error;
        if (isRaftError(error, "STATE_MACHINE_DELETED")) return "deleted";
        await this.#handleFailure(error);
        if (isClusterReplaced(error)) return "replaced";
        await sleep(clock, delayMs, signal);
        if (!error.isRetryable) delayMs = Math.min(2 * delayMs, MAX_RETRY_DELAY_MS);
      }
    }
    return "stopped";
  }

  /** Closes the current server, if there is one. */
  async closeServer(): Promise<void> {
    const server = this.#server;
    this.#server = null;
    await server?.close();
  }

  async #start(client: RaftClient): Promise<EtcdServer> {
    const { clock, name, signal, onEvent } = this.#options;
    const server = await EtcdServer.start({
      client,
      clock,
      name,
      signal,
      clientUrl: this.url,
      onSnapshotError: (error) => onEvent({ type: "snapshot failed", error }),
    });
    this.#server = server;
    this.#reportedCode = null;
    this.#gate.open(server);
    return server;
  }

  async #handleFailure(error: RaftError): Promise<void> {
    const { onEvent } = this.#options;
    if (this.#server !== null) {
      this.#gate.shut();
      // Make clients connect again, because their watches and revisions belong to the old replica.
      this.#listener.closeConnections();
      onEvent({ type: "replica stopped", error });
      return this.closeServer();
    }
    const isTemporary = error.isRetryable || isClusterReplaced(error);
    this.#gate.shut(
      isTemporary ? undefined : new EtcdError(GRPC_STATUS.unavailable, `raft: ${error.summary}`),
    );
    if (this.#reportedCode !== error.code) onEvent({ type: "waiting", error, isTemporary });
    this.#reportedCode = error.code;
  }

  /** Settles like `promise`, but rejects as soon as the signal is aborted. */
  #orAbort<T>(promise: Promise<T>): Promise<T> {
    const { signal } = this.#options;
    return new Promise((resolve, reject) => {
      const abort = (): void => reject(signal.reason as Error);
      signal.addEventListener("abort", abort);
      if (signal.aborted) abort();
      void promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
    });
  }
}
