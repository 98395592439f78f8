/**
 * Defines the JSON of `POST api/keys?generation=N`, with which the page reads and writes the
 * key-value store. The token and the generation work as for the actions in api.ts.
 */

/** The bytes of a key or a value, in base64. */
export type Base64 = string;

/** The most rows in one page of the list. */
export const PAGE_ROWS = 50;

/**
 * The size of the largest value that the page shows in full and can edit, in bytes. Escapes make
 * its text up to four times as long, and the browser lays that out again after every key press.
 */
export const MAX_VALUE_BYTES = 64 << 10;

/** The number of bytes of a key or a value that fill one line of a list. */
export const PREVIEW_BYTES = 120;

/** The prefixes of the keys that running programs maintain, and the owners of those keys. */
const RESERVED_PREFIXES = { "locks/": "locks", "snapshots/": "state machines" };

/** Returns the reason why the page must not put `key`, or null if it may. */
export function whyReserved(key: Base64): string | null {
  for (const [prefix, owners] of Object.entries(RESERVED_PREFIXES))
    if (atob(key).startsWith(prefix))
      return `The keys below ${prefix} belong to ${owners}, so the page can only delete them.`;
  return null;
}

/** The body of a request. */
export type KeysRequest =
  /** Lists the keys with `prefix` from the key `from` on, and looks up `selected` unless empty. */
  | {
      readonly type: "list";
      readonly prefix: Base64;
      readonly from: Base64;
      readonly selected: Base64;
    }
  /** Reads the beginning of some values. If they are large, the earlier keys have priority. */
  | { readonly type: "previews"; readonly keys: readonly Base64[] }
  /** Reads the versions of a key backward from `revision`, or from the current one if it is 0. */
  | { readonly type: "history"; readonly key: Base64; readonly revision: number }
  /**
   * Puts a value, or deletes the key if `value` is null, unless the key has changed since the page
   * read it. A transaction checks atomically that the key still has `revision`, where 0 means that
   * the key must not exist.
   */
  | {
      readonly type: "write";
      readonly key: Base64;
      readonly value: Base64 | null;
      readonly revision: number;
    };

/** The result of each type of request. */
export interface KeysResults {
  readonly list: KeyList;
  readonly previews: readonly (KeyVersion & { readonly key: Base64 })[];
  readonly history: VersionList;
  /** The revision of the write, or "conflict" if it has changed nothing. */
  readonly write: number | "conflict";
}

/** The reason why a request has no result. "unknown" means that a write may still take effect. */
export interface KeysFailure {
  readonly outcome: "failed" | "unknown";
  readonly message: string;
}

/** The body of a response. */
export type KeysResponse<Type extends keyof KeysResults = keyof KeysResults> =
  | { readonly outcome: "done"; readonly result: KeysResults[Type] }
  | KeysFailure;

/** One page of the keys with a prefix, at one revision and without values. */
export interface KeyList {
  readonly revision: number;
  /** The number of keys with the prefix. */
  readonly total: number;
  /** The number of keys with the prefix that come before this page. */
  readonly offset: number;
  readonly rows: readonly (KeyRow | FolderRow)[];
  /** The `from` of the next page, or null if this is the last. */
  readonly next: Base64 | null;
  /** The selected key, or null if it does not exist. */
  readonly selected: KeyRow | null;
}

/** One key, with the revision of its latest put. */
export interface KeyRow {
  readonly key: Base64;
  readonly revision: number;
  readonly lease: { readonly id: string; readonly remainingMs: number } | null;
  /**
   * The key's place in a lock's queue. Null for other keys, and if the queue is too long to read.
   */
  readonly lockRole: "holder" | "waiting" | null;
}

/** A prefix that ends with a slash, and has too many keys to list them among its neighbors. */
export interface FolderRow {
  readonly prefix: Base64;
  readonly count: number;
}

/** One version of a key. The numbers are those of `KvEntry`. */
export interface KeyVersion {
  /** The value, cut after {@link MAX_VALUE_BYTES}, or {@link PREVIEW_BYTES} in a preview. */
  readonly value: Base64;
  /** The size of the complete value. */
  readonly sizeBytes: number;
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
  readonly hasLease: boolean;
}

/** Consecutive versions of a key, newest first. */
export interface VersionList {
  readonly versions: readonly KeyVersion[];
  /** Whether the store has versions before these, since the key was last created. */
  readonly earlier: "none" | "compacted" | "unread";
}
