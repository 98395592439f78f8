/**
 * Handles termination signals in the way that shells expect.
 *
 * A command that is interrupted by a signal exits by the same signal, so that Ctrl-C also stops the
 * script that runs the command. If SIGHUP was ignored at startup (`nohup`), it stays ignored.
 */

import { closeSync, openSync, readFileSync } from "node:fs";
import { constants } from "node:os";
import { orNull } from "./disk.ts";
import { libc, signalLibc } from "./posix/libc.ts";

/** A signal that asks a command to shut down. */
export type TerminationSignal = "SIGINT" | "SIGTERM" | "SIGHUP";

/** The environment variable that marks a background process, which must survive SIGHUP. */
export const DETACHED_VARIABLE = "RAFT_DETACHED";

/** The signals that were ignored before `onTerminationSignal` installed its handlers. */
let ignoredBeforeHandlers: readonly number[] = [];

/** Calls `handler` on every SIGINT and SIGTERM, and on SIGHUP unless that is to be ignored. */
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

/**
 * Reports whether this process has a controlling terminal. If it has none, SIGHUP cannot mean that
 * the user has left. Always true on Windows, where only the closing of a console causes SIGHUP.
 */
export function hasControllingTerminal(): boolean {
  return (
    process.platform === "win32" ||
    orNull(() => (closeSync(openSync("/dev/tty", "r")), true)) === true
  );
}

/**
 * Reports whether Ctrl-C at a terminal reaches this process, and therefore also the children in its
 * process group. Always true on Windows, where it reaches every process of the console.
 */
export function isInForeground(): boolean {
  if (process.platform === "win32") return true;
  const terminal = orNull(() => openSync("/dev/tty", "r"));
  if (terminal === null) return false;
  const isForeground = orNull(() => libc().tcgetpgrp(terminal) === libc().getpgid(0));
  closeSync(terminal);
  return isForeground === true;
}

/**
 * Terminates this process with a signal. The function returns only if that is impossible, which is
 * the case on Windows and for PID 1 in a container.
 */
export function exitBySignal(signal: TerminationSignal): void {
  if (process.platform === "win32") return;
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
}

/**
 * Reports whether this process was started with `signal` ignored. The result is only valid if
 * nothing but `onTerminationSignal` has changed the signal's disposition. Always false on Windows.
 */
export function wasIgnoredAtStartup(signal: number): boolean {
  if (ignoredBeforeHandlers.includes(signal)) return true;
  try {
    // The handler is the first field of `struct sigaction`, and SIG_IGN is 1.
    const action = new BigUint64Array(32);
    signalLibc().sigaction(signal, null, action);
    return action[0] === 1n;
  } catch {
    // Calls into the C library fail if the address space is limited (`ulimit -v`). On Linux, read
    // the mask of ignored signals from /proc instead.
    const status = orNull(() => readFileSync("/proc/self/status", "utf8")) ?? "";
    const [, mask = "0"] = /^SigIgn:\s*([0-9a-f]+)$/m.exec(status) ?? [];
    return ((BigInt(`0x${mask}`) >> BigInt(signal - 1)) & 1n) === 1n;
  }
}
