/** Defines `EtcdServer`, which implements etcd's methods on one replica of the store. */

import { runToCompletion, type Steps } from "../../../base/steps.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { Pool } from "../../../service/pool.ts";
import {
  ETCD_VERSION,
  type EtcdApi,
  type EtcdCall,
  IGNORING_HANDLER,
  type ResponseStream,
  type ServerMetrics,
  STORAGE_VERSION,
  type StreamHandler,
} from "../api.ts";
import {
  EtcdError,
  GRPC_STATUS,
  etcdError,
  type EtcdErrorName,
  unsupportedError,
} from "../../../formats/kv/errors.ts";
import { hasAnyPrefix } from "../../../formats/kv/keys.ts";
import { ALARM_ACTION } from "../../../formats/kv/messages.ts";
import type {
  AlarmRequest,
  AlarmResponse,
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
  MemberListRequest,
  MemberListResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RangeStreamResponse,
  ResponseHeader,
  Revision,
  StatusResponse,
  TxnRequest,
  TxnResponse,
  WatchRequest,
  WatchResponse,
} from "../../../formats/kv/messages.ts";
import {
  encodeCommand,
  type StoreCommand,
  type StoreResponses,
  type StoreResult,
} from "../../../formats/kv/commands.ts";
import type { StoreUsage } from "../../../formats/status-report.ts";
import type { RequestMeter } from "../../request-meter.ts";
import { MAX_REQUEST_BYTES, OVERHEAD_BYTES } from "../../../formats/kv/limits.ts";
import { DeferredResult } from "../../store/deferred-result.ts";
import { isForeignLease, leasedPutsOf } from "../../store/lease-access.ts";
import { SMALL_READ_KEYS } from "../../store/range.ts";
import type { AppliedResult, Store, StoreChange } from "../../store/store.ts";
import {
  isReadOnlyTxn,
  isSerializableTxn,
  validateDeleteRange,
  validatePut,
  validateRange,
  validateTxn,
} from "../../../formats/kv/validation.ts";
import { ConcurrencyServices } from "./concurrency.ts";
import { DEFAULT_CALL, timeoutOf, toEtcdError } from "./failures.ts";
import { hashHistory } from "./hash.ts";
import { KeepAliveStream } from "./keep-alive-stream.ts";
import { rangeInSteps, READ_BYTES_PER_KEY, txnInSteps } from "./large-reads.ts";
import { hashToId, Membership, type ServerIdentity } from "./membership.ts";
import { OwnResults } from "./own-results.ts";
import { RangeStream } from "./range-stream.ts";
import type { StoreReply } from "../../../formats/kv/queries.ts";
import { LeaderQueries } from "../../leases/leader-queries.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { StoreReplica } from "../../replica/replica.ts";
import type { StoreServer } from "../../server/server.ts";
import { SnapshotDownloads } from "./snapshot-downloads.ts";
import { WatchHub } from "./watch-hub.ts";
import { WatchStream } from "./watch-stream.ts";

/** The number of reads and writes in flight at which the server rejects further ones. */
export const MAX_PENDING_CALLS = 10_000;
/** The maximum total size of the writes in flight. */
const MAX_PENDING_BYTES = 60_000_000;
/** The number of renewals in flight at which each stream waits for its previous one. */
const MAX_SERVER_RENEWALS = 40_000;
/** The time within which a healthy server completes a linearizable read. */
const HEALTH_TIMEOUT_MS = 2_000;
/** The values of `AlarmRequest.alarm`. */
const ALARM_TYPE = { any: 0, noSpace: 1 } as const;
const ALARM_NOT_CLEARED =
  "raft: the alarm NOSPACE cannot be disarmed, and ends by itself once there is space. Run 'raft status' to see whether the store or a disk is full, and what to do.";
const DIVERGED =
  "raft: the log of this node differs from the leader's log; use another endpoint, and run 'raft status'";

/** The dependencies of `EtcdServer`. */
export interface EtcdServerDependencies {
  readonly server: StoreServer;
  readonly clock: Clock;
  /** The entry of this server in the member list. */
  readonly identity: ServerIdentity;
  /** Called for each read. */
  readonly onProgress: () => void;
  /** Counts the lease renewals. The listener counts all other requests. */
  readonly meter: RequestMeter;
}

