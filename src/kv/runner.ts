/**
 * Defines `StoreRunner`, which handles the messages from a service's node. It performs no I/O of
 * its own, so the simulator runs it too.
 *
 *                  load              loaded
 *     no replica -------> loading ------------------------------------> serving
 *         ^                  |                                             |
 *         +------------------+------- a new load, or an unusable entry ----+
 */

import { assert } from "../base/assert.ts";
import { decode, encode, encodeBorrowed } from "../base/schema.ts";
import type { LogIndex } from "../base/types.ts";
import type { Clock } from "../base/os/clock.ts";
import type { Entropy } from "../base/os/entropy.ts";
import { SIZE_LIMITS, type SizeLimits } from "../formats/kv/limits.ts";
import {
  FEED_ACK_BYTES,
  type NodeMessage,
  nodeMessages,
  oldestHead,
  type ServiceMessage,
  serviceMessages,
} from "../formats/kv/pipe-messages.ts";
import { SNAPSHOT_LIMITS, type SnapshotLimits } from "../formats/snapshots.ts";
import { incompleteReasonOf, type StoreState } from "../formats/store-log.ts";
import type { ServiceStatus, StorePipe } from "../service/service.ts";
import type { ServerIdentity } from "./etcd/server/membership.ts";
import { EtcdServer } from "./etcd/server/server.ts";
import { type ReplicaError, UnusableEntryError } from "./replica/errors.ts";
import { FullDiskMonitor } from "./replica/full-disk-monitor.ts";
import { NodeLink } from "./replica/node-link.ts";
import { StoreReplica } from "./replica/replica.ts";
import type { RequestMeter } from "./request-meter.ts";
import { RecentResults } from "./server/recent-results.ts";
import { StoreServer } from "./server/server.ts";
import { SnapshotHeads } from "./server/snapshot-heads.ts";

/** The delay before the service loads again after a failure. It doubles with each failure. */
const MIN_RETRY_DELAY_MS = 100;
const MAX_RETRY_DELAY_MS = 5_000;

const INCOMPLETE_ADVICE =
  "This happens if a cluster is restored or recovered from a log that lacks a part of the store. Restore the cluster from a complete backup. To give up the keys instead, which also destroys your state machines, see 'raft help store empty-the-store'.";

/** What a {@link StoreRunner} reports. Its `status` already reflects the event. */
export type RunnerEvent =
  /** The store is loaded, and `etcd` serves etcd's methods until the event "stopped". */
  | { readonly type: "serving"; readonly etcd: EtcdServer }
  /** The server has stopped, so its watches and revisions are no longer valid. */
  | { readonly type: "stopped" }
  /** The service loads the store again, because a trim has overtaken it or it was emptied. */
  | { readonly type: "reloading"; readonly cause: "trimmed" | "cleared" }
  /** The store cannot be served until an operator acts. Reported once, although attempts go on. */
  | { readonly type: "blocked"; readonly problem: string }
  /** The node is not a member, so the store gets no changes. A null `reason` ends that. */
  | { readonly type: "exclusion"; readonly reason: string | null }
  /** The node's full disk keeps current data from the store. A false `isStale` ends that. */
  | { readonly type: "stale on full disk"; readonly isStale: boolean }
  | { readonly type: "snapshot failed"; readonly error: ReplicaError }
  /** A query has failed because of a bug. */
  | { readonly type: "internal error"; readonly error: unknown };

/** The settings of a {@link StoreRunner}. */
export interface StoreRunnerOptions {
  readonly pipe: StorePipe;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly meter: RequestMeter;
  /** The entry of this server in etcd's member list. */
  readonly identity: ServerIdentity;
  readonly onEvent: (event: RunnerEvent) => void;
  /** Called for each read and each command, including those that a starting replica replays. */
  readonly onProgress: () => void;
  /** Smaller limits for a test. All services of a cluster must have the same `limits`. */
  readonly limits?: SizeLimits | undefined;
  readonly snapshotLimits?: SnapshotLimits | undefined;
}

/** A replica, and the servers that run on it once it can serve. */
interface Instance {
  readonly replica: StoreReplica;
  readonly results: RecentResults;
  /** The index of the latest clear record when the replica was created, or 0. */
  readonly clearIndex: LogIndex;
  servers: {
    readonly store: StoreServer;
    readonly etcd: EtcdServer;
    readonly heads: SnapshotHeads;
  } | null;
}

