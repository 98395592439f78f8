/**
 * Assigns etcd's field numbers and JSON names to the messages of messages.ts. They come from etcd's
 * API reference (https://etcd.io/docs/v3.5/dev-guide/api_reference_v3/) and can never change.
 */

import type * as etcd from "../../protocol/kv/messages.ts";
import { defineMessage, type FieldDefinition, type MessageSchema } from "./schema.ts";

const REPEATED = { repeated: true };
const ONEOF = { oneof: true };

const HEADER = defineMessage<etcd.ResponseHeader>({
  clusterId: [1, "unsignedId"],
  memberId: [2, "unsignedId"],
  revision: [3, "int64"],
  raftTerm: [4, "int64"],
});

const HEADER_FIELD: FieldDefinition = [1, () => HEADER];

/** A request that has no fields, or whose fields the server ignores. */
export const EMPTY_REQUEST = defineMessage<object>({});

/** A response that has only a header. */
export const EMPTY_RESPONSE = defineMessage<etcd.EmptyResponse>({
  header: HEADER_FIELD,
});

/** `mvccpb.KeyValue`. */
export const KEY_VALUE = defineMessage<etcd.KeyValue>({
  key: [1, "bytes"],
  createRevision: [2, "int64"],
  modRevision: [3, "int64"],
  version: [4, "int64"],
  value: [5, "bytes"],
  lease: [6, "signedId"],
});

/** `etcdserverpb.RangeRequest`. */
export const RANGE_REQUEST = defineMessage<etcd.RangeRequest>({
  key: [1, "bytes"],
  rangeEnd: [2, "bytes"],
  limit: [3, "int64"],
  revision: [4, "int64"],
  sortOrder: [5, ["NONE", "ASCEND", "DESCEND"]],
  sortTarget: [6, ["KEY", "VERSION", "CREATE", "MOD", "VALUE"]],
  serializable: [7, "bool"],
  keysOnly: [8, "bool"],
  countOnly: [9, "bool"],
  minModRevision: [10, "int64"],
  maxModRevision: [11, "int64"],
  minCreateRevision: [12, "int64"],
  maxCreateRevision: [13, "int64"],
});

/** `etcdserverpb.RangeResponse`. */
export const RANGE_RESPONSE = defineMessage<etcd.RangeResponse>({
  header: HEADER_FIELD,
  kvs: [2, () => KEY_VALUE, REPEATED],
  more: [3, "bool"],
  count: [4, "int64"],
});

/** `etcdserverpb.PutRequest`. */
export const PUT_REQUEST = defineMessage<etcd.PutRequest>({
  key: [1, "bytes"],
  value: [2, "bytes"],
  lease: [3, "signedId"],
  prevKv: [4, "bool"],
  ignoreValue: [5, "bool"],
  ignoreLease: [6, "bool"],
});

/** `etcdserverpb.PutResponse`. */
export const PUT_RESPONSE = defineMessage<etcd.PutResponse>({
  header: HEADER_FIELD,
  prevKv: [2, () => KEY_VALUE],
});

/** `etcdserverpb.DeleteRangeRequest`. */
export const DELETE_RANGE_REQUEST = defineMessage<etcd.DeleteRangeRequest>({
  key: [1, "bytes"],
  rangeEnd: [2, "bytes"],
  prevKv: [3, "bool"],
});

/** `etcdserverpb.DeleteRangeResponse`. */
export const DELETE_RANGE_RESPONSE = defineMessage<etcd.DeleteRangeResponse>({
  header: HEADER_FIELD,
  deleted: [2, "int64"],
  prevKvs: [3, () => KEY_VALUE, REPEATED],
});

const COMPARE = defineMessage<etcd.Compare>({
  result: [1, ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]],
  target: [2, ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"]],
  key: [3, "bytes"],
  version: [4, "int64", ONEOF],
  createRevision: [5, "int64", ONEOF],
  modRevision: [6, "int64", ONEOF],
  value: [7, "bytes", ONEOF],
  lease: [8, "signedId", ONEOF],
  rangeEnd: [64, "bytes"],
});

