/**
 * This node's end of the pipe to its store service. It runs the feed, relays queries, serves the
 * service's requests, and knows whether the service is ready.
 *
 * A service works on data that clients have chosen, so each of its messages is validated here.
 */

import { assert } from "../../base/assert.ts";
import { decode, encodeBorrowed } from "../../base/schema.ts";
import type { LogIndex, MonotonicMs, Term } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";
import {
  type HeadQuery,
  type NamedHead,
  type NodeMessage,
  nodeMessages,
  oldestHead,
  type ServiceMessage,
  serviceMessages,
} from "../../formats/kv/pipe-messages.ts";
import type { Request } from "../../formats/requests.ts";
import { isStoreUsed, type StoreState, UNUSED_STORE } from "../../formats/store-log.ts";
import type { Configuration } from "../../raft/types.ts";
import type { DataDirectory } from "../data-directory.ts";
import type { Replica } from "../replica/replica.ts";
import { rejection, type Respond } from "../responses.ts";
import type { LoopScheduler } from "../scheduler.ts";
import type { StoreConnection } from "../types.ts";
import { StoreFeed, committedStoreOf } from "./feed.ts";
import { LeaseAvailability } from "./lease-availability.ts";

/** The interval at which the node sends its state, which also tests that the service responds. */
const STATE_INTERVAL_MS = 1_000;
/**
 * The time for which a service may be silent, or not ready, before its node stops waiting for it. A
 * service with a small store restarts within this time, and no command blocks one for so long.
 */
export const MAX_SERVICE_PAUSE_MS = 2_000;
/**
 * The time after which a silent service is no longer recommended to the leader. If all services
 * freeze together, each node notices that within this time plus `STATE_INTERVAL_MS`.
 */
const MAX_RESPONSIVE_PAUSE_MS = 500;
/** The maximum number of relayed requests without a reply, including long polls. */
export const MAX_PENDING_CALLS = 16_384;
/** The maximum total size of the relayed requests without a reply. */
export const MAX_PENDING_BYTES = 32 << 20;

/**
 * Returns the factor by which queries may exceed these limits. Renewals, which name the leader's
 * term, get more, because leases would expire while watches and reads keep the limits used up.
 */
export function limitFactorOf(leaderTerm: Term | null): number {
  return leaderTerm === null ? 1 : 2;
}

/** The types of request that a service may send. */
const SERVICE_REQUESTS = ["serviceAppend", "readIndex", "store"] as const;
/** A request of a store service. */
export type ServiceRequest = Extract<Request, { type: (typeof SERVICE_REQUESTS)[number] }>;

/** Receives the body of a `store` response, or null if the service has none. It is borrowed. */
export type ReplyHandler = (body: Uint8Array | null) => void;

/** The dependencies of `StoreLink`. */
export interface StoreLinkDependencies {
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly scheduler: Pick<LoopScheduler, "schedule">;
  readonly directory: Pick<DataDirectory, "clusterId">;
  /** Returns the replica, or null until this node has bootstrapped or joined a cluster. */
  readonly replica: () => Replica | null;
  /** Serves a request of the service, or forwards it to the leader. */
  readonly route: (request: ServiceRequest, respond: Respond, nowMs: MonotonicMs) => void;
  /** Called when the committed log shows for the first time that the store is used. */
  readonly onStoreUsed: () => void;
}

/** A message to which the service responds with `replies`. */
type CallMessage = NodeMessage<"queries" | "results" | "findHead">;

/** A relayed request without a reply. */
interface PendingCall {
  readonly bytes: number;
  /** The index up to which any reply shows that the service has applied the log, or null. */
  readonly appliedIndex: LogIndex | null;
  readonly onReply: ReplyHandler;
}

/** One process of the service. */
interface Service {
  readonly send: (message: NodeMessage) => void;
  readonly feed: StoreFeed;
  /** The relayed requests without a reply, by ID. */
  readonly calls: Map<number, PendingCall>;
  pendingBytes: number;
  /** The last state that the service was sent, and the configuration in it. */
  state: NodeMessage<"state"> | null;
  configuration: Configuration | null;
  nextStateMs: MonotonicMs;
  /** The reason in the last `exclusion` that the service was sent. */
  exclusion: string | null;
  /** The time of the oldest state to which the service has not replied, or Infinity. */
  silentSinceMs: MonotonicMs;
}

