/**
 * Defines the boundary between the transports, which speak gRPC and JSON, and the server, which
 * implements etcd's methods.
 */

import type { Steps } from "../../base/steps.ts";
import type {
  AlarmRequest,
  AlarmResponse,
  CampaignRequest,
  CampaignResponse,
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  ElectionLeaderRequest,
  ElectionLeaderResponse,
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
  LockRequest,
  LockResponse,
  MemberListRequest,
  MemberListResponse,
  ProclaimRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RangeStreamResponse,
  ResignRequest,
  Revision,
  StatusResponse,
  TxnRequest,
  TxnResponse,
  UnlockRequest,
  WatchRequest,
  WatchResponse,
} from "../../formats/kv/messages.ts";
import type { StoreUsage } from "../../formats/status-report.ts";
import type { PoolUser } from "../../service/pool.ts";
import type { CertifiedClient } from "../../service/tls/clients.ts";

/** The release of etcd that the server reports. Clients choose features by it, or refuse it. */
export const ETCD_VERSION = "3.6.18";
/** The release of etcd whose format the server's snapshot files have. */
export const STORAGE_VERSION = "3.5.0";

/** What a transport knows about a call, apart from its messages. */
export interface EtcdCall {
  /** True if the client wants the call to fail, instead of waiting, while there is no leader. */
  readonly requiresLeader: boolean;
  /** The time that the client is willing to wait, in milliseconds. Null if it has set no limit. */
  readonly timeoutMs: number | null;
  /**
   * The client, if it has a certificate. The transport has checked the keys of each request against
   * its limits, and the server must check the leases.
   */
  readonly client?: Pick<CertifiedClient, "name" | "limits"> | undefined;
  /** The user whose part of each pool the call occupies. Undefined if no port has received it. */
  readonly user?: PoolUser | undefined;
  /** Returns the IP address of this server to which the client has connected, if it is known. */
  readonly serverHost?: () => string | undefined;
  /** A signal that aborts when the call ends, for example because the client has canceled it. */
  readonly signal?: AbortSignal;
  /**
   * Runs an expensive computation, such as a read of many keys, in short steps so that other
   * requests are served in between. It first waits until `estimatedBytes` of memory can be
   * reserved, and holds them until the response has been sent.
   *
   * Rejects with an `EtcdError` if the client disconnects or cancels. Undefined for streaming
   * calls.
   */
  readonly runLarge?:
    | (<Result>(estimatedBytes: number, steps: Steps<Result>) => Promise<Result>)
    | undefined;
}

/** The server's side of a streaming call. Its methods do nothing once the call has ended. */
export interface ResponseStream<Response> {
  /**
   * Sends a message, which must stay unchanged afterward, because a large one is encoded later.
   * Returns false if the server should send no more until `handleDrain`.
   */
  send(response: Response): boolean;
  /**
   * Sends the messages that `steps` return, in their place among the others. The steps run once
   * `estimatedBytes` of memory can be reserved. The server should then wait for `handleDrain`.
   * Undefined if the stream has no limits on memory.
   *
   * @returns True if the memory was reserved at once.
   */
  sendLarge?(estimatedBytes: number, steps: Steps<readonly Response[]>): boolean;
  /** Ends the call, successfully or with an `EtcdError`. */
  end(error?: Error): void;
  /** Stops or resumes the delivery of requests, so that a client cannot queue unlimited work. */
  setPaused(isPaused: boolean): void;
}

/** Receives the events of a streaming call. No method throws. */
export interface StreamHandler<Request> {
  handleRequest(request: Request): void;
  /** Called when the client has sent its last request. It may still be receiving. */
  handleRequestsEnd(): void;
  /** Called when the stream can take messages again, after `send` has returned false. */
  handleDrain(): void;
  /** Called once when the call has ended, for any reason. */
  handleClose(): void;
}

/**
 * The methods of etcd that this server supports. A method fails with an `EtcdError`, and any other
 * error is a bug. The byte arrays of a request must stay unchanged until the method has ended.
 */
