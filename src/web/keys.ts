/**
 * Serves the Keys view from `client.kv`. The server remembers nothing between requests, and the
 * work of a request has a limit that depends on neither the size of the store nor its rate of
 * writes.
 */

import { isRaftError, SAFE_TO_RETRY } from "../client/errors.ts";
import type { KvClient, KvRawEntry } from "../client/kv/types.ts";
import { lockPrefix, LOCKS_PREFIX } from "../client/lock/keys.ts";
import type { ActionFormatter } from "./actions.ts";
import {
  type Base64,
  type FolderRow,
  type KeyList,
  type KeyRow,
  type KeysRequest,
  type KeysResponse,
  type KeysResults,
  type KeyVersion,
  MAX_VALUE_BYTES,
  PAGE_ROWS,
  PREVIEW_BYTES,
  type VersionList,
  whyReserved,
} from "./portable/keys-api.ts";

/** The size of the keys and values after which a request starts no further read. */
const READ_BUDGET_BYTES = 256 << 10;
/** The most keys of a folder that are listed one by one. A larger folder is a single row. */
const MAX_INLINE_KEYS = 20;
/** The most folders in a page. Each takes two reads. */
const MAX_PAGE_FOLDERS = 16;
/** The most versions in a response. Each takes one read. */
const MAX_VERSIONS = 10;
/** The most keys of a lock that are read to find its holder. */
const MAX_LOCK_KEYS = 1_000;
const SLASH = 0x2f;

type RequestOf<Type> = Extract<KeysRequest, { type: Type }>;

/** Returns the request that a parsed body describes, or null if the body is invalid. */
export function parseKeysRequest(body: unknown): KeysRequest | null {
  if (typeof body !== "object" || body === null) return null;
  const fields = body as Record<string, unknown>;
  const { type, prefix, from, selected, keys, key, value, revision } = fields;
  if (type === "list" && isBase64(prefix) && isBase64(from) && isBase64(selected))
    return { type, prefix, from, selected };
  if (type === "previews" && Array.isArray(keys) && keys.length <= PAGE_ROWS && keys.every(isKey))
    return { type, keys };
  if (!isKey(key) || !isWholeNumber(revision)) return null;
  if (type === "history") return { type, key, revision };
  if (type === "write" && (value === null || isBase64(value)))
    return { type, key, value, revision };
  return null;
}

/** Serves a request. Reports a `RaftError` in the response, and rejects only because of a bug. */
export async function serveKeys(
  request: KeysRequest,
  kv: KvClient,
  formatError: ActionFormatter["formatError"],
): Promise<KeysResponse> {
  const isPut = request.type === "write" && request.value !== null;
  const refusal = isPut ? whyReserved(request.key) : null;
  if (refusal !== null) return { outcome: "failed", message: refusal };
  try {
    return { outcome: "done", result: await dispatch(request, kv) };
  } catch (error) {
    if (!isRaftError(error)) throw error;
    const message = formatError(error);
    // The user could mistake "Nothing was changed" for the outcome of an earlier write.
    if (request.type !== "write")
      return { outcome: "failed", message: message.replace(SAFE_TO_RETRY, "") };
    const outcome = error.code === "OUTCOME_UNKNOWN" ? "unknown" : "failed";
    return { outcome, message };
  }
}

function dispatch(request: KeysRequest, kv: KvClient): Promise<KeysResults[keyof KeysResults]> {
  switch (request.type) {
    case "list":
      // A compaction can remove the revision of the list between two of its reads.
      return list(request, kv).catch((error: unknown) =>
        isRaftError(error, "COMPACTED") ? list(request, kv) : Promise.reject<never>(error),
      );
    case "previews":
      return readPreviews(request, kv);
    case "history":
      return readHistory(request, kv);
    case "write":
      return write(request, kv);
  }
}

async function list(request: RequestOf<"list">, kv: KvClient): Promise<KeyList> {
  const prefix = decode(request.prefix);
  const [{ revision, count: total }, found] = await Promise.all([
    kv.listPage(prefix, { limit: 0 }),
    request.selected === "" ? null : lookUp(decode(request.selected), kv),
  ]);
  const { items, remaining, next } = await scan(prefix, decode(request.from), revision, kv);
  const roleOf = createLockRoleReader(revision, kv);
  // The client sends the concurrent queries for the leases as one request.
  const [rows, selected] = await Promise.all([
    Promise.all(items.map(async (item) => ("count" in item ? item : toRow(item, roleOf, kv)))),
    found === null ? null : toRow(found, roleOf, kv),
  ]);
  return { revision, total, offset: total - remaining, rows, next, selected };
}

/** Reads one page of keys, and skips over large folders. `remaining` counts from `from` on. */
async function scan(prefix: Buffer, from: Uint8Array, revision: number, kv: KvClient) {
  const items: (KvRawEntry | FolderRow)[] = [];
  let remaining: number | undefined;
  for (let folders = 1, bytes = 0; ; folders++) {
    const freeRows = PAGE_ROWS - items.length;
    const limit = freeRows + MAX_INLINE_KEYS;
    const { entries, count } = await kv.listPage(prefix, {
      start: from,
      revision,
      limit,
      keysOnly: true,
    });
    remaining ??= count;
    bytes += sizeOf(entries);
    const folderOf = entries.map(({ keyBytes }) =>
      Buffer.from(keyBytes.subarray(0, keyBytes.indexOf(SLASH, prefix.length) + 1)),
    );
    const start = folderOf.findIndex(
      (folder, at) => folder.length > 0 && folderOf[at + MAX_INLINE_KEYS]?.equals(folder),
    );
    const listed = entries.slice(0, start < 0 ? freeRows : start);
    items.push(...listed);
    if (start < 0) {
      if (listed.length === count) return { items, remaining, next: null };
      const next = encode(Buffer.concat([listed.at(-1)!.keyBytes, Uint8Array.of(0)]));
      return { items, remaining, next };
    }
    const folder = folderOf[start]!;
    const inFolder = await kv.listPage(folder, { start: from, revision, limit: 0 });
    items.push({ prefix: encode(folder), count: inFolder.count });
    if (listed.length + inFolder.count === count) return { items, remaining, next: null };
    // This is the smallest key after all those in the folder.
    from = Buffer.concat([folder.subarray(0, -1), Uint8Array.of(SLASH + 1)]);
    if (items.length === PAGE_ROWS || folders === MAX_PAGE_FOLDERS || bytes >= READ_BUDGET_BYTES)
      return { items, remaining, next: encode(from) };
  }
}

