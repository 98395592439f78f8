/**
 * Clusters that were founded on this one's log, because a person took this one for dead: what if
 * it lives, or its members come back?
 *
 *     hears a child, or a member that knows one ──> waits: gives no vote, after a restart too
 *     leads                                     ──> has resumed every child that it knows, for good
 *     hears a member that has resumed one      ──> the same
 *     the user runs `raft resume`               ──> the same, for the clusters that it names
 *
 * To have a leader proves less: a late word of one that leads no more looks like that.
 * So the dead do not elect each other beside the child, and no cluster that has a leader is ended
 * by a child that somebody founds behind a cut cable, not even when one member after the other is
 * started again; unless its leader dies in the very moment in which the child is first heard.
 */

import type { ValueOf } from "../../base/schema.ts";
import type { ClusterId, BootstrapRecord } from "../../base/types.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import { type successorCluster, MAX_SUCCESSOR_CLUSTERS } from "../../protocol/schemas.ts";
import { clusterIdOf } from "../../storage/directory/cluster-id.ts";
import { isSuccessorOf } from "../../storage/directory/successor.ts";
import { isSameRecord } from "./bootstrap-record.ts";

export type KnownSuccessor = ValueOf<typeof successorCluster>;

/** All children that a member of the cluster `localRecord` knows of, `known` those before. `isLeader`: it does
 *  so now. */
export function mergeSuccessors(
  known: readonly KnownSuccessor[],
  localRecord: BootstrapRecord,
  isLeader: boolean,
  hellos: Iterable<Pick<NodeHello, "bootstrapRecord" | "successors">>,
): readonly KnownSuccessor[] {
  const all = [...known];
  for (const { bootstrapRecord, successors } of hellos) {
    if (bootstrapRecord === null) continue;
    if (isSameRecord(bootstrapRecord, localRecord)) all.push(...successors);
    else if (isSuccessorOf(bootstrapRecord, localRecord))
      all.push({ clusterId: clusterIdOf(bootstrapRecord), resumed: false });
  }
  const resumed = new Map<ClusterId, boolean>();
  for (const successor of all)
    resumed.set(
      successor.clusterId,
      isLeader || successor.resumed || resumed.get(successor.clusterId) === true,
    );
  // Those for which members wait are kept before all others.
  return [...resumed]
    .map(([clusterId, resumed]) => ({ clusterId, resumed }))
    .sort((a, b) => Number(a.resumed) - Number(b.resumed))
    .slice(0, MAX_SUCCESSOR_CLUSTERS);
}

/** The child because of which a member waits; undefined: it does not. */
export function awaitedSuccessorOf(
  successors: readonly KnownSuccessor[],
): KnownSuccessor | undefined {
  return successors.find(({ resumed }) => !resumed);
}
