/**
 * Waits for the machine to become idle between benchmark runs, so that the pending disk writes and
 * deletions of one run do not slow down the next.
 */

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { sleep } from "../support/e2e/wait.ts";

/** The initial wait, because the disk may stay busy for this long after files were deleted. */
const DISK_SETTLE_MS = 1_000;
const SAMPLE_MS = 250;
/** The machine counts as idle if its cores were idle for at least this fraction of a sample. */
const MIN_IDLE_FRACTION = 0.9;
/** The timeout for the machine to become idle, as a multiple of the measurement's duration. */
const TIMEOUT_FACTOR = 5;
const MAX_TIMEOUT_MS = 10_000;

/**
 * Flushes pending disk writes and waits until the CPUs are idle.
 *
 * @param seconds - The duration of the next measurement. A short measurement gets a short timeout.
 * @returns False if the wait timed out or was aborted.
 */
export async function waitForIdleMachine(signal: AbortSignal, seconds: number): Promise<boolean> {
  spawnSync("sync");
  await sleep(DISK_SETTLE_MS);
  const deadlineMs = performance.now() + Math.min(MAX_TIMEOUT_MS, seconds * 1_000 * TIMEOUT_FACTOR);
  while (performance.now() < deadlineMs && !signal.aborted) {
    const before = readCpuTicks();
    await sleep(SAMPLE_MS);
    const after = readCpuTicks();
    const idle = (after.idle - before.idle) / (after.all - before.all);
    if (!(idle < MIN_IDLE_FRACTION)) return true;
  }
  return false;
}

/** Returns the idle and total CPU ticks since boot. Time spent waiting for the disk is not idle. */
function readCpuTicks(): { readonly idle: number; readonly all: number } {
  const line = readFileSync("/proc/stat", "utf8").split("\n")[0] ?? "";
  const [user = 0, nice = 0, system = 0, idle = 0, ...rest] = line
    .split(/\s+/)
    .slice(1, 9)
    .map(Number);
  return { idle, all: [user, nice, system, idle, ...rest].reduce((sum, ticks) => sum + ticks, 0) };
}