/** A streaming call that has not ended. */
interface OpenStream {
  readonly call: EtcdCall;
  readonly end: (error: EtcdError) => void;
}

/** Serves etcd's API from one replica, until it is closed. */
export class EtcdServer implements EtcdApi {
  /** Resolves when the server has added itself to the member list, or has tried for a second. */
  readonly started: Promise<void>;
  readonly concurrency: ConcurrencyServices;
  readonly #server: StoreServer;
  readonly #replica: StoreReplica;
  readonly #store: Store;
  readonly #clusterId: bigint;
  readonly #membership: Membership;
  readonly #watches: WatchHub;
  readonly #downloads: SnapshotDownloads;
  readonly #leaderQueries: LeaderQueries;
  readonly #meter: RequestMeter;
  readonly #ownResults = new OwnResults();
  readonly #onProgress: () => void;
  readonly #streams = new Set<OpenStream>();
  readonly #pendingCalls = new Pool(MAX_PENDING_CALLS, "reads and writes in flight");
  readonly #pendingBytes = new Pool(MAX_PENDING_BYTES, "bytes of writes in flight");
  readonly #renewals = new Pool(MAX_SERVER_RENEWALS, "lease renewals in flight");
  #isStopped = false;

  constructor({ server, clock, identity, onProgress, meter }: EtcdServerDependencies) {
    const { replica, store } = server;
    this.#server = server;
    this.#replica = replica;
    this.#store = store;
    this.#onProgress = onProgress;
    this.#leaderQueries = new LeaderQueries(clock, this.#replica);
    this.#meter = meter;
    this.#clusterId = hashToId(replica.node.clusterId);
    this.#membership = new Membership(identity, replica, clock);
    this.started = this.#membership.started;
    this.#watches = new WatchHub(store, clock, (revision) => this.#header(revision));
    this.concurrency = new ConcurrencyServices(this, store, clock);
    this.#downloads = new SnapshotDownloads(store, clock, () => this.#header());
  }

  /** False while the replica cannot reach a leader that has a quorum. */
  get hasLeader(): boolean {
    return this.#server.leaderMonitor.hasLeader;
  }

