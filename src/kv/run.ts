/**
 * Defines the store service, which connects the store to its node and to the etcd port.
 *
 *     the node <------ pipe ------> StoreRunner --> StoreServer --> replica
 *                                                       ^
 *     EtcdPort ----> ApiGate ---------------------> EtcdServer
 *     (optional)     (one)                          (replaced if the store is loaded again)
 */

import { tellsSocketOwners } from "../base/os/posix/socket-owner.ts";
import type { Clock } from "../base/os/clock.ts";
import { systemEntropy } from "../base/os/entropy.ts";
import { memoryLimitBytes } from "../base/os/memory.ts";
import { EtcdError, etcdError, GRPC_STATUS } from "../formats/kv/errors.ts";
import {
  type Service,
  type ServiceStatus,
  servingAt,
  type StorePipe,
  withFindings,
} from "../service/service.ts";
import { ApiGate } from "./etcd/gate.ts";
import { EtcdPort, type PortEvent, type PortOptions } from "./etcd/port.ts";
import type { ServerIdentity } from "./etcd/server/membership.ts";
import type { EtcdServer } from "./etcd/server/server.ts";
import { RequestMeter } from "./request-meter.ts";
import { type RunnerEvent, StoreRunner } from "./runner.ts";

const PORT_SCOPE = "Only etcd's clients are affected. 'raft kv' does not need the port.";
const CLOSED_PORT_PROBLEM =
  "its etcd port is closed, because a full disk has made its node fall behind\nThe port opens again when the node has caught up.";

/** What a {@link StoreService} reports while it runs. */
export type StoreEvent = PortEvent | RunnerEvent;

/** The settings of a {@link StoreService}. */
export interface StoreServiceOptions {
  /** The port for etcd's clients, or null for none. */
  readonly port: Pick<PortOptions, "endpoint" | "tls" | "users" | "sharing"> | null;
  /** The entry of this server in the member list. */
  readonly identity: Omit<ServerIdentity, "clientUrls">;
  readonly pipe: StorePipe;
  readonly clock: Clock;
  /**
   * Receives the service's events, such as a failure to open its port. The service's status already
   * reflects the event.
   */
  readonly onEvent: (event: StoreEvent) => void;
  /** Called for each command that the replica applies, and for each read. */
  readonly onProgress: () => void;
}

/** Serves the key-value store until it is closed. */
export class StoreService implements Service {
  /** Never settles, because the service does not end by itself. */
  readonly ended = new Promise<never>(() => {});
  readonly #options: StoreServiceOptions;
  readonly #gate: ApiGate;
  readonly #meter: RequestMeter;
  readonly #port: EtcdPort | null;
  #runner: StoreRunner | null = null;
  #server: EtcdServer | null = null;

  private constructor(options: StoreServiceOptions) {
    this.#options = options;
    this.#gate = new ApiGate(options.clock);
    this.#meter = new RequestMeter(options.clock);
    const { port, clock, onEvent } = options;
    // End the waiting Lock calls before their connections close. They would otherwise count as
    // canceled by their clients, and lose their positions in the queue.
    const beforeClose = (): void => this.#server?.concurrency.interrupt(etcdError("stopped"));
    const afterClose = (): void => this.#runner?.abandonProposals();
    const callbacks = { beforeClose, afterClose, onEvent };
    const { api } = this.#gate;
    this.#port = port && new EtcdPort({ ...port, api, meter: this.#meter, clock, ...callbacks });
  }

  /**
   * Opens the port, even if the cluster is not available yet, and loads the store in the
   * background.
   */
  static async start(options: StoreServiceOptions): Promise<StoreService> {
    const service = new StoreService(options);
    const port = service.#port;
    await port?.open();
    service.#runner = new StoreRunner({
      pipe: options.pipe,
      clock: options.clock,
      entropy: systemEntropy,
      meter: service.#meter,
      identity: { ...options.identity, clientUrls: () => port?.clientUrls() ?? [] },
      onEvent: (event) => service.#handleEvent(event),
      onProgress: options.onProgress,
    });
    return service;
  }

  status(): ServiceStatus {
    const server = this.#server;
    const findings = (this.#port?.findings() ?? []).map(({ isFailure, text }) => ({
      isFailure,
      text: isFailure ? `${text}\n${PORT_SCOPE}` : text,
    }));
    const status = withFindings(
      {
        ...servingAt(this.#port?.address ?? null),
        ...this.#runner!.status(),
        access: this.#port?.access ?? null,
        checksUsers: this.#port?.access === "local" && tellsSocketOwners(),
        tls: this.#options.port?.tls?.report() ?? null,
        store: server && { ...server.usage(), memoryLimitBytes: memoryLimitBytes() },
        requests: this.#meter.stats(),
      },
      findings,
    );
    if (this.#port?.isStaleOnFullDisk === true && status.state !== "down")
      return { ...status, state: "down", problem: CLOSED_PORT_PROBLEM };
    return status.state === "serving" && server === null ? { ...status, state: "loading" } : status;
  }

  handleMessage(message: Uint8Array): void {
    this.#runner!.handleMessage(message);
  }

  async close(): Promise<void> {
    // The port waits for the pending calls, so the store must run until it has closed.
    await this.#port?.close();
    this.#runner!.close();
  }

  #handleEvent(event: RunnerEvent): void {
    switch (event.type) {
      case "serving":
        this.#server = event.etcd;
        this.#gate.open(event.etcd);
        break;
      case "stopped":
        this.#server = null;
        this.#gate.shut();
        // Make clients reconnect, because their watches and revisions belong to the old replica.
        this.#port?.closeConnections();
        break;
      case "exclusion": {
        const { reason } = event;
        const text = `raft: ${reason}; use another endpoint`;
        this.#gate.exclude(reason === null ? null : new EtcdError(GRPC_STATUS.unavailable, text));
        if (reason === null) break;
        // Make clients move their watches to another server.
        this.#port?.closeConnections();
        this.#runner!.abandonProposals();
        break;
      }
      case "stale on full disk":
        this.#port?.setStaleOnFullDisk(event.isStale);
        break;
      case "blocked": {
        // Clients get the first line of a problem that lasts until an operator acts.
        const [summary] = event.problem.split("\n", 1);
        this.#gate.shut(new EtcdError(GRPC_STATUS.unavailable, `raft: ${summary}`));
      }
    }
    this.#options.onEvent(event);
  }
}
