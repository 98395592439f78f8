/** Reads a list of keys for `GET /kv` one page at a time, and streams a list of several pages. */

import type { KvClient, KvListOptions, KvPage } from "../client/kv/types.ts";
import { withSuffix } from "../formats/kv/keys.ts";
import { createStream, slicePage } from "./follow-stream.ts";
import type { KvDependencies } from "./route-context.ts";
import type { HttpExchange } from "./transfer-budget.ts";

/** One page of a list. It has `nextBytes` only if the list's limit ends with this page. */
export interface ListPage extends KvPage {
  /** The options that select the rest of the list at this page's revision. Absent at its end. */
  readonly rest?: KvListOptions | undefined;
}

/** One page as its part of the list's JSON. */
interface EncodedListPage extends Pick<ListPage, "rest"> {
  readonly bytes: Uint8Array;
}

/**
 * Reads as many keys as one reply of the store holds. Unlike `kv.listPages`, it retains nothing
 * between two pages.
 */
export async function readListPage(
  kv: KvClient,
  prefix: Uint8Array,
  options: KvListOptions,
): Promise<ListPage> {
  const page = await kv.listPage(prefix, options);
  const { entries, count, revision } = page;
  if (entries.length === count) return page;
  const start = withSuffix(entries.at(-1)!.keyBytes, "\0");
  const limit = (options.limit ?? count) - entries.length;
  const rest = { ...options, start, revision, limit };
  if (limit > 0) return { ...page, rest };
  const omitted = await kv.listPage(prefix, { ...rest, limit: 1, keysOnly: true });
  return { ...page, nextBytes: omitted.entries[0]!.keyBytes };
}

/**
 * Returns a 200 response that reads each further page when the HTTP client has taken the previous
 * one. If a page fails, the connection is reset and the JSON stays unclosed. Ending the list with
 * `next` instead would let a client that expects all keys go on with some of them.
 *
 * @throws {Problem} 503 if the transfer budget has no room for the first page.
 */
export function streamList(
  first: EncodedListPage,
  readRest: (rest: KvListOptions) => Promise<EncodedListPage>,
  deps: Pick<KvDependencies, "budget" | "clock">,
  exchange: HttpExchange,
): Response {
  // Only this queue refers to a page, so a page that has left the budget can also be freed.
  const chunks: Uint8Array[] = [];
  let rest: KvListOptions | undefined;
  const enqueue = (page: EncodedListPage): void => {
    // Each page needs room, because a client can stop reading at any of them.
    deps.budget.reserve(exchange, page.bytes.length);
    chunks.push(...slicePage({ lines: page.bytes }));
    ({ rest } = page);
  };
  async function* generate(): AsyncGenerator<Uint8Array, void> {
    for (;;) {
      while (chunks.length > 0) yield chunks.shift()!;
      if (rest === undefined) return;
      await exchange.checkUser?.();
      await readRest(rest).then(enqueue);
    }
  }
  enqueue(first);
  const headers = { "content-type": "application/json" };
  return new Response(createStream(generate, deps, exchange), { headers });
}
