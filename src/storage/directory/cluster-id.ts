/** Derives a cluster's ID and its initial state from its bootstrap record. */

import { createHash } from "node:crypto";
import type { ClusterId, BootstrapRecord } from "../../base/types.ts";
import { FIRST_FORMAT } from "../../protocol/format.ts";
import type { Member } from "../../raft/types.ts";
import { NO_LEASES } from "../../state/lease-table.ts";
import type { StateSnapshot } from "../../state/replicated-state.ts";
import { INITIAL_RETENTION } from "../../state/retention.ts";

/**
 * Returns the text whose SHA-256 hash yields the cluster ID. It consists of these lines:
 *
 *     raft founding 1
 *     NAME
 *     ID INCARNATION      one line for each initial member, sorted by ID
 *     parent none         or: parent CLUSTER_ID [EARLIER_INDEX...] INDEX TERM CHECKSUM
 *
 * Numbers are decimal. Every word of this text is frozen, because the cluster ID seeds the log's
 * checksums and a change would make all existing data directories unreadable.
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
  return `raft founding 1\n${record.cluster}\n${lines}parent ${predecessorText}\n`;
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

/** Returns the replicated state before the first log entry, in which all initial members vote. */
export function initialStateOf(record: BootstrapRecord): StateSnapshot {
  const initialMembers = record.initialMembers.toSorted((a, b) => a.id - b.id);
  const members = initialMembers.map(({ id, incarnation }): Member => ({
    id,
    incarnation,
    role: "voter",
  }));
  return {
    summary: {
      lastClientIndex: 0,
      evictedUpTo: 0,
      ...INITIAL_RETENTION,
      recordBytes: 0,
      newestTimeMs: 0,
      format: FIRST_FORMAT,
    },
    termRuns: [],
    configurations: [{ index: 0, members }],
    sessions: new Uint8Array(0),
    leases: NO_LEASES,
  };
}
