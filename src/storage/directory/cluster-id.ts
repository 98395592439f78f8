/** Purpose. */

import { createHash } from "node:crypto";
import type { ClusterId, BootstrapRecord } from "../../base/types.ts";
import { FIRST_FORMAT } from "../../protocol/format.ts";
import type { Member } from "../../raft/types.ts";
import { NO_LEASES } from "../../state/lease-table.ts";
import type { StateSnapshot } from "../../state/replicated-state.ts";
import { INITIAL_RETENTION } from "../../state/retention.ts";

// ---------------------------------------------------------------------------------------------
// The founding record, and the cluster id that follows from it.

/** The canonical text of a founding record; `printf ... | sha256sum` gives the cluster id:
 *
 *      raft founding 1\n
 *      NAME\n
 *      ID INCARNATION\n            one line a founder, sorted by id
 *      parent none\n               or: parent CLUSTERID INDEX TERM CHAIN\n   (decimal numbers)
 *
 *  An INDEX of each earlier founding on that log, oldest first, stands in front of the last one. */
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

/** Each hello and each beacon says one. */
const clusterIdCache = new WeakMap<BootstrapRecord, ClusterId>();

/** The first 16 bytes of SHA-256 over name and record, as hex. */
export function clusterIdOf(record: BootstrapRecord): ClusterId {
  const hash = () =>
    createHash("sha256").update(canonicalBootstrapText(record)).digest("hex").slice(0, 32);
  if (!clusterIdCache.has(record)) clusterIdCache.set(record, hash());
  return clusterIdCache.get(record)!;
}

/** The cluster that began a log, which seeds its checksums: this one, unless it was founded on the
 *  log of another. */
export function logIdOf(record: BootstrapRecord): ClusterId {
  return record.predecessor?.clusterId ?? clusterIdOf(record);
}

/** What lies before the first entry. */
export function initialStateOf(record: BootstrapRecord): StateSnapshot {
  // The configuration that a founding record puts in force: every founder a voter.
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