/** Loads the store from the node's feed, serves it, and starts again if the node says so. */
export class StoreRunner {
  readonly #options: StoreRunnerOptions;
  readonly #link: NodeLink;
  readonly #fullDiskMonitor: FullDiskMonitor;
  #instance: Instance | null = null;
  /** The problem that lasts until an operator acts, and the entry that has caused it. */
  #blockage: { readonly problem: string; readonly entry: UnusableEntryError | null } | null = null;
  #retryDelayMs = MIN_RETRY_DELAY_MS;
  #cancelRetry = (): void => {};
  /** The size of the records that the service has processed since its last `ack`. */
  #unacknowledgedBytes = 0;
  #isClosed = false;

  /** Asks the node for the feed. */
  constructor(options: StoreRunnerOptions) {
    this.#options = options;
    // While the node does not read, drop requests as a network would. They repeat or time out.
    const sendRequest = (message: ServiceMessage): void =>
      void (options.pipe.isCongested() || this.#send(message));
    this.#link = new NodeLink(sendRequest, options.clock);
    const isLoading = (): boolean => this.#instance?.replica.isLoaded === false;
    this.#fullDiskMonitor = new FullDiskMonitor(this.#link, isLoading, (isStale) => {
      if (!this.#isClosed) options.onEvent({ type: "stale on full disk", isStale });
    });
    this.#send({ type: "subscribe" });
  }

  /** Returns the state of the store in this service, in constant time. */
  status(): Pick<ServiceStatus, "state" | "problem" | "stoppedAt"> {
    const servers = this.#instance?.servers ?? null;
    if (this.#blockage !== null) {
      const { problem, entry } = this.#blockage;
      const stoppedAt = entry && { index: entry.index, restoreIndex: entry.restoreIndex };
      return { state: "down", problem, stoppedAt };
    }
    const isWaiting =
      servers === null
        ? !this.#link.hasLeader && this.#instance?.replica.isLoaded !== false
        : !servers.store.leaderMonitor.hasLeader;
    const isLoading = servers === null || this.#link.node!.isBehind;
    const state = isWaiting ? "waiting" : isLoading ? "loading" : "serving";
    return { state, problem: null, stoppedAt: null };
  }

  /** Handles a message from the node. The bytes are borrowed. */
  handleMessage(bytes: Uint8Array): void {
    const message = decode(nodeMessages, bytes);
    assert(typeof message !== "string", "the node has sent an invalid message");
    if (this.#isClosed) return;
    switch (message.type) {
      case "state":
        this.#link.handleState(message);
        this.#instance?.replica.handleState();
        this.#instance?.servers?.store.leases.handleState();
        this.#fullDiskMonitor.handleState();
        return this.#sendStatus();
      case "load":
        return this.#handleLoad(message);
      case "records":
        return this.#handleRecords(message);
      case "loaded":
        return this.#handleLoaded();
      case "queries":
        return void this.#handleQueries(message);
      case "results": {
        const server = this.#instance?.servers?.store;
        return this.#reply(message.id, server?.encodeResults(message.index, message.count) ?? null);
      }
      case "findHead": {
        const head = this.#instance?.servers?.heads.findOldest(message);
        return this.#reply(message.id, head === undefined ? null : encode(oldestHead, { head }));
      }
      case "response":
        return this.#link.handleResponse(message);
      case "exclusion":
        return this.#options.onEvent(message);
    }
  }

  /** See {@link StoreReplica.abandonProposals}. */
  abandonProposals(): void {
    this.#instance?.replica.abandonProposals();
  }

  /** Ends all streams and pending calls, and stops all timers. */
  close(): void {
    this.#stopInstance();
    this.#isClosed = true;
    this.#cancelRetry();
    this.#link.close();
  }

  #handleLoad({ store, firstIndex }: NodeMessage<"load">): void {
    const { onEvent } = this.#options;
    const previous = this.#instance;
    const wasServing = previous !== null && previous.servers !== null;
    this.#cancelRetry();
    this.#stopInstance();
    const gap = incompleteReasonOf(store, firstIndex);
    if (gap !== null)
      return this.#fail(`the key-value store is incomplete: ${gap}\n${INCOMPLETE_ADVICE}`, null);
    // An unusable entry stays in the status until an attempt succeeds.
    if (this.#blockage?.entry === null) this.#blockage = null;
    this.#instance = this.#createInstance(store);
    const cause = previous?.clearIndex === this.#instance.clearIndex ? "trimmed" : "cleared";
    if (wasServing) onEvent({ type: "reloading", cause });
  }

  #createInstance(store: StoreState): Instance {
    const { clock, entropy, onEvent, onProgress } = this.#options;
    const { limits = SIZE_LIMITS, snapshotLimits = SNAPSHOT_LIMITS } = this.#options;
    const results = new RecentResults(clock);
    const replica = new StoreReplica(store, {
      link: this.#link,
      entropy,
      limits,
      snapshotLimits,
      onSnapshotError: (error) => onEvent({ type: "snapshot failed", error }),
      onCompacting(revision) {
        instance.servers?.store.handleCompacting(revision);
        instance.servers?.etcd.handleCompacting(revision);
      },
      onApplied(change, index, result) {
        onProgress();
        results.add(index, result);
        instance.servers?.store.handleChange(change);
        instance.servers?.etcd.handleChange(change);
        instance.servers?.heads.handleChange(change);
      },
    });
    const clearIndex = store.clear?.index ?? 0;
    const instance: Instance = { replica, results, clearIndex, servers: null };
    return instance;
  }

