/** Reads the CPU time, memory use and state of processes from Linux's /proc file system. */
import { existsSync, readdirSync, readFileSync } from "node:fs";

/** The resources that a process has used. */
export interface ProcessUse {
  /** The user and system CPU time of all threads, with a resolution of 10 ms. */
  readonly cpuSeconds: number;
  /** The current resident memory. */
  readonly rssBytes: number;
  /** The resident memory without mapped files such as the executable, which processes share. */
  readonly privateBytes: number;
  /** The highest resident memory since the process started. */
  readonly rssPeakBytes: number;
}

/**
 * Linux reports CPU time in hundredths of a second (USER_HZ), regardless of the kernel's tick rate.
 */
const TICKS_PER_SECOND = 100;
/**
 * The position of utime among the fields that follow the process name in /proc/PID/stat. The next
 * field is stime.
 */
const UTIME_FIELD = 11;

/**
 * Returns the reason why process statistics are unavailable on this machine, or null if /proc
 * exists.
 */
export function noProcReason(): string | null {
  if (existsSync("/proc/self/stat")) return null;
  return "process statistics require the /proc file system of Linux";
}

/**
 * Returns the CPU time and memory use of a process. The memory values of a zombie process are NaN.
 *
 * @throws If the process does not exist.
 */
export function processUse(pid: number): ProcessUse {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const ticks = Number(fields[UTIME_FIELD]) + Number(fields[UTIME_FIELD + 1]);
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return {
    cpuSeconds: ticks / TICKS_PER_SECOND,
    rssBytes: parseField(status, "VmRSS") * 1_024,
    privateBytes: parseField(status, "RssAnon") * 1_024,
    rssPeakBytes: parseField(status, "VmHWM") * 1_024,
  };
}

/** Returns the IDs of the child processes of `parent`. */
export function childPids(parent: number): number[] {
  const pids = readdirSync("/proc").map(Number).filter(Number.isInteger);
  return pids.filter((pid) => parseField(statusOf(pid), "PPid") === parent);
}

/** Reports whether a process exists and is not a zombie. */
export function isAlive(pid: number): boolean {
  return /^State:\t[^Z]/m.test(statusOf(pid));
}

/** Returns an empty string if the process has exited. */
function statusOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/status`, "utf8");
  } catch {
    return "";
  }
}

function parseField(text: string, name: string): number {
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)?.[1] ?? Number.NaN);
}
