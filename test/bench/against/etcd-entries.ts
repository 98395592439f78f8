/** Maps the benchmark's entries to etcd's keys, and reads them back through its JSON gateway. */
import { MIN_BENCH_ENTRY_BYTES } from "../../../src/bench/entry-format.ts";
import type { LogIndex } from "../../../src/index.ts";

/**
 * The maximum number of entries to read per request. The response is a single JSON document, so its
 * size is limited too.
 */
const MAX_PAGE_ENTRIES = 5_000;
const MAX_PAGE_BYTES = 8 << 20;
/** The number of digits in the sequence number at the end of each key. */
const SEQUENCE_DIGITS = 10;

/**
 * Returns the etcd key for an entry, which is the unique prefix with the run ID and sequence
 * number.
 */
export function keyOf(entry: string): string {
  return entry.slice(0, MIN_BENCH_ENTRY_BYTES);
}

/** Derives a log index from the sequence number of an entry, because etcd keys have no index. */
export function indexOf(entry: string): LogIndex {
  return Number(entry.slice(MIN_BENCH_ENTRY_BYTES - SEQUENCE_DIGITS, MIN_BENCH_ENTRY_BYTES)) + 1;
}

/** Reads all entries from etcd that belong to the same benchmark run as `entry`. */
export async function* readEtcd(url: string, entry: string) {
  const run = entry.slice(0, MIN_BENCH_ENTRY_BYTES - SEQUENCE_DIGITS);
  const limit = Math.max(1, Math.min(MAX_PAGE_ENTRIES, Math.floor(MAX_PAGE_BYTES / entry.length)));
  for (let from = run, more = true; more;) {
    // A colon sorts after every digit, so this range covers all sequence numbers.
    const request = { key: btoa(from), range_end: btoa(`${run}:`), limit };
    const page = (await callGateway(url, "kv/range", request)) as Page | null;
    if (page === null) throw new Error("etcd did not respond");
    for (const { key, value } of page.kvs ?? []) {
      from = `${atob(key)}\0`;
      yield { index: indexOf(from), bytes: Buffer.from(value, "base64") };
    }
    more = page.more ?? false;
  }
}

interface Page {
  readonly kvs?: readonly { readonly key: string; readonly value: string }[];
  readonly more?: boolean;
}

/** Sends a request to etcd's JSON gateway. Returns the parsed response, or null on any error. */
async function callGateway(address: string, path: string, request: object): Promise<unknown> {
  try {
    const body = JSON.stringify(request);
    const response = await fetch(`${address}/v3/${path}`, { method: "POST", body });
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}
