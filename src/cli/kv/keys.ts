/** Converts keys and values to the JSON that `raft kv --json` prints. */

import { decodeUtf8 } from "../../client/json.ts";
import type { KvEntry } from "../../client/kv/types.ts";

/** Returns the field `name` with the text, or `nameBase64` if the bytes are not valid UTF-8. */
export function fieldJson(name: "key" | "value", bytes: Uint8Array): Record<string, string> {
  const text = decodeUtf8(bytes);
  return text === null
    ? { [`${name}Base64`]: Buffer.from(bytes).toString("base64") }
    : { [name]: text };
}

/** Returns the object that `--json` prints for one version of a key. */
export function keyValueJson(entry: KvEntry): Record<string, unknown> {
  const { keyBytes, valueBytes, revision, createRevision, version, lease } = entry;
  return {
    ...fieldJson("key", keyBytes),
    ...fieldJson("value", valueBytes),
    revision,
    createRevision,
    version,
    lease,
  };
}
