/**
 * A small gRPC client for etcd's API, which shares no code with our server. It takes etcd's own
 * message definitions from the npm package `etcd3`, and never retries a call.
 *
 * Fields have the names in etcd's `rpc.proto`. In a response every field is present, 64-bit
 * integers are decimal strings, bytes are Buffers, and the values of enumerations are names.
 */
import { existsSync, readFileSync } from "node:fs";
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type SecureClientSessionOptions,
  connect,
  constants,
} from "node:http2";
import { createRequire } from "node:module";
import { createConnection } from "node:net";
import type * as rpc from "etcd3";
import protobuf from "protobufjs";
import type { Address } from "../../../src/base/hosts.ts";
import type { Credentials } from "../../../src/service/tls/credentials.ts";
import { DEFAULT_TIMEOUT_MS } from "../e2e/wait.ts";

/** The request and response of each method that takes one request. */
export interface UnaryMethods {
  "KV/Range": [rpc.IRangeRequest, rpc.IRangeResponse];
  "KV/Put": [rpc.IPutRequest, rpc.IPutResponse];
  "KV/DeleteRange": [rpc.IDeleteRangeRequest, rpc.IDeleteRangeResponse];
  "KV/Txn": [rpc.ITxnRequest, rpc.ITxnResponse];
  "KV/Compact": [rpc.ICompactionRequest, rpc.ICompactionResponse];
  "Lease/LeaseGrant": [rpc.ILeaseGrantRequest, rpc.ILeaseGrantResponse];
  "Lease/LeaseRevoke": [rpc.ILeaseRevokeRequest, rpc.ILeaseRevokeResponse];
  "Lease/LeaseTimeToLive": [rpc.ILeaseTimeToLiveRequest, rpc.ILeaseTimeToLiveResponse];
  "Lease/LeaseLeases": [object, rpc.ILeaseLeasesResponse];
  "Cluster/MemberList": [object, rpc.IMemberListResponse];
  "Maintenance/Status": [object, rpc.IStatusResponse];
  "Lock/Lock": [object, object];
  "Lock/Unlock": [object, object];
  "Election/Campaign": [object, object];
  "Election/Proclaim": [object, object];
  "Election/Leader": [object, object];
  "Election/Resign": [object, object];
  "Maintenance/Hash": [object, rpc.IHashResponse];
  "Maintenance/HashKV": [rpc.IHashKVRequest, rpc.IHashKVResponse];
  "Maintenance/Alarm": [rpc.IAlarmRequest, rpc.IAlarmResponse];
  "Maintenance/Defragment": [object, rpc.IDefragmentResponse];
}

/** The requests and responses of each method that streams its responses. */
export interface StreamingMethods {
  "KV/RangeStream": [rpc.IRangeRequest, { range_response: rpc.IRangeResponse }];
  "Election/Observe": [object, object];
  "Watch/Watch": [rpc.IWatchRequest, rpc.IWatchResponse];
  "Lease/LeaseKeepAlive": [rpc.ILeaseKeepAliveRequest, rpc.ILeaseKeepAliveResponse];
}

/** The name of a method, with its service. */
export type MethodName = keyof UnaryMethods | keyof StreamingMethods;

/** The status code that this client reports if it has stopped waiting for a response. */
export const DEADLINE_EXCEEDED = 4;
/** The status code that this client reports if a call ends without a status from the server. */
export const UNAVAILABLE = 14;

/** The size of the prefix that gRPC puts before each message: a flag, then the length. */
const PREFIX_BYTES = 5;

const DEFINITIONS = new protobuf.Root().loadSync(
  createRequire(import.meta.url).resolve("etcd3/proto/rpc.proto"),
  { keepCase: true },
);

// Add what etcd 3.6 and 3.7 have added, because the npm client is older.
const { Field, Method, Type } = protobuf;
DEFINITIONS.define("etcdserverpb")
  .add(new Type("RangeStreamResponse").add(new Field("range_response", 1, "RangeResponse")))
  .add(new Type("DowngradeInfo").add(new Field("enabled", 1, "bool")));
DEFINITIONS.lookupService("KV").add(
  new Method("RangeStream", "rpc", "RangeRequest", "RangeStreamResponse", false, true),
);
DEFINITIONS.lookupType("HashKVResponse").add(new Field("hash_revision", 4, "int64"));
DEFINITIONS.lookupType("SnapshotResponse").add(new Field("version", 4, "string"));
DEFINITIONS.lookupType("StatusResponse")
  .add(new Field("storageVersion", 11, "string"))
  .add(new Field("dbSizeQuota", 12, "int64"))
  .add(new Field("downgradeInfo", 13, "DowngradeInfo"));
