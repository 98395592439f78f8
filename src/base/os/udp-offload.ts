/**
 * Enables segmentation offload on a UDP socket of Linux (udp(7)), which `node:dgram` cannot do.
 *
 * The client library also runs on Node.js, so this file looks for `bun:ffi` at run time. It does so
 * on first use, because a process that sends only small messages never needs it.
 */

import type * as Ffi from "bun:ffi";
import { OFFLOAD_VARIABLE } from "./host.ts";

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
    const { dlopen } = process.getBuiltinModule("bun:ffi") as typeof Ffi;
    const signature = { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" } as const;
    return dlopen("libc.so.6", { setsockopt: signature }).symbols.setsockopt;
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
