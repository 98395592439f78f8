/** Converts between a history and `client.kv`, for the `kv` campaign and the simulator. */
import type { KvEntry, KvOperation, KvTransaction } from "../../src/index.ts";
import type { KeyVersion, KvRequest, KvStep } from "./kv-history.ts";

/** Returns the transaction for a request. Its puts attach their keys to `lease`, unless null. */
export function toTransaction(
  { conditions, steps }: KvRequest,
  lease: string | null,
): KvTransaction {
  return {
    conditions: conditions.map(({ key, modRevision }) => ({ key, revision: modRevision })),
    success: steps.map((step) => toOperation(step, lease)),
  };
}

function toOperation(step: KvStep, lease: string | null): KvOperation {
  if (step.type === "put") return { put: step.key, value: step.value, lease, previous: true };
  return step.type === "get" ? { get: { prefix: step.key } } : { delete: step.key, previous: true };
}

/** Converts an entry or an event. A deletion becomes version 0. */
export function toVersion(entry: Pick<KvEntry, "key" | "revision"> & Partial<KvEntry>): KeyVersion {
  const { key, value = "", createRevision = 0, revision, version = 0 } = entry;
  return { key, value, createRevision, modRevision: revision, version };
}
