/** Catches, ignores and sends signals on behalf of a supervised command. */

import { constants } from "node:os";
import { IS_LINUX, STRUCT_BYTES, libc } from "./libc.ts";

/** The handler value that makes a process ignore a signal. */
export const SIG_IGN = 1;
/** The numbers of all signals on this system. */
export const ALL_SIGNALS = Array.from({ length: IS_LINUX ? 64 : 31 }, (_, index) => index + 1);
/** Linux signals for which the runtime has no handlers: SIGSTKFLT and the real-time signals. */
const UNHANDLED_SIGNALS = IS_LINUX ? ALL_SIGNALS.filter((n) => n === 16 || n >= 34) : [];

/**
 * The named signals that are forwarded to a command. Job-control signals are omitted, because they
 * act on the whole process group. PIPE, XFSZ, PWR, CHLD and the signals that report crashes are
 * omitted, because the runtime needs them.
 */
const FORWARDED_SIGNALS = [
  ...["SIGHUP", "SIGINT", "SIGQUIT", "SIGABRT", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGTERM"],
  ...["SIGCONT", "SIGURG", "SIGXCPU", "SIGVTALRM", "SIGPROF", "SIGWINCH", "SIGIO"],
] as readonly NodeJS.Signals[];

/**
 * Calls `handle` for every signal that can be forwarded, instead of its default action. Signals
 * that the runtime cannot handle are ignored, so that only the command reacts if one of them
 * is sent to the process group.
 */
export function catchSignals(handle: (signal: number) => void): void {
  for (const name of FORWARDED_SIGNALS) process.on(name, () => handle(constants.signals[name]));
  ignoreSignals(UNHANDLED_SIGNALS);
}

/** Makes this process ignore the signals with the given numbers. */
export function ignoreSignals(signals: readonly number[]): void {
  for (const signal of signals) libc().signal(signal, SIG_IGN);
}

/**
 * Sends a signal. Does nothing if the process is gone.
 *
 * @returns False if the system refuses, usually because the process belongs to another user.
 */
export function sendSignal(pid: number, signal: number): boolean {
  // If the process exists, which getpgid(2) tells any user, only the permission can be missing.
  return libc().kill(pid, signal) === 0 || libc().getpgid(pid) === -1;
}

/** Reports whether a signal to this process's group also reaches `pid`. */
export function isInOwnProcessGroup(pid: number): boolean {
  return libc().getpgid(pid) === libc().getpgid(0);
}

/** Builds a C `sigset_t` that contains the signals with the given numbers. */
export function signalSet(signals: readonly number[]): BigUint64Array {
  const set = new BigUint64Array(STRUCT_BYTES / 8);
  set[0] = signals.reduce((bits, signal) => bits | (1n << BigInt(signal - 1)), 0n);
  return set;
}
