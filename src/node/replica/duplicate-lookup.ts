/**
 * Finds the original record of a duplicate append request, so that the leader can respond to a
 * retry with the index that the first attempt received (§8).
 *
 * `checkSequence` (storage/state/duplicate-detection.ts) detects that a request is a duplicate. The
 * session table stores only the last index of each client, so an older record must be found in the
 * log.
 */

import type { LogIndex } from "../../base/types.ts";
import {
  encodePayloads,
  payloadsOf,
  RECORD_KIND,
  type RecordHeader,
  recordHeadersOf,
} from "../../formats/record.ts";
import { appendKindOf, type AppendRequest } from "../../formats/requests.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import { findSession } from "./request-id-guard.ts";

/** The number of records that the search for an original record examines before it gives up. */
const MAX_SEARCH_RECORDS = 4_096;
/**
 * The number of pages of the log that the search for an original record reads before it gives up.
 * Each page covers up to one entry more than the previous page. A large record fills a whole page.
 */
const MAX_SEARCH_PAGES = 512;
/** The number of bytes that the search for an original record reads from the log at a time. */
const SEARCH_PAGE_BYTES = 32_768;

type SearchableLog = Pick<
  DiskLog,
  "baseIndex" | "firstRetainedIndex" | "state" | "readRetained" | "isRetainedReadPending"
>;

/**
 * Finds the record that contains all sequence numbers of a duplicate request.
 *
 * The search goes backward from the client's last entry. Each entry has its own index, so an entry
 * whose sequence number is lower by N is at least N indexes earlier. The search skips the indexes
 * in between, because records that are no longer in memory are slow to read.
 *
 * @returns The record's header. Undefined if no single record contains the request, if the record
 *   cannot be read now, or if the search reaches its limits.
 */
export function findOriginalRecord(
  log: SearchableLog,
  request: AppendRequest,
): RecordHeader | undefined {
  const lastSequence = request.firstSequence + request.count - 1;
  const session = findSession(log.state, request);
  let index = session === undefined ? 0 : session.lastIndex - (session.lastSequence - lastSequence);
  let page: readonly RecordHeader[] = [];
  for (let pages = 0, records = 0; index > 0;) {
    let header = page.findLast(({ firstIndex }) => firstIndex <= index);
    if (header === undefined) {
      if (pages === MAX_SEARCH_PAGES || records >= MAX_SEARCH_RECORDS) return undefined;
      pages += 1;
      page = readHeadersEndingAt(log, index, pages);
      records += page.length;
      header = page.at(-1);
      if (header === undefined) return undefined;
    }
    const isSameClient = header.clientId === request.clientId;
    if (isSameClient && header.firstSequence <= request.firstSequence) {
      const containsRequest = lastSequence < header.firstSequence + header.count;
      return containsRequest ? header : undefined;
    }
    index =
      header.firstIndex - (isSameClient ? Math.max(1, header.firstSequence - lastSequence) : 1);
  }
  return undefined;
}

/**
 * Reports whether a stored record contains the same payloads as an append request, as the same
 * kind of entry. Returns false if the record cannot be read now.
 *
 * The kind matters because any client can append in another client's session. A user entry with the
 * bytes of the store's next chunk must not count as that chunk, or the snapshot would lack it.
 *
 * @param offset - The position of the request's first entry among the entries of the record.
 */
export function hasSamePayloads(
  log: SearchableLog,
  header: RecordHeader,
  offset: number,
  request: AppendRequest,
): boolean {
  const { count, payloads } = request;
  if (header.kind !== RECORD_KIND[appendKindOf(request)]) return false;
  const read = log.readRetained(header.firstIndex, 0);
  const all = read === null ? null : payloadsOf(read.bytes, 0);
  const stored = all?.slice(offset, offset + count) ?? [];
  // Equal payloads have equal encodings, so one native comparison is enough. Clients retransmit
  // large requests under load, and a byte-by-byte loop in JavaScript would stall the node.
  return stored.length === count && Buffer.compare(encodePayloads(stored), payloads) === 0;
}

/**
 * Reads the headers of consecutive records, ending with the record that contains `index`.
 *
 * @param maxEntries - The maximum number of entries to cover, counting back from `index`.
 * @returns The headers, or an empty array if the log cannot be read now.
 */
function readHeadersEndingAt(
  log: SearchableLog,
  index: LogIndex,
  maxEntries: number,
): readonly RecordHeader[] {
  for (let distance = maxEntries - 1; ;) {
    const from = Math.max(index - distance, Math.min(log.baseIndex + 1, log.firstRetainedIndex));
    const read = log.readRetained(from, SEARCH_PAGE_BYTES);
    const lastIndex = read?.lastIndex ?? from;
    if (read !== null && lastIndex >= index) return recordHeadersOf(read.bytes, index);
    if (read === null && (from === index || log.isRetainedReadPending(from))) return [];
    // The read did not reach `index`, so start closer. If the records have similar sizes, the next
    // read returns about as many entries as this read.
    distance = Math.min(distance >>> 1, lastIndex - from);
  }
}