/** Connects a node to the current process of its store service, if there is one. */
export class StoreLink {
  /** Outlives the processes of the service. */
  readonly leaseAvailability: LeaseAvailability;
  readonly #deps: StoreLinkDependencies;
  #service: Service | null = null;
  /** The state of the store as of the commit index at the last iteration. */
  #store: StoreState = UNUSED_STORE;
  /** True once any service of this node has been ready. */
  #hasBeenReady = false;
  /** The time since which no service has been ready, or null while one is. */
  #unreadySinceMs: MonotonicMs | null = 0;
  #nextCallId = 0;

  constructor(deps: StoreLinkDependencies) {
    this.#deps = deps;
    this.leaseAvailability = new LeaseAvailability(deps.clock);
  }

  /** Whether the service has loaded the store, and responds. */
  get isReady(): boolean {
    return this.#unreadySinceMs === null;
  }

  /** Reports whether the service is ready, and has not even begun to fall silent or behind. */
  isResponsive(nowMs: MonotonicMs): boolean {
    if (!this.isReady) return false;
    const { silentSinceMs, feed } = this.#service!;
    return Math.max(nowMs - silentSinceMs, feed.lagMs(nowMs)) < MAX_RESPONSIVE_PAUSE_MS;
  }

  /** Reports whether the store is in use, and this node could not serve it for a while. */
  isUnavailable(nowMs: MonotonicMs): boolean {
    // A service that is far behind the log responds, but serves no renewal or linearizable read.
    const lagMs = this.#service?.feed.lagMs(nowMs) ?? 0;
    const unreadyMs = nowMs - (this.#unreadySinceMs ?? nowMs);
    return isStoreUsed(this.#store) && Math.max(lagMs, unreadyMs) >= MAX_SERVICE_PAUSE_MS;
  }

  /**
   * Connects a new process of the service, in place of any earlier one.
   *
   * @param sendBytes - Passes the borrowed bytes of a message to the service, without waiting.
   */
  connect(sendBytes: (message: Uint8Array) => void): StoreConnection {
    const { scheduler, clock } = this.#deps;
    this.#disconnect();
    const send = (message: NodeMessage): void => {
      if (this.#service === service) sendBytes(encodeBorrowed(nodeMessages, message));
    };
    const service: Service = {
      send,
      feed: new StoreFeed(send, scheduler),
      calls: new Map(),
      pendingBytes: 0,
      state: null,
      configuration: null,
      nextStateMs: 0,
      exclusion: null,
      silentSinceMs: Infinity,
    };
    this.#service = service;
    scheduler.schedule();
    return {
      handleMessage: (bytes) => {
        if (this.#service !== service) return null;
        const message = decode(serviceMessages, bytes);
        if (typeof message === "string") return message;
        scheduler.schedule();
        return this.#handleMessage(service, message, clock.monotonicMs());
      },
      close: () => {
        if (this.#service === service) this.#disconnect();
        scheduler.schedule();
      },
    };
  }

  /** Sends the node's state and the new records. Call it in every iteration of the event loop. */
  tick(replica: Replica, nowMs: MonotonicMs): void {
    const previous = this.#store;
    const store = (this.#store = committedStoreOf(replica));
    const isFirstUse = isStoreUsed(store) && !isStoreUsed(previous);
    if ((isFirstUse && !this.isReady) || store.clear?.index !== previous.clear?.index) {
      // The service has to start or load again, and the time for that begins now.
      this.#unreadySinceMs = null;
      this.#handleUnready(nowMs);
    }
    if (isFirstUse) this.#deps.onStoreUsed();
    const service = this.#service;
    if (service === null) return;
    if (nowMs - service.silentSinceMs >= MAX_SERVICE_PAUSE_MS)
      this.#handleUnready(service.silentSinceMs);
    // The state goes first, so that the service knows the term in which it gets the next queries.
    this.#maybeSendState(service, replica, nowMs);
    service.feed.tick(replica, store, nowMs);
  }

  /** Tells the service why this node is not a member, or that it is one. Call periodically. */
  reportExclusion(reason: string | null): void {
    const service = this.#service;
    if (service === null || service.exclusion === reason) return;
    service.exclusion = reason;
    service.send({ type: "exclusion", reason });
  }

  /** See {@link StoreFeed.afterCommitted}. */
  afterCommitted(run: (isFed: boolean) => void): void {
    const { replica, clock } = this.#deps;
    if (this.#service === null) return run(false);
    this.#service.feed.afterCommitted(replica()!, clock.monotonicMs(), run);
  }

  /** Relays queries, and calls `onReply` once. The reply to a watch or a snapshot takes seconds. */
  query(queries: Omit<NodeMessage<"queries">, "type" | "id">, onReply: ReplyHandler): void {
    // The store of a node that was removed or replaced is not just stale, but never changes again.
    if (!queries.isCurrent && this.#service?.exclusion) return onReply(null);
    this.#call({ type: "queries", id: this.#nextCallId++, ...queries }, onReply);
  }

  /** Fetches the results of `count` committed commands from `index` on. Calls `onReply` once. */
  fetchResults(index: LogIndex, count: number, onReply: ReplyHandler): void {
    this.#callAfterCommitted({ type: "results", id: this.#nextCallId++, index, count }, onReply);
  }

  /**
   * Finds the oldest head of users' state machines, in a store that includes every command that is
   * committed now. Calls `onReply` once, with null if there is no such head.
   */
  findOldestHead(query: HeadQuery, onReply: (head: NamedHead | null | "unknown") => void): void {
    this.#callAfterCommitted({ type: "findHead", id: this.#nextCallId++, ...query }, (body) => {
      const reply = body === null ? "unknown" : decode(oldestHead, body);
      onReply(typeof reply === "string" ? "unknown" : reply.head);
    });
  }

  #callAfterCommitted(message: CallMessage, onReply: ReplyHandler): void {
    if (!this.isReady) return onReply(null);
    this.afterCommitted((isFed) => (isFed ? this.#call(message, onReply) : onReply(null)));
  }

  #handleApplied(index: LogIndex): void {
    const { replica, clock } = this.#deps;
    replica()?.appends.handleStoreApplied(index, clock.monotonicMs());
  }

  #call(message: CallMessage, onReply: ReplyHandler): void {
    const service = this.#service;
    const bytes = message.type === "queries" ? message.body.length : 0;
    if (service === null || !this.isReady) return onReply(null);
    const factor = message.type === "queries" ? limitFactorOf(message.leaderTerm) : 1;
    const isFull =
      service.calls.size >= factor * MAX_PENDING_CALLS ||
      service.pendingBytes + bytes > factor * MAX_PENDING_BYTES;
    // Watches can use up the limits for a long time, which must not stop the trimming of the log.
    if (isFull && message.type !== "findHead") return onReply(null);
    const appliedIndex = message.type === "results" ? message.index + message.count - 1 : null;
    service.calls.set(message.id, { bytes, appliedIndex, onReply });
    service.pendingBytes += bytes;
    service.send(message);
  }

  /** Returns the reason why a message is invalid, or null. */
  #handleMessage(service: Service, message: ServiceMessage, nowMs: MonotonicMs): string | null {
    switch (message.type) {
      case "subscribe":
        service.feed.restart();
        break;
      case "status":
        service.silentSinceMs = Infinity;
        this.leaseAvailability.handleReport(message.leasesServedAtMs);
        this.#handleApplied(message.appliedIndex);
        this.#hasBeenReady ||= message.isReady;
        if (message.isReady) this.#unreadySinceMs = null;
        else this.#handleUnready(nowMs);
        break;
      case "ack":
        service.feed.handleAck(message.bytes);
        break;
      case "replies": {
        const call = service.calls.get(message.id);
        service.calls.delete(message.id);
        service.pendingBytes -= call?.bytes ?? 0;
        assert(
          service.calls.size > 0 || service.pendingBytes === 0,
          "no call to the store service is pending, but some bytes still count",
        );
        if (call?.appliedIndex) this.#handleApplied(call.appliedIndex);
        call?.onReply(message.body);
        break;
      }
      case "request": {
        const { id, term, request } = message;
        if (!isServiceRequest(request)) return `a service must not send "${request.type}"`;
        const respond: Respond = (response) => service.send({ type: "response", id, response });
        this.#handleRequest(request, term, respond, nowMs);
      }
    }
    return null;
  }

  #handleRequest(
    request: ServiceRequest,
    term: Term | null,
    respond: Respond,
    nowMs: MonotonicMs,
  ): void {
    const replica = this.#deps.replica();
    if (replica === null) return respond(rejection("not bootstrapped"));
    const { core, reads } = replica;
    if (term !== null && (core.role !== "leader" || core.term !== term))
      return respond(rejection("outdated"));
    if (request.type !== "readIndex") return this.#deps.route(request, respond, nowMs);
    // The response follows the records, so the service can read as soon as it has the response.
    const onCurrent: Respond = (response) => {
      if (response.type === "rejected") respond(response);
      else this.afterCommitted((isFed) => respond(isFed ? response : rejection("busy")));
      this.#deps.scheduler.schedule();
    };
    if (term === null) reads.awaitCurrent(onCurrent, nowMs);
    else reads.confirmLeadership(onCurrent, nowMs);
  }

  #maybeSendState(service: Service, replica: Replica, nowMs: MonotonicMs): void {
    const { term, leader: leaderId, role, configuration } = replica.core;
    const isLeader = role === "leader";
    const { state } = service;
    const isSnapshotNeeded = isLeader && replica.retention.isSnapshotNeeded;
    const hasChanged =
      state?.term !== term ||
      state.leaderId !== leaderId ||
      state.isLeader !== isLeader ||
      state.isSnapshotNeeded !== isSnapshotNeeded ||
      service.configuration !== configuration;
    if (!hasChanged && (nowMs < service.nextStateMs || service.silentSinceMs < Infinity)) return;
    const isFirst = isStoreUsed(this.#store) && !this.#hasBeenReady;
    service.feed.reportPosition(replica);
    service.state = {
      type: "state",
      clusterId: this.#deps.directory.clusterId!,
      firstTerm: isFirst ? (replica.core.termAt(this.#store.firstCommandIndex) ?? null) : null,
      term,
      leaderId,
      isLeader,
      members: configuration.members,
      isSnapshotNeeded,
      snapshotRoomBytes: replica.snapshotRoomBytes,
      isBehind: service.feed.lagMs(nowMs) >= MAX_SERVICE_PAUSE_MS,
      isDiskFull: replica.isDiskFull,
      isOwnDiskFull: !replica.log.acceptsEntries,
      lagsOnFullDisk: replica.lagsOnFullDisk,
      isDiverged: replica.reads.isDiverged,
      leasesServedAtMs: this.leaseAvailability.servedAtMs,
    };
    service.configuration = configuration;
    service.nextStateMs = nowMs + STATE_INTERVAL_MS;
    service.silentSinceMs = Math.min(service.silentSinceMs, nowMs);
    service.send(service.state);
  }

  /** Notes that the service is not ready, and lets the clients that wait for it ask other nodes. */
  #handleUnready(sinceMs: MonotonicMs): void {
    if (this.#unreadySinceMs !== null) return;
    this.#unreadySinceMs = sinceMs;
    const service = this.#service;
    if (service === null) return;
    const calls = [...service.calls.values()];
    service.calls.clear();
    service.pendingBytes = 0;
    for (const { onReply } of calls) onReply(null);
  }

  #disconnect(): void {
    const service = this.#service;
    if (service === null) return;
    this.#handleUnready(this.#deps.clock.monotonicMs());
    this.#service = null;
    service.feed.close(this.#deps.replica());
  }
}

function isServiceRequest(request: Request): request is ServiceRequest {
  return (SERVICE_REQUESTS as readonly string[]).includes(request.type);
}
