/**
 * Defines `StoreRunner`, which handles the messages from a service's node. It performs no I/O of
 * its own, so the simulator runs it too.
 *
 *                  load              loaded, and the store has the cluster's ID
 *     no replica -------> loading -----------------------------------------------> serving
 *         ^                  |                                                        |
 *         +------------------+------------ a new load, or an unusable entry ----------+
 */

import { assert } from "../base/assert.ts";
import { decode, encode } from "../base/schema.ts";
import type { Term } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";
import type { Entropy } from "../os/entropy.ts";
import { SIZE_LIMITS, type SizeLimits } from "../protocol/kv/limits.ts";
import {
  FEED_ACK_BYTES,
  type NodeMessage,
  nodeMessages,
  type ServiceMessage,
  serviceMessages,
} from "../protocol/kv/pipe-messages.ts";
import { SNAPSHOT_LIMITS, type SnapshotLimits } from "../protocol/snapshots.ts";
import {
  incompleteReasonOf,
  MAX_STATE_MACHINES,
  RESERVED_NAME,
  type StateMachineRow,
} from "../protocol/state-machines.ts";
import type { ServiceStatus, StorePipe } from "../service/service.ts";
import type { ServerIdentity } from "./etcd/server/membership.ts";
import { EtcdServer } from "./etcd/server/server.ts";
import { ignoreReplicaError, type ReplicaError, UnusableEntryError } from "./replica/errors.ts";
import { NodeLink } from "./replica/node-link.ts";
import { StoreReplica } from "./replica/replica.ts";
import type { RequestMeter } from "./request-meter.ts";
import { RecentResults } from "./server/recent-results.ts";
import { StoreServer } from "./server/server.ts";

/** The delay before the service loads again after a failure. It doubles with each failure. */
const MIN_RETRY_DELAY_MS = 100;
const MAX_RETRY_DELAY_MS = 5_000;
/** The timeout of the requests that create the store and record the cluster's ID. */
const SETUP_TIMEOUT_MS = 5_000;
/**
 * A placeholder for the previous cluster's ID. A store that is created in a restored or recovered
 * cluster records it before the real ID, because a change of the ID makes the store skip the
 * revisions that the previous cluster may have used.
 */
const UNKNOWN_CLUSTER_ID = "unknown";

const DELETED_PROBLEM =
  "the key-value store was deleted\nTo create a new, empty store, write a key with 'raft kv put'.";
const TABLE_FULL_PROBLEM = `cannot create the key-value store, because the cluster already has the maximum of ${MAX_STATE_MACHINES} state machines\nDelete a state machine that is no longer needed.`;
const INCOMPLETE_ADVICE =
  "This happens if a cluster is restored or recovered from a log that lacks a part of the store. Restore the cluster from a complete backup, or delete the store to start again with an empty one.";

/** What a {@link StoreRunner} reports. Its `status` already reflects the event. */
export type RunnerEvent =
  /** The store is loaded, and `etcd` serves etcd's methods until the event "stopped". */
  | { readonly type: "serving"; readonly etcd: EtcdServer }
  /** The server has stopped, so its watches and revisions are no longer valid. */
  | { readonly type: "stopped" }
  /** The service loads the store again, because a trim has overtaken it or the store is new. */
  | { readonly type: "reloading"; readonly cause: "trimmed" | "replaced" }
  /** The store was deleted. The service does not create it again. */
  | { readonly type: "deleted"; readonly problem: string }
  /** The store cannot be served until an operator acts. Reported once, although attempts go on. */
  | { readonly type: "blocked"; readonly problem: string }
  /** The node is not a member, so the store gets no changes. A null `reason` ends that. */
  | { readonly type: "exclusion"; readonly reason: string | null }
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
  /** Whether to create the store if the cluster has none when the service starts. */
  readonly createsStore: boolean;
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
  /** The term in which the replica has found a new store without a cluster ID, as the leader. */
  firstTerm: Term | null;
  servers: { readonly store: StoreServer; readonly etcd: EtcdServer } | null;
}

/** Loads the store from the node's feed, serves it, and starts again if the node says so. */
export class StoreRunner {
  readonly #options: StoreRunnerOptions;
  readonly #link: NodeLink;
  #instance: Instance | null = null;
  /** True from a `load` without a store until the next `load`, if no store was deleted. */
  #isStoreMissing = false;
  /** True once a `load` has named a store. A later `load` without one then means a deletion. */
  #hasSeenStore = false;
  /** True while a request that creates the store or records the cluster's ID is in flight. */
  #isSettingUp = false;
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

