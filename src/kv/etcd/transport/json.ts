/** Serves etcd's JSON gateway, together with `/version` and the health checks. */

import type { DescMessage } from "@bufbuild/protobuf";
import { createServer, type IncomingHttpHeaders, type Server, STATUS_CODES } from "node:http";
import { constants, type ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import { type AccessCheck, toRequestHeaders } from "../../../service/access.ts";
import { EtcdError, GRPC_STATUS, type GrpcStatus } from "../../../formats/kv/errors.ts";
import { type CallRegistry, type Channel, parseCallHeaders } from "./call.ts";
import { type Exchange, sendResponse, toHttp1Exchange, toHttp2Exchange } from "./exchange.ts";
import { JsonReader } from "./framing.ts";
import { encodeJson, invalidJson } from "./codecs.ts";
import { type DividedMessage, encodeJsonParts } from "./large-messages.ts";
import { findMethod } from "./methods.ts";
import { MONITORING_PATH, serveMonitoring } from "./monitoring.ts";

/**
 * The maximum number of open requests on one connection that the limits for calls do not cover. On
 * HTTP/1.1, these wait for an earlier response. On HTTP/2, they are health checks and rejections.
 */
const MAX_UNCOUNTED_REQUESTS = 128;

const API_PATH = /^\/v3(?:alpha|beta)?\/([^/].*)$/;
const JSON_HEADERS = { "content-type": "application/json" };

const HTTP_STATUS: Readonly<Record<GrpcStatus, number>> = {
  [GRPC_STATUS.canceled]: 408,
  [GRPC_STATUS.unknown]: 500,
  [GRPC_STATUS.invalidArgument]: 400,
  [GRPC_STATUS.deadlineExceeded]: 504,
  [GRPC_STATUS.notFound]: 404,
  [GRPC_STATUS.permissionDenied]: 403,
  [GRPC_STATUS.resourceExhausted]: 429,
  [GRPC_STATUS.failedPrecondition]: 400,
  [GRPC_STATUS.outOfRange]: 400,
  [GRPC_STATUS.unimplemented]: 501,
  [GRPC_STATUS.internal]: 500,
  [GRPC_STATUS.unavailable]: 503,
};

/** Creates an HTTP/1.1 server that does not listen. Pass it sockets with its `connection` event. */
export function createJsonServer(registry: CallRegistry, checkAccess: AccessCheck): Server {
  const pipelined = new WeakMap<Socket, number>();
  // Like etcd, the server never closes an idle connection, because a client that is about to reuse
  // it could not tell whether its write has been applied.
  const options = { requireHostHeader: false, keepAliveTimeout: 0, requestTimeout: 0 };
  return createServer(options, (request, response) => {
    // A failed request or response also emits `close`, which ends its call.
    request.on("error", ignore);
    response.on("error", ignore);
    const handle = (): void =>
      void handleRequest(registry, checkAccess, toHttp1Exchange(request, response));
    if (response.socket !== null) return handle();
    // Pipelined requests run one after the other, so that a read sees the write before it.
    const { socket } = request;
    const count = (pipelined.get(socket) ?? 0) + 1;
    pipelined.set(socket, count);
    if (count > MAX_UNCOUNTED_REQUESTS) return void socket.destroy();
    response.once("socket", () => {
      pipelined.set(socket, pipelined.get(socket)! - 1);
      // The runtime is still switching the connection to this response.
      queueMicrotask(() => socket.destroyed || handle());
    });
  });
}

/** Creates the handler for the HTTP/2 streams that are not gRPC calls. */
export function createJsonStreamHandler(
  registry: CallRegistry,
  checkAccess: AccessCheck,
): (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void {
  const uncounted = new WeakMap<object, number>();
  return (stream, headers) => {
    const session = stream.session!;
    const count = uncounted.get(session) ?? 0;
    // This code tells the client that it may safely send the request again (RFC 9113 §8.7).
    if (count >= MAX_UNCOUNTED_REQUESTS) return stream.close(constants.NGHTTP2_REFUSED_STREAM);
    if (handleRequest(registry, checkAccess, toHttp2Exchange(stream, headers, registry.clock)))
      return;
    uncounted.set(session, count + 1);
    stream.on("close", () => uncounted.set(session, uncounted.get(session)! - 1));
  };
}

/** Reports whether a request has a content type of gRPC. */
export function isGrpc(headers: IncomingHttpHeaders): boolean {
  return headers["content-type"]?.startsWith("application/grpc") === true;
}

/** Routes a request. Returns true if it has become a call, which the registry counts. */
function handleRequest(
  registry: CallRegistry,
  checkAccess: AccessCheck,
  exchange: Exchange,
): boolean {
  const { headers, url } = exchange;
  const [path = "", query = ""] = url.split("?", 2);
  if (MONITORING_PATH.test(path)) {
    void serveMonitoring(registry, exchange, path, query);
    return false;
  }
  const denial = checkAccess(toRequestHeaders(headers));
  const method = findMethod(API_PATH.exec(path)?.[1] ?? "");
  if (denial !== null) {
    sendError(exchange, new EtcdError(GRPC_STATUS.permissionDenied, denial));
  } else if (method === null) {
    sendError(exchange, new EtcdError(GRPC_STATUS.notFound, explainNotFound(path, headers)));
  } else if (exchange.method !== "POST") {
    sendError(exchange, new EtcdError(GRPC_STATUS.unimplemented, "Method Not Allowed"), 405);
  } else if (method instanceof EtcdError) {
    sendError(exchange, method);
  } else {
    const options = parseCallHeaders(headers["grpc-metadata-hasleader"], headers["grpc-timeout"]);
    return registry.start(method, new JsonChannel(exchange, method.kind === "streaming"), options);
  }
  return false;
}

function explainNotFound(path: string, headers: IncomingHttpHeaders): string {
  if (isGrpc(headers))
    return "gRPC needs HTTP/2, but this request uses HTTP/1.1. Configure the proxy to connect with HTTP/2.";
  return /^\/v2(\/|$)/.test(path)
    ? "raft's etcd server does not support the v2 API. Configure the client to use v3, or use 'raft kv'."
    : "Not Found";
}

class JsonChannel implements Channel {
  readonly input: Channel["input"];
  readonly output: Channel["output"];
  readonly reader = new JsonReader();
  readonly hasWindow: boolean;
  readonly isLenient = true;
  readonly connection: object;
  readonly writesLines: boolean;
  readonly #exchange: Exchange;

  constructor(exchange: Exchange, isStreaming: boolean) {
    this.#exchange = exchange;
    this.input = exchange.input;
    this.output = exchange.output;
    this.hasWindow = exchange.hasWindow;
    this.connection = exchange.connection;
    this.writesLines = isStreaming;
  }

  get client(): string {
    return this.#exchange.socket()?.remoteAddress ?? "an unknown address";
  }

  get serverHost(): string | undefined {
    return this.#exchange.socket()?.localAddress;
  }

  truncationError(): EtcdError {
    return invalidJson("unexpected EOF");
  }

  encode(schema: DescMessage, response: object): Uint8Array {
    const text = JSON.stringify(encodeJson(schema, response));
    return Buffer.from(this.writesLines ? `{"result":${text}}\n` : text);
  }

  *encodeParts(response: DividedMessage): Generator<Uint8Array> {
    if (this.writesLines) yield Buffer.from('{"result":');
    for (const text of encodeJsonParts(response)) yield Buffer.from(text);
    if (this.writesLines) yield Buffer.from("}\n");
  }

  write(bytes: Uint8Array, onWritten: () => void): void {
    this.#sendHeaders(200);
    this.#exchange.write(bytes, onWritten);
  }

  succeed(bytes: Uint8Array | null): void {
    if (bytes !== null) return sendResponse(this.#exchange, 200, JSON_HEADERS, bytes);
    this.#sendHeaders(200);
    this.#exchange.end();
  }

  fail(error: EtcdError): void {
    if (!this.writesLines)
      return this.#exchange.hasSentHeaders() ? this.abort() : sendError(this.#exchange, error);
    const { status, message } = error;
    const httpStatus = HTTP_STATUS[status];
    // Clients of etcd 3.5 read `grpc_code`, and clients of later versions read `code`.
    const details = {
      grpc_code: status,
      http_code: httpStatus,
      message,
      http_status: STATUS_CODES[httpStatus],
      code: status,
    };
    this.#sendHeaders(httpStatus);
    this.#exchange.end(Buffer.from(`${JSON.stringify({ error: details })}\n`));
  }

  abort(): void {
    this.#exchange.abort();
  }

  #sendHeaders(httpStatus: number): void {
    if (!this.#exchange.hasSentHeaders()) this.#exchange.sendHeaders(httpStatus, JSON_HEADERS);
  }
}

function sendError(
  exchange: Exchange,
  { status, message }: EtcdError,
  httpStatus = HTTP_STATUS[status],
): void {
  const body = JSON.stringify({ error: message, code: status, message });
  const headers = { ...JSON_HEADERS, ...(httpStatus === 405 && { allow: "POST" }) };
  sendResponse(exchange, httpStatus, headers, Buffer.from(body));
}

function ignore(): void {}
