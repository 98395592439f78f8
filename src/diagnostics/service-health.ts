/**
 * Decides which services fail their clients, and whether the key-value store is too full. The
 * node's log, `raft status` and `/readyz` all use these rules. Performs no I/O.
 */

import { diskReserveBytes } from "../base/limits.ts";
import { MIN_QUOTA_BYTES } from "../formats/kv/limits.ts";
import type { NodeReport, StoreUsage } from "../formats/status-report.ts";
import type { DiskUsage } from "./disk-usage.ts";
import type { PeerName } from "./format.ts";
import type { ServiceDiagnostic, StoreMemoryDiagnostic } from "./messages/services.ts";

/** The share of its quota from which the store causes a warning. docs/alerts.yml repeats it. */
export const FILLING_FRACTION = 0.8;
/** The least space that the log needs, as a multiple of the size of the store. */
const MIN_DISK_FACTOR = 3;
/** The time that a service gets to find a leader after its node has found one. */
const LEADER_GRACE_MS = 10_000;
/** The memory of a node and its store service while the store is small. */
const BASE_MEMORY_BYTES = 400e6;
/** The memory for each byte of the quota, with a full history. */
const MEMORY_PER_QUOTA_BYTE = 3;

/** Returns a diagnostic for each service of a node that cannot serve requests. */
export function diagnoseServices(
  node: PeerName & Pick<NodeReport, "services" | "leaderSinceMs">,
): readonly ServiceDiagnostic[] {
  const { id, userHost, services = [], leaderSinceMs } = node;
  const peers = [{ id, userHost, address: node.address }];
  return services.flatMap((service): ServiceDiagnostic | [] => {
    const { kind, state, problem, store } = service;
    if (state === "down") return { type: "service down", peers, kind, problem };
    // No service can work without a leader, and other diagnostics explain why there is none.
    if (state === "serving" || leaderSinceMs === null) return [];
    if (state === "waiting" && leaderSinceMs >= LEADER_GRACE_MS) {
      const reason =
        "it gets no current data from the leader, as happens if its node lags or has a full disk";
      return { type: "service down", peers, kind, problem: problem ?? reason };
    }
    // A service that has loaded the store gets `LEADER_GRACE_MS` to notice a new leader.
    const needsOnlyLeader = state === "waiting" && store !== null;
    return kind === "store" && !needsOnlyLeader ? { type: "store loading", peers } : [];
  });
}

/** Returns a diagnostic for each problem in spite of which a service of a node still serves. */
export function diagnoseServiceWarnings(
  node: PeerName & Pick<NodeReport, "services">,
): readonly ServiceDiagnostic[] {
  const { id, userHost, address, services = [] } = node;
  const peers = [{ id, userHost, address }];
  return services.flatMap(({ kind, warnings }) =>
    warnings.map((text) => ({ type: "service warning", peers, kind, text }) as const),
  );
}

/** Returns the size of the store according to the first node that has loaded it, or null. */
export function storeUsageOf(nodes: readonly Pick<NodeReport, "services">[]): StoreUsage | null {
  const loaded = nodes
    .flatMap(({ services = [] }) => services)
    .filter(({ store }) => store !== null);
  // The figures of a service that is not serving may be out of date.
  return (loaded.find(({ state }) => state === "serving") ?? loaded[0])?.store ?? null;
}

/**
 * Returns a diagnostic if the store refuses writes, or has reached 80% of its quota or of the size
 * that a disk can hold.
 *
 * @param disks - The disks of the nodes to judge.
 */
export function diagnoseStoreSize(
  usage: StoreUsage | null,
  disks: readonly Pick<DiskUsage, "freeBytes" | "diskBytes" | "logBytes">[],
): readonly ServiceDiagnostic[] {
  if (usage === null) return [];
  const { dataBytes, quotaBytes, leases } = usage;
  const size = { dataBytes, quotaBytes, leases };
  if (usage.isRefusingWrites) return [{ type: "store full", ...size }];
  const logSpaceBytes = disks
    .filter(({ diskBytes }) => diskBytes > 0)
    .map(
      ({ freeBytes, diskBytes, logBytes }) => logBytes + freeBytes - diskReserveBytes(diskBytes),
    );
  const diskLimitBytes = Math.max(0, Math.floor(Math.min(...logSpaceBytes) / MIN_DISK_FACTOR));
  // A disk that cannot hold the smallest store is full of other files, which is reported as such.
  const isDiskLower = diskLimitBytes < quotaBytes && diskLimitBytes >= MIN_QUOTA_BYTES;
  if (dataBytes < FILLING_FRACTION * (isDiskLower ? diskLimitBytes : quotaBytes)) return [];
  return [{ type: "store filling", ...size, ...(isDiskLower && { diskLimitBytes }) }];
}

/** Returns the memory that each machine needs for a full store, in bytes. It is an estimate. */
export function neededMemoryBytes(quotaBytes: number): number {
  return BASE_MEMORY_BYTES + MEMORY_PER_QUOTA_BYTE * quotaBytes;
}

/**
 * Returns a diagnostic if any of the nodes has too little memory for a full store.
 *
 * @param usage - The quota to judge, and the size of the store. Null if no node has loaded it.
 */
export function diagnoseStoreMemory(
  nodes: readonly Pick<NodeReport, "id" | "services">[],
  usage: Pick<StoreUsage, "dataBytes" | "quotaBytes"> | null,
): readonly StoreMemoryDiagnostic[] {
  if (usage === null) return [];
  const { dataBytes, quotaBytes } = usage;
  const neededBytes = neededMemoryBytes(quotaBytes);
  const small = nodes
    .map((node) => ({ id: node.id, bytes: storeUsageOf([node])?.memoryLimitBytes ?? Infinity }))
    .filter(({ bytes }) => bytes < neededBytes);
  if (small.length === 0) return [];
  const memoryBytes = Math.min(...small.map(({ bytes }) => bytes));
  const fitting = Math.floor((memoryBytes - BASE_MEMORY_BYTES) / MEMORY_PER_QUOTA_BYTE / 1e6) * 1e6;
  const isUsable = fitting >= MIN_QUOTA_BYTES && dataBytes < FILLING_FRACTION * fitting;
  const ids = small.map(({ id }) => id).sort((a, b) => a - b);
  const suggestedQuotaBytes = isUsable ? fitting : null;
  return [
    { type: "store memory low", ids, memoryBytes, neededBytes, quotaBytes, suggestedQuotaBytes },
  ];
}