  #handleRecords(message: NodeMessage<"records">): void {
    try {
      this.#instance?.replica.handleRecords(message);
    } catch (error) {
      if (!(error instanceof UnusableEntryError)) throw error;
      this.#fail(`${error.message}\n'raft status' shows how to recover.`, error);
    }
    this.#options.onProgress();
    for (const { length } of message.runs) this.#unacknowledgedBytes += length;
    if (this.#unacknowledgedBytes < FEED_ACK_BYTES) return;
    this.#send({ type: "ack", bytes: this.#unacknowledgedBytes });
    this.#unacknowledgedBytes = 0;
  }

  #handleLoaded(): void {
    if (this.#instance === null) return;
    this.#instance.replica.handleLoaded();
    this.#blockage = null;
    this.#retryDelayMs = MIN_RETRY_DELAY_MS;
    this.#sendStatus();
    this.#serve(this.#instance);
  }

  async #handleQueries(message: NodeMessage<"queries">): Promise<void> {
    const instance = this.#instance;
    const body = await instance?.servers?.store.handleQueries(message).catch((error: unknown) => {
      this.#options.onEvent({ type: "internal error", error });
    });
    // A replica that has stopped may have a half-updated store.
    this.#reply(message.id, instance === this.#instance ? (body ?? null) : null);
  }

  #serve(instance: Instance): void {
    const { clock, meter, identity, onProgress, onEvent } = this.#options;
    const { replica, results } = instance;
    const onLeaderLost = (): void => etcd.handleLeaderLost();
    const store = new StoreServer({
      replica,
      results,
      firstTerm: replica.node.firstTerm,
      clock,
      meter,
      onProgress,
      onLeaderLost,
    });
    const etcd = new EtcdServer({ server: store, clock, meter, identity, onProgress });
    instance.servers = { store, etcd, heads: new SnapshotHeads(replica.store) };
    void etcd.started.then(() => {
      if (this.#instance === instance) onEvent({ type: "serving", etcd });
    });
  }

  /** Stops the replica, and loads the store again later, when it may have a newer snapshot. */
  #fail(problem: string, entry: UnusableEntryError | null): void {
    this.#stopInstance();
    this.#block(problem, entry);
    const subscribe = (): void => this.#send({ type: "subscribe" });
    this.#cancelRetry = this.#options.clock.after(this.#retryDelayMs, subscribe);
    this.#retryDelayMs = Math.min(2 * this.#retryDelayMs, MAX_RETRY_DELAY_MS);
  }

  #block(problem: string, entry: UnusableEntryError | null): void {
    const isNew = this.#blockage?.problem !== problem;
    this.#blockage = { problem, entry };
    if (isNew) this.#options.onEvent({ type: "blocked", problem });
  }

  #stopInstance(): void {
    const instance = this.#instance;
    if (instance === null) return;
    this.#instance = null;
    instance.replica.stop();
    instance.servers?.etcd.close();
    instance.servers?.store.close();
    this.#sendStatus();
    if (instance.servers !== null) this.#options.onEvent({ type: "stopped" });
  }

  #sendStatus(): void {
    const replica = this.#instance?.replica;
    const isReady = replica?.isLoaded === true;
    this.#send({
      type: "status",
      isReady,
      // A replica that loads a snapshot passes commands without applying them yet.
      appliedIndex: isReady ? replica.appliedIndex : 0,
      leasesServedAtMs: this.#instance?.servers?.store.leases.servedAtMs ?? 0,
    });
  }

  #reply(id: number, body: Uint8Array | null): void {
    this.#send({ type: "replies", id, body: this.#options.pipe.isCongested() ? null : body });
  }

  #send(message: ServiceMessage): void {
    if (!this.#isClosed) this.#options.pipe.send(encodeBorrowed(serviceMessages, message));
  }
}
