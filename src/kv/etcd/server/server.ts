/** Defines `EtcdServer`, which implements etcd's methods on one replica of the store. */

import type { LogIndex, RaftClient, ReplicateOptions } from "../../../index.ts";
import { runToCompletion, type Steps } from "../../../base/steps.ts";
import type { Clock } from "../../../os/clock.ts";
import {
  ETCD_VERSION,
  type EtcdApi,
  type EtcdCall,
  type ResponseStream,
  type ServerMetrics,
  type StreamHandler,
} from "../api.ts";
import {
  EtcdError,
  GRPC_STATUS,
  etcdError,
  type EtcdErrorName,
  unsupportedError,
} from "../../../protocol/kv/errors.ts";
import type {
  AlarmRequest,
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  EmptyResponse,
  HashKvRequest,
  HashKvResponse,
  EtcdSnapshotResponse,
  LeaseGrantRequest,
  LeaseIdRequest,
  LeaseLeasesResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  LeaseTtlResponse,
  MemberListResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  ResponseHeader,
  Revision,
  StatusResponse,
  TxnRequest,
  TxnResponse,
  WatchRequest,
  WatchResponse,
} from "../../../protocol/kv/messages.ts";
import {
  encodeCommand,
  type StoreCommand,
  type StoreResponses,
  type StoreResult,
} from "../../../protocol/kv/commands.ts";
import type { StoreUsage } from "../../../protocol/status-report.ts";
import { RequestMeter } from "../../request-meter.ts";
import { RESERVED_NAME } from "../../../protocol/state-machines.ts";
import { createStoreDefinition } from "../../store/definition.ts";
import {
  MAX_TXN_OPERATIONS,
  MAX_REQUEST_BYTES,
  OVERHEAD_BYTES,
  SIZE_LIMITS,
  type SizeLimits,
} from "../../../protocol/kv/limits.ts";
import { DeferredResult } from "../../store/deferred-result.ts";
import { SMALL_READ_KEYS } from "../../store/range.ts";
import type { AppliedResult, Store, StoreChange } from "../../store/store.ts";
import {
  isReadOnlyTxn,
  isSerializableTxn,
  validateDeleteRange,
  validatePut,
  validateRange,
  validateTxn,
} from "../../../protocol/kv/validation.ts";
import { ConcurrencyServices } from "./concurrency.ts";
import { DEFAULT_CALL, timeoutOf, toEtcdError } from "./failures.ts";
import { hashHistory } from "./hash.ts";
import { KeepAliveStream } from "./keep-alive-stream.ts";
import { rangeInSteps, READ_BYTES_PER_KEY, txnInSteps } from "./large-reads.ts";
import { LeaderMonitor } from "../../server/leader-monitor.ts";
import { LeaseTimers } from "../../server/lease-timers.ts";
import { hashToId, Membership, type ServerIdentity } from "./membership.ts";
import { NativeQueries } from "../../server/native-queries.ts";
import { OwnResults } from "./own-results.ts";
import { RecentResults } from "../../server/recent-results.ts";
import { catchUp, type StoreReplica, storeClusterId } from "../../server/replica.ts";
import { Reclaimer } from "../../server/reclaimer.ts";
import { SnapshotDownloads } from "./snapshot-downloads.ts";
import { TurnBudget } from "../../server/turn-budget.ts";
import { WatchHub } from "./watch-hub.ts";
import { WatchPolls } from "../../server/watch-polls.ts";
import { WatchStream } from "./watch-stream.ts";

/** The number of reads and writes in flight at which the server rejects further ones. */
export const MAX_PENDING_CALLS = 10_000;
/**
 * The maximum total size of the writes in flight. The rest of the `RaftClient`'s queue is for
 * renewals, expiries and snapshots.
 */
const MAX_PENDING_BYTES = 60_000_000;
/** The most by which one request can enlarge the store. */
const MAX_GROWTH_BYTES = MAX_REQUEST_BYTES + MAX_TXN_OPERATIONS * OVERHEAD_BYTES;
/** The time within which a healthy server completes a linearizable read. */
const HEALTH_TIMEOUT_MS = 2_000;
/** The value of `AlarmRequest.action` that raises an alarm. */
const RAISE_ALARM = 1;

/** The handler of a stream that the server has rejected. */
const IGNORING_HANDLER: StreamHandler<unknown> = {
  handleRequest: () => {},
  handleRequestsEnd: () => {},
  handleDrain: () => {},
  handleClose: () => {},
};

