/** Gives the JSON and monitoring routes one interface to HTTP/1.1 and HTTP/2. */

import type {
  IncomingHttpHeaders,
  IncomingMessage,
  OutgoingHttpHeaders,
  ServerResponse,
} from "node:http";
import { constants, type ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import type { Clock } from "../../../base/os/clock.ts";
import type { Channel } from "./call.ts";
import { isClosed, stopRequests } from "./http2-stream.ts";

/**
 * How long the rest of a request is discarded after its response, before its stream is reset. curl
 * drops a response that arrives together with a reset.
 */
const RESET_DELAY_MS = 2_000;

/** One HTTP request and its response. `Channel` describes the members that both have. */
export interface Exchange extends Pick<
  Channel,
  "input" | "output" | "connection" | "hasWindow" | "write" | "abort"
> {
  readonly method: string | undefined;
  /** The path and the query. */
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  /** Returns the socket of the connection, or null if it is no longer known. */
  socket(): Socket | null;
  hasSentHeaders(): boolean;
  sendHeaders(status: number, headers: OutgoingHttpHeaders): void;
  /** Ends the response, whose headers must have been sent. */
  end(bytes?: Uint8Array): void;
}

/** Adapts a request of HTTP/1.1. */
export function toHttp1Exchange(request: IncomingMessage, response: ServerResponse): Exchange {
  const { socket } = request;
  return {
    method: request.method,
    url: request.url ?? "",
    headers: request.headers,
    input: request,
    output: response,
    connection: socket,
    hasWindow: false,
    socket: () => socket,
    hasSentHeaders: () => response.headersSent,
    sendHeaders: (status, headers) => void response.writeHead(status, headers),
    write: (bytes, onWritten) => void response.write(bytes, onWritten),
    end: (bytes) => void response.end(bytes),
    abort: () => void socket.destroy(),
  };
}

/** Adapts a stream of HTTP/2. */
export function toHttp2Exchange(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  clock: Clock,
): Exchange {
  const method = headers[":method"]?.toString();
  const discardRequest = (): void => {
    if (stream.readableEnded) return;
    stream.resume();
    stream.on(
      "close",
      clock.after(RESET_DELAY_MS, () => stopRequests(stream)),
    );
  };
  return {
    method,
    url: headers[":path"]?.toString() ?? "",
    headers,
    input: stream,
    output: stream,
    connection: stream.session!,
    hasWindow: true,
    socket: () => (stream.session?.destroyed === false ? stream.session.socket : null),
    hasSentHeaders: () => stream.headersSent,
    sendHeaders(status, fields) {
      if (isClosed(stream)) return;
      const isHead = method === "HEAD";
      const options = { endStream: isHead, waitForTrailers: !isHead };
      stream.respond({ ":status": status, ...fields }, options);
      if (isHead) return discardRequest();
      // There are no trailers, but only this event shows that the whole body has been sent.
      stream.on("wantTrailers", () => {
        if (isClosed(stream)) return;
        stream.sendTrailers({});
        discardRequest();
      });
    },
    write(bytes, onWritten) {
      if (!isClosed(stream)) stream.write(bytes, onWritten);
    },
    end(bytes) {
      if (!isClosed(stream) && method !== "HEAD") stream.end(bytes);
    },
    abort: () => stream.close(constants.NGHTTP2_CANCEL),
  };
}

/** Sends a complete response. */
export function sendResponse(
  exchange: Exchange,
  status: number,
  headers: OutgoingHttpHeaders,
  body: Uint8Array,
): void {
  exchange.sendHeaders(status, { ...headers, "content-length": body.length });
  exchange.end(body);
}
