/**
 * Names the requests and responses of etcd's v3 API as plain values, independent of any encoding.
 * The files in proto/ define and describe their fields.
 *
 * As in Protocol Buffers, an omitted field of a request has its zero value: 0, false, an empty
 * array or the first option of an enumeration.
 */

import type { Plain } from "./plain.ts";
import type * as election from "./proto/election_pb.ts";
import type * as etcd from "./proto/etcd_pb.ts";
import type * as lock from "./proto/lock_pb.ts";

/** The position of a change in the history of the store. An empty store has revision 1. */
export type Revision = number;

/** The ID of a lease, which is a signed 64-bit integer. 0 stands for no lease. */
export type LeaseId = bigint;

/** The header of every response. */
export type ResponseHeader = Plain<etcd.ResponseHeader>;

/** One version of a key. */
export type KeyValue = Plain<etcd.KeyValue>;

/** Selects one key, or a range of keys in byte order. */
export type KeyRange = Pick<RangeRequest, "key" | "rangeEnd">;

/** The values of `RangeRequest.sortOrder`. */
export const SORT_ORDER = { none: 0, ascend: 1, descend: 2 } as const;
/** The values of `RangeRequest.sortTarget`. */
export const SORT_TARGET = { key: 0, version: 1, create: 2, mod: 3, value: 4 } as const;

/** Reads the keys in a range. A limit or bound of 0 is not set. */
export type RangeRequest = Plain<etcd.RangeRequest>;

/** The response to a {@link RangeRequest}. */
export type RangeResponse = Plain<etcd.RangeResponse>;

/** One chunk of a {@link RangeResponse}. Only the last chunk has more than `kvs`. */
export interface RangeStreamResponse {
  readonly rangeResponse: RangeResponse | Pick<RangeResponse, "kvs"> | null;
}

/** Writes one key. */
export type PutRequest = Plain<etcd.PutRequest>;

/** The response to a {@link PutRequest}. */
export type PutResponse = Plain<etcd.PutResponse>;

/** Deletes the keys in a range. */
export type DeleteRangeRequest = Plain<etcd.DeleteRangeRequest>;

/** The response to a {@link DeleteRangeRequest}. */
export type DeleteRangeResponse = Plain<etcd.DeleteRangeResponse>;

/** The values of `Compare.result`. */
export const COMPARE_RESULT = { equal: 0, greater: 1, less: 2, notEqual: 3 } as const;
/** The values of `Compare.target`. */
export const COMPARE_TARGET = { version: 0, create: 1, mod: 2, value: 3, lease: 4 } as const;

/** A condition of a transaction, which must hold for every key in the range. */
export type Compare = Plain<etcd.Compare>;

/** One operation of a transaction. At most one field is set, and a valid operation has one. */
export type RequestOp = Plain<etcd.RequestOp>;

/** The result of a {@link RequestOp}. Exactly one field is set. */
export type ResponseOp = Plain<etcd.ResponseOp>;

/** Atomically runs `success` if all conditions hold, and `failure` otherwise. */
export type TxnRequest = Plain<etcd.TxnRequest>;

/** The response to a {@link TxnRequest}. */
export type TxnResponse = Plain<etcd.TxnResponse>;

/** Discards the history before a revision. */
export type CompactionRequest = Plain<etcd.CompactionRequest>;

/** A response that has only a header. */
export type EmptyResponse = Plain<etcd.EmptyResponse>;

/** The values of `WatchCreateRequest.filters`. */
export const WATCH_FILTER = { noPut: 0, noDelete: 1 } as const;

/** Starts a watch on a stream. */
export type WatchCreateRequest = Plain<etcd.WatchCreateRequest>;

/** A message from the client on a watch stream. At most one field is set. */
export type WatchRequest = Plain<etcd.WatchRequest>;

/** The values of `WatchEvent.type`. */
export const EVENT_TYPE = { put: 0, delete: 1 } as const;

/** A change to one key. */
export type WatchEvent = Plain<etcd.WatchEvent>;

/** A message from the server on a watch stream. */
export type WatchResponse = Plain<etcd.WatchResponse>;

/** Creates a lease. */
export type LeaseGrantRequest = Plain<etcd.LeaseGrantRequest>;

/** Names the lease to revoke or to renew. */
export type LeaseIdRequest = Plain<etcd.LeaseIdRequest>;

/** The response to a grant or a renewal. */
export type LeaseTtlResponse = Plain<etcd.LeaseTtlResponse>;

/** Asks for the state of a lease. */
export type LeaseTimeToLiveRequest = Plain<etcd.LeaseTimeToLiveRequest>;

/** The response to a {@link LeaseTimeToLiveRequest}. */
export type LeaseTimeToLiveResponse = Plain<etcd.LeaseTimeToLiveResponse>;

/** The list of all leases. */
export type LeaseLeasesResponse = Plain<etcd.LeaseLeasesResponse>;

/** A server, as etcd's clients see it. */
export type EtcdMember = Plain<etcd.Member>;

/** Asks for the member list. Unless it is linearizable, the server returns its own copy. */
export type MemberListRequest = Plain<etcd.MemberListRequest>;

/** The list of the servers that a client may use. */
export type MemberListResponse = Plain<etcd.MemberListResponse>;

/** The state of the server that responds. Sizes are in bytes. */
export type StatusResponse = Plain<etcd.StatusResponse>;

/** The values of `AlarmRequest.action`. */
export const ALARM_ACTION = { list: 0, raise: 1, clear: 2 } as const;

/** Lists (0), raises (1) or clears (2) alarms. */
export type AlarmRequest = Plain<etcd.AlarmRequest>;

/** The response to an {@link AlarmRequest}. */
export type AlarmResponse = Plain<etcd.AlarmResponse>;

/** Asks for the checksum of the history up to a revision. */
export type HashKvRequest = Plain<etcd.HashKvRequest>;

/** The response to a {@link HashKvRequest}. */
export type HashKvResponse = Plain<etcd.HashKvResponse>;

/** One part of a snapshot file in etcd's format. */
export type EtcdSnapshotResponse = Plain<etcd.SnapshotResponse>;

/** Waits for a lock, and acquires it. */
export type LockRequest = Plain<lock.LockRequest>;

/** The response to a {@link LockRequest}. */
export type LockResponse = Plain<lock.LockResponse>;

/** Releases a lock, given the key from its {@link LockResponse}. */
export type UnlockRequest = Plain<lock.UnlockRequest>;

/** The proof that a client has won an election. */
export type LeaderKey = Plain<election.LeaderKey>;

/** Enters an election, and waits until the client has won it. */
export type CampaignRequest = Plain<election.CampaignRequest>;

/** The response to a {@link CampaignRequest}. */
export type CampaignResponse = Plain<election.CampaignResponse>;

/** Changes the value that the winner of an election publishes. */
export type ProclaimRequest = Plain<election.ProclaimRequest>;

/** Asks for the winner of an election. */
export type ElectionLeaderRequest = Plain<election.LeaderRequest>;

/** The key and value of the winner of an election. */
export type ElectionLeaderResponse = Plain<election.LeaderResponse>;

/** Leaves an election, so that the next candidate wins it. */
export type ResignRequest = Plain<election.ResignRequest>;