/**
 * The time for which the replica applies commands without delay after a serializable read, a Watch
 * call or a query of `client.kv`, because more such requests are likely to follow. The replica may
 * apply commands slightly late only while no client would notice.
 */
const NO_LAG_AFTER_QUERY_MS = 1_000;
/** The longest wait of a new Watch call for a lagging replica. As in etcd, it needs no leader. */
const WATCH_CATCH_UP_MS = 250;

/** The options of {@link EtcdServer.start}. The library's options apply to the replica. */
export interface EtcdServerOptions extends ReplicateOptions {
  /** The client that runs the replica. The server does not close it. */
  readonly client: RaftClient;
  readonly clock: Clock;
  /** The entry of this server in the member list. */
  readonly identity: ServerIdentity;
  /** Called for each read and each command, including those that a starting replica replays. */
  readonly onProgress?: () => void;
  /** Counts the native requests and the lease renewals. The listener counts all other requests. */
  readonly meter?: RequestMeter;
  /** Smaller limits for a test. All servers of a cluster must have the same limits. */
  readonly limits?: SizeLimits;
}

/** A streaming call that has not ended. */
interface OpenStream {
  readonly requiresLeader: boolean;
  readonly end: (error: EtcdError) => void;
}

/** Serves etcd's API from one replica, until it is closed or the replica stops. */
export class EtcdServer implements EtcdApi {
  /** Resolves after `close`, and rejects with a `RaftError` if the replica stops by itself. */
  readonly stopped: Promise<void>;
  readonly concurrency: ConcurrencyServices;
  readonly #replica: StoreReplica;
  readonly #store: Store;
  readonly #clusterId: bigint;
  readonly #membership: Membership;
  readonly #watches: WatchHub;
  readonly #polls: WatchPolls;
  readonly #downloads: SnapshotDownloads;
  readonly #meter: RequestMeter;
  readonly #native: NativeQueries;
  readonly #ownResults = new OwnResults();
  readonly #leaseTimers: LeaseTimers;
  readonly #leaderMonitor: LeaderMonitor;
  readonly #reclaimer: Reclaimer;
  readonly #onProgress: EtcdServerOptions["onProgress"];
  readonly #streams = new Set<OpenStream>();
  readonly #clock: Clock;
  /** The time of the latest serializable read, Watch call or batch of native queries. */
  #lastQueryMs = -Infinity;
  #pendingCalls = 0;
  #pendingBytes = 0;
  #isStopped = false;

