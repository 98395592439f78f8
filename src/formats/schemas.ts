/** Schemas for the values that several messages and files contain. */

import { MAX_MEMBERS } from "../base/limits.ts";
import {
  bool,
  choice,
  clusterName,
  id16,
  integer,
  ipAddress,
  list,
  nodeId,
  nullable,
  struct,
  u32,
  uint,
} from "../base/schema.ts";

/** The maximum number of successor clusters that a node remembers and announces. */
export const MAX_SUCCESSOR_CLUSTERS = 8;

/**
 * The maximum length of `Predecessor.earlierGaps`, which must fit into the datagram of a hello. A
 * further restore or recovery omits the oldest gap.
 */
export const MAX_EARLIER_GAPS = 28;

/** The schema of `IndexGap`. */
export const indexGap = struct({ from: uint, to: uint });

/** An IP address and a port. */
export const address = struct({ host: ipAddress, port: integer(1, 65_535) });

/** The fields that identify a member: its node ID and the random ID of its data directory. */
export const memberFields = { id: nodeId, incarnation: id16 };

/** The members of a cluster with their roles. */
export const members = list(
  struct({ ...memberFields, role: choice("voter", "learner", "joining") }),
  MAX_MEMBERS,
);

/** The members of a cluster, and the index of the log entry that defines them (§6). */
export const configuration = struct({ index: uint, members });

/** The schema of `RetentionPolicy`, the size and age limits beyond which the log is trimmed. */
export const retentionPolicy = struct({ bytes: nullable(uint), ageMs: nullable(uint) });

/** A cluster that was restored or recovered from the log of this cluster. */
export const successorCluster = struct({
  clusterId: id16,
  /**
   * True if this cluster continues despite the successor, because it has had a leader since or
   * because the user has run `raft resume`.
   */
  resumed: bool,
});

/** The schema of `Predecessor`, the log from which a cluster was restored or recovered. */
export const predecessor = struct({
  clusterId: id16,
  firstIndex: uint,
  index: uint,
  term: uint,
  checksum: u32,
  gapEnd: uint,
  clockMs: nullable(uint),
  earlierGaps: list(indexGap, MAX_EARLIER_GAPS),
});

/** The schema of `BootstrapRecord`, which defines a new cluster and its initial members. */
export const bootstrapRecord = struct({
  cluster: clusterName,
  initialMembers: list(struct(memberFields), MAX_MEMBERS),
  predecessor: nullable(predecessor),
});
