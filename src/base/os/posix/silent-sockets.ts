/** Ends TCP connections that the runtime has accepted, but to which it gives no access. */

import { IS_LINUX, libc, libcProblem, STRUCT_BYTES } from "./libc.ts";

const IPPROTO_TCP = 6;
const TCP_INFO = 11;
const TCP_ESTABLISHED = 1;
const SHUT_RDWR = 2;
/** The offsets of fields in Linux's `struct tcp_info`, which only ever grows at its end. */
const INFO_OFFSET = { state: 0, lastDataReceivedMs: 52, bytesReceived: 128 } as const;
/** The offset of the port in `struct sockaddr_in`. */
const PORT_OFFSET = 2;

/**
 * Shuts down this process's connections on a local port whose clients have sent nothing in the
 * `minAgeMs` since they connected. The runtime then sees their end, and closes the descriptors.
 * Does nothing on systems other than Linux.
 *
 * @param descriptorCount - The number of descriptors to examine, from 0 on.
 */
export function shutDownSilentSockets(
  port: number,
  minAgeMs: number,
  descriptorCount: number,
): void {
  if (!IS_LINUX || libcProblem() !== null) return;
  const { getsockname, getsockopt, shutdown } = libc();
  const bytes = Buffer.alloc(STRUCT_BYTES);
  const size = new Uint32Array(1);
  for (let descriptor = 0; descriptor < descriptorCount; descriptor++) {
    size[0] = bytes.length;
    const isSilent =
      getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, bytes, size) === 0 &&
      size[0] > INFO_OFFSET.bytesReceived &&
      bytes[INFO_OFFSET.state] === TCP_ESTABLISHED &&
      bytes.readUInt32LE(INFO_OFFSET.lastDataReceivedMs) >= minAgeMs &&
      bytes.readBigUInt64LE(INFO_OFFSET.bytesReceived) === 0n;
    if (!isSilent || getsockname(descriptor, bytes, size) !== 0) continue;
    if (bytes.readUInt16BE(PORT_OFFSET) === port) shutdown(descriptor, SHUT_RDWR);
  }
}
