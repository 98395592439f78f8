/** Converts keys and values between bytes, etcd's JSON and the output of `raft kv`. */

import { decodeUtf8 } from "../../client/json.ts";
import { formatBytes } from "../output/entries.ts";

/** The header of a response in etcd's JSON, which omits zero values and quotes 64-bit integers. */
export interface HeaderJson {
  readonly cluster_id?: string;
  readonly revision?: string;
}

/** One version of a key in etcd's JSON. The key and the value are in base64. */
export interface KeyValueJson {
  readonly key: string;
  readonly value?: string;
  readonly create_revision?: string;
  readonly mod_revision?: string;
  readonly version?: string;
  readonly lease?: string;
}

/** Encodes text or bytes for etcd's JSON. */
export function toBase64(data: string | Uint8Array): string {
  return Buffer.from(data).toString("base64");
}

/** Decodes a key or a value of etcd's JSON. A missing one is empty. */
export function fromBase64(text = ""): Uint8Array {
  return Buffer.from(text, "base64");
}

/** Returns the fields that select `key`, or all keys that start with it. */
export function rangeOf(key: string, isPrefix: boolean): { key: string; range_end?: string } {
  if (!isPrefix) return { key: toBase64(key) };
  if (key === "") return { key: toBase64("\0"), range_end: toBase64("\0") };
  // The increment cannot overflow, because UTF-8 never contains the byte 0xff.
  const end = Buffer.from(key);
  end[end.length - 1]!++;
  return { key: toBase64(key), range_end: toBase64(end) };
}

/** Formats a key or a value of etcd's JSON for one line, with control characters escaped. */
export function formatField(base64?: string): string {
  return formatBytes(fromBase64(base64));
}

/** Returns the field `name` with the text, or `nameBase64` if the bytes are not valid UTF-8. */
export function fieldJson(name: "key" | "value", base64 = ""): Record<string, string> {
  const text = decodeUtf8(fromBase64(base64));
  return text === null ? { [`${name}Base64`]: base64 } : { [name]: text };
}

/** Returns the object that `--json` prints for one version of a key. */
export function keyValueJson(kv: KeyValueJson): Record<string, unknown> {
  return {
    ...fieldJson("key", kv.key),
    ...fieldJson("value", kv.value),
    revision: Number(kv.mod_revision),
    createRevision: Number(kv.create_revision),
    version: Number(kv.version),
    lease: (kv.lease ?? "0") === "0" ? null : kv.lease,
  };
}
