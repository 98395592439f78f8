/** Runs a service in this process, by itself or as a child of `raft up`. */

import { once } from "node:events";
import type { AccessPolicy } from "../base/access.ts";
import { assert } from "../base/assert.ts";
import type { ClusterId, Incarnation, NodeId } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import { dieWithParent } from "../base/os/posix/process-tree.ts";
import type { LogPoint, RevocationReport } from "../formats/revocations.ts";
import { parseKeyFile } from "../network/transport/key-file.ts";
import type { ClusterKey } from "../network/transport/key.ts";
import { Pipe, type ParentMethods, type ServiceMethods } from "./pipe.ts";
import { openStreamsToParent } from "./pipe-streams.ts";
import { PROBE_INTERVAL_MS } from "./hang-detector.ts";
import type { Service, StorePipe } from "./service.ts";

/**
 * The environment variable in which a child receives its {@link ParentInfo} as JSON. The name must
 * not change, because a child recognizes a parent of another release by it.
 */
export const PARENT_VARIABLE = "RAFT_SERVICE_OF";

/** The node in the parent process. All IDs are null for `up --local`, which runs no node. */
export interface ParentInfo {
  readonly nodeId: NodeId | null;
  readonly incarnation: Incarnation | null;
  /** The cluster that the child must serve. Null if the parent has no bootstrapped node. */
  readonly clusterId: ClusterId | null;
  /** The settings with which the parent decides whom it serves, apart from the key. */
  readonly policy: Omit<AccessPolicy, "hasKey">;
}

/**
 * Runs a started service until `signal` is aborted, the parent tells it to stop or exits, or it
 * ends by itself. Closes the service in each case.
 *
 * @throws The error with which the service has failed.
 */
export async function runService(
  service: Service,
  parent: ParentLink | null,
  signal: AbortSignal,
): Promise<void> {
  parent?.attach(service);
  const interrupted = signal.aborted ? Promise.resolve() : once(signal, "abort");
  try {
    await Promise.race([service.ended, interrupted, parent?.closed ?? interrupted]);
  } finally {
    await service.close();
  }
}

/** A service's connection to `raft up`. A process can have only one. */
export class ParentLink implements ParentInfo {
  readonly nodeId: NodeId | null;
  readonly incarnation: Incarnation | null;
  readonly clusterId: ClusterId | null;
  readonly policy: ParentInfo["policy"];
  /** A promise that resolves when the parent tells the service to stop, or exits. */
  readonly closed: Promise<void>;
  readonly #clock: Clock;
  readonly #pipe: Pipe<ServiceMethods, ParentMethods>;
  /** The pending `describeNode` requests, by the value of `withMetrics`. */
  readonly #descriptions = new Map<boolean, Promise<unknown>>();
  /** The store messages that have arrived before `attach`. */
  readonly #earlyMessages: Uint8Array[] = [];
  #service: Service | null = null;
  #lastProgressMs = -Infinity;
  #keyText: string | null = null;

  constructor({ nodeId, incarnation, clusterId, policy }: ParentInfo, clock: Clock) {
    // A suspended process would not notice that its pipe was closed.
    dieWithParent();
    this.nodeId = nodeId;
    this.incarnation = incarnation;
    this.clusterId = clusterId;
    this.policy = policy;
    this.#clock = clock;
    const stop = Promise.withResolvers<void>();
    this.#pipe = new Pipe<ServiceMethods, ParentMethods>(
      ...openStreamsToParent(),
      {
        probe: () => this.#service?.status() ?? null,
        stop: () => stop.resolve(),
        setKey: (text) => void (this.#keyText = text),
      },
      (reason) => assert(false, `the parent has sent an invalid message: ${reason}`),
    );
    this.closed = Promise.race([this.#pipe.closed, stop.promise]);
    this.#pipe.onStoreMessage = (message) => this.#earlyMessages.push(new Uint8Array(message));
  }

  /** The pipe for the messages of a store service. `attach` connects the other direction. */
  get storePipe(): StorePipe {
    const pipe = this.#pipe;
    return {
      send: (message) => pipe.sendStoreMessage(message),
      isCongested: () => pipe.isCongested,
    };
  }

  /** Tells the parent that `service` has started, and passes the parent's requests to it. */
  attach(service: Service): void {
    this.#service = service;
    this.#pipe.onStoreMessage = (message) => service.handleMessage?.(message);
    for (const message of this.#earlyMessages.splice(0)) service.handleMessage?.(message);
    this.reportStatus();
  }

  /** Tells the parent that the status has changed. Otherwise it learns that at its next probe. */
  reportStatus(): void {
    if (this.#service !== null) void this.#pipe.request("status", this.#service.status());
  }

  /**
   * Tells the parent that the service is not hung. Call it after each step of long work. It sends
   * at most one message per probe interval, even if the event loop is blocked.
   */
  reportProgress(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#lastProgressMs < PROBE_INTERVAL_MS) return;
    this.#lastProgressMs = nowMs;
    void this.#pipe.request("progress");
  }

  /**
   * Resolves with a function that returns the parent's current cluster key, which is null if the
   * cluster has none. Resolves with null if the parent is stopping.
   */
  async followKey(): Promise<(() => ClusterKey | null) | null> {
    const first = await this.#pipe.request("clusterKey");
    if (first === null) return null;
    let last = { text: first, parsed: parseKeyFile(first) };
    return () => {
      const text = this.#keyText ?? first;
      if (text !== last.text) last = { text, parsed: parseKeyFile(text) };
      return last.parsed.ok ? last.parsed.key : null;
    };
  }

  /** See {@link ParentMethods.revocations}. Stays pending while the node is frozen. */
  revocations(known: LogPoint | null): Promise<RevocationReport | null> {
    return this.#pipe.request("revocations", known);
  }

  /** Returns the nodes that the parent can start. The list is empty if the parent is stopping. */
  async listNodes(): Promise<ReturnType<ParentMethods["listNodes"]>> {
    return (await this.#pipe.request("listNodes")) ?? [];
  }

  /**
   * Tells `raft up --local` that the user is stopping a node from the web UI. The command then
   * keeps serving the UI even if that was the last node, so that the user can restart it.
   */
  announceStop(id: NodeId): void {
    void this.#pipe.request("announceStop", id);
  }

  /** Asks the parent to start a node. Resolves with "" if it has, and otherwise with the reason. */
  async restartNode(id: NodeId): Promise<string> {
    return (await this.#pipe.request("restartNode", id)) ?? "the demo is stopping";
  }

  /**
   * Requests the state of the parent's node. Resolves with null if the parent is stopping. While
   * the node is frozen, the promise stays pending and further calls share it.
   */
  describeNode(withMetrics: boolean): Promise<unknown> {
    const response =
      this.#descriptions.get(withMetrics) ??
      this.#pipe
        .request("describeNode", withMetrics)
        .finally(() => this.#descriptions.delete(withMetrics));
    this.#descriptions.set(withMetrics, response);
    return response;
  }
}
