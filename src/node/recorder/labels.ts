/** Describes the newest log entries by their kind and the beginning of their text. */

import type { LogIndex } from "../../base/types.ts";
import { formatCommandLabel } from "../../formats/command-text/command.ts";
import { beginningOf } from "../../formats/command-text/excerpt.ts";
import { isInternalCommand } from "../../formats/kv/commands.ts";
import { ENTRY_KINDS, forEachPayload, RECORD_KIND, recordHeadersOf } from "../../formats/record.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { type EntryLabel, MAX_LABEL_BYTES } from "../../formats/trace/events.ts";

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
    if (index >= firstIndex) {
      const payload = record.subarray(from, to);
      const isInternal = kind === RECORD_KIND.command && isInternalCommand(payload);
      const text = formatPayload(kind, payload);
      labels.push({ index, term, kind: isInternal ? "internal" : ENTRY_KINDS[kind], text });
    }
    index += 1;
  });
  return labels;
}

const decoder = new TextDecoder();

function formatPayload(kind: number, payload: Uint8Array): string {
  if (kind === RECORD_KIND.client) return decoder.decode(beginningOf(payload, MAX_LABEL_BYTES));
  return kind === RECORD_KIND.command ? formatCommandLabel(payload) : "";
}