  private constructor(
    replica: StoreReplica,
    store: Store,
    results: RecentResults,
    options: EtcdServerOptions,
  ) {
    const { clock, identity, client } = options;
    this.#clock = clock;
    this.#replica = replica;
    this.#store = store;
    this.#onProgress = options.onProgress;
    this.#clusterId = hashToId(`${client.clusterId} ${replica.id}`);
    this.#membership = new Membership(identity, client, replica, store, clock);
    this.#watches = new WatchHub(store, clock, (revision) => this.#header(revision));
    this.#leaseTimers = new LeaseTimers(clock, replica, store);
    this.concurrency = new ConcurrencyServices(this, store, clock);
    this.#downloads = new SnapshotDownloads(store, clock, () => this.#header());
    const budget = new TurnBudget(clock);
    this.#polls = new WatchPolls(store, clock, budget);
    this.#meter = options.meter ?? new RequestMeter(clock);
    this.#native = new NativeQueries({
      meter: this.#meter,
      replica,
      store,
      results,
      polls: this.#polls,
      budget,
      leaseTimers: this.#leaseTimers,
      onProgress: options.onProgress,
    });
    this.#leaderMonitor = new LeaderMonitor(replica, clock, () => {
      for (const stream of this.#streams)
        if (stream.requiresLeader) stream.end(etcdError("noLeader"));
      this.concurrency.interrupt(etcdError("noLeader"), (call) => call.requiresLeader);
    });
    this.#reclaimer = new Reclaimer(store, clock);
    this.stopped = replica.closed.finally(() => this.#stop());
    this.stopped.catch(() => {});
  }

  /**
   * Starts a replica, and resolves once it has caught up and the store has the cluster's ID.
   *
   * @throws {RaftError} The errors of `RaftClient.replicate` and `StateMachineReplica.propose`. The
   *   caller may call this method again after any of them.
   */
  static async start(options: EtcdServerOptions): Promise<EtcdServer> {
    const { client, clock, identity: _identity, meter: _meter, ...rest } = options;
    const { limits = SIZE_LIMITS, onProgress, ...replicateOptions } = rest;
    let server: EtcdServer | null = null;
    const results = new RecentResults(clock);
    const onApplied = (change: StoreChange, index: LogIndex, result: AppliedResult): void => {
      onProgress?.();
      results.add(index, result);
      if (server !== null) server.#handleChange(change);
    };
    const onCompacting = (revision: Revision): void => {
      if (server !== null) server.#ownResults.handleCompacting(revision);
    };
    const definition = createStoreDefinition({ onApplied, onCompacting, limits });
    const replica = await client.replicate(RESERVED_NAME, definition, {
      ...replicateOptions,
      allowReserved: true,
      mustHaveFullAccess: true,
      canLag: () => server !== null && server.#canLag(),
    });
    try {
      await storeClusterId(replica, client, replicateOptions);
      // Create the server inside the read, so that it misses no command after those it has seen.
      const create = (store: Store) => (server = new EtcdServer(replica, store, results, options));
      const created = await replica.read(create, { stale: true });
      await created.#membership.started;
      return created;
    } catch (error) {
      await replica.close();
      options.signal?.throwIfAborted();
      throw error;
    }
  }

  /** False while the replica cannot reach a leader that has a quorum. */
  get hasLeader(): boolean {
    return this.#leaderMonitor.hasLeader;
  }

  /** Ends all streams and closes the replica, which may first write a snapshot. Never rejects. */
  async close(): Promise<void> {
    this.#stop();
    return this.#replica.close();
  }

  /** Returns the size of the store as far as the replica has applied it, in constant time. */
  usage(): Omit<StoreUsage, "memoryLimitBytes"> {
    const usage = this.#store.usage();
    // A store hardly ever reaches its quota, because it rejects the write that would exceed it.
    const isRefusingWrites = usage.dataBytes + MAX_GROWTH_BYTES > usage.quotaBytes;
    return { ...usage, isRefusingWrites, watches: this.#watches.size + this.#polls.size };
  }

  /**
   * Serves the body of a `store` request, which has queries of `client.kv`.
   *
   * @returns The body of the response, or null if the client must ask another server.
   */
  async handleNative(
    body: Uint8Array,
    readIndex: LogIndex | null = null,
  ): Promise<Uint8Array | null> {
    this.#lastQueryMs = this.#clock.monotonicMs();
    return this.#isStopped ? null : this.#native.handleBatch(body, readIndex);
  }

  range(request: RangeRequest, call: EtcdCall): Promise<RangeResponse> {
    const defect = validateRange(request);
    if (defect !== null) return Promise.reject(etcdError(defect));
    const keys = this.#store.estimateKeys(request);
    if (keys > SMALL_READ_KEYS)
      return this.#readLarge(keys, rangeInSteps(this.#store, request), call, request.serializable);
    return this.#read((store) => store.range(request), call, request.serializable);
  }

  put(request: PutRequest, call: EtcdCall): Promise<PutResponse> {
    const defect = validatePut(request);
    if (defect !== null) return Promise.reject(etcdError(defect));
    return this.#write({ type: "put", request }, call);
  }

  deleteRange(request: DeleteRangeRequest, call: EtcdCall): Promise<DeleteRangeResponse> {
    const defect = validateDeleteRange(request);
    if (defect !== null) return Promise.reject(etcdError(defect));
    return this.#write({ type: "deleteRange", request }, call);
  }

  txn(request: TxnRequest, call: EtcdCall): Promise<TxnResponse> {
    const defect = validateTxn(request);
    if (defect !== null) return Promise.reject(etcdError(defect));
    if (!isReadOnlyTxn(request)) return this.#write({ type: "txn", request }, call);
    const keys = this.#store.txnCost(request);
    if (keys > SMALL_READ_KEYS)
      return this.#readLarge(
        keys,
        txnInSteps(this.#store, request),
        call,
        isSerializableTxn(request),
      );
    return this.#read((store) => store.readTxn(request), call, isSerializableTxn(request));
  }

  compact({ revision }: CompactionRequest, call: EtcdCall): Promise<EmptyResponse> {
    return this.#write({ type: "compact", revision }, call);
  }

  watch(stream: ResponseStream<WatchResponse>, call: EtcdCall): StreamHandler<WatchRequest> {
    this.#lastQueryMs = this.#clock.monotonicMs();
    if (this.#replica.isLagging) {
      // Catch up first, or else a watch from "now" would report writes that are already complete.
      const resume = (): void => stream.setPaused(false);
      stream.setPaused(true);
      catchUp(this.#replica, WATCH_CATCH_UP_MS).then(resume, resume);
    }
    return this.#open(stream, call, () => new WatchStream(this.#watches, stream));
  }

  leaseGrant({ id, ttl }: LeaseGrantRequest, call: EtcdCall): Promise<LeaseTtlResponse> {
    return this.#write({ type: "grant", id, ttl }, call);
  }

  leaseRevoke({ id }: LeaseIdRequest, call: EtcdCall): Promise<EmptyResponse> {
    return this.#write({ type: "revoke", id }, call);
  }

  leaseKeepAlive(
    stream: ResponseStream<LeaseTtlResponse>,
    call: EtcdCall,
  ): StreamHandler<LeaseIdRequest> {
    // The client's timeout is for the whole stream. Renewals bypass the queued writes and their
    // limit, because an overloaded server must not let leases expire, and each stream has its own
    // limit.
    const renewalCall = { ...call, timeoutMs: null };
    const renew = (id: bigint): Promise<LeaseTtlResponse> => {
      const record = this.#meter.start("etcd", "LeaseKeepAlive");
      const command = encodeCommand({ type: "renew", id });
      const result = this.#replica.proposeUrgently(command, { timeoutMs: timeoutOf(renewalCall) });
      const renewal = this.#respondToWrite<"renew">(result, renewalCall);
      renewal.then(
        () => record(null),
        (error) => record(error instanceof EtcdError ? error.status : GRPC_STATUS.internal),
      );
      return renewal;
    };
    return this.#open(stream, call, () => new KeepAliveStream(stream, renew));
  }

  leaseTimeToLive(
    { id, keys }: LeaseTimeToLiveRequest,
    call: EtcdCall,
  ): Promise<LeaseTimeToLiveResponse> {
    // The store does not know the number of a lease's keys without listing them.
    return this.#readList(keys ? this.#store.usage().keys : 0, call, (store) => {
      const header = this.#header();
      const lease = store.lease(id);
      if (lease === null) return { header, id, ttl: -1, grantedTtl: 0, keys: [] };
      const ttl = Math.floor(this.#leaseTimers.remainingMs(id) / 1_000);
      return { header, id, ttl, grantedTtl: lease.ttl, keys: keys ? store.leaseKeys(id) : [] };
    });
  }

  leaseLeases(_request: object, call: EtcdCall): Promise<LeaseLeasesResponse> {
    return this.#readList(this.#store.usage().leases, call, (store) => {
      // As in etcd, the lease that expires first comes first.
      const leases = store
        .leases()
        .map(({ id }) => ({ id, remainingMs: this.#leaseTimers.remainingMs(id) }))
        .sort((a, b) => a.remainingMs - b.remainingMs)
        .map(({ id }) => ({ id }));
      return { header: this.#header(), leases };
    });
  }

  memberList(_request: object, call: EtcdCall): Promise<MemberListResponse> {
    // As in etcd, the header has no revision.
    const select = () => ({ header: this.#header(0), members: this.#membership.list() });
    return this.#read(select, call, true);
  }

  async status(_request: object, call: EtcdCall): Promise<StatusResponse> {
    const leader = this.hasLeader ? await this.#membership.leaderId() : 0n;
    const select = (store: Store): StatusResponse => {
      const { appliedIndex, appliedTerm } = this.#replica;
      // Clients expect a size above 0, because even an empty etcd has a file.
      const bytes = OVERHEAD_BYTES + store.dataBytes + store.historyBytes;
      return {
        header: this.#header(),
        version: ETCD_VERSION,
        dbSize: bytes,
        dbSizeInUse: bytes,
        leader,
        raftIndex: appliedIndex,
        raftAppliedIndex: appliedIndex,
        raftTerm: appliedTerm,
        errors: leader === 0n ? [etcdError("noLeader").message] : [],
        isLearner: false,
      };
    };
    return this.#read(select, call, true);
  }

  async hashKv({ revision }: HashKvRequest, call: EtcdCall): Promise<HashKvResponse> {
    // Catch up if that is possible, so that a server that merely lags does not look diverged.
    await this.#catchUp(call, !this.hasLeader);
    const steps = hashHistory(this.#store, revision);
    const bytes = this.#store.usage().keys * READ_BYTES_PER_KEY;
    return this.#respond(await (call.runLarge?.(bytes, steps) ?? runToCompletion(steps)));
  }

  async alarm({ action }: AlarmRequest, call: EtcdCall): Promise<EmptyResponse> {
    if (action === RAISE_ALARM)
      throw unsupportedError("alarms", "To check the cluster, use 'raft status'.");
    return this.#read(() => ({ header: this.#header() }), call, true);
  }

  async defragment(_request: object, call: EtcdCall): Promise<EmptyResponse> {
    this.#throwIfRefusing(call);
    try {
      await this.#replica.snapshot();
    } catch (error) {
      throw toEtcdError(error, call);
    }
    return { header: this.#header() };
  }

  async metrics(): Promise<ServerMetrics> {
    return {
      leaderId: this.hasLeader ? await this.#membership.leaderId() : 0n,
      memberId: this.#membership.id,
      leaderChanges: this.#leaderMonitor.countLeaderChanges(),
      appliedIndex: this.#replica.appliedIndex,
      revision: this.#store.revision,
      compactRevision: this.#store.compactRevision,
      ...this.usage(),
    };
  }

  async snapshot(_request: object, call: EtcdCall): Promise<AsyncIterable<EtcdSnapshotResponse>> {
    // As in etcd, a server without a leader sends its own copy, which may be the last one left.
    await this.#catchUp(call, !this.hasLeader);
    return this.#downloads.download(call.signal);
  }

  async health({ serializable }: { readonly serializable: boolean }): Promise<string | null> {
    const call = { ...DEFAULT_CALL, requiresLeader: !serializable };
    try {
      this.#throwIfRefusing(call);
      if (!serializable) await catchUp(this.#replica, HEALTH_TIMEOUT_MS);
      return null;
    } catch (error) {
      return toEtcdError(error, call).message;
    }
  }

  async #read<Response extends EmptyResponse>(
    select: (store: Store) => Response | EtcdErrorName,
    call: EtcdCall,
    stale = false,
  ): Promise<Response> {
    this.#throwIfRefusing(call);
    if (stale) this.#lastQueryMs = this.#clock.monotonicMs();
    // A stale read never waits, so an overloaded server still reports its status.
    if (!stale && this.#pendingCalls >= MAX_PENDING_CALLS) throw etcdError("tooManyRequests");
    this.#pendingCalls++;
    // One confirmation by the leader can release thousands of reads, which run without a pause.
    const run = (store: Store): Response | EtcdErrorName => {
      this.#onProgress?.();
      return select(store);
    };
    try {
      return this.#respond(await this.#replica.read(run, { stale, timeoutMs: timeoutOf(call) }));
    } catch (error) {
      throw toEtcdError(error, call);
    } finally {
      this.#pendingCalls--;
    }
  }

  /** Waits until the store reflects all acknowledged writes. If `stale`, only checks the call. */
  #catchUp(call: EtcdCall, stale: boolean): Promise<EmptyResponse> {
    return this.#read(() => ({ header: this.#header() }), call, stale);
  }

  /** Serves a read that examines about `keys` keys, in turns with other requests. */
  async #readLarge<Response extends EmptyResponse>(
    keys: number,
    steps: Steps<Response | EtcdErrorName>,
    call: EtcdCall,
    stale: boolean,
  ): Promise<Response> {
    // Once the replica has caught up, every later state of the store is recent enough.
    await this.#catchUp(call, stale);
    const result = await (call.runLarge?.(keys * READ_BYTES_PER_KEY, steps) ??
      runToCompletion(steps));
    if (this.#isStopped) throw etcdError("stopped");
    return this.#respond(result);
  }

  /** Serves a linearizable read that lists up to `count` items in one step. */
  #readList<Response extends EmptyResponse>(
    count: number,
    call: EtcdCall,
    select: (store: Store) => Response,
  ): Promise<Response> {
    if (count <= SMALL_READ_KEYS) return this.#read(select, call);
    function* steps(store: Store): Steps<Response> {
      yield;
      return select(store);
    }
    return this.#readLarge(count, steps(this.#store), call, false);
  }

  async #write<Type extends StoreCommand["type"]>(
    command: StoreCommand & { readonly type: Type },
    call: EtcdCall,
  ): Promise<StoreResponses[Type]> {
    this.#throwIfRefusing(call);
    const encoded = encodeCommand(command);
    const { length } = encoded;
    if (length > MAX_REQUEST_BYTES) throw etcdError("requestTooLarge");
    if (this.#pendingCalls >= MAX_PENDING_CALLS || this.#pendingBytes + length > MAX_PENDING_BYTES)
      throw etcdError("tooManyRequests");
    this.#pendingCalls++;
    this.#pendingBytes += length;
    try {
      const result = this.#replica.proposeAndThen(encoded, { timeoutMs: timeoutOf(call) }, (own) =>
        own instanceof DeferredResult ? this.#ownResults.evaluate(own, call) : own,
      );
      return await this.#respondToWrite<Type>(result, call);
    } finally {
      this.#pendingCalls--;
      this.#pendingBytes -= length;
    }
  }

  #respondToWrite<Type extends StoreCommand["type"]>(
    proposal: Promise<AppliedResult>,
    call: EtcdCall,
  ): Promise<StoreResponses[Type]> {
    return proposal.then(
      (result) => this.#respond(result as StoreResult<Type>),
      (error: unknown) => Promise.reject(toEtcdError(error, call)),
    );
  }

  /** Completes the header of a result of the store, or throws the error that the result names. */
  #respond<Response extends EmptyResponse>(result: Response | EtcdErrorName): Response {
    if (typeof result === "string") throw etcdError(result);
    return { ...result, header: this.#header(result.header.revision) };
  }

  #header(revision: Revision = this.#store.revision): ResponseHeader {
    const raftTerm = this.#replica.appliedTerm;
    return { clusterId: this.#clusterId, memberId: this.#membership.id, revision, raftTerm };
  }

  /** Reports whether no client would notice if the replica applied commands slightly late. */
  #canLag(): boolean {
    const isWatched = this.#watches.size + this.#polls.size > 0 || this.concurrency.isWatching;
    return !isWatched && this.#clock.monotonicMs() - this.#lastQueryMs >= NO_LAG_AFTER_QUERY_MS;
  }

  #refusalOf(call: EtcdCall): EtcdError | null {
    if (this.#isStopped) return etcdError("stopped");
    return call.requiresLeader && !this.#leaderMonitor.hasLeader ? etcdError("noLeader") : null;
  }

  #throwIfRefusing(call: EtcdCall): void {
    const refusal = this.#refusalOf(call);
    if (refusal !== null) throw refusal;
  }

  /** Starts a streaming call, and remembers it so that the server can end it. */
  #open<Request>(
    stream: Pick<ResponseStream<never>, "end">,
    call: EtcdCall,
    createHandler: () => StreamHandler<Request>,
  ): StreamHandler<Request> {
    const refusal = this.#refusalOf(call);
    if (refusal !== null) {
      stream.end(refusal);
      return IGNORING_HANDLER;
    }
    let handler = createHandler();
    const handleClose = (): void => {
      this.#streams.delete(open);
      handler.handleClose();
      handler = IGNORING_HANDLER;
    };
    const end = (error: EtcdError): void => {
      handleClose();
      stream.end(error);
    };
    const open = { requiresLeader: call.requiresLeader, end };
    this.#streams.add(open);
    return {
      handleRequest: (request) => handler.handleRequest(request),
      handleRequestsEnd: () => handler.handleRequestsEnd(),
      handleDrain: () => handler.handleDrain(),
      handleClose,
    };
  }

  #handleChange(change: StoreChange): void {
    const { events, processedKeys, renewedLease, removedLeaseId, revisionBeforeImport } = change;
    if (this.#isStopped) return;
    this.#reclaimer.maybeStart();
    this.#leaseTimers.handleCommand(processedKeys);
    if (renewedLease !== null) this.#leaseTimers.restart(renewedLease);
    if (removedLeaseId !== null) this.#leaseTimers.cancel(removedLeaseId);
    this.#watches.publish(events);
    this.#polls.publish(events);
    this.concurrency.publish(events);
    if (revisionBeforeImport === null) return;
    for (const lease of this.#store.leases()) this.#leaseTimers.restart(lease);
    this.#watches.handleImport(revisionBeforeImport);
    this.#polls.handleImport(revisionBeforeImport);
    // End the waiting Lock and Election calls. An import changes keys without watch events, so a
    // client that observes an election would otherwise miss an imported leader.
    this.concurrency.interrupt(etcdError("compacted"));
  }

  #stop(): void {
    this.#isStopped = true;
    for (const stream of this.#streams) stream.end(etcdError("stopped"));
    this.concurrency.interrupt(etcdError("stopped"));
    this.#watches.close();
    this.#leaseTimers.close();
    this.#leaderMonitor.close();
    this.#membership.close();
    this.#reclaimer.close();
  }
}