  /** Returns the size of the store as far as the replica has applied it, in constant time. */
  usage(): Omit<StoreUsage, "memoryLimitBytes"> {
    const usage = this.#server.usage();
    return { ...usage, watches: usage.watches + this.#watches.size };
  }

  /** Passes the events of a command that the replica has just applied to the watches and locks. */
  handleChange({ events, revisionBeforeImport }: StoreChange): void {
    this.#watches.publish(events);
    this.concurrency.publish(events);
    if (revisionBeforeImport === null) return;
    this.#watches.handleImport(revisionBeforeImport);
    // End the waiting Lock and Election calls. An import changes keys without watch events, so a
    // client that observes an election would otherwise miss an imported leader.
    this.concurrency.interrupt(etcdError("compacted"));
  }

  /** Completes the results that a compaction at `revision` is about to make impossible. */
  handleCompacting(revision: Revision): void {
    this.#ownResults.handleCompacting(revision);
  }

  /**
   * Ends the streams and the waiting calls that require a leader. Ends all of them if the log has
   * diverged, because the store then never changes again.
   */
  handleLeaderLost(): void {
    const diverged = this.#divergenceError();
    if (diverged !== null) return this.#interrupt(diverged);
    for (const stream of this.#streams)
      if (stream.call.requiresLeader) stream.end(etcdError("noLeader"));
    this.concurrency.interrupt(etcdError("noLeader"), (call) => call.requiresLeader);
  }

  /** Ends all streams, and rejects all later calls. */
  close(): void {
    this.#isStopped = true;
    this.#interrupt(etcdError("stopped"));
    this.#leaderQueries.close();
    this.#watches.close();
    this.#membership.close();
  }

  /** Ends all streams, and all waiting Lock and Election calls. */
  #interrupt(error: EtcdError): void {
    for (const stream of this.#streams) stream.end(error);
    this.concurrency.interrupt(error);
  }

  range(request: RangeRequest, call: EtcdCall): Promise<RangeResponse> {
    const defect = validateRange(request);
    if (defect !== null) return Promise.reject(etcdError(defect));
    const keys = this.#store.estimateKeys(request);
    if (keys > SMALL_READ_KEYS)
      return this.#readLarge(keys, rangeInSteps(this.#store, request), call, request.serializable);
    return this.#read((store) => store.range(request), call, request.serializable);
  }

  rangeStream(
    stream: ResponseStream<RangeStreamResponse>,
    call: EtcdCall,
  ): StreamHandler<RangeRequest> {
    const catchUp = (stale: boolean): Promise<unknown> => this.#catchUp(call, stale);
    const header = (): ResponseHeader => this.#header();
    return this.#open(stream, call, () => new RangeStream(this.#store, stream, catchUp, header));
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
    return this.#open(stream, call, () => new WatchStream(this.#watches, stream, call.user));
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
    const replica = this.#replica;
    // The client's timeout is for the whole stream. Renewals bypass the queued writes and their
    // limit, because an overloaded server must not let leases expire, and a stream waits instead
    // of failing.
    const renewalCall = {
      ...call,
      timeoutMs: null,
      // The store of a full follower falls behind, which looks like the loss of the leader. A
      // renewal does not need that store, so it continues while the node itself has a leader. That
      // protects the leases until the port closes, or if it stays open because no quorum has space.
      get requiresLeader(): boolean {
        return call.requiresLeader && !(replica.node.isDiskFull && replica.node.leaderId !== null);
      },
    };
    const renew = (id: bigint): Promise<LeaseTtlResponse> => {
      const record = this.#meter.start("etcd", "LeaseKeepAlive");
      this.#renewals.add(call.user, 1);
      const renewal = this.#askLeader("renew", id, renewalCall)
        .finally(() => this.#renewals.remove(call.user, 1))
        .then(({ ttl, revision }) => ({
          header: this.#header(revision),
          id,
          ttl,
        }));
      renewal.then(
        () => record(null),
        (error) => record(error instanceof EtcdError ? error.status : GRPC_STATUS.internal),
      );
      return renewal;
    };
    const hasRoom = (): boolean => this.#renewals.hasRoom(call.user, 1);
    return this.#open(stream, renewalCall, () => new KeepAliveStream(stream, renew, hasRoom));
  }

  async leaseTimeToLive(
    { id, keys }: LeaseTimeToLiveRequest,
    call: EtcdCall,
  ): Promise<LeaseTimeToLiveResponse> {
    if (!this.#pendingCalls.hasRoom(call.user, 1)) throw etcdError("tooManyRequests");
    this.#pendingCalls.add(call.user, 1);
    const reply = await this.#askLeader("lease", id, call).finally(() =>
      this.#pendingCalls.remove(call.user, 1),
    );
    const missing = { header: this.#header(reply.revision), id, ttl: -1, grantedTtl: 0, keys: [] };
    if (reply.ttl === 0) return missing;
    const found = { ...missing, ttl: Math.floor(reply.remainingMs / 1_000), grantedTtl: reply.ttl };
    if (!keys) return found;
    return this.#readList<LeaseTimeToLiveResponse>(this.#store.maxLeaseKeys(id), call, (store) => {
      const lease = store.lease(id);
      const attached = store.leaseKeys(id);
      const { name = "", limits = null } = call.client ?? {};
      const isDenied =
        limits !== null &&
        (isForeignLease(lease, name) ||
          !attached.every((key) => hasAnyPrefix(key, limits.prefixes)));
      if (isDenied) return "permissionDenied";
      return { ...(lease === null ? missing : found), header: this.#header(), keys: attached };
    });
  }

  leaseLeases(_request: object, call: EtcdCall): Promise<LeaseLeasesResponse> {
    return this.#readList(this.#store.usage().leases, call, (store) => {
      const owner = requiredOwner(call);
      // As in etcd, the lease that expires first comes first, if this is the leader's server.
      const leases = store
        .leases()
        .filter((lease) => owner === "" || !isForeignLease(lease, owner))
        .map((lease) => ({
          id: lease.id,
          remainingMs: this.#server.leases.estimateRemainingMs(lease),
        }))
        .sort((a, b) => a.remainingMs - b.remainingMs)
        .map(({ id }) => ({ id }));
      return { header: this.#header(), leases };
    });
  }

  memberList({ linearizable }: MemberListRequest, call: EtcdCall): Promise<MemberListResponse> {
    // As in etcd, the header has no revision.
    const host = call.serverHost?.();
    const select = () => ({ header: this.#header(0), members: this.#membership.list(host) });
    return this.#read(select, call, !linearizable);
  }

  async status(_request: object, call: EtcdCall): Promise<StatusResponse> {
    const leader = this.hasLeader ? this.#membership.leaderId() : 0n;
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
        errors: [
          ...(leader === 0n ? [etcdError("noLeader").message] : []),
          // etcd's text ends with a space.
          ...(this.isOutOfSpace() ? [`memberID:${this.#membership.id} alarm:NOSPACE `] : []),
        ],
        isLearner: false,
        storageVersion: STORAGE_VERSION,
        dbSizeQuota: store.quotaBytes,
        downgradeInfo: { enabled: false },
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

  async alarm({ action, alarm }: AlarmRequest, call: EtcdCall): Promise<AlarmResponse> {
    if (action === ALARM_ACTION.raise)
      throw unsupportedError("raising alarms", "To check the cluster, use 'raft status'.");
    const isActive =
      (alarm === ALARM_TYPE.any || alarm === ALARM_TYPE.noSpace) && this.isOutOfSpace();
    if (isActive && action === ALARM_ACTION.clear)
      throw new EtcdError(GRPC_STATUS.failedPrecondition, ALARM_NOT_CLEARED);
    const alarms = isActive ? [{ memberId: this.#membership.id, alarm: ALARM_TYPE.noSpace }] : [];
    return this.#read(() => ({ header: this.#header(), alarms }), call, true);
  }

  isOutOfSpace(): boolean {
    return this.#replica.node.isDiskFull || this.#server.usage().isRefusingWrites;
  }

  divergence(): string | null {
    return this.#replica.node.isDiverged ? DIVERGED : null;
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

  metrics(): Promise<ServerMetrics> {
    return Promise.resolve({
      leaderId: this.hasLeader ? this.#membership.leaderId() : 0n,
      memberId: this.#membership.id,
      leaderChanges: this.#server.leaderMonitor.countLeaderChanges(),
      appliedIndex: this.#replica.appliedIndex,
      revision: this.#store.revision,
      compactRevision: this.#store.compactRevision,
      ...this.usage(),
    });
  }

  async snapshot(_request: object, call: EtcdCall): Promise<AsyncIterable<EtcdSnapshotResponse>> {
    // As in etcd, a server without a leader sends its own copy, which may be the last one left.
    // A diverged server refuses, because a backup job would save a store that is not the cluster's.
    await this.#catchUp(call, !this.hasLeader && this.divergence() === null);
    return this.#downloads.download(call.signal);
  }

  async health({ serializable }: { readonly serializable: boolean }): Promise<string | null> {
    const call = { ...DEFAULT_CALL, requiresLeader: !serializable };
    try {
      this.#throwIfRefusing(call, serializable);
      if (!serializable) await this.#replica.catchUp(HEALTH_TIMEOUT_MS);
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
    this.#throwIfRefusing(call, stale);
    // A stale read never waits, so an overloaded server still reports its status.
    if (!stale && !this.#pendingCalls.hasRoom(call.user, 1)) throw etcdError("tooManyRequests");
    this.#pendingCalls.add(call.user, 1);
    try {
      if (!stale) await this.#replica.catchUp(timeoutOf(call));
      if (this.#isStopped) throw etcdError("stopped");
      // One confirmation by the leader can release thousands of reads, which run without a pause.
      this.#onProgress();
      return this.#respond(select(this.#store));
    } catch (error) {
      throw toEtcdError(error, call);
    } finally {
      this.#pendingCalls.remove(call.user, 1);
    }
  }

  /** Reads or renews a lease in the leader's service, which has the timers. */
  async #askLeader(
    type: "lease" | "renew",
    id: bigint,
    call: EtcdCall,
  ): Promise<StoreReply<"lease">> {
    this.#throwIfRefusing(call);
    try {
      return await this.#leaderQueries.send(type, id, requiredOwner(call), timeoutOf(call));
    } catch (error) {
      throw toEtcdError(error, call);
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
    select: (store: Store) => Response | EtcdErrorName,
  ): Promise<Response> {
    if (count <= SMALL_READ_KEYS) return this.#read(select, call);
    function* steps(store: Store): Steps<Response | EtcdErrorName> {
      yield;
      return select(store);
    }
    return this.#readLarge(count, steps(this.#store), call, false);
  }

  #write<Type extends StoreCommand["type"]>(
    requested: StoreCommand & { readonly type: Type },
    call: EtcdCall,
  ): Promise<StoreResponses[Type]> {
    const command = withCaller(requested, call);
    if (this.#store.permits(command)) return this.#submit<Type>(command, call);
    // Keep a denied command out of the log. Catch up first, because this store may be out of date.
    return this.#catchUp(call, false).then(() => {
      if (!this.#store.permits(command)) throw etcdError("permissionDenied");
      // A client that was disconnected in the meantime may have repeated its write elsewhere.
      call.signal?.throwIfAborted();
      return this.#submit<Type>(command, call);
    });
  }

  /** Proposes a command, unless it is too large or the server is overloaded. */
  #submit<Type extends StoreCommand["type"]>(
    command: StoreCommand,
    call: EtcdCall,
  ): Promise<StoreResponses[Type]> {
    const refusal = this.#refusalOf(call);
    if (refusal !== null) return Promise.reject(refusal);
    const encoded = encodeCommand(command);
    const { length } = encoded;
    if (length > MAX_REQUEST_BYTES) return Promise.reject(etcdError("requestTooLarge"));
    if (!this.#pendingCalls.hasRoom(call.user, 1) || !this.#pendingBytes.hasRoom(call.user, length))
      return Promise.reject(etcdError("tooManyRequests"));
    return this.#propose<Type>(encoded, call);
  }

  /** Proposes a command, and counts it as in flight until its response is complete. */
  #propose<Type extends StoreCommand["type"]>(
    command: Uint8Array,
    call: EtcdCall,
  ): Promise<StoreResponses[Type]> {
    const { length } = command;
    this.#pendingCalls.add(call.user, 1);
    this.#pendingBytes.add(call.user, length);
    return new Promise((resolve, reject) => {
      const onError = (error: unknown): void => {
        this.#pendingCalls.remove(call.user, 1);
        this.#pendingBytes.remove(call.user, length);
        reject(error instanceof ReplicaError ? toEtcdError(error, call) : error);
      };
      const onResult = (result: AppliedResult): void => {
        if (result instanceof DeferredResult)
          return void this.#ownResults.evaluate(result, call).then(onResult, onError);
        if (typeof result === "string") return onError(etcdError(result));
        this.#pendingCalls.remove(call.user, 1);
        this.#pendingBytes.remove(call.user, length);
        resolve(this.#respond(result as StoreResult<Type>));
      };
      this.#replica.propose(command, timeoutOf(call), { onResult, onError }, call.user?.label);
    });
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

  /** Returns an error with the status on which clients repeat a read on another endpoint. */
  #divergenceError(): EtcdError | null {
    const reason = this.divergence();
    return reason === null ? null : new EtcdError(GRPC_STATUS.unavailable, reason);
  }

  #refusalOf(call: EtcdCall, stale = false): EtcdError | null {
    if (this.#isStopped) return etcdError("stopped");
    const diverged = stale ? null : this.#divergenceError();
    if (diverged !== null) return diverged;
    return call.requiresLeader && !this.#server.leaderMonitor.hasLeader
      ? etcdError("noLeader")
      : null;
  }

  #throwIfRefusing(call: EtcdCall, stale = false): void {
    const refusal = this.#refusalOf(call, stale);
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
    const open = { call, end };
    this.#streams.add(open);
    return {
      handleRequest: (request) => handler.handleRequest(request),
      handleRequestsEnd: () => handler.handleRequestsEnd(),
      handleDrain: () => handler.handleDrain(),
      handleClose,
    };
  }
}

/** Returns the name of a limited client, which may use only its own leases, or else "". */
function requiredOwner({ client }: EtcdCall): string {
  return client?.limits ? client.name : "";
}

/** Adds the client to a command, if the store needs it to record or check the owner of a lease. */
function withCaller(command: StoreCommand, { client }: EtcdCall): StoreCommand {
  if (client === undefined) return command;
  const { name, limits } = client;
  if (command.type === "revoke" && limits !== null)
    return { ...command, caller: { name, prefixes: limits.prefixes } };
  const needsName =
    command.type === "grant" || (limits !== null && leasedPutsOf(command).length > 0);
  return needsName ? { ...command, caller: { name, prefixes: [] } } : command;
}