export interface EtcdApi {
  readonly concurrency: ConcurrencyApi;
  range(request: RangeRequest, call: EtcdCall): Promise<RangeResponse>;
  rangeStream(
    stream: ResponseStream<RangeStreamResponse>,
    call: EtcdCall,
  ): StreamHandler<RangeRequest>;
  put(request: PutRequest, call: EtcdCall): Promise<PutResponse>;
  deleteRange(request: DeleteRangeRequest, call: EtcdCall): Promise<DeleteRangeResponse>;
  txn(request: TxnRequest, call: EtcdCall): Promise<TxnResponse>;
  compact(request: CompactionRequest, call: EtcdCall): Promise<EmptyResponse>;
  watch(stream: ResponseStream<WatchResponse>, call: EtcdCall): StreamHandler<WatchRequest>;
  leaseGrant(request: LeaseGrantRequest, call: EtcdCall): Promise<LeaseTtlResponse>;
  leaseRevoke(request: LeaseIdRequest, call: EtcdCall): Promise<EmptyResponse>;
  leaseKeepAlive(
    stream: ResponseStream<LeaseTtlResponse>,
    call: EtcdCall,
  ): StreamHandler<LeaseIdRequest>;
  leaseTimeToLive(
    request: LeaseTimeToLiveRequest,
    call: EtcdCall,
  ): Promise<LeaseTimeToLiveResponse>;
  leaseLeases(request: object, call: EtcdCall): Promise<LeaseLeasesResponse>;
  memberList(request: MemberListRequest, call: EtcdCall): Promise<MemberListResponse>;
  status(request: object, call: EtcdCall): Promise<StatusResponse>;
  hashKv(request: HashKvRequest, call: EtcdCall): Promise<HashKvResponse>;
  alarm(request: AlarmRequest, call: EtcdCall): Promise<AlarmResponse>;
  /** Writes a snapshot, which lets the cluster trim its log. */
  defragment(request: object, call: EtcdCall): Promise<EmptyResponse>;
  /** Resolves with the values for `/metrics`, or with null while the store is not loaded. */
  metrics(): Promise<ServerMetrics | null>;
  /** Returns the parts of a snapshot file that etcd can restore. */
  snapshot(request: object, call: EtcdCall): Promise<AsyncIterable<EtcdSnapshotResponse>>;
  /** Reports whether the alarm NOSPACE is active, because the store or the disks are full. */
  isOutOfSpace(): boolean;
  /**
   * Returns the reason why the server serves only serializable reads, if its node's log differs
   * from the leader's log. Otherwise returns null.
   */
  divergence(): string | null;
  /** Resolves with null if the server can serve a read, and otherwise with the reason. */
  health(options: { readonly serializable: boolean }): Promise<string | null>;
}

/**
 * Stands in for a request to create a watch that exceeds its client's limits. The server must
 * refuse it in its place among the others, because clients match the responses by their order.
 */
export const DENIED_WATCH: WatchRequest = {};

/** The handler of a stream that the server has rejected. */
export const IGNORING_HANDLER: StreamHandler<unknown> = {
  handleRequest: () => {},
  handleRequestsEnd: () => {},
  handleDrain: () => {},
  handleClose: () => {},
};

/** The state of one server, as far as its replica has applied the log. */
export interface ServerMetrics extends Pick<
  StoreUsage,
  "dataBytes" | "quotaBytes" | "keys" | "watches"
> {
  readonly memberId: bigint;
  /** The member ID of the leader, or 0 if there is none. */
  readonly leaderId: bigint;
  readonly leaderChanges: number;
  readonly appliedIndex: number;
  readonly revision: Revision;
  /** The oldest revision that can be read, or -1 before the first compaction. */
  readonly compactRevision: Revision;
}

/** The Lock and Election services. Their methods fail as those of {@link EtcdApi} do. */
export interface ConcurrencyApi {
  /** Waits for a lock. If the call is canceled or reaches its timeout, it leaves the queue. */
  lock(request: LockRequest, call: EtcdCall): Promise<LockResponse>;
  unlock(request: UnlockRequest, call: EtcdCall): Promise<EmptyResponse>;
  /** Waits until the candidate leads, in the same way as `lock`. */
  campaign(request: CampaignRequest, call: EtcdCall): Promise<CampaignResponse>;
  proclaim(request: ProclaimRequest, call: EtcdCall): Promise<EmptyResponse>;
  resign(request: ResignRequest, call: EtcdCall): Promise<EmptyResponse>;
  leader(request: ElectionLeaderRequest, call: EtcdCall): Promise<ElectionLeaderResponse>;
  /** Yields the current leader, if any, and then each new leader or value until the call ends. */
  observe(request: ElectionLeaderRequest, call: EtcdCall): AsyncIterable<ElectionLeaderResponse>;
}
