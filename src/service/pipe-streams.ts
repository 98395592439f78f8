/**
 * Chooses the streams between `raft up` and a service.
 *
 * They are the two directions of one extra socket, because Bun then needs one system call to send a
 * message and one to receive it. Through standard input and output, it needs seven in all. Windows
 * cannot pass a socket to a child in this way, so it uses those streams.
 */

import type { ChildProcess, StdioOptions } from "node:child_process";
import type * as Net from "node:net";
import type { Duplex, Readable, Writable } from "node:stream";

/** One end of the connection. */
export type PipeStreams = readonly [input: Readable, output: Writable];

const HAS_SOCKET = process.platform !== "win32";
const SOCKET_DESCRIPTOR = 3;

/** The `stdio` option with which to start a service. Its standard error carries its log. */
export const SERVICE_STDIO: StdioOptions = HAS_SOCKET
  ? ["ignore", "ignore", "pipe", "pipe"]
  : "pipe";

/** Returns the parent's end, for a child that was started with {@link SERVICE_STDIO}. */
export function streamsToChild(child: ChildProcess): PipeStreams {
  if (!HAS_SOCKET) return [child.stdout!, child.stdin!];
  // Bun provides no socket if the start has failed. The child's `error` event then has the reason.
  const socket = (child.stdio[SOCKET_DESCRIPTOR] as Duplex | null) ?? createSocket({}).destroy();
  return [socket, socket];
}

/** Opens the child's end. Call it only once in a process. */
export function openStreamsToParent(): PipeStreams {
  if (!HAS_SOCKET) return [process.stdin, process.stdout];
  const socket = createSocket({ fd: SOCKET_DESCRIPTOR });
  return [socket, socket];
}

/** Loads `node:net` on first use, because it would slow down the start of every command. */
function createSocket(options: Net.SocketConstructorOpts): Net.Socket {
  const { Socket } = process.getBuiltinModule("node:net");
  return new Socket(options);
}