const REQUEST_OP = defineMessage<etcd.RequestOp>({
  requestRange: [1, () => RANGE_REQUEST, ONEOF],
  requestPut: [2, () => PUT_REQUEST, ONEOF],
  requestDeleteRange: [3, () => DELETE_RANGE_REQUEST, ONEOF],
  requestTxn: [4, () => TXN_REQUEST, ONEOF],
});

const RESPONSE_OP = defineMessage<etcd.ResponseOp>({
  responseRange: [1, () => RANGE_RESPONSE, ONEOF],
  responsePut: [2, () => PUT_RESPONSE, ONEOF],
  responseDeleteRange: [3, () => DELETE_RANGE_RESPONSE, ONEOF],
  responseTxn: [4, () => TXN_RESPONSE, ONEOF],
});

/** `etcdserverpb.TxnRequest`. */
export const TXN_REQUEST: MessageSchema<etcd.TxnRequest> = defineMessage<etcd.TxnRequest>({
  compare: [1, () => COMPARE, REPEATED],
  success: [2, () => REQUEST_OP, REPEATED],
  failure: [3, () => REQUEST_OP, REPEATED],
});

/** `etcdserverpb.TxnResponse`. */
export const TXN_RESPONSE: MessageSchema<etcd.TxnResponse> = defineMessage<etcd.TxnResponse>({
  header: HEADER_FIELD,
  succeeded: [2, "bool"],
  responses: [3, () => RESPONSE_OP, REPEATED],
});

/** `etcdserverpb.CompactionRequest`. */
export const COMPACTION_REQUEST = defineMessage<etcd.CompactionRequest>({
  revision: [1, "int64"],
  physical: [2, "bool"],
});

const WATCH_CREATE_REQUEST = defineMessage<etcd.WatchCreateRequest>({
  key: [1, "bytes"],
  rangeEnd: [2, "bytes"],
  startRevision: [3, "int64"],
  progressNotify: [4, "bool"],
  filters: [5, ["NOPUT", "NODELETE"], REPEATED],
  prevKv: [6, "bool"],
  watchId: [7, "signedId"],
  fragment: [8, "bool"],
});

const WATCH_CANCEL_REQUEST = defineMessage<{ watchId: bigint }>({ watchId: [1, "signedId"] });

/** `etcdserverpb.WatchRequest`. */
export const WATCH_REQUEST = defineMessage<etcd.WatchRequest>({
  createRequest: [1, () => WATCH_CREATE_REQUEST, ONEOF],
  cancelRequest: [2, () => WATCH_CANCEL_REQUEST, ONEOF],
  progressRequest: [3, () => EMPTY_REQUEST, ONEOF],
});

/** `mvccpb.Event`. */
export const WATCH_EVENT = defineMessage<etcd.WatchEvent>({
  type: [1, ["PUT", "DELETE"]],
  kv: [2, () => KEY_VALUE],
  prevKv: [3, () => KEY_VALUE],
});

/** `etcdserverpb.WatchResponse`. */
export const WATCH_RESPONSE = defineMessage<etcd.WatchResponse>({
  header: HEADER_FIELD,
  watchId: [2, "signedId"],
  created: [3, "bool"],
  canceled: [4, "bool"],
  compactRevision: [5, "int64"],
  cancelReason: [6, "string"],
  fragment: [7, "bool"],
  events: [11, () => WATCH_EVENT, REPEATED],
});

/** `etcdserverpb.LeaseGrantRequest`. */
export const LEASE_GRANT_REQUEST = defineMessage<etcd.LeaseGrantRequest>({
  ttl: [1, "int64", { name: "TTL" }],
  id: [2, "signedId", { name: "ID" }],
});

