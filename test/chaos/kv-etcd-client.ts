/** The etcd client of the `kv` campaign, which calls one server over gRPC. */
import type * as rpc from "etcd3";
import {
  DEADLINE_EXCEEDED,
  type GrpcClient,
  GrpcError,
  UNAVAILABLE,
} from "../support/etcd/grpc-client.ts";
import { type CampaignClient, LeaseMissing, Outage } from "./kv-client.ts";
import type { KeyVersion, KvRequest } from "./kv-history.ts";

const PROGRESS_REQUEST_INTERVAL_MS = 100;
/** The gRPC status code with which a server rejects a lease that has expired. */
const NOT_FOUND = 5;

/** A client of one server, which can also count the leases that the server knows. */
export interface EtcdCampaignClient extends CampaignClient {
  countLeases(): Promise<number>;
}

/**
 * Returns a client that uses `server`.
 *
 * @param serializable - True to allow stale gets, which makes the history invalid under faults.
 */
export function createEtcdClient(server: GrpcClient, serializable: boolean): EtcdCampaignClient {
  return {
    send: (request, timeoutMs, lease) =>
      send(server, request, { timeoutMs, lease: lease ?? "0", serializable }).catch(rethrow),
    grant: (TTL, timeoutMs) =>
      server.call("Lease/LeaseGrant", { TTL }, timeoutMs).then(({ ID }) => ID, rethrow),
    renew: (lease, timeoutMs) => renew(server, lease, timeoutMs).catch(rethrow),
    watch: (...args) => watch(server, ...args).catch(rethrow),
    countLeases: () =>
      server.call("Lease/LeaseLeases", {}).then(({ leases }) => leases.length, rethrow),
  };
}

/** Throws the campaign's error for a gRPC status that is expected, or else `error` itself. */
function rethrow(error: unknown): never {
  if (!(error instanceof GrpcError)) throw error;
  if ([UNAVAILABLE, DEADLINE_EXCEEDED].includes(error.code)) throw new Outage(error.message);
  throw error.code === NOT_FOUND ? new LeaseMissing(error.message) : error;
}

async function renew(server: GrpcClient, ID: string, timeoutMs: number): Promise<boolean> {
  const stream = server.stream("Lease/LeaseKeepAlive");
  stream.send({ ID });
  const response = await stream.next(timeoutMs).finally(() => stream.cancel());
  if (response === null) throw new Outage("the stream ended without a response");
  return response.TTL !== "0";
}

async function watch(
  server: GrpcClient,
  ...[prefix, fromRevision, onMessage, signal]: Parameters<CampaignClient["watch"]>
): Promise<void> {
  const stream = server.stream("Watch/Watch");
  stream.send({ create_request: { ...rangeOf(prefix), start_revision: fromRevision } });
  const timer = setInterval(
    () => (signal.aborted ? stream.cancel() : stream.send({ progress_request: {} })),
    PROGRESS_REQUEST_INTERVAL_MS,
  );
  try {
    for (let response; (response = await stream.next(Infinity)) !== null;) {
      if (response.canceled) throw new Error(`a watch was canceled: ${JSON.stringify(response)}`);
      if (response.created) continue;
      const events = response.events.map(({ kv }) => toVersion(kv));
      const revision = events.at(-1)?.modRevision ?? Number(response.header.revision);
      onMessage({ revision, events });
    }
  } finally {
    clearInterval(timer);
    stream.cancel();
  }
}

/** Sends a request as a Range, Put or DeleteRange if it is one, and otherwise as a Txn. */
async function send(
  server: GrpcClient,
  { conditions, steps }: KvRequest,
  { timeoutMs, lease, serializable }: { timeoutMs: number; lease: string; serializable: boolean },
): ReturnType<CampaignClient["send"]> {
  const success = steps.map((step): rpc.IRequestOp => {
    if (step.type === "get") return { request_range: { ...rangeOf(step.key), serializable } };
    const write = { key: Buffer.from(step.key), prev_kv: true };
    if (step.type !== "put") return { request_delete_range: write };
    return { request_put: { ...write, value: Buffer.from(step.value), lease } };
  });
  const compare = conditions.map(({ key, modRevision }): rpc.ICompare => ({
    key: Buffer.from(key),
    target: "Mod",
    mod_revision: modRevision,
  }));
  const only = compare.length === 0 && success.length === 1 ? success[0]! : {};
  const response = await (only.request_range
    ? server.call("KV/Range", only.request_range, timeoutMs)
    : only.request_put
      ? server.call("KV/Put", only.request_put, timeoutMs)
      : only.request_delete_range
        ? server.call("KV/DeleteRange", only.request_delete_range, timeoutMs)
        : server.call("KV/Txn", { compare, success }, timeoutMs));
  const parts =
    "responses" in response
      ? response.responses.map(
          (op) => op.response_range ?? op.response_put ?? op.response_delete_range,
        )
      : [response];
  const revision = Number(response.header.revision);
  return { revision, results: parts.map(versionsIn) };
}

function versionsIn(
  response: rpc.IRangeResponse | rpc.IPutResponse | rpc.IDeleteRangeResponse,
): readonly KeyVersion[] {
  if ("kvs" in response) return response.kvs.map(toVersion);
  if ("prev_kvs" in response) return response.prev_kvs.map(toVersion);
  return response.prev_kv ? [toVersion(response.prev_kv)] : [];
}

function toVersion(kv: rpc.IKeyValue): KeyVersion {
  return {
    key: kv.key.toString(),
    value: kv.value.toString(),
    createRevision: Number(kv.create_revision),
    modRevision: Number(kv.mod_revision),
    version: Number(kv.version),
  };
}

/** Returns the range of the ASCII keys that start with `prefix`. */
function rangeOf(prefix: string): { key: Buffer; range_end: Buffer } {
  return { key: Buffer.from(prefix), range_end: Buffer.from(`${prefix}\x7f`) };
}
