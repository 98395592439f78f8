/**
 * Defines the requests and responses of etcd's v3 API as plain values, independent of any encoding.
 *
 * The names and meanings of the fields follow etcd's API reference
 * (https://etcd.io/docs/v3.5/dev-guide/api_reference_v3/). As in Protocol Buffers, an omitted field
 * of a request has its zero value: 0, false, an empty array or the first option of an enumeration.
 *
 * IDs use all 64 bits, so they are bigints. Every other 64-bit integer is a number, and a value
 * beyond ±(2^53 - 1) is clamped to that range.
 */

/** The position of a change in the history of the store. An empty store has revision 1. */
export type Revision = number;

/** The ID of a lease, which is a signed 64-bit integer. 0 stands for no lease. */
export type LeaseId = bigint;

/** The header of every response. */
export interface ResponseHeader {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  /** The revision of the store when the request was served. */
  readonly revision: Revision;
  readonly raftTerm: number;
}

/** One version of a key. */
export interface KeyValue {
  readonly key: Uint8Array;
  /** The revision at which the key was created, after its most recent deletion. */
  readonly createRevision: Revision;
  /** The revision that wrote this version. */
  readonly modRevision: Revision;
  /** The number of puts since the key was created, counting the one that created it. */
  readonly version: number;
  readonly value: Uint8Array;
  readonly lease: LeaseId;
}

/** Selects one key, or a range of keys in byte order. */
export interface KeyRange {
  readonly key: Uint8Array;
  /**
   * The first key after the range. If it is empty, the range is the single `key`. If it is one zero
   * byte, the range has no upper bound.
   */
  readonly rangeEnd: Uint8Array;
}

/** The values of `RangeRequest.sortOrder`. */
export const SORT_ORDER = { none: 0, ascend: 1, descend: 2 } as const;
/** The values of `RangeRequest.sortTarget`. */
export const SORT_TARGET = { key: 0, version: 1, create: 2, mod: 3, value: 4 } as const;

/** Reads the keys in a range. A limit or bound of 0 is not set. */
export interface RangeRequest extends KeyRange {
  readonly limit: number;
  /** The revision at which to read. If it is 0 or less, the read is at the current revision. */
  readonly revision: Revision;
  /** A value of {@link SORT_ORDER}, unless the client has sent an invalid one. */
  readonly sortOrder: number;
  /** A value of {@link SORT_TARGET}, unless the client has sent an invalid one. */
  readonly sortTarget: number;
  /** True if the read may be stale. */
  readonly serializable: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  readonly minModRevision: Revision;
  readonly maxModRevision: Revision;
  readonly minCreateRevision: Revision;
  readonly maxCreateRevision: Revision;
}

/** The response to a {@link RangeRequest}. */
export interface RangeResponse {
  readonly header: ResponseHeader;
  readonly kvs: readonly KeyValue[];
  /** True if the limit has left out some keys. */
  readonly more: boolean;
  /** The number of keys in the range, whatever the limit and the filters. */
  readonly count: number;
}

/** Writes one key. */
export interface PutRequest {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly lease: LeaseId;
  /** True if the response should have the previous version of the key. */
  readonly prevKv: boolean;
  /** True if the key must exist, and keeps its value. */
  readonly ignoreValue: boolean;
  /** True if the key must exist, and keeps its lease. */
  readonly ignoreLease: boolean;
}

/** The response to a {@link PutRequest}. */
export interface PutResponse {
  readonly header: ResponseHeader;
  readonly prevKv: KeyValue | null;
}

/** Deletes the keys in a range. */
export interface DeleteRangeRequest extends KeyRange {
  /** True if the response should have the deleted versions. */
  readonly prevKv: boolean;
}

/** The response to a {@link DeleteRangeRequest}. */
export interface DeleteRangeResponse {
  readonly header: ResponseHeader;
  readonly deleted: number;
  readonly prevKvs: readonly KeyValue[];
}

/** The values of `Compare.result`. */
export const COMPARE_RESULT = { equal: 0, greater: 1, less: 2, notEqual: 3 } as const;
/** The values of `Compare.target`. */
export const COMPARE_TARGET = { version: 0, create: 1, mod: 2, value: 3, lease: 4 } as const;

/** A condition of a transaction, which must hold for every key in the range. */
export interface Compare extends KeyRange {
  /** A value of {@link COMPARE_RESULT}, unless the client has sent an invalid one. */
  readonly result: number;
  /** A value of {@link COMPARE_TARGET}, which selects one of the five fields below. */
  readonly target: number;
  readonly version: number;
  readonly createRevision: Revision;
  readonly modRevision: Revision;
  readonly value: Uint8Array;
  readonly lease: LeaseId;
}

/** One operation of a transaction. At most one field is set, and a valid operation has one. */
export interface RequestOp {
  readonly requestRange?: RangeRequest;
  readonly requestPut?: PutRequest;
  readonly requestDeleteRange?: DeleteRangeRequest;
  readonly requestTxn?: TxnRequest;
}

