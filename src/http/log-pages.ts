/** Pages. */

import { printableJson } from "../base/text.ts";
import type { LogIndex } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { entryJson } from "../client/json.ts";
import type { LogOptions } from "../client/options.ts";
import type { LogEntry } from "../client/types.ts";

/** How large a part is; one that holds a single entry may be larger. */
export interface PageLimits {
  readonly entries: number;
  readonly bytes: number;
}
/** A whole answer. */
const RESPONSE_PAGE_LIMITS: PageLimits = { entries: 1_000, bytes: 1 << 20 };
/** For those who follow, of whom there may be thousands. So few entries are asked for that nothing
 *  is fetched in vain. */
export const STREAM_PAGE_LIMITS: PageLimits = { entries: 250, bytes: 64 << 10 };

export interface EncodedPage {
  /** The users' entries in it, one JSON object a line. */
  readonly lines: Uint8Array;
  /** Where to go on: also behind entries of the cluster itself. */
  readonly next: LogIndex;
}

export type PageSource = Pick<RaftClient, "pages">;

const UTF8 = new TextEncoder();

/** Consecutive entries, and the reader's position after them. */
export interface EntryBatch {
  readonly entries: readonly LogEntry[];
  readonly next: LogIndex;
}

/** Formats as many entries from the start of the batch as fit into one part. */
export function encodePage({ entries, next }: EntryBatch, limits: PageLimits): EncodedPage {
  let lines = "";
  let count = 0;
  for (const entry of entries) {
    const line = `${printableJson(entryJson(entry, false))}\n`;
    const isFull = count === limits.entries || lines.length + line.length > limits.bytes;
    if (count > 0 && isFull) return { lines: UTF8.encode(lines), next: entry.index };
    lines += line;
    count += 1;
  }
  return { lines: UTF8.encode(lines), next };
}

/** The entries from `from` on that are committed as of the call, or as many of them as go into a
 *  part; without `from` the first ones that are kept. */
export async function readPage(
  client: PageSource,
  from: LogIndex | undefined,
  signal: AbortSignal,
  limits = RESPONSE_PAGE_LIMITS,
): Promise<EncodedPage> {
  const to = from === undefined ? Infinity : from + limits.entries - 1;
  return encodePage(await readBatch(client, { from, to, signal }, limits), limits);
}

/** Reads pages until they reach `limits` or the end of the range. */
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
