/** Serves etcd's JSON gateway on HTTP/1.1, together with `/version` and the health checks. */

import type { DescMessage } from "@bufbuild/protobuf";
import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerResponse,
  STATUS_CODES,
} from "node:http";
import type { Socket } from "node:net";
import { type AccessCheck, toRequestHeaders } from "../../../service/access.ts";
import { EtcdError, GRPC_STATUS, type GrpcStatus } from "../../../formats/kv/errors.ts";
import { type CallRegistry, type Channel, parseCallHeaders } from "./call.ts";
import { JsonReader } from "./framing.ts";
import { encodeJson, invalidJson } from "./codecs.ts";
import { type DividedMessage, encodeJsonParts } from "./large-messages.ts";
import { findMethod } from "./methods.ts";
import { MONITORING_PATH, serveMonitoring } from "./monitoring.ts";

/** The maximum number of requests on one connection that wait for an earlier response. */
const MAX_PIPELINED_REQUESTS = 128;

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

/** Creates a server that does not listen. Pass it sockets with its `connection` event. */
export function createJsonServer(registry: CallRegistry, checkAccess: AccessCheck): Server {
  const pipelined = new WeakMap<Socket, number>();
  // Like etcd, the server never closes an idle connection, because a client that is about to reuse
  // it could not tell whether its write has been applied.
  const options = { requireHostHeader: false, keepAliveTimeout: 0, requestTimeout: 0 };
  return createServer(options, (request, response) => {
    // A failed request or response also emits `close`, which ends its call.
    request.on("error", ignore);
    response.on("error", ignore);
    const handle = (): void => handleRequest(registry, checkAccess, request, response);
    if (response.socket !== null) return handle();
    // Pipelined requests run one after the other, so that a read sees the write before it.
    const { socket } = request;
    const count = (pipelined.get(socket) ?? 0) + 1;
    pipelined.set(socket, count);
    if (count > MAX_PIPELINED_REQUESTS) return void socket.destroy();
    response.once("socket", () => {
      pipelined.set(socket, pipelined.get(socket)! - 1);
      // The runtime is still switching the connection to this response.
      queueMicrotask(() => socket.destroyed || handle());
    });
  });
}

function handleRequest(
  registry: CallRegistry,
  checkAccess: AccessCheck,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  const { headers, url = "" } = request;
  const [path = "", query = ""] = url.split("?", 2);
  if (MONITORING_PATH.test(path))
    return void serveMonitoring(registry, request.method, path, query, response);
  const denial = checkAccess(toRequestHeaders(headers));
  if (denial !== null)
    return sendError(response, new EtcdError(GRPC_STATUS.permissionDenied, denial));
  const method = findMethod(API_PATH.exec(path)?.[1] ?? "");
  if (method === null) {
    const message = /^\/v2(\/|$)/.test(path)
      ? "raft's etcd server does not support the v2 API. Configure the client to use v3, or use 'raft kv'."
      : "Not Found";
    sendError(response, new EtcdError(GRPC_STATUS.notFound, message));
  } else if (request.method !== "POST") {
    response.setHeader("allow", "POST");
    sendError(response, new EtcdError(GRPC_STATUS.unimplemented, "Method Not Allowed"), 405);
  } else if (method instanceof EtcdError) {
    sendError(response, method);
  } else {
    const options = parseCallHeaders(headers["grpc-metadata-hasleader"], headers["grpc-timeout"]);
    const channel = new JsonChannel(request, response, method.kind === "streaming");
    registry.start(method, channel, options);
  }
}

class JsonChannel implements Channel {
  readonly input: IncomingMessage;
  readonly output: ServerResponse;
  readonly reader = new JsonReader();
  readonly hasWindow = false;
  readonly isLenient = true;
  readonly connection: Socket;
  readonly writesLines: boolean;

  constructor(request: IncomingMessage, response: ServerResponse, isStreaming: boolean) {
    this.input = request;
    this.output = response;
    this.connection = request.socket;
    this.writesLines = isStreaming;
  }

  get client(): string {
    return this.connection.remoteAddress ?? "an unknown address";
  }

  get serverHost(): string | undefined {
    return this.connection.localAddress;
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
    this.output.write(bytes, onWritten);
  }

  succeed(bytes: Uint8Array | null): void {
    if (bytes !== null) return sendJson(this.output, 200, bytes);
    this.#sendHeaders(200);
    this.output.end();
  }

  fail(error: EtcdError): void {
    if (!this.writesLines)
      return this.output.headersSent ? this.abort() : sendError(this.output, error);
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
    this.output.end(`${JSON.stringify({ error: details })}\n`);
  }

  abort(): void {
    this.input.socket.destroy();
  }

  #sendHeaders(httpStatus: number): void {
    if (!this.output.headersSent) this.output.writeHead(httpStatus, JSON_HEADERS);
  }
}

function sendError(
  response: ServerResponse,
  { status, message }: EtcdError,
  httpStatus = HTTP_STATUS[status],
): void {
  const body = JSON.stringify({ error: message, code: status, message });
  sendJson(response, httpStatus, Buffer.from(body));
}

function sendJson(response: ServerResponse, httpStatus: number, body: Uint8Array): void {
  response.writeHead(httpStatus, { ...JSON_HEADERS, "content-length": body.length }).end(body);
}

function ignore(): void {}
