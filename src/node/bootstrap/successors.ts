/**
 * Clusters that were founded on this one's log, because a person took this one for dead: what if
 * it lives, or its members come back?
 *
 *     hears a child, or a member that knows one ──> waits: gives no vote, after a restart too
 *     leads                                     ──> has outlived every child that it knows, for good
 *     hears a member that has outlived one      ──> the same
 *     the user runs `raft resume`               ──> the same, for the clusters that it names
 *
 * To have a leader proves less: a late word of one that leads no more looks like that.
 * So the dead do not elect each other beside the child, and no cluster that has a leader is ended
 * by a child that somebody founds behind a cut cable, not even when one member after the other is
 * started again; unless its leader dies in the very moment in which the child is first heard.
 */

import { type ValueOf } from "../../base/schema.ts";
import { type successorCluster, MAX_SUCCESSOR_CLUSTERS } from "../../protocol/schemas.ts";
import type { ClusterId, BootstrapRecord } from "../../base/types.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import { clusterIdOf } from "../../storage/directory/identity.ts";
import { isSuccessorOf } from "../../storage/directory/successor.ts";
import { sameRecord } from "./bootstrap-record.ts";

export type Child = ValueOf<typeof successorCluster>;

/** All children that a member of the cluster `own` knows of, `known` those before. `leads`: it does
 *  so now. */
export function childrenHeard(
  known: readonly Child[],
  own: BootstrapRecord,
  leads: boolean,
  hellos: Iterable<Pick<NodeHello, "bootstrapRecord" | "successors">>,
): readonly Child[] {
  const all = [...known];
  for (const { bootstrapRecord: founding, successors: children } of hellos) {
    if (founding === null) continue;
    if (sameRecord(founding, own)) all.push(...children);
    else if (isSuccessorOf(founding, own))
      all.push({ clusterId: clusterIdOf(founding), resumed: false });
  }
  const resumed = new Map<ClusterId, boolean>();
  for (const child of all)
    resumed.set(child.clusterId, leads || child.resumed || resumed.get(child.clusterId) === true);
  // Those for which members wait are kept before all others.
  return [...resumed]
    .map(([clusterId, resumed]) => ({ clusterId, resumed }))
    .sort((a, b) => Number(a.resumed) - Number(b.resumed))
    .slice(0, MAX_SUCCESSOR_CLUSTERS);
}

/** The child because of which a member waits; undefined: it does not. */
export function heirOf(children: readonly Child[]): Child | undefined {
  return children.find(({ resumed }) => !resumed);
}