/** `etcdserverpb.LeaseRevokeRequest`, `LeaseKeepAliveRequest` and `LeaseStatus`. */
export const LEASE_ID = defineMessage<etcd.LeaseIdRequest>({
  id: [1, "signedId", { name: "ID" }],
});

/** `etcdserverpb.LeaseGrantResponse` and `LeaseKeepAliveResponse`. */
export const LEASE_TTL_RESPONSE = defineMessage<etcd.LeaseTtlResponse>({
  header: HEADER_FIELD,
  id: [2, "signedId", { name: "ID" }],
  ttl: [3, "int64", { name: "TTL" }],
});

/** `etcdserverpb.LeaseTimeToLiveRequest`. */
export const LEASE_TIME_TO_LIVE_REQUEST = defineMessage<etcd.LeaseTimeToLiveRequest>({
  id: [1, "signedId", { name: "ID" }],
  keys: [2, "bool"],
});

/** `etcdserverpb.LeaseTimeToLiveResponse`. */
export const LEASE_TIME_TO_LIVE_RESPONSE = defineMessage<etcd.LeaseTimeToLiveResponse>({
  header: HEADER_FIELD,
  id: [2, "signedId", { name: "ID" }],
  ttl: [3, "int64", { name: "TTL" }],
  grantedTtl: [4, "int64", { name: "grantedTTL" }],
  keys: [5, "bytes", REPEATED],
});

/** `etcdserverpb.LeaseLeasesResponse`. */
export const LEASE_LEASES_RESPONSE = defineMessage<etcd.LeaseLeasesResponse>({
  header: HEADER_FIELD,
  leases: [2, () => LEASE_ID, REPEATED],
});

const MEMBER = defineMessage<etcd.EtcdMember>({
  id: [1, "unsignedId", { name: "ID" }],
  name: [2, "string"],
  peerUrls: [3, "string", { name: "peerURLs", repeated: true }],
  clientUrls: [4, "string", { name: "clientURLs", repeated: true }],
  isLearner: [5, "bool", { name: "isLearner" }],
});

/** `etcdserverpb.MemberListResponse`. */
export const MEMBER_LIST_RESPONSE = defineMessage<etcd.MemberListResponse>({
  header: HEADER_FIELD,
  members: [2, () => MEMBER, REPEATED],
});

/** `etcdserverpb.StatusResponse`. */
export const STATUS_RESPONSE = defineMessage<etcd.StatusResponse>({
  header: HEADER_FIELD,
  version: [2, "string"],
  dbSize: [3, "int64", { name: "dbSize" }],
  leader: [4, "unsignedId"],
  raftIndex: [5, "int64", { name: "raftIndex" }],
  raftTerm: [6, "int64", { name: "raftTerm" }],
  raftAppliedIndex: [7, "int64", { name: "raftAppliedIndex" }],
  errors: [8, "string", REPEATED],
  dbSizeInUse: [9, "int64", { name: "dbSizeInUse" }],
  isLearner: [10, "bool", { name: "isLearner" }],
});

/** `etcdserverpb.AlarmRequest`. */
export const ALARM_REQUEST = defineMessage<etcd.AlarmRequest>({
  action: [1, ["GET", "ACTIVATE", "DEACTIVATE"]],
});

/** `etcdserverpb.AuthStatusResponse`, without the field `enabled`, which is always false. */
export const AUTH_STATUS_RESPONSE = defineMessage<etcd.EmptyResponse & { authRevision: number }>({
  header: HEADER_FIELD,
  authRevision: [3, "int64", { name: "authRevision" }],
});

/** `grpc.health.v1.HealthCheckRequest`. */
export const HEALTH_REQUEST = defineMessage<{ service: string }>({
  service: [1, "string"],
});

/** `grpc.health.v1.HealthCheckResponse`. */
export const HEALTH_RESPONSE = defineMessage<{ status: number }>({
  status: [1, ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"]],
});
