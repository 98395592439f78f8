/** Checks the clock from which a restore or recovery derives the first new index. */

import type { WallMs } from "../../base/types.ts";
import { type Disk, orNull } from "../../base/os/disk.ts";
import { gapEndFromClock } from "../../formats/successor.ts";
import { OfflineLog } from "../../storage/offline/offline-log.ts";
import { LOG_LIMITS } from "../../storage/types.ts";

/**
 * Returns the reason why a cluster that is created from the log on `disk` at `nowMs` might reuse
 * indexes, or null. Also returns null if the last entry is unreadable, because the restore or
 * recovery then reports the corruption.
 */
export function findClockProblem(disk: Disk, nowMs: WallMs, limits = LOG_LIMITS): string | null {
  const log = orNull(() => OfflineLog.open(disk, undefined, limits));
  const last = log && orNull(() => log.headerAt(log.lastIndex));
  log?.close();
  if (last === null) return null;
  if (nowMs >= last.timeMs && gapEndFromClock(last.lastIndex, nowMs) !== null) return null;
  const reason =
    nowMs < last.timeMs
      ? `earlier than the last entry of the log (${new Date(last.timeMs).toISOString()})`
      : gapEndFromClock(0, nowMs) === null
        ? "outside the years 2020 to 2089"
        : `too early to give an index above the end of the log (${last.lastIndex})`;
  return `this machine's clock (${new Date(nowMs).toISOString()}) is ${reason}`;
}
