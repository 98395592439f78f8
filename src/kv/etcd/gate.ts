/**
 * Defines `ApiGate`, which stands between the port and the server, because the port stays open
 * while servers come and go: before the cluster is bootstrapped, and after a replica has stopped.
 */

import type { Clock } from "../../base/os/clock.ts";
import { Pool } from "../../service/pool.ts";
import {
  type EtcdApi,
  type EtcdCall,
  IGNORING_HANDLER,
  type ResponseStream,
  type StreamHandler,
} from "./api.ts";
import { type EtcdError, etcdError } from "../../formats/kv/errors.ts";

/** The longest time for which a call waits for a server. */
export const MAX_GATE_WAIT_MS = 3_000;
/** The maximum number of calls that wait for a server. Further calls fail immediately. */
const MAX_WAITING_CALLS = 1_024;

/**
 * Forwards etcd API calls to the running `EtcdServer`, and holds them back while there is none, for
 * example while the store loads.
 *
 * A held call fails without any effect if no server starts in time. As in etcd, a stream that does
 * not require a leader waits indefinitely, unless the problem needs an operator.
 */
export class ApiGate {
  /** The methods for the transports. */
  readonly api: EtcdApi;
  readonly #clock: Clock;
  readonly #waiting = new Set<(server: EtcdApi) => void>();
  readonly #places = new Pool(MAX_WAITING_CALLS, "calls that wait for the store to load");
  #server: EtcdApi | null = null;
  /** The reason why no server can start before an operator acts, or null if there is none. */
  #lastingRefusal: EtcdError | null = null;
  /** The error of all calls while the node is not a member, or null while it is one. */
  #exclusion: EtcdError | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
    const forward = this.#forward.bind(this);
    this.api = {
      range: (request, call) => forward(call, (server) => server.range(request, call)),
      put: (request, call) => forward(call, (server) => server.put(request, call)),
      deleteRange: (request, call) => forward(call, (server) => server.deleteRange(request, call)),
      txn: (request, call) => forward(call, (server) => server.txn(request, call)),
      compact: (request, call) => forward(call, (server) => server.compact(request, call)),
      leaseGrant: (request, call) => forward(call, (server) => server.leaseGrant(request, call)),
      leaseRevoke: (request, call) => forward(call, (server) => server.leaseRevoke(request, call)),
      leaseTimeToLive: (request, call) =>
        forward(call, (server) => server.leaseTimeToLive(request, call)),
      leaseLeases: (request, call) => forward(call, (server) => server.leaseLeases(request, call)),
      memberList: (request, call) => forward(call, (server) => server.memberList(request, call)),
      status: (request, call) => forward(call, (server) => server.status(request, call)),
      hashKv: (request, call) => forward(call, (server) => server.hashKv(request, call)),
      alarm: (request, call) => forward(call, (server) => server.alarm(request, call)),
      snapshot: (request, call) => forward(call, (server) => server.snapshot(request, call)),
      defragment: (request, call) => forward(call, (server) => server.defragment(request, call)),
      rangeStream: (stream, call) =>
        this.#forwardStream(stream, call, (to) => to.rangeStream(stream, call), MAX_GATE_WAIT_MS),
      watch: (stream, call) => this.#forwardStream(stream, call, (to) => to.watch(stream, call)),
      leaseKeepAlive: (stream, call) =>
        this.#forwardStream(stream, call, (to) => to.leaseKeepAlive(stream, call)),
      concurrency: {
        lock: (request, call) => forward(call, (to) => to.concurrency.lock(request, call)),
        unlock: (request, call) => forward(call, (to) => to.concurrency.unlock(request, call)),
        campaign: (request, call) => forward(call, (to) => to.concurrency.campaign(request, call)),
        proclaim: (request, call) => forward(call, (to) => to.concurrency.proclaim(request, call)),
        resign: (request, call) => forward(call, (to) => to.concurrency.resign(request, call)),
        leader: (request, call) => forward(call, (to) => to.concurrency.leader(request, call)),
        async *observe(request, call) {
          yield* await forward(call, (to) =>
            Promise.resolve(to.concurrency.observe(request, call)),
          );
        },
      },
      metrics: () => this.#server?.metrics() ?? Promise.resolve(null),
      isOutOfSpace: () => this.#exclusion === null && this.#server?.isOutOfSpace() === true,
      divergence: () => this.#server?.divergence() ?? null,
      health: (options) =>
        this.#exclusion === null && this.#server !== null
          ? this.#server.health(options)
          : Promise.resolve(this.#refusal.message),
    };
  }