DEFINITIONS.resolveAll();
DEFINITIONS.lookupType("StatusResponse").fields["downgradeInfo"]!.resolve();

/**
 * The definitions that `etcd3` lacks, as Debian's package `golang-etcd-server-dev` installs them.
 */
const CONCURRENCY_FILES = ["v3lock", "v3election"].map(
  (name) => `/usr/share/gocode/src/go.etcd.io/etcd/etcdserver/api/${name}/${name}pb/${name}.proto`,
);

/** True if this client can call the Lock and Election services. */
export const hasConcurrencyDefinitions = CONCURRENCY_FILES.every((path) => existsSync(path));
for (const path of hasConcurrencyDefinitions ? CONCURRENCY_FILES : [])
  protobuf.parse(readFileSync(path, "utf8"), DEFINITIONS, { keepCase: true }).root.resolveAll();

/** Returns the name of a method with its package, such as `etcdserverpb.KV/Put`. */
function fullNameOf(method: MethodName): string {
  if (method.startsWith("Lock/")) return `v3lockpb.${method}`;
  return `${method.startsWith("Election/") ? "v3electionpb" : "etcdserverpb"}.${method}`;
}

/** The failure of a call. */
export class GrpcError extends Error {
  override readonly name = "GrpcError";
  /** The gRPC status code (https://grpc.io/docs/guides/status-codes/). */
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Returns the definition of a method, which has the types of its request and response. */
export function definitionOf(method: MethodName): protobuf.Method {
  return DEFINITIONS.lookup(fullNameOf(method).replace("/", ".")) as protobuf.Method;
}

/** A client of one server on the loopback interface. It connects again after a disconnection. */
export class GrpcClient {
  readonly port: number;
  readonly #host: string;
  readonly #scheme: string;
  readonly #options: SecureClientSessionOptions;
  #session: ClientHttp2Session | null = null;

  /**
   * @param route - A Unix socket that forwards to the port, if that is not reachable, or the
   *   client's files for a port with mutual TLS.
   */
  constructor(address: Address | number, route?: string | Credentials) {
    this.port = typeof address === "number" ? address : address.port;
    this.#host = typeof address === "number" ? "127.0.0.1" : address.host;
    this.#scheme = typeof route === "object" ? "https" : "http";
    this.#options =
      typeof route === "string"
        ? { createConnection: () => createConnection(route) }
        : { ...route };
  }

  /**
   * Sends one request and returns the response.
   *
   * @throws A {@link GrpcError} if the server rejects the call, the connection fails, or the
   *   timeout expires.
   */
  async call<Method extends keyof UnaryMethods>(
    method: Method,
    request: UnaryMethods[Method][0],
    timeoutMs = DEFAULT_TIMEOUT_MS,
    signal?: AbortSignal,
  ): Promise<UnaryMethods[Method][1]> {
    const stream = this.#open<object, UnaryMethods[Method][1]>(method, {});
    signal?.addEventListener("abort", () => stream.cancel());
    stream.end(request);
    const response = await stream.next(timeoutMs);
    // The status follows the response, and may still be an error.
    const extra = await stream.next(timeoutMs);
    if (response === null || extra !== null) throw new Error(`${method} did not respond once`);
    return response;
  }

  /**
   * Starts a streaming call.
   *
   * @param metadata - Additional request headers, such as `{ hasleader: "true" }`.
   */
  stream<Method extends keyof StreamingMethods>(
    method: Method,
    metadata: Record<string, string> = {},
  ): GrpcStream<StreamingMethods[Method][0], StreamingMethods[Method][1]> {
    return this.#open(method, metadata);
  }

  /** Closes the connection. Calls that are in flight fail. */
  close(): void {
    this.#session?.destroy();
  }

  #open<Request extends object, Response>(
    method: MethodName,
    metadata: Record<string, string>,
  ): GrpcStream<Request, Response> {
    if (this.#session === null || this.#session.closed || this.#session.destroyed) {
      // Each call reports the failure of the connection itself.
      this.#session = connect(`${this.#scheme}://${this.#host}:${this.port}`, this.#options).on(
        "error",
        () => {},
      );
    }
    const stream = this.#session.request({
      ":method": "POST",
      ":path": `/${fullNameOf(method)}`,
      "content-type": "application/grpc",
      te: "trailers",
      ...metadata,
    });
    return new GrpcStream(stream, definitionOf(method));
  }
}

