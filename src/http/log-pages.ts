/** Reads ranges of the log and encodes them as pages of newline-delimited JSON for `GET /log`. */

import { printableJson } from "../base/text.ts";
import type { LogIndex } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { entryJson } from "../client/json.ts";
import type { LogOptions } from "../client/options.ts";
import type { LogEntry } from "../client/types.ts";
import { MAX_INDEX } from "./query.ts";

/** The maximum size of a page. A page that holds a single entry may exceed `bytes`. */
export interface PageLimits {
  readonly entries: number;
  readonly bytes: number;
}
/** The size limits for a page that forms a complete response to `GET /log`. */
const RESPONSE_PAGE_LIMITS: PageLimits = { entries: 1_000, bytes: 1 << 20 };
/**
 * The size limits for one page of a follow stream. These pages are small because there may be
 * thousands of streams. The low entry limit avoids fetching entries that would not fit.
 */
export const STREAM_PAGE_LIMITS: PageLimits = { entries: 250, bytes: 64 << 10 };

/** A range of the log, encoded for the body of an HTTP response. */
export interface EncodedPage {
  /**
   * The client entries in this range, as one JSON object per line. Internal entries are omitted.
   */
  readonly lines: Uint8Array;
  /** The index at which to continue reading. It is also past any omitted internal entries. */
  readonly next: LogIndex;
}

/** The part of `RaftClient` that reads the log. */
export type PageSource = Pick<RaftClient, "pages">;

const UTF8 = new TextEncoder();

/** Consecutive client entries that have been read from the cluster but not encoded yet. */
export interface EntryBatch {
  readonly entries: readonly LogEntry[];
  /** The index at which to continue reading after this batch. */
  readonly next: LogIndex;
}

/**
 * Encodes a batch as consecutive pages that fit within `limits`. Each page contains at least one
 * entry, except that an empty batch gives one empty page.
 */
export function* encodePages(
  { entries, next }: EntryBatch,
  limits: PageLimits,
): Generator<EncodedPage, void> {
  let lines = "";
  let count = 0;
  for (const entry of entries) {
    const line = `${printableJson(entryJson(entry, false))}\n`;
    const isFull = count === limits.entries || lines.length + line.length > limits.bytes;
    if (count > 0 && isFull) {
      yield { lines: UTF8.encode(lines), next: entry.index };
      lines = "";
      count = 0;
    }
    lines += line;
    count += 1;
  }
  yield { lines: UTF8.encode(lines), next };
}

/**
 * Reads and encodes one page of the entries that were committed when the call began.
 *
 * @param from - The first index to read, or undefined to start at the oldest entry in the log.
 * @throws {RaftError} If the entries have been trimmed or the cluster is unavailable.
 */
export async function readPage(
  client: PageSource,
  from: LogIndex | undefined,
  signal: AbortSignal,
  limits = RESPONSE_PAGE_LIMITS,
): Promise<EncodedPage> {
  const to = from === undefined ? Infinity : Math.min(from + limits.entries - 1, MAX_INDEX);
  const [page] = encodePages(await readBatch(client, { from, to, signal }, limits), limits);
  return page!;
}

/**
 * Reads entries from the cluster until the batch reaches `limits` or the end of `range`. The batch
 * can exceed the limits, because it includes the whole of the last response.
 */
export async function readBatch(
  client: PageSource,
  range: LogOptions & { readonly from: LogIndex | undefined },
  limits: PageLimits,
): Promise<EntryBatch> {
  const entries: LogEntry[] = [];
  let next = range.from ?? 1;
  let bytes = 0;
  for await (const page of client.pages({ ...range, from: range.from ?? "oldest" })) {
    for (const entry of page.entries()) {
      entries.push(entry);
      bytes += entry.bytes.length;
    }
    ({ next } = page);
    if (entries.length >= limits.entries || bytes >= limits.bytes) break;
  }
  return { entries, next };
}