  /** Handles a message from the node. The bytes must stay unchanged afterward. */
  handleMessage(bytes: Uint8Array): void {
    const message = decode(nodeMessages, bytes);
    assert(typeof message !== "string", "the node has sent an invalid message");
    if (this.#isClosed) return;
    switch (message.type) {
      case "state":
        this.#link.handleState(message);
        this.#instance?.replica.handleState();
        this.#instance?.servers?.store.leases.handleState();
        this.#sendStatus();
        return this.#advanceStart();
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
      case "response":
        return this.#link.handleResponse(message);
      case "exclusion":
        return this.#options.onEvent(message);
    }
  }

  /** Ends all streams and pending calls, and stops all timers. */
  close(): void {
    this.#stopInstance();
    this.#isClosed = true;
    this.#cancelRetry();
    this.#link.close();
  }

  #handleLoad({ row, firstIndex }: NodeMessage<"load">): void {
    const { onEvent } = this.#options;
    const previous = this.#instance;
    const wasServing = previous !== null && previous.servers !== null;
    this.#cancelRetry();
    this.#stopInstance();
    this.#isStoreMissing = row === null && !this.#hasSeenStore;
    if (row === null) return this.#hasSeenStore ? this.#handleDeletion() : this.#advanceStart();
    this.#hasSeenStore = true;
    const gap = incompleteReasonOf(row, firstIndex);
    if (gap !== null)
      return this.#fail(`the key-value store is incomplete: ${gap}\n${INCOMPLETE_ADVICE}`, null);
    // An unusable entry stays in the status until an attempt succeeds.
    if (this.#blockage?.entry === null) this.#blockage = null;
    this.#instance = this.#createInstance(row);
    const cause = previous?.replica.id === row.id ? "trimmed" : "replaced";
    if (wasServing) onEvent({ type: "reloading", cause });
  }

  #createInstance(row: StateMachineRow): Instance {
    const { clock, entropy, onEvent, onProgress } = this.#options;
    const { limits = SIZE_LIMITS, snapshotLimits = SNAPSHOT_LIMITS } = this.#options;
    const results = new RecentResults(clock);
    const replica = new StoreReplica(row, {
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
      },
    });
    const instance: Instance = { replica, results, firstTerm: null, servers: null };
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
    this.#advanceStart();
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
    this.#advanceStart();
  }

  async #handleQueries(message: NodeMessage<"queries">): Promise<void> {
    const instance = this.#instance;
    const body = await instance?.servers?.store.handleQueries(message).catch((error: unknown) => {
      this.#options.onEvent({ type: "internal error", error });
    });
    // A replica that has stopped may have a half-updated store.
    this.#reply(message.id, instance === this.#instance ? (body ?? null) : null);
  }

  /** Takes the next step toward serving, if the service is waiting for one. */
  #advanceStart(): void {
    const instance = this.#instance;
    const { node } = this.#link;
    if (node === null || (instance !== null && instance.servers !== null)) return;
    if (instance?.replica.isLoaded === true) {
      if (instance.replica.store.clusterId === node.clusterId) this.#serve(instance);
      else if (node.isLeader) this.#setUp(() => recordClusterId(instance));
    } else if (this.#isStoreMissing && this.#options.createsStore) {
      if (node.isTableFull) return this.#block(TABLE_FULL_PROBLEM, null);
      const limits = { deadlineMs: this.#link.clock.monotonicMs() + SETUP_TIMEOUT_MS, term: null };
      const request = { type: "createStateMachine", name: RESERVED_NAME } as const;
      if (this.#link.hasLeader) this.#setUp(() => this.#link.call(request, limits));
    }
  }

  /** Runs one step at a time. If it fails, the node's next state causes another attempt. */
  #setUp(step: () => Promise<unknown>): void {
    if (this.#isSettingUp) return;
    this.#isSettingUp = true;
    const hadStore = this.#hasSeenStore;
    void step()
      .catch(ignoreReplicaError)
      .then(() => {
        this.#isSettingUp = false;
        if (this.#hasSeenStore !== hadStore) this.#advanceStart();
      });
  }

  #serve(instance: Instance): void {
    const { clock, meter, identity, onProgress, onEvent } = this.#options;
    const { replica, results, firstTerm } = instance;
    const onLeaderLost = (): void => etcd.handleLeaderLost();
    const store = new StoreServer({
      replica,
      results,
      firstTerm,
      clock,
      meter,
      onProgress,
      onLeaderLost,
    });
    const etcd = new EtcdServer({ server: store, clock, meter, identity, onProgress });
    instance.servers = { store, etcd };
    void etcd.started.then(() => {
      if (this.#instance === instance) onEvent({ type: "serving", etcd });
    });
  }

  #handleDeletion(): void {
    const isNew = this.#blockage?.problem !== DELETED_PROBLEM;
    this.#blockage = { problem: DELETED_PROBLEM, entry: null };
    if (isNew) this.#options.onEvent({ type: "deleted", problem: DELETED_PROBLEM });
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

  /** A loaded service is ready, because as the leader's it can record the cluster's ID. */
  #sendStatus(): void {
    this.#send({
      type: "status",
      isReady: this.#instance?.replica.isLoaded === true,
      leasesServedAtMs: this.#instance?.servers?.store.leases.servedAtMs ?? 0,
    });
  }

  #reply(id: number, body: Uint8Array | null): void {
    this.#send({ type: "replies", id, body: this.#options.pipe.isCongested() ? null : body });
  }

  #send(message: ServiceMessage): void {
    if (!this.#isClosed) this.#options.pipe.send(encode(serviceMessages, message));
  }
}

/**
 * Proposes the cluster's ID unless the store already has it. After a restore or recovery, the
 * command raises the revision above every revision that the previous cluster has used.
 *
 * @throws {ReplicaError} If the replica's node does not lead, or cannot commit.
 */
async function recordClusterId(instance: Instance): Promise<void> {
  const { replica } = instance;
  const { term, clusterId, successorRevision } = replica.node;
  // An earlier leader may have proposed the ID, and a second jump would cancel the watches.
  await replica.confirmLeadership(term, SETUP_TIMEOUT_MS);
  const storedId = replica.store.clusterId;
  if (storedId === clusterId) return;
  if (storedId === null) instance.firstTerm = term;
  // After a restore or recovery, even a new store must skip the revisions that the previous cluster
  // may have used in the lost part of the log. A store does that only when its cluster ID changes,
  // so record a placeholder ID first.
  const needsPlaceholder = storedId === null && successorRevision !== null;
  const ids = needsPlaceholder ? [UNKNOWN_CLUSTER_ID, clusterId] : [clusterId];
  const command = { type: "setClusterId", revision: successorRevision ?? 0 } as const;
  const commands = ids.map((id) => ({ ...command, clusterId: id }));
  await replica.proposeInTerm(term, commands, SETUP_TIMEOUT_MS);
}
