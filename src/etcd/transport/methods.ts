/** Lists etcd's methods with their gRPC paths and JSON paths, including the rejected methods. */

import type { EtcdApi, EtcdCall, ResponseStream, StreamHandler } from "../api.ts";
import { EtcdError, etcdError, GRPC_STATUS, unsupportedError } from "../../protocol/kv/errors.ts";
import type { MessageSchema } from "./schema.ts";
import * as schemas from "./schemas.ts";

interface MethodBase<Request, Response> {
  readonly grpcPath: string;
  /** The paths after `/v3/`. */
  readonly jsonPaths: readonly string[];
  readonly request: MessageSchema<Request>;
  readonly response: MessageSchema<Response>;
}

/** A method with one request and one response. */
export interface UnaryMethod<Request = unknown, Response = unknown> extends MethodBase<
  Request,
  Response
> {
  readonly kind: "unary";
  invoke(api: EtcdApi, request: Request, call: EtcdCall): Promise<Response>;
}

/** A method with a stream of requests and a stream of responses. */
export interface StreamingMethod<Request = unknown, Response = unknown> extends MethodBase<
  Request,
  Response
> {
  readonly kind: "streaming";
  open(api: EtcdApi, stream: ResponseStream<Response>, call: EtcdCall): StreamHandler<Request>;
}

/** A method that the server supports. */
export type Method = UnaryMethod | StreamingMethod;

const HEALTH_STATUS = { serving: 1, serviceUnknown: 3 } as const;

/** The supported methods. */
export const METHODS = {
  range: unary(
    ["/etcdserverpb.KV/Range", "kv/range"],
    [schemas.RANGE_REQUEST, schemas.RANGE_RESPONSE],
    (api, request, call) => api.range(request, call),
  ),
  put: unary(
    ["/etcdserverpb.KV/Put", "kv/put"],
    [schemas.PUT_REQUEST, schemas.PUT_RESPONSE],
    (api, request, call) => api.put(request, call),
  ),
  deleteRange: unary(
    ["/etcdserverpb.KV/DeleteRange", "kv/deleterange"],
    [schemas.DELETE_RANGE_REQUEST, schemas.DELETE_RANGE_RESPONSE],
    (api, request, call) => api.deleteRange(request, call),
  ),
  txn: unary(
    ["/etcdserverpb.KV/Txn", "kv/txn"],
    [schemas.TXN_REQUEST, schemas.TXN_RESPONSE],
    (api, request, call) => api.txn(request, call),
  ),
  compact: unary(
    ["/etcdserverpb.KV/Compact", "kv/compaction"],
    [schemas.COMPACTION_REQUEST, schemas.EMPTY_RESPONSE],
    (api, request, call) => api.compact(request, call),
  ),
  watch: streaming(
    ["/etcdserverpb.Watch/Watch", "watch"],
    [schemas.WATCH_REQUEST, schemas.WATCH_RESPONSE],
    (api, stream, call) => api.watch(stream, call),
  ),
  leaseGrant: unary(
    ["/etcdserverpb.Lease/LeaseGrant", "lease/grant"],
    [schemas.LEASE_GRANT_REQUEST, schemas.LEASE_TTL_RESPONSE],
    (api, request, call) => api.leaseGrant(request, call),
  ),
  leaseRevoke: unary(
    ["/etcdserverpb.Lease/LeaseRevoke", "lease/revoke", "kv/lease/revoke"],
    [schemas.LEASE_ID, schemas.EMPTY_RESPONSE],
    (api, request, call) => api.leaseRevoke(request, call),
  ),
  leaseKeepAlive: streaming(
    ["/etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive"],
    [schemas.LEASE_ID, schemas.LEASE_TTL_RESPONSE],
    (api, stream, call) => api.leaseKeepAlive(stream, call),
  ),
  leaseTimeToLive: unary(
    ["/etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive", "kv/lease/timetolive"],
    [schemas.LEASE_TIME_TO_LIVE_REQUEST, schemas.LEASE_TIME_TO_LIVE_RESPONSE],
    (api, request, call) => api.leaseTimeToLive(request, call),
  ),
  leaseLeases: unary(
    ["/etcdserverpb.Lease/LeaseLeases", "lease/leases", "kv/lease/leases"],
    [schemas.EMPTY_REQUEST, schemas.LEASE_LEASES_RESPONSE],
    (api, request, call) => api.leaseLeases(request, call),
  ),
  memberList: unary(
    ["/etcdserverpb.Cluster/MemberList", "cluster/member/list"],
    [schemas.EMPTY_REQUEST, schemas.MEMBER_LIST_RESPONSE],
    (api, request, call) => api.memberList(request, call),
  ),
  status: unary(
    ["/etcdserverpb.Maintenance/Status", "maintenance/status"],
    [schemas.EMPTY_REQUEST, schemas.STATUS_RESPONSE],
    (api, request, call) => api.status(request, call),
  ),
  alarm: unary(
    ["/etcdserverpb.Maintenance/Alarm", "maintenance/alarm"],
    [schemas.ALARM_REQUEST, schemas.EMPTY_RESPONSE],
    (api, request, call) => api.alarm(request, call),
  ),
  defragment: unary(
    ["/etcdserverpb.Maintenance/Defragment", "maintenance/defragment"],
    [schemas.EMPTY_REQUEST, schemas.EMPTY_RESPONSE],
    (api, request, call) => api.defragment(request, call),
  ),
  authStatus: unary(
    ["/etcdserverpb.Auth/AuthStatus", "auth/status"],
    [schemas.EMPTY_REQUEST, schemas.AUTH_STATUS_RESPONSE],
    async (api, request, call) => ({
      header: (await api.status(request, call)).header,
      authRevision: 1,
    }),
  ),
  // As in etcd, the health service has only the empty name, and does not depend on a quorum.
  healthCheck: unary(
    ["/grpc.health.v1.Health/Check"],
    [schemas.HEALTH_REQUEST, schemas.HEALTH_RESPONSE],
    (_api, { service }) =>
      service === ""
        ? Promise.resolve({ status: HEALTH_STATUS.serving })
        : Promise.reject(new EtcdError(GRPC_STATUS.notFound, "unknown service")),
  ),
  healthWatch: streaming(
    ["/grpc.health.v1.Health/Watch"],
    [schemas.HEALTH_REQUEST, schemas.HEALTH_RESPONSE],
    (_api, stream) => ({
      handleRequest({ service }) {
        stream.setPaused(true);
        stream.send({
          status: service === "" ? HEALTH_STATUS.serving : HEALTH_STATUS.serviceUnknown,
        });
      },
      handleRequestsEnd() {},
      handleDrain() {},
      handleClose() {},
    }),
  ),
};

