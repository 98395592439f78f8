/** Lists etcd's methods with their gRPC paths and JSON paths, including the rejected methods. */

import type { DescMessage, DescMethod } from "@bufbuild/protobuf";
import { sleep, systemClock } from "../../../base/os/clock.ts";
import type { EtcdApi, EtcdCall, ResponseStream, StreamHandler } from "../api.ts";
import { EtcdError, etcdError, GRPC_STATUS, unsupportedError } from "../../../formats/kv/errors.ts";
import type { EmptyResponse } from "../../../formats/kv/messages.ts";
import { Election } from "../../../formats/kv/proto/election_pb.ts";
import { Auth, Cluster, KV, Lease, Maintenance, Watch } from "../../../formats/kv/proto/etcd_pb.ts";
import { Health, HealthResponse_Status } from "../../../formats/kv/proto/health_pb.ts";
import { Lock } from "../../../formats/kv/proto/lock_pb.ts";
import type { PlainOf } from "./codecs.ts";
import { ServerStream } from "./server-stream.ts";

interface MethodBase {
  /** The name without the service, such as "Put". */
  readonly name: string;
  /** The service without its package, and the name, such as "KV/Put". */
  readonly qualifiedName: string;
  readonly grpcPath: string;
  /** The paths after `/v3/`. */
  readonly jsonPaths: readonly string[];
  readonly request: DescMessage;
  readonly response: DescMessage;
  /** False if the client sends a stream of requests. */
  readonly hasOneRequest: boolean;
}

/** A method with one request and one response. */
export interface UnaryMethod<Request = unknown, Response = object> extends MethodBase {
  readonly kind: "unary";
  invoke(api: EtcdApi, request: Request, call: EtcdCall): Promise<Response>;
}

/** A method with a stream of responses. */
export interface StreamingMethod<Request = unknown, Response = object> extends MethodBase {
  readonly kind: "streaming";
  open(api: EtcdApi, stream: ResponseStream<Response>, call: EtcdCall): StreamHandler<Request>;
}

/** A method that the server supports. */
export type Method = UnaryMethod | StreamingMethod;

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = HealthResponse_Status;
/** The interval at which a watch of the health service checks for a change. */
const HEALTH_WATCH_INTERVAL_MS = 1_000;