  /** Forwards the waiting calls and all later ones to `server`. */
  open(server: EtcdApi): void {
    this.#server = server;
    for (const proceed of this.#waiting) proceed(server);
  }

  /**
   * Makes calls wait, and fail if no server starts in time.
   *
   * @param lastingRefusal - The error of those calls, if the cause will not end by itself.
   */
  shut(lastingRefusal: EtcdError | null = null): void {
    this.#server = null;
    this.#lastingRefusal = lastingRefusal;
  }

  /**
   * Makes all later calls fail immediately with `error`, even if a server runs, because the data of
   * a non-member would stay out of date forever. Null ends that.
   */
  exclude(error: EtcdError | null): void {
    this.#exclusion = error;
  }

  get #refusal(): EtcdError {
    return this.#exclusion ?? this.#lastingRefusal ?? etcdError("noLeader");
  }

  #forward<T>(call: EtcdCall, invoke: (server: EtcdApi) => Promise<T>): Promise<T> {
    if (this.#exclusion !== null) return Promise.reject(this.#exclusion);
    if (this.#server !== null) return invoke(this.#server);
    return new Promise((resolve, reject) => {
      // Fail before the client gives up, so that it learns the reason and that nothing was changed.
      const waitMs = Math.min(MAX_GATE_WAIT_MS, (call.timeoutMs ?? Infinity) * 0.9);
      // A client that was disconnected in the meantime may have repeated its write elsewhere.
      const onOpen = (server: EtcdApi): void =>
        call.signal?.aborted ? reject(call.signal.reason as EtcdError) : resolve(invoke(server));
      this.#wait(call, waitMs, onOpen, reject);
    });
  }

  #forwardStream<Request>(
    stream: ResponseStream<never>,
    call: EtcdCall,
    invoke: (server: EtcdApi) => StreamHandler<Request>,
    waitMs: number | null = call.requiresLeader ? MAX_GATE_WAIT_MS : null,
  ): StreamHandler<Request> {
    if (this.#exclusion !== null) {
      stream.end(this.#exclusion);
      return IGNORING_HANDLER;
    }
    if (this.#server !== null) return invoke(this.#server);
    let handler: StreamHandler<Request> | null = null;
    const held: ((to: StreamHandler<Request>) => void)[] = [];
    const deliver = (event: (to: StreamHandler<Request>) => void): void =>
      void (handler === null ? held.push(event) : event(handler));
    stream.setPaused(true);
    const cancel = this.#wait(
      call,
      waitMs,
      (server) => {
        // Resume first, because the server may pause the stream again.
        stream.setPaused(false);
        const started = invoke(server);
        for (const event of held) event(started);
        held.length = 0;
        handler = started;
      },
      // etcd's Go client reports "no leader", but silently retries after any other refusal.
      (error) => stream.end(call.requiresLeader ? etcdError("noLeader") : error),
    );
    return {
      handleRequest: (request) => deliver((to) => to.handleRequest(request)),
      handleRequestsEnd: () => deliver((to) => to.handleRequestsEnd()),
      handleDrain: () => deliver((to) => to.handleDrain()),
      handleClose() {
        cancel();
        deliver((to) => to.handleClose());
      },
    };
  }

  /**
   * Waits for a server to start, and then calls `onOpen`. Calls `onFailure` if the wait fails.
   * Returns a function that cancels the wait.
   *
   * @param waitMs - The timeout, or null to wait until a problem occurs that needs an operator.
   */
  #wait(
    { user }: EtcdCall,
    waitMs: number | null,
    onOpen: (server: EtcdApi) => void,
    onFailure: (error: EtcdError) => void,
  ): () => void {
    if (!this.#places.hasRoom(user, 1)) return this.#clock.after(0, () => onFailure(this.#refusal));
    const cancel = (): void => {
      if (this.#waiting.delete(proceed)) this.#places.remove(user, 1);
      cancelTimer();
    };
    const proceed = (server: EtcdApi): void => {
      cancel();
      onOpen(server);
    };
    const handleTimeout = (): void => {
      if (waitMs === null && this.#lastingRefusal === null) {
        cancelTimer = this.#clock.after(MAX_GATE_WAIT_MS, handleTimeout);
        return;
      }
      cancel();
      onFailure(this.#refusal);
    };
    let cancelTimer = this.#clock.after(waitMs ?? MAX_GATE_WAIT_MS, handleTimeout);
    this.#waiting.add(proceed);
    this.#places.add(user, 1);
    return cancel;
  }
}
