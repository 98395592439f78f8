/**
 * Describes what fills the key-value store, and how to make room in it. Only these texts advise
 * deleting keys. A message that does not know the number of leases refers to `raft kv quota`.
 */

import { MAX_QUOTA_BYTES, OVERHEAD_BYTES } from "../formats/kv/limits.ts";
import type { StoreUsage } from "../formats/status-report.ts";
import type { CommandSuggestions } from "./command-suggestions.ts";
import { advice, formatCount, formatSize, lines } from "./format.ts";
import { guide } from "./remedies.ts";

/** The size of the store, its quota, and the number of leases that count toward that size. */
export type StoreSize = Pick<StoreUsage, "dataBytes" | "quotaBytes" | "leases">;

/** The remedy for a full store in a message that cannot know whether keys or leases fill it. */
export const SEE_QUOTA_ADVICE =
  "Run 'raft kv quota' to see what fills the store, and how to make room.";

/** Formats the size of the store, such as "415 MB of 512 MB (81%)". */
export function formatStoreSize(size: Pick<StoreSize, "dataBytes" | "quotaBytes">): string {
  const percent = Math.floor((100 * size.dataBytes) / size.quotaBytes);
  return `${formatSize(size.dataBytes)} of ${formatSize(size.quotaBytes)} (${percent}%)`;
}

/** Formats the leases' number and share, such as "5000 leases (12% of the data)", or "0 leases". */
export function formatLeases(size: StoreSize): string {
  const count = formatCount(size.leases, "lease");
  if (size.leases === 0) return count;
  return `${count} (${Math.floor(100 * leaseShare(size)) || "under 1"}% of the data)`;
}

/** Returns the remedies that work for a store that is full or nearly full. */
export function formatRoomAdvice(size: StoreSize, suggestions: CommandSuggestions): string {
  const details = guide(suggestions, "the-quota", "store");
  return lines(
    leaseShare(size) > 0.5
      ? `Most of it is taken by ${formatLeases(size)}. Stop the program that grants them, and revoke them or let them expire. See ${details}.`
      : `Permanently delete the keys that you no longer need, with '${suggestions.command("kv delete KEY")}'. See ${details}.`,
    size.quotaBytes < MAX_QUOTA_BYTES &&
      advice(
        `Or raise the quota${suggestions.adminPlace}:`,
        `${suggestions.command("kv quota")} SIZE`,
      ),
  );
}

/** Returns the leases' part of the store's size, from 0 to 1. */
function leaseShare({ leases, dataBytes }: StoreSize): number {
  // The two figures may have been read at different times.
  return Math.min(1, (leases * OVERHEAD_BYTES) / Math.max(1, dataBytes));
}
