/** Enables segmentation offload on a Linux UDP socket (udp(7)), which `node:dgram` cannot do. */

import { OFFLOAD_VARIABLE } from "./host.ts";
import { socketOptionLibc } from "./posix/libc.ts";

const SOL_UDP = 17;
const UDP_SEGMENT = 103;

/** The function setsockopt(2), null if it is unavailable, or undefined before the first use. */
let setsockopt: ReturnType<typeof bindSetsockopt> | undefined;

/**
 * Makes the kernel or the network card split each later send into datagrams of `bytes` bytes, of
 * which the last may be shorter. They are ordinary UDP datagrams, not IP fragments.
 *
 * @param socket - A bound socket of `node:dgram`.
 * @param bytes - The size of each datagram's payload, or 0 to stop splitting.
 * @returns False if the option is unchanged, because offload is disabled or unavailable. It needs
 *   Bun and Linux 4.18 or later.
 */
export function setSegmentSize(socket: object, bytes: number): boolean {
  if (setsockopt === undefined) setsockopt = bindSetsockopt();
  if (setsockopt === null) return false;
  const value = Int32Array.of(bytes);
  return setsockopt(descriptorOf(socket), SOL_UDP, UDP_SEGMENT, value, value.byteLength) === 0;
}

function bindSetsockopt() {
  const isOff = process.env[OFFLOAD_VARIABLE]?.trim().toLowerCase() === "off";
  if (process.platform !== "linux" || isOff) return null;
  try {
    return socketOptionLibc().setsockopt;
  } catch {
    // The runtime is Node.js, or Bun without its JIT compiler, which `bun:ffi` needs.
    return null;
  }
}

/**
 * Returns the file descriptor of a socket, or -1 if it is closed. Bun keeps the descriptor under a
 * private symbol, so the result is also -1 if another version of Bun keeps it elsewhere.
 */
function descriptorOf(socket: object): number {
  for (const symbol of Object.getOwnPropertySymbols(socket)) {
    const state = Reflect.get(socket, symbol) as { handle?: { fd?: unknown } } | undefined;
    if (typeof state?.handle?.fd === "number") return state.handle.fd;
  }
  return -1;
}