async function readPreviews({ keys }: RequestOf<"previews">, kv: KvClient) {
  const previews = [];
  const unread = new Set(keys);
  let bytes = 0;
  // The keys are mostly neighbors, so one read usually returns all of them.
  for (const first of unread) {
    const { entries } = await kv.listPage("", { start: decode(first), limit: unread.size });
    for (const entry of entries) {
      const key = encode(entry.keyBytes);
      if (unread.delete(key)) previews.push({ key, ...toVersion(entry, PREVIEW_BYTES) });
    }
    bytes += sizeOf(entries);
    if (bytes >= READ_BUDGET_BYTES) break;
  }
  return previews;
}

async function readHistory(request: RequestOf<"history">, kv: KvClient): Promise<VersionList> {
  const versions: KeyVersion[] = [];
  let revision = request.revision === 0 ? undefined : request.revision;
  try {
    for (let bytes = 0; bytes < READ_BUDGET_BYTES && versions.length < MAX_VERSIONS;) {
      const entry = await kv.get(decode(request.key), { revision });
      if (entry !== null) versions.push(toVersion(entry, MAX_VALUE_BYTES));
      if (entry === null || entry.version === 1) return { versions, earlier: "none" };
      revision = entry.revision - 1;
      bytes += sizeOf([entry]);
    }
    return { versions, earlier: "unread" };
  } catch (error) {
    if (isRaftError(error, "COMPACTED")) return { versions, earlier: "compacted" };
    throw error;
  }
}

async function write(request: RequestOf<"write">, kv: KvClient): Promise<KeysResults["write"]> {
  const { value, revision } = request;
  const key = decode(request.key);
  const entry = await lookUp(key, kv);
  if ((entry?.revision ?? 0) !== revision) return "conflict";
  // A put without the lease would make the key permanent. Only a put changes the lease of a key, so
  // the condition on the revision also covers the lease.
  const result = await kv.transaction({
    conditions: [{ key, revision }],
    success: [
      value === null ? { delete: key } : { put: key, value: decode(value), lease: entry?.lease },
    ],
  });
  return result.succeeded ? result.revision : "conflict";
}

/** Reads a key without its value. */
async function lookUp(key: Buffer, kv: KvClient) {
  const { entries } = await kv.listPage("", { start: key, limit: 1, keysOnly: true });
  return entries.find(({ keyBytes }) => key.equals(keyBytes)) ?? null;
}

type LockRoleReader = (entry: KvRawEntry) => Promise<KeyRow["lockRole"]>;

/** Returns a function that finds the role of a key at `revision`. It reads each lock only once. */
function createLockRoleReader(revision: number, kv: KvClient): LockRoleReader {
  const queues = new Map<string, ReturnType<KvClient["listPage"]>>();
  return async ({ keyBytes, createRevision }) => {
    const key = Buffer.from(keyBytes).toString();
    if (!key.startsWith(LOCKS_PREFIX) || !key.includes("/", LOCKS_PREFIX.length)) return null;
    const prefix = lockPrefix(key.split("/")[1]!);
    if (!queues.has(prefix))
      queues.set(prefix, kv.listPage(prefix, { revision, limit: MAX_LOCK_KEYS, keysOnly: true }));
    const { entries, count } = await queues.get(prefix)!;
    if (entries.some((other) => other.createRevision < createRevision)) return "waiting";
    return entries.length === count ? "holder" : null;
  };
}

async function toRow(entry: KvRawEntry, roleOf: LockRoleReader, kv: KvClient): Promise<KeyRow> {
  const { keyBytes, revision, lease: id } = entry;
  // The lease may have expired since the key was read.
  const lease = id === null ? null : { id, remainingMs: (await kv.getLease(id))?.remainingMs ?? 0 };
  return { key: encode(keyBytes), revision, lease, lockRole: await roleOf(entry) };
}

function toVersion(entry: KvRawEntry, maxBytes: number): KeyVersion {
  const { valueBytes, revision, createRevision, version } = entry;
  const value = encode(valueBytes.subarray(0, maxBytes));
  const hasLease = entry.lease !== null;
  return { value, sizeBytes: valueBytes.length, revision, createRevision, version, hasLease };
}

function sizeOf(entries: readonly KvRawEntry[]): number {
  return entries.reduce((sum, entry) => sum + entry.keyBytes.length + entry.valueBytes.length, 0);
}

function encode(bytes: Uint8Array): Base64 {
  return Buffer.from(bytes).toString("base64");
}

function decode(text: Base64): Buffer {
  return Buffer.from(text, "base64");
}

/** Checks whether a value is valid base64. Decoding alone would skip invalid characters. */
function isBase64(value: unknown): value is Base64 {
  return typeof value === "string" && encode(decode(value)) === value;
}

function isKey(value: unknown): value is Base64 {
  return value !== "" && isBase64(value);
}

function isWholeNumber(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}
