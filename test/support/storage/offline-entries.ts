/** Reads the user entries of an offline log with the client's reader, as `raft log` does. */

import { entriesOf, readLog } from "../../../src/client/reader.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import type { ReadRequest } from "../../../src/formats/requests.ts";
import type { OfflineLog } from "../../../src/storage/offline/offline-log.ts";

/** Returns all user entries that `log` retains. */
export function offlineEntries(log: OfflineLog): Promise<LogEntry[]> {
  const fetchPage = async ({ from, maxBytes }: ReadRequest) => {
    const fields = { commitIndex: log.lastIndex, staleMs: null, cleanedBefore: 0 };
    return { type: "records", ...log.read(from, maxBytes), ...fields } as const;
  };
  return Array.fromAsync(entriesOf(readLog(fetchPage, { from: log.firstRetainedIndex })));
}
