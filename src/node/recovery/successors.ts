/**
 * Decides whether a cluster stops in favor of a successor.
 *
 * A successor is a cluster that a user has restored or recovered from this cluster's log, in the
 * belief that this cluster was lost. The old members may still be running, or may return later. For
 * each successor that it knows, a member is either waiting (it does not vote, even after a restart)
 * or has resumed (it ignores the successor permanently):
 *
 *     it learns of the successor, directly or from a member ──> waiting
 *     it is the leader ───────────────────────────────────────> resumed
 *     another member has resumed ─────────────────────────────> resumed
 *     the user runs `raft resume` for the successor ──────────> resumed
 *
 * Merely knowing a leader is not enough to resume, because a delayed message from a former leader
 * looks the same.
 *
 * As a result, returning members do not elect a leader alongside the successor. Conversely, a
 * successor that was created during a partition does not stop a cluster that has a leader, even
 * through a rolling restart. The exception is if that leader fails just as the successor is first
 * seen.
 */

import type { ValueOf } from "../../base/schema.ts";
import type { ClusterId, BootstrapRecord } from "../../base/types.ts";
import type { NodeHello } from "../../formats/hello.ts";
import { type successorCluster, MAX_SUCCESSOR_CLUSTERS } from "../../formats/schemas.ts";
import { clusterIdOf } from "../../formats/cluster-id.ts";
import { isSuccessorOf } from "../../formats/successor.ts";
import { isSameRecord } from "../bootstrap/bootstrap-record.ts";

/** The ID of a successor cluster, and whether this cluster has resumed in spite of it. */
export type KnownSuccessor = ValueOf<typeof successorCluster>;

/**
 * Merges the successors that this member already knows with those that its peers' hellos reveal.
 *
 * @param isLeader - Whether this node is the leader now. A leader marks every successor as resumed.
 */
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
  // Sort the awaited successors first, so that they remain if the list has to be shortened.
  return [...resumed]
    .map(([clusterId, resumed]) => ({ clusterId, resumed }))
    .sort((a, b) => Number(a.resumed) - Number(b.resumed))
    .slice(0, MAX_SUCCESSOR_CLUSTERS);
}

/**
 * Returns a successor cluster for which this member withholds its vote, or undefined if there is
 * none.
 */
export function awaitedSuccessorOf(
  successors: readonly KnownSuccessor[],
): KnownSuccessor | undefined {
  return successors.find(({ resumed }) => !resumed);
}
