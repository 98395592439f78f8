/** Describes the end of a log, for the comparison with what the node has stored about it. */

import type { LogIndex } from "../../base/types.ts";
import type { EndOfLog } from "../directory/stored-commit.ts";
import type { SegmentFile } from "./segment-file.ts";
import type { SegmentScan } from "./segment-scan.ts";

/** Returns the end of the log whose last segment has produced `scan`. */
export function logEndOf({ header }: SegmentFile, { lastIndex, records }: SegmentScan): EndOfLog {
  const record = records.at(-1)?.header;
  if (record?.lastIndex === lastIndex) return { lastIndex, lastTerm: record.term };
  // A header without a snapshot was written while corruption hid the terms.
  const isInHeader = lastIndex < header.firstIndex && header.snapshot !== null;
  return { lastIndex, lastTerm: isInHeader ? header.termBefore : null };
}

/**
 * Returns the message for a log that has lost entries at its end.
 *
 * @param lostUpTo - The index that the log is known to have reached, or 0 if that is unknown.
 */
export function formatShortLog(lastIndex: LogIndex, lostUpTo: LogIndex): string {
  const from = lastIndex + 1;
  const entries = lostUpTo === from ? `entry ${from} is` : `entries ${from} to ${lostUpTo} are`;
  const missing =
    lostUpTo < from
      ? `entries after index ${lastIndex} may be missing`
      : `${entries} missing, and possibly later ones`;
  return `the log has lost its end to corruption: ${missing}`;
}
