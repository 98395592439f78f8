/** Derives a cluster's ID and its log ID from its bootstrap record. */

import { createHash } from "node:crypto";
import type { ClusterId, BootstrapRecord } from "../base/types.ts";

/**
 * Returns the text whose SHA-256 hash yields the cluster ID. It consists of these lines:
 *
 *     raft bootstrap 1
 *     NAME
 *     ID INCARNATION                                         each initial member, sorted by ID
 *     predecessor LOG_ID FIRST INDEX TERM CHECKSUM GAP_END   only if there is a predecessor
 *     clock MILLISECONDS                                     only if that has a time
 *     gap FROM TO                                            each of its earlier gaps
 *
 * Numbers are decimal. The text is part of the disk format, because the cluster ID seeds the log's
 * checksums.
 */
export function canonicalBootstrapText(record: BootstrapRecord): string {
  const { cluster, initialMembers, predecessor } = record;
  const members = initialMembers.toSorted((a, b) => a.id - b.id);
  const lines = ["raft bootstrap 1", cluster, ...members.map((m) => `${m.id} ${m.incarnation}`)];
  if (predecessor !== null) {
    const { clusterId, firstIndex, index, term, checksum, gapEnd, clockMs, earlierGaps } =
      predecessor;
    lines.push(
      `predecessor ${clusterId} ${firstIndex} ${index} ${term} ${checksum} ${gapEnd}`,
      ...(clockMs === null ? [] : [`clock ${clockMs}`]),
      ...earlierGaps.map(({ from, to }) => `gap ${from} ${to}`),
    );
  }
  return `${lines.join("\n")}\n`;
}

/** Caches computed cluster IDs, because every handshake and discovery response contains one. */
const clusterIdCache = new WeakMap<BootstrapRecord, ClusterId>();

/** Returns the cluster ID, which is the first 16 bytes of the bootstrap record's SHA-256 hash. */
export function clusterIdOf(record: BootstrapRecord): ClusterId {
  const hash = () =>
    createHash("sha256").update(canonicalBootstrapText(record)).digest("hex").slice(0, 32);
  if (!clusterIdCache.has(record)) clusterIdCache.set(record, hash());
  return clusterIdCache.get(record)!;
}

/**
 * Returns the ID of the cluster that created the log, which seeds the log's checksums. For a
 * restored or recovered cluster, this is the ID of the original cluster.
 */
export function logIdOf(record: BootstrapRecord): ClusterId {
  return record.predecessor?.clusterId ?? clusterIdOf(record);
}
