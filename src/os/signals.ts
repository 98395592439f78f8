/** The signals that end a command, as shells expect it: whoever was ended by one dies by it, so
 *  that Ctrl-C also ends the loop or the script around the command; and a hang-up of the terminal
 *  that was ignored when the command began (`nohup`) stays ignored. */

import { dlopen } from "bun:ffi";
import { constants } from "node:os";

export type TerminationSignal = "SIGINT" | "SIGTERM" | "SIGHUP";

/** The C library; musl answers to this name too. Windows has none. */
export const LIBC = process.platform === "darwin" ? "libSystem.B.dylib" : "libc.so.6";

/** Set for what runs in the background: nobody can type Ctrl-C there, and no terminal hangs up. */
export const DETACHED_VARIABLE = "RAFT_DETACHED";

/** The signals that were ignored before `onTerminationSignal` installed its handlers. */
let ignoredBeforeHandlers: readonly number[] = [];

/** Calls `handler` for each of them that comes. */
export function onTerminationSignal(handler: (signal: TerminationSignal) => void): void {
  const { SIGHUP, SIGINT, SIGTERM } = constants.signals;
  ignoredBeforeHandlers = [SIGHUP, SIGINT, SIGTERM].filter(wasIgnoredAtStartup);
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => handler(signal));
  const survivesHangUp =
    process.env[DETACHED_VARIABLE] !== undefined || ignoredBeforeHandlers.includes(SIGHUP);
  process.on("SIGHUP", () => {
    if (!survivesHangUp) handler("SIGHUP");
  });
}

/** Returns only where a process cannot do that: as the first one of a container, and on Windows,
 *  where no shell asks. */
export function exitBySignal(signal: TerminationSignal): void {
  if (process.platform === "win32") return;
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}

function openSigaction() {
  return dlopen(LIBC, { sigaction: { args: ["i32", "ptr", "ptr"], returns: "i32" } }).symbols;
}

let libc: ReturnType<typeof openSigaction> | undefined;

/**
 * Reports whether this process was started with `signal` ignored. The result is only valid if
 * nothing but `onTerminationSignal` has changed the signal's disposition. Always false on Windows.
 */
export function wasIgnoredAtStartup(signal: number): boolean {
  if (ignoredBeforeHandlers.includes(signal)) return true;
  try {
    // The handler is the first field of `struct sigaction`, and SIG_IGN is 1.
    const action = new BigUint64Array(32);
    (libc ??= openSigaction()).sigaction(signal, null, action);
    return action[0] === 1n;
  } catch {
    return false;
  }
}
