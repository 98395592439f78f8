/** Pages. */

import { printableJson } from "../base/text.ts";
import type { LogIndex } from "../base/types.ts";
import type { RaftClient } from "../client/client.ts";
import { entryJson } from "../client/json.ts";
import type { LogOptions } from "../client/options.ts";
import type { LogEntry } from "../client/types.ts";

/** How large a part is; one that holds a single entry may be larger. */
export interface Size {
  readonly entries: number;
  readonly bytes: number;
}
/** A whole answer. */
const ANSWER: Size = { entries: 1_000, bytes: 1 << 20 };
/** For those who follow, of whom there may be thousands. So few entries are asked for that nothing
 *  is fetched in vain. */
export const FOLLOWED: Size = { entries: 250, bytes: 64 << 10 };

export interface Part {
  /** The users' entries in it, one JSON object a line. */
  readonly lines: Uint8Array;
  /** Where to go on: also behind entries of the cluster itself. */
  readonly next: LogIndex;
}

export type Source = Pick<RaftClient, "pages">;

const UTF8 = new TextEncoder();

/** Consecutive entries, and the reader's position after them. */
export interface Batch {
  readonly entries: readonly LogEntry[];
  readonly next: LogIndex;
}

/** Formats as many entries from the start of the batch as fit into one part. */
export function partOf({ entries, next }: Batch, size: Size): Part {
  let lines = "";
  let count = 0;
  for (const entry of entries) {
    const line = `${printableJson(entryJson(entry, false))}\n`;
    const isFull = count === size.entries || lines.length + line.length > size.bytes;
    if (count > 0 && isFull) return { lines: UTF8.encode(lines), next: entry.index };
    lines += line;
    count += 1;
  }
  return { lines: UTF8.encode(lines), next };
}

/** The entries from `from` on that are committed as of the call, or as many of them as go into a
 *  part; without `from` the first ones that are kept. */
export async function readPart(
  client: Source,
  from: LogIndex | undefined,
  signal: AbortSignal,
  size = ANSWER,
): Promise<Part> {
  const to = from === undefined ? Infinity : from + size.entries - 1;
  return partOf(await readBatch(client, { from, to, signal }, size), size);
}

/** Reads pages until they reach `size` or the end of the range. */
export async function readBatch(
  client: Source,
  range: LogOptions & { readonly from: LogIndex | undefined },
  size: Size,
): Promise<Batch> {
  const entries: LogEntry[] = [];
  let next = range.from ?? 1;
  let bytes = 0;
  for await (const page of client.pages({ ...range, from: range.from ?? "oldest" })) {
    for (const entry of page.entries()) {
      entries.push(entry);
      bytes += entry.bytes.length;
    }
    ({ next } = page);
    if (entries.length >= size.entries || bytes >= size.bytes) break;
  }
  return { entries, next };
}
