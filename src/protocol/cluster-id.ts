/** Derives a cluster's ID and its log ID from its bootstrap record. */

import { createHash } from "node:crypto";
import type { ClusterId, BootstrapRecord } from "../base/types.ts";

/**
 * Returns the text whose SHA-256 hash yields the cluster ID. It consists of these lines:
 *
 *     raft bootstrap 1
 *     NAME
 *     ID INCARNATION      one line for each initial member, sorted by ID
 *     predecessor none    or: predecessor CLUSTER_ID [EARLIER_INDEX...] INDEX TERM CHECKSUM
 *
 * Numbers are decimal. The text is part of the disk format, because the cluster ID seeds the log's
 * checksums.
 */
export function canonicalBootstrapText(record: BootstrapRecord): string {
  const initialMembers = [...record.initialMembers].sort((a, b) => a.id - b.id);
  const lines = initialMembers.map((member) => `${member.id} ${member.incarnation}\n`).join("");
  const predecessor = record.predecessor;
  const predecessorText =
    predecessor === null
      ? "none"
      : [
          predecessor.clusterId,
          ...predecessor.earlierIndexes,
          predecessor.index,
          predecessor.term,
          predecessor.checksum,
        ].join(" ");
  return `raft bootstrap 1\n${record.cluster}\n${lines}predecessor ${predecessorText}\n`;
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