/** The result of a {@link RequestOp}. Exactly one field is set. */
export interface ResponseOp {
  readonly responseRange?: RangeResponse;
  readonly responsePut?: PutResponse;
  readonly responseDeleteRange?: DeleteRangeResponse;
  readonly responseTxn?: TxnResponse;
}

/** Atomically runs `success` if all conditions hold, and `failure` otherwise. */
export interface TxnRequest {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
}

/** The response to a {@link TxnRequest}. */
export interface TxnResponse {
  readonly header: ResponseHeader;
  readonly succeeded: boolean;
  readonly responses: readonly ResponseOp[];
}

/** Discards the history before a revision. */
export interface CompactionRequest {
  readonly revision: Revision;
  readonly physical: boolean;
}

/** A response that has only a header. */
export interface EmptyResponse {
  readonly header: ResponseHeader;
}

/** The values of `WatchCreateRequest.filters`. */
export const WATCH_FILTER = { noPut: 0, noDelete: 1 } as const;

/** Starts a watch on a stream. */
export interface WatchCreateRequest extends KeyRange {
  /** The first revision to report. If it is 0, the watch starts after the current revision. */
  readonly startRevision: Revision;
  /** True if the server should report its revision periodically while there are no events. */
  readonly progressNotify: boolean;
  /** Values of {@link WATCH_FILTER}. */
  readonly filters: readonly number[];
  readonly prevKv: boolean;
  /** The ID for the watch. If it is 0, the server chooses one. */
  readonly watchId: bigint;
  /** True if the server may split the events of one revision among several responses. */
  readonly fragment: boolean;
}

/** A message from the client on a watch stream. At most one field is set. */
export interface WatchRequest {
  readonly createRequest?: WatchCreateRequest;
  readonly cancelRequest?: { readonly watchId: bigint };
  readonly progressRequest?: Readonly<Record<string, never>>;
}

/** The values of `WatchEvent.type`. */
export const EVENT_TYPE = { put: 0, delete: 1 } as const;

/** A change to one key. */
export interface WatchEvent {
  /** A value of {@link EVENT_TYPE}. */
  readonly type: number;
  /** The new version. For a deletion, only `key` and `modRevision` are set. */
  readonly kv: KeyValue;
  readonly prevKv: KeyValue | null;
}

/** A message from the server on a watch stream. */
export interface WatchResponse {
  readonly header: ResponseHeader;
  /** The ID of the watch, or -1 if the message concerns no single watch. */
  readonly watchId: bigint;
  readonly created: boolean;
  readonly canceled: boolean;
  /** The oldest available revision, if the watch needs an older one. Otherwise 0. */
  readonly compactRevision: Revision;
  readonly cancelReason: string;
  /** True if the next message continues the events of this one. */
  readonly fragment: boolean;
  readonly events: readonly WatchEvent[];
}

/** Creates a lease. */
export interface LeaseGrantRequest {
  /** The time to live, in seconds. */
  readonly ttl: number;
  /** The ID for the lease. If it is 0, the server chooses one. */
  readonly id: LeaseId;
}

/** Names the lease to revoke or to renew. */
export interface LeaseIdRequest {
  readonly id: LeaseId;
}

/** The response to a grant or a renewal. */
export interface LeaseTtlResponse {
  readonly header: ResponseHeader;
  readonly id: LeaseId;
  /** The time to live, in seconds. It is 0 after the renewal of a lease that does not exist. */
  readonly ttl: number;
}

/** Asks for the state of a lease. */
export interface LeaseTimeToLiveRequest {
  readonly id: LeaseId;
  /** True if the response should list the keys that are attached to the lease. */
  readonly keys: boolean;
}

/** The response to a {@link LeaseTimeToLiveRequest}. */
export interface LeaseTimeToLiveResponse {
  readonly header: ResponseHeader;
  readonly id: LeaseId;
  /** The remaining time in seconds, or -1 if the lease does not exist. */
  readonly ttl: number;
  readonly grantedTtl: number;
  readonly keys: readonly Uint8Array[];
}

/** The list of all leases. */
export interface LeaseLeasesResponse {
  readonly header: ResponseHeader;
  readonly leases: readonly { readonly id: LeaseId }[];
}

/** A server, as etcd's clients see it. */
export interface EtcdMember {
  readonly id: bigint;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

/** The list of the servers that a client may use. */
export interface MemberListResponse {
  readonly header: ResponseHeader;
  readonly members: readonly EtcdMember[];
}

/** The state of the server that responds. Sizes are in bytes. */
export interface StatusResponse {
  readonly header: ResponseHeader;
  readonly version: string;
  readonly dbSize: number;
  /** The member ID of the leader, or 0 if there is none. */
  readonly leader: bigint;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors: readonly string[];
  readonly dbSizeInUse: number;
  readonly isLearner: boolean;
}

/** Lists (0), raises (1) or clears (2) alarms. */
export interface AlarmRequest {
  readonly action: number;
}