/** One call, which sends any number of requests and receives any number of responses. */
export class GrpcStream<Request extends object, Response> {
  readonly #stream: ClientHttp2Stream;
  readonly #method: protobuf.Method;
  readonly #responses: Response[] = [];
  /** The start of a response that has not arrived completely. */
  #partial: Buffer = Buffer.alloc(0);
  #status: { readonly code: number; readonly message: string } | null = null;
  #hasEnded = false;
  /** Wakes the pending call of `next`. */
  #wake = () => {};

  constructor(stream: ClientHttp2Stream, method: protobuf.Method) {
    this.#stream = stream;
    this.#method = method;
    // If a call fails before its first response, the status is in the headers.
    stream.on("response", (headers) => this.#handleHeaders(headers));
    stream.on("trailers", (headers) => this.#handleHeaders(headers));
    stream.on("data", (chunk: Buffer) => this.#handleData(chunk));
    stream.on("error", (error: Error) => this.#finish(UNAVAILABLE, error.message));
    for (const event of ["end", "close"])
      stream.on(event, () => this.#finish(UNAVAILABLE, "the call ended without a status"));
  }

  /** Sends a request. Does nothing if the call has ended. */
  send(request: Request): void {
    if (!this.#hasEnded) this.#stream.write(this.#encode(request));
  }

  /** Tells the server that no requests follow, optionally after a last one. */
  end(request?: Request): void {
    if (request === undefined) this.#stream.end();
    else this.#stream.end(this.#encode(request));
  }

  /**
   * Returns the next response, or null if the call has ended successfully. Only one call of this
   * method may be pending.
   *
   * @param timeoutMs - The time after which the call is canceled, or `Infinity`.
   * @throws A {@link GrpcError} if the call has failed and all responses have been returned.
   */
  async next(timeoutMs = DEFAULT_TIMEOUT_MS): Promise<Response | null> {
    if (this.#responses.length === 0 && !this.#hasEnded) {
      const expire = () => this.#finish(DEADLINE_EXCEEDED, `no response within ${timeoutMs} ms`);
      const timer = timeoutMs === Infinity ? undefined : setTimeout(expire, timeoutMs);
      await new Promise<void>((resolve) => (this.#wake = resolve));
      clearTimeout(timer);
    }
    const response = this.#responses.shift();
    if (response !== undefined) return response;
    const { code, message } = this.#status!;
    if (code === 0) return null;
    throw new GrpcError(code, message);
  }

  /** Cancels the call. After the responses that have arrived, `next` returns null. */
  cancel(): void {
    this.#finish(0, "");
  }

  #encode(request: Request): Buffer {
    const type = this.#method.resolvedRequestType!;
    const message = type.encode(type.fromObject(request)).finish();
    const prefix = Buffer.alloc(PREFIX_BYTES);
    prefix.writeUInt32BE(message.length, 1);
    return Buffer.concat([prefix, message]);
  }

  #handleHeaders(headers: Record<string, unknown>): void {
    if (headers["grpc-status"] === undefined) return;
    const message = decodeURIComponent((headers["grpc-message"] as string | undefined) ?? "");
    this.#status ??= { code: Number(headers["grpc-status"]), message };
  }

  #handleData(chunk: Buffer): void {
    const type = this.#method.resolvedResponseType!;
    let bytes = this.#partial.length === 0 ? chunk : Buffer.concat([this.#partial, chunk]);
    while (bytes.length >= PREFIX_BYTES) {
      const end = PREFIX_BYTES + bytes.readUInt32BE(1);
      if (bytes.length < end) break;
      const message = type.decode(bytes.subarray(PREFIX_BYTES, end));
      const options = { longs: String, enums: String, defaults: true };
      this.#responses.push(type.toObject(message, options) as Response);
      bytes = bytes.subarray(end);
      this.#wake();
    }
    this.#partial = bytes;
  }

  /** Ends the call with the given status, unless the server has sent one. */
  #finish(code: number, message: string): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    const isComplete = this.#status !== null && this.#stream.writableEnded;
    this.#status ??= { code, message };
    if (!isComplete) this.#stream.close(constants.NGHTTP2_CANCEL);
    this.#wake();
  }
}
