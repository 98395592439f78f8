/** Reads a monotonic clock that keeps advancing while the machine sleeps. */

import { IS_LINUX, libc } from "./libc.ts";

/** The ID of CLOCK_BOOTTIME on Linux, or of CLOCK_MONOTONIC on macOS. Both count time asleep. */
const BOOT_CLOCK = IS_LINUX ? 7 : 6;

/** Returns the milliseconds since boot, including the time that the machine has slept. */
export function sinceBootMs(): number {
  const timespec = new BigInt64Array(2);
  libc().clock_gettime(BOOT_CLOCK, timespec);
  return Number(timespec[0]) * 1_000 + Number(timespec[1]) / 1e6;
}