/** The errors for the other methods. Each pattern matches both gRPC paths and JSON paths. */
const REJECTIONS: readonly (readonly [RegExp, EtcdError])[] = [
  // A client that has a password continues without it if it receives exactly this error.
  [/^\/etcdserverpb\.Auth\/Authenticate$|^auth\/authenticate$/, etcdError("authNotEnabled")],
  [
    /^\/etcdserverpb\.Auth\/|^auth\//,
    unsupportedError(
      "users and roles",
      "Every program on this machine has full access. To protect the traffic between machines, create a cluster key with 'raft key new'.",
    ),
  ],
  [
    /^\/etcdserverpb\.Cluster\/Member|^cluster\/member\//,
    unsupportedError("membership changes", "Use 'raft members' instead."),
  ],
  [
    /^\/etcdserverpb\.Maintenance\/Snapshot$|^maintenance\/snapshot$/,
    unsupportedError("snapshot files", "Use 'raft backup' instead."),
  ],
  [
    /^\/etcdserverpb\.Maintenance\/MoveLeader$|^maintenance\/transfer-leadership$/,
    unsupportedError("MoveLeader", "Use 'raft transfer-leader' instead."),
  ],
  [
    /^\/etcdserverpb\.Maintenance\/Hash(KV)?$|^maintenance\/hash(kv)?$/,
    unsupportedError(
      "Hash and HashKV",
      "To check a node's data for corruption, use 'raft verify'.",
    ),
  ],
  [
    /^\/etcdserverpb\.Maintenance\/Downgrade$|^maintenance\/downgrade$/,
    unsupportedError("Downgrade", "To change the version, see 'raft help operations'."),
  ],
  [
    /^\/v3lockpb\.Lock\/|^\/v3electionpb\.Election\/|^(lock|election)\//,
    unsupportedError(
      "the Lock and Election services",
      "Use 'raft lock', or a client that builds locks from leases and transactions, as 'etcdctl lock' does.",
    ),
  ],
];

const METHODS_BY_PATH = new Map(
  Object.values<Method>(METHODS).flatMap((method) =>
    [method.grpcPath, ...method.jsonPaths].map((path) => [path, method] as const),
  ),
);

/**
 * Finds the method for a gRPC path, or for the part of a JSON path after `/v3/`.
 *
 * @returns The method, the error with which to reject it, or null if etcd has no such method.
 */
export function findMethod(path: string): Method | EtcdError | null {
  return (
    METHODS_BY_PATH.get(path) ?? REJECTIONS.find(([pattern]) => pattern.test(path))?.[1] ?? null
  );
}

function unary<Request, Response>(
  [grpcPath, ...jsonPaths]: readonly [string, ...string[]],
  [request, response]: readonly [MessageSchema<Request>, MessageSchema<Response>],
  invoke: UnaryMethod<NoInfer<Request>, NoInfer<Response>>["invoke"],
): UnaryMethod<Request, Response> {
  return { kind: "unary", grpcPath, jsonPaths, request, response, invoke };
}

function streaming<Request, Response>(
  [grpcPath, ...jsonPaths]: readonly [string, ...string[]],
  [request, response]: readonly [MessageSchema<Request>, MessageSchema<Response>],
  open: StreamingMethod<NoInfer<Request>, NoInfer<Response>>["open"],
): StreamingMethod<Request, Response> {
  return { kind: "streaming", grpcPath, jsonPaths, request, response, open };
}
