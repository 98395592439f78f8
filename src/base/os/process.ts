/** Inspects other processes and the running kernel. Most of the functions work only on Linux. */

import * as fs from "node:fs";
import { orNull } from "./disk.ts";
import { fileLockLibc } from "./posix/libc.ts";

const F_GETLK = 5;
/** The size of `struct flock` on 64-bit Linux and the offset of `l_pid`, in 32-bit words. */
const FLOCK_WORDS = 8;
const FLOCK_PID_WORD = 6;

/**
 * Asks the Linux kernel which process holds a write lock (fcntl(2)) on a file.
 *
 * Do not call this function for a file that this process has locked, because closing any descriptor
 * of a file releases all of the process's locks on it.
 *
 * @returns The PID in the caller's PID namespace. Null if the file is not locked, or if the holder
 *   runs on another machine or in a PID namespace that the caller cannot see.
 */
export function lockOwnerPid(path: string): number | null {
  const libc = process.platform === "linux" ? orNull(fileLockLibc) : null;
  if (libc === null) return null;
  // Do not follow a symbolic link, which could lead to a file that an unrelated process has locked.
  const fd = orNull(() => fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW));
  // A zeroed `struct flock` asks for a lock that conflicts with reading the entire file.
  const flock = new Int32Array(FLOCK_WORDS);
  const succeeded = fd !== null && libc.fcntl(fd, F_GETLK, flock) === 0;
  if (fd !== null) fs.closeSync(fd);
  const pid = flock[FLOCK_PID_WORD] ?? 0;
  return succeeded && pid > 0 ? pid : null;
}

/** Reports whether a process is known to be suspended, for example by Ctrl-Z. */
export function isSuspended(pid: number): boolean {
  return processStat(pid)?.[0] === "T";
}

/** Reports whether a process is known to ignore a signal, whose number must be below 32. */
export function isIgnoringSignal(pid: number, signal: number): boolean {
  const { 30: ignoredMask = "0" } = processStat(pid) ?? [];
  return ((Number(ignoredMask) >> (signal - 1)) & 1) === 1;
}

/**
 * Returns the fields of /proc/PID/stat after the process name, starting with the state and the
 * parent's PID. Returns null if the process has exited or the system is not Linux.
 */
export function processStat(pid: number): readonly string[] | null {
  const stat = orNull(() => fs.readFileSync(`/proc/${pid}/stat`, "latin1"));
  // The file has the form "4711 (process name) S 4700 ...".
  return stat?.replace(/^.*\) /s, "").split(" ") ?? null;
}

/** What a process is doing, as the kernel sees it. */
export interface ProcessActivity {
  /** True if its main thread is running, or is waiting for a CPU or the disk. */
  readonly isActive: boolean;
  /** The CPU time that it has used since its start. */
  readonly cpuMs: number;
  /** The size of its resident memory. */
  readonly memoryBytes: number;
}

/** The unit of the times in /proc/PID/stat, which is the same on all supported processors. */
const CLOCK_TICK_MS = 10;

/** Returns the activity of a process, or null if it has exited or the system is not Linux. */
export function processActivity(pid: number): ProcessActivity | null {
  const stat = processStat(pid);
  const status = orNull(() => fs.readFileSync(`/proc/${pid}/status`, "latin1"));
  if (stat === null || status === null) return null;
  const { 0: state, 11: userTicks, 12: systemTicks } = stat;
  return {
    isActive: state === "R" || state === "D",
    cpuMs: (Number(userTicks) + Number(systemTicks)) * CLOCK_TICK_MS,
    memoryBytes: Number(/^VmRSS:\s*(\d+)/m.exec(status)?.[1] ?? 0) * 1_024,
  };
}
