/**
 * Accepts the maintenance calls of etcd's Go client 3.4, such as `etcdctl endpoint status
 * --cluster`. That client opens a connection for each such call, and sends the endpoint's whole URL
 * as the `:authority`. Slashes are invalid there (RFC 9113 §8.3.1), so `node:http2` resets the
 * stream, and it has no option to be lenient. The server ignores the authority, so this file
 * replaces the slashes in a connection's first request, before `node:http2` takes over the socket.
 */

import type { Socket } from "node:net";
import { afterPendingIo, type Clock } from "../../../base/os/clock.ts";

const FRAME_HEADER_BYTES = 9;
const HEADERS_TYPE = 1;
const SETTINGS_TYPE = 4;
const SETTINGS_ACK = Buffer.from([0, 0, 0, SETTINGS_TYPE, 1, 0, 0, 0, 0]);
const EMPTY_SETTINGS = Buffer.from([0, 0, 0, SETTINGS_TYPE, 0, 0, 0, 0, 0]);
/** Everything that a Go client sends before it waits for the server's settings. */
const GO_PREFACE = Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), EMPTY_SETTINGS]);
/** The longest wait for the first request, after which `node:http2` gets the connection anyway. */
const MAX_WAIT_MS = 2_000;
/** The number of buffered bytes at which the wait for the first request ends early. */
const MAX_HELD_BYTES = 128 << 10;

/** The first byte of a literal `:authority` field (RFC 7541 §6.2.1). Its length follows. */
const AUTHORITY_FIELD = 0x41;
/**
 * "http://" and "https://" in the Huffman code of RFC 7541, as the leading bits of six bytes. The
 * bits of `repair` turn each "/" (011000) into a "3" (011001), so that no length changes.
 */
const SCHEMES = [
  { code: 0x9d29aee30c00, unusedBits: 7, repair: 0x2080 },
  { code: 0x9d29ad171860, unusedBits: 2, repair: 0x0104 },
];
const SCHEME_BYTES = 6;

/**
 * Reads a new HTTP/2 connection up to its first request if the client may be written in Go. Then
 * puts the repaired bytes back and calls `onReady`, unless the socket has closed.
 *
 * @param received - The bytes that the caller has already read.
 */
export function repairUrlAuthority(
  socket: Socket,
  received: Buffer,
  clock: Clock,
  onReady: () => void,
): void {
  let bytes = Buffer.alloc(0);
  /** The position of the next frame to examine, or 0 until the preface is complete. */
  let offset = 0;
  let hasAcknowledgment = false;
  let hasOtherFrame = false;
  const finish = (): void => {
    cancelTimer();
    socket.off("data", handleData).off("close", finish);
    if (socket.destroyed) return;
    socket.unshift(bytes);
    onReady();
  };
  const examineFrames = (): void => {
    for (let frame; (frame = frameAt(bytes, offset)) !== null;) {
      if (!hasAcknowledgment && frame.equals(SETTINGS_ACK)) {
        // Remove the client's acknowledgment of the SETTINGS frame that this function has sent.
        // `node:http2` takes over the socket next, and would reject it as unexpected.
        bytes = Buffer.concat([bytes.subarray(0, offset), bytes.subarray(offset + frame.length)]);
        hasAcknowledgment = true;
        continue;
      }
      if (frame[3] === HEADERS_TYPE) replaceSlashes(frame);
      hasOtherFrame = true;
      offset += frame.length;
    }
  };
  const handleData = (chunk: Buffer): void => {
    bytes = Buffer.concat([bytes, chunk]);
    if (offset > 0) {
      examineFrames();
      if ((hasAcknowledgment && hasOtherFrame) || bytes.length > MAX_HELD_BYTES) finish();
    } else if (bytes.equals(GO_PREFACE)) {
      // A Go client sends no request until it has the server's HTTP/2 SETTINGS frame, so send an
      // empty one. The real settings follow when `node:http2` takes over the socket.
      socket.write(EMPTY_SETTINGS);
      offset = bytes.length;
    } else if (!bytes.equals(GO_PREFACE.subarray(0, bytes.length))) finish();
  };
  const cancelTimer = afterPendingIo(clock, MAX_WAIT_MS, finish);
  socket.on("data", handleData).on("close", finish);
  handleData(received);
}

/** Returns a view of the frame at an offset, or null if that frame is incomplete. */
function frameAt(bytes: Buffer, offset: number): Buffer | null {
  if (offset + FRAME_HEADER_BYTES > bytes.length) return null;
  const end = offset + FRAME_HEADER_BYTES + bytes.readUIntBE(offset, 3);
  return end <= bytes.length ? bytes.subarray(offset, end) : null;
}

function replaceSlashes(headers: Buffer): void {
  for (let offset = 2; offset + SCHEME_BYTES <= headers.length; offset++) {
    if (headers[offset - 2] !== AUTHORITY_FIELD) continue;
    const bits = headers.readUIntBE(offset, SCHEME_BYTES);
    const scheme = SCHEMES.find(({ code, unusedBits }) => bits - (bits % 2 ** unusedBits) === code);
    if (scheme !== undefined) headers.writeUIntBE(bits + scheme.repair, offset, SCHEME_BYTES);
  }
}
