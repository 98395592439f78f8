/** Detects that the log of a node has lost entries at its end, without changing any file. */

import { CorruptionError } from "../../base/os/disk.ts";
import type { LogIndex } from "../../base/types.ts";
import { readCorruptionMarker } from "../directory/corruption-marker.ts";
import { StoredCommit } from "../directory/stored-commit.ts";
import { findLog } from "../log/find-segments.ts";
import { formatShortLog, logEndOf } from "../log/log-end.ts";
import type { SegmentScan } from "../log/segment-scan.ts";

/** Reports a log that is intact up to its end, but has reached further before. */
export class ShortLogError extends CorruptionError {
  /** The index that the log is known to have reached, or 0 if the marker is unreadable. */
  readonly lostUpTo: LogIndex;

  constructor(segmentName: string, { lastIndex, endOffset }: SegmentScan, lostUpTo: LogIndex) {
    super(formatShortLog(lastIndex, lostUpTo), segmentName, endOffset);
    this.lostUpTo = lostUpTo;
  }
}

/**
 * Works like `findLog`, and also compares the end of the log with the corruption marker and the
 * stored commit index. A node may be running in the directory.
 *
 * @returns Also `shortLog`, which is null unless the log has lost entries at its end.
 */
export function findCheckedLog(
  ...args: Parameters<typeof findLog>
): ReturnType<typeof findLog> & { readonly shortLog: ShortLogError | null } {
  const [{ disk }] = args;
  // Read the evidence first, because a running node advances it together with its log.
  const markedIndex = readCorruptionMarker(disk);
  const storedCommit = new StoredCommit(disk);
  const { segments, scan } = findLog(...args);
  const last = segments.at(-1)!;
  const lostUpTo = Math.max(markedIndex ?? 0, storedCommit.lostUpTo(logEndOf(last, scan)));
  // An unreadable corruption marker may have stored any index, so assume that entries are missing.
  if (lostUpTo <= scan.lastIndex && markedIndex !== null) return { segments, scan, shortLog: null };
  return { segments, scan, shortLog: new ShortLogError(last.name, scan, lostUpTo) };
}
