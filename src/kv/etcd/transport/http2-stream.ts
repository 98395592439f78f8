/** Ends the HTTP/2 streams of gRPC and JSON. */

import { constants, type ServerHttp2Stream } from "node:http2";

/** Tells a client that is still sending to stop, after a complete response (RFC 9113 §8.1). */
export function stopRequests(stream: ServerHttp2Stream): void {
  if (stream.readableEnded) return;
  stream.resume();
  stream.close(constants.NGHTTP2_NO_ERROR);
}

/** Reports whether a stream can no longer take a response. */
export function isClosed(stream: ServerHttp2Stream): boolean {
  // Bun marks a stream as destroyed later than its session, but already refuses a response.
  return stream.destroyed || stream.closed || stream.session?.destroyed !== false;
}
