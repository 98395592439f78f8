/** Describes the newest log entries by their kind and the beginning of their text. */

import type { LogIndex } from "../../base/types.ts";
import { labelOfEntry } from "../../formats/command-text/label.ts";
import { ENTRY_KINDS, forEachPayload, recordHeadersOf } from "../../formats/record.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import type { EntryLabel } from "../../formats/trace/events.ts";

/**
 * Returns the labels of the entries from `firstIndex` to the end of the log, oldest first. Never
 * reads the disk, so it omits the entries that are not in the log's cache.
 */
export function labelsFrom(
  log: Pick<DiskLog, "lastIndex" | "readCachedRecord" | "state">,
  firstIndex: LogIndex,
): readonly EntryLabel[] {
  const records: EntryLabel[][] = [];
  for (let index = log.lastIndex; index >= firstIndex;) {
    const record = log.readCachedRecord(index);
    if (record === null) break;
    records.push(labelsOfRecord(record.bytes, firstIndex));
    index = record.firstIndex - 1;
  }
  return records.reverse().flat();
}

function labelsOfRecord(record: Uint8Array, firstIndex: LogIndex): EntryLabel[] {
  const header = recordHeadersOf(record)[0]!;
  const { term, kind } = header;
  const labels: EntryLabel[] = [];
  let index = header.firstIndex;
  forEachPayload(record, 0, (from, to) => {
    if (index >= firstIndex)
      labels.push(labelOfEntry(index, term, ENTRY_KINDS[kind], record.subarray(from, to)));
    index += 1;
  });
  return labels;
}
