/** Sends the requests of a history to one server, and makes the responses comparable. */
import type * as rpc from "etcd3";
import protobuf from "protobufjs";
import { DEFAULT_TIMEOUT_MS } from "../../e2e/wait.ts";
import { definitionOf, GrpcClient, GrpcError } from "../grpc-client.ts";
import type { CallMethod, CallStep, Encoding } from "./steps.ts";

/** A message as JSON would hold it. Its fields depend on the method. */
export type Message = Record<string, any>; // oxlint-disable-line typescript/no-explicit-any

/** The result of a call. */
export interface Outcome {
  /** The gRPC status code, or the HTTP status if the request was JSON. */
  readonly status: number;
  /** The response. An error is in the field `message`, as in the JSON gateway. */
  readonly body: Message;
}

const PATHS: Readonly<Record<CallMethod, string>> = {
  "KV/Range": "kv/range",
  "KV/Put": "kv/put",
  "KV/DeleteRange": "kv/deleterange",
  "KV/Txn": "kv/txn",
  "KV/Compact": "kv/compaction",
  "Lease/LeaseGrant": "lease/grant",
  "Lease/LeaseRevoke": "lease/revoke",
  "Lease/LeaseKeepAlive": "lease/keepalive",
  "Lease/LeaseTimeToLive": "lease/timetolive",
  "Lease/LeaseLeases": "lease/leases",
  "Cluster/MemberList": "cluster/member/list",
  "Maintenance/Status": "maintenance/status",
  "Lock/Lock": "lock/lock",
  "Lock/Unlock": "lock/unlock",
  "Election/Campaign": "election/campaign",
  "Election/Proclaim": "election/proclaim",
  "Election/Leader": "election/leader",
  "Election/Resign": "election/resign",
  "Maintenance/Hash": "maintenance/hash",
  "Maintenance/HashKV": "maintenance/hashkv",
  "Maintenance/Alarm": "maintenance/alarm",
  "Maintenance/Defragment": "maintenance/defragment",
};

/** A client of one server, which may be etcd or ours. */
export class Endpoint {
  readonly grpc: GrpcClient;

  constructor(port: number) {
    this.grpc = new GrpcClient(port);
  }

  /** Performs a call. A rejection by the server is an outcome too. */
  async call({ method, request, encoding }: CallStep, signal?: AbortSignal): Promise<Outcome> {
    if (encoding !== "grpc") {
      const type = definitionOf(method).resolvedRequestType!;
      const response = await this.post(
        `/v3/${PATHS[method]}`,
        toJson(type, request, encoding),
        signal,
      );
      return { status: response.status, body: (await response.json()) as Message };
    }
    try {
      const response =
        method === "Lease/LeaseKeepAlive"
          ? await this.#renew(request)
          : await this.grpc.call(method, request, DEFAULT_TIMEOUT_MS, signal);
      return { status: 0, body: toMessage(response) as Message };
    } catch (error) {
      if (!(error instanceof GrpcError)) throw error;
      return { status: error.code, body: { message: error.message } };
    }
  }

  /** Starts a watch through the JSON gateway, and yields each line of the response. */
  async *watchJson(request: rpc.IWatchCreateRequest): AsyncGenerator<Message, void> {
    const type = definitionOf("Watch/Watch").resolvedRequestType!;
    const body = toJson(type, { create_request: request }, "json");
    const abort = new AbortController();
    try {
      const response = await this.post("/v3/watch", body, abort.signal);
      let text = "";
      for await (const chunk of response.body!) {
        const lines = (text + Buffer.from(chunk).toString()).split("\n");
        text = lines.pop()!;
        for (const line of lines) yield JSON.parse(line) as Message;
      }
    } finally {
      abort.abort();
    }
  }

  /** Sends a POST request to the JSON gateway. */
  post(path: string, body: string, signal?: AbortSignal): Promise<Response> {
    const timeout = AbortSignal.timeout(DEFAULT_TIMEOUT_MS);
    return fetch(`http://127.0.0.1:${this.grpc.port}${path}`, {
      method: "POST",
      body,
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
  }

  async #renew(request: rpc.ILeaseKeepAliveRequest): Promise<unknown> {
    const stream = this.grpc.stream("Lease/LeaseKeepAlive");
    stream.end(request);
    const response = await stream.next();
    return (await stream.next()) ?? response;
  }
}

/** Copies a gRPC message, and turns its bytes into strings with one character per byte. */
export function toMessage(value: unknown): unknown {
  if (Buffer.isBuffer(value)) return value.toString("latin1");
  if (Array.isArray(value)) return value.map(toMessage);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, toMessage(field)]));
}

/**
 * Writes a request as JSON. The dialect "json" is that of Python's clients: integers are numbers,
 * even if they need 64 bits. "camelCaseJson" is the canonical form of Protocol Buffers.
 */
function toJson(type: protobuf.Type, request: object, encoding: Encoding): string {
  const isCanonical = encoding === "camelCaseJson";
  const formatValue = ({ resolvedType }: protobuf.Field, value: unknown): string => {
    if (resolvedType instanceof protobuf.Type)
      return toJson(resolvedType, value as object, encoding);
    if (Buffer.isBuffer(value)) return `"${value.toString("base64")}"`;
    if (!isCanonical || typeof value === "boolean") return String(value);
    if (resolvedType === null) return `"${String(value)}"`;
    // etcd3 has changed names such as NOT_EQUAL to NotEqual.
    const name = resolvedType.valuesById[value as number]?.replace(/\B[A-Z]/g, "_$&");
    return name === undefined ? String(value) : `"${name.toUpperCase()}"`;
  };
  const fields = Object.entries(request).map(([name, value]) => {
    const field = type.fields[name]!;
    const text = Array.isArray(value)
      ? `[${value.map((item) => formatValue(field, item)).join(",")}]`
      : formatValue(field, value);
    return `"${isCanonical ? protobuf.util.camelCase(name) : name}":${text}`;
  });
  return `{${fields.join(",")}}`;
}
