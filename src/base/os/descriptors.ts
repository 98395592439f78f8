/** Finds out how many file descriptors this process may open, and whether it is running out. */

import { closeSync, openSync, readFileSync } from "node:fs";
import { orNull } from "./disk.ts";

let limit: number | undefined;

/**
 * Returns the limit on this process's open files as of the first call, or Infinity without Linux's
 * `/proc`. The runtime has already raised the soft limit as far as it can.
 */
export function descriptorLimit(): number {
  if (limit === undefined) {
    const text = orNull(() => readFileSync("/proc/self/limits", "utf8")) ?? "";
    limit = Number(/^Max open files +(\d+)/m.exec(text)?.[1] ?? Infinity);
  }
  return limit;
}

/**
 * Returns the descriptor that the last of `count` new files would get. The system assigns the
 * lowest unused ones, so all below it would be in use. Returns Infinity if the system refuses that
 * many, and 0 on Windows. Unlike a count of the open files, this takes constant time.
 */
export function probeDescriptors(count: number): number {
  const opened: number[] = [];
  try {
    while (opened.length < count) opened.push(openSync("/dev/null", "r"));
    return Math.max(...opened);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return code === "EMFILE" || code === "ENFILE" ? Infinity : 0;
  } finally {
    for (const descriptor of opened) closeSync(descriptor);
  }
}
