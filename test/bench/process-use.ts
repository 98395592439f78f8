/** What a process has used, as Linux tells it in /proc. */
import { existsSync, readdirSync, readFileSync } from "node:fs";

export interface ProcessUse {
  /** User and system time of all its threads; steps of 10 ms. */
  readonly cpuSeconds: number;
  /** Resident memory now and at most, in bytes. */
  readonly rssBytes: number;
  readonly rssPeakBytes: number;
}

/** Linux counts in hundredths of a second (USER_HZ), whatever the kernel's own tick is. */
const TICKS_PER_SECOND = 100;
/** After the name in brackets come the state (field 3), ..., utime (14) and stime (15). */
const UTIME_AT = 11;

/** Why nothing of this can be read here; null when it can. */
export function noProcReason(): string | null {
  if (existsSync("/proc/self/stat")) return null;
  return "what processes use is read from /proc, which Linux has";
}

/** Throws when the process is gone; one that has ended and was not waited for yet has no memory. */
export function processUse(pid: number): ProcessUse {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const ticks = Number(fields[UTIME_AT]) + Number(fields[UTIME_AT + 1]);
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return {
    cpuSeconds: ticks / TICKS_PER_SECOND,
    rssBytes: numberOf(status, "VmRSS") * 1_024,
    rssPeakBytes: numberOf(status, "VmHWM") * 1_024,
  };
}

/** Returns the IDs of the child processes of `parent`. */
export function childPids(parent: number): number[] {
  const pids = readdirSync("/proc").map(Number).filter(Number.isInteger);
  return pids.filter((pid) => numberOf(statusOf(pid), "PPid") === parent);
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

function numberOf(text: string, name: string): number {
  return Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)?.[1] ?? Number.NaN);
}