/** The supported methods. */
export const METHODS = {
  range: unary(KV.method.range, ["kv/range"], (api, request, call) => api.range(request, call)),
  // As in etcd, this method has no JSON path.
  rangeStream: streaming(KV.method.rangeStream, [], (api, stream, call) =>
    api.rangeStream(stream, call),
  ),
  put: unary(KV.method.put, ["kv/put"], (api, request, call) => api.put(request, call)),
  deleteRange: unary(KV.method.deleteRange, ["kv/deleterange"], (api, request, call) =>
    api.deleteRange(request, call),
  ),
  txn: unary(KV.method.txn, ["kv/txn"], (api, request, call) => api.txn(request, call)),
  compact: unary(KV.method.compact, ["kv/compaction"], (api, request, call) =>
    api.compact(request, call),
  ),
  watch: streaming(Watch.method.watch, ["watch"], (api, stream, call) => api.watch(stream, call)),
  leaseGrant: unary(Lease.method.leaseGrant, ["lease/grant"], (api, request, call) =>
    api.leaseGrant(request, call),
  ),
  leaseRevoke: unary(
    Lease.method.leaseRevoke,
    ["lease/revoke", "kv/lease/revoke"],
    (api, request, call) => api.leaseRevoke(request, call),
  ),
  leaseKeepAlive: streaming(Lease.method.leaseKeepAlive, ["lease/keepalive"], (api, stream, call) =>
    api.leaseKeepAlive(stream, call),
  ),
  leaseTimeToLive: unary(
    Lease.method.leaseTimeToLive,
    ["lease/timetolive", "kv/lease/timetolive"],
    (api, request, call) => api.leaseTimeToLive(request, call),
  ),
  leaseLeases: unary(
    Lease.method.leaseLeases,
    ["lease/leases", "kv/lease/leases"],
    (api, request, call) => api.leaseLeases(request, call),
  ),
  memberList: unary(Cluster.method.memberList, ["cluster/member/list"], (api, request, call) =>
    api.memberList(request, call),
  ),
  status: unary(Maintenance.method.status, ["maintenance/status"], (api, request, call) =>
    api.status(request, call),
  ),
  hashKv: unary(Maintenance.method.hashKV, ["maintenance/hashkv"], (api, request, call) =>
    api.hashKv(request, call),
  ),
  hash: unary(Maintenance.method.hash, ["maintenance/hash"], (api, _request, call) =>
    api.hashKv({ revision: 0 }, call),
  ),
  alarm: unary(Maintenance.method.alarm, ["maintenance/alarm"], (api, request, call) =>
    api.alarm(request, call),
  ),
  snapshot: serverStreaming(
    Maintenance.method.snapshot,
    ["maintenance/snapshot"],
    async function* (api, request, call) {
      yield* await api.snapshot(request, call);
    },
  ),
  defragment: unary(
    Maintenance.method.defragment,
    ["maintenance/defragment"],
    (api, request, call) => api.defragment(request, call),
  ),
  lock: unary(Lock.method.lock, ["lock/lock"], (api, request, call) =>
    api.concurrency.lock(request, call),
  ),
  unlock: unary(Lock.method.unlock, ["lock/unlock"], (api, request, call) =>
    api.concurrency.unlock(request, call),
  ),
  campaign: unary(Election.method.campaign, ["election/campaign"], (api, request, call) =>
    api.concurrency.campaign(request, call),
  ),
  proclaim: unary(Election.method.proclaim, ["election/proclaim"], (api, request, call) =>
    api.concurrency.proclaim(request, call),
  ),
  resign: unary(Election.method.resign, ["election/resign"], (api, request, call) =>
    api.concurrency.resign(request, call),
  ),
  leader: unary(Election.method.leader, ["election/leader"], (api, request, call) =>
    api.concurrency.leader(request, call),
  ),
  observe: serverStreaming(Election.method.observe, ["election/observe"], (api, request, call) =>
    api.concurrency.observe(request, call),
  ),
  authStatus: unary(Auth.method.authStatus, ["auth/status"], async (api, request, call) => ({
    header: (await api.status(request, call)).header,
    authRevision: 1,
  })),
  // Some clients, such as Keyv's adapter, test their connection with one of these lists.
  userList: unary(Auth.method.userList, ["auth/user/list"], emptyList),
  roleList: unary(Auth.method.roleList, ["auth/role/list"], emptyList),
  // As in etcd, the health service has only the empty name, and does not depend on a quorum.
  healthCheck: unary(Health.method.check, [], async (api, { service }) => {
    if (service !== "") throw new EtcdError(GRPC_STATUS.notFound, "unknown service");
    return { status: await servingStatus(api) };
  }),
  healthWatch: serverStreaming(
    Health.method.watch,
    [],
    async function* (api, { service }, { signal }) {
      let sent: number | null = null;
      for (;;) {
        const status = service === "" ? await servingStatus(api) : SERVICE_UNKNOWN;
        if (status !== sent) yield { status };
        sent = status;
        await sleep(systemClock, HEALTH_WATCH_INTERVAL_MS, signal);
        if (signal?.aborted !== false) return;
      }
    },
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
      "To limit a client to some keys, give it a limited certificate. See 'raft help security limited-certificates'.",
    ),
  ],
  [
    /^\/etcdserverpb\.Cluster\/Member|^cluster\/member\//,
    unsupportedError("membership changes", "See 'raft help members' instead."),
  ],
  [
    /^\/etcdserverpb\.Maintenance\/MoveLeader$|^maintenance\/transfer-leadership$/,
    unsupportedError("MoveLeader", "See 'raft help transfer-leader' instead."),
  ],
  [
    /^\/etcdserverpb\.Maintenance\/Downgrade$|^maintenance\/downgrade$/,
    unsupportedError("Downgrade", "To change the version, see 'raft help operations upgrade'."),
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

type RequestOf<Rpc extends DescMethod> = PlainOf<Rpc["input"]>;
type ResponseOf<Rpc extends DescMethod> = PlainOf<Rpc["output"]>;

function unary<Rpc extends DescMethod>(
  rpc: Rpc,
  jsonPaths: readonly string[],
  invoke: UnaryMethod<RequestOf<Rpc>, ResponseOf<Rpc>>["invoke"],
): UnaryMethod {
  return { kind: "unary", ...describeMethod(rpc, jsonPaths), invoke };
}

function streaming<Rpc extends DescMethod>(
  rpc: Rpc,
  jsonPaths: readonly string[],
  open: StreamingMethod<RequestOf<Rpc>, ResponseOf<Rpc>>["open"],
): StreamingMethod {
  return { kind: "streaming", ...describeMethod(rpc, jsonPaths), open };
}

function serverStreaming<Rpc extends DescMethod>(
  rpc: Rpc,
  jsonPaths: readonly string[],
  respond: (
    api: EtcdApi,
    request: RequestOf<Rpc>,
    call: EtcdCall,
  ) => AsyncIterable<ResponseOf<Rpc>>,
): StreamingMethod {
  return streaming(
    rpc,
    jsonPaths,
    (api, stream, call) => new ServerStream(stream, (request) => respond(api, request, call)),
  );
}

/** Lists the users or the roles, as an etcd does that has never had authentication. */
async function emptyList(api: EtcdApi, request: object, call: EtcdCall): Promise<EmptyResponse> {
  return { header: (await api.status(request, call)).header };
}

async function servingStatus(api: EtcdApi): Promise<HealthResponse_Status> {
  const problem = api.divergence() ?? (await api.health({ serializable: true }));
  return problem === null ? SERVING : NOT_SERVING;
}

function describeMethod(rpc: DescMethod, jsonPaths: readonly string[]): MethodBase {
  return {
    name: rpc.name,
    qualifiedName: `${rpc.parent.name}/${rpc.name}`,
    grpcPath: `/${rpc.parent.typeName}/${rpc.name}`,
    jsonPaths,
    request: rpc.input,
    response: rpc.output,
    hasOneRequest: rpc.methodKind !== "bidi_streaming",
  };
}
