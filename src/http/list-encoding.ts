/** Encodes the body and the ETag of a list of keys. */

import { fieldJson, keyValueJson } from "../client/json.ts";
import { hashList } from "../client/kv/list-changes.ts";
import type { KvPage } from "../client/kv/types.ts";
import { encodeJsonLine } from "./responses.ts";

/** The form of an encoded list. */
interface ListFormat {
  readonly keysOnly?: boolean | undefined;
  /** True if the list has a start or an end, so that `raft kv import --sync` must refuse it. */
  readonly isPartial?: boolean;
}

/** Encodes one page of a list as a line of JSON. */
export function encodeList(
  { revision, entries, nextBytes }: KvPage,
  { keysOnly, isPartial }: ListFormat = {},
): Uint8Array {
  return encodeJsonLine({
    revision,
    ...(isPartial && { partial: true }),
    keys: entries.map((entry) => ({
      ...keyValueJson(entry),
      ...(keysOnly && { value: undefined }),
    })),
    ...(nextBytes && fieldJson("next", nextBytes)),
  });
}

/** Returns the ETag of a whole list. It is weak, because the body also has revisions and leases. */
export function listTag({ entries }: KvPage): string {
  return `W/"${hashList(entries)}"`;
}
