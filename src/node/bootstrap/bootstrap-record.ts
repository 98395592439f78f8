/** Founding records compared by value: whose an id is, and whether a cluster has outlived those
 *  that were founded on its log. Pure. */

import { assert } from "../../base/assert.ts";
import { MEMBERS_MAX } from "../../base/limits.ts";
import { type child, CHILDREN_MAX, type ValueOf } from "../../base/schema.ts";
import type { ClusterId, FoundingRecord, Incarnation, NodeId } from "../../base/types.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import { clusterIdOf, foundingText } from "../../storage/directory/identity.ts";
import { isChildOf, newerOf } from "../../storage/directory/successor.ts";

/** One founder as the record names it. */
export type Founder = FoundingRecord["founders"][number];

/** The record of a first founding. Every founder makes the same one by itself: it is sorted by
 *  id and holds nothing local. */
export function foundingRecord(cluster: string, founders: readonly Founder[]): FoundingRecord {
  assert(founders.length > 0 && founders.length <= MEMBERS_MAX, "a record has 1 to 16 founders");
  const sorted = founders
    .map(({ id, incarnation }) => ({ id, incarnation }))
    .sort((a, b) => a.id - b.id);
  assert(new Set(sorted.map(({ id }) => id)).size === sorted.length, "a record names an id once");
  return { cluster, founders: sorted, parent: null };
}

/** True when both are one founding: name, pairs and parent. */
export function sameRecord(a: FoundingRecord, b: FoundingRecord): boolean {
  return foundingText(a) === foundingText(b);
}

/** The incarnation under which a record names `id`, or null when it does not name it. */
export function namedIncarnation(record: FoundingRecord, id: NodeId): Incarnation | null {
  return record.founders.find((founder) => founder.id === id)?.incarnation ?? null;
}

/** Uptimes that differ by less count as equal: each side compares its own uptime now with the
 *  other's of some time ago, so for processes started together both would believe that they are
 *  the older one. */
const UPTIME_TIE_MS = 2_000;

/** Who keeps an id that two live processes claim. "both": the hellos are of one process (an echo),
 *  or each has the id in a cluster of its own. */
type ClaimOutcome = "mine" | "theirs" | "neither" | "both";

/** What of a hello decides a claim. */
type Claim = Pick<NodeHello, "id" | "incarnation" | "bootId" | "founding" | "member" | "uptimeMs">;

/** Decides who keeps an id; the other one ends with exit code 8.
 *
 *  Both sides decide alone, each from its own hello and the other's, so the answer is
 *  antisymmetric for one pair of hellos: "mine" here is "theirs" there. Give it only a hello
 *  whose sender is alive now (it echoed this process's boot id).
 *
 *  - A member of a cluster and one that was let into its child both stay: neither cluster ends the
 *    other one, whichever has run longer.
 *  - One incarnation, two boots: a copied directory. Both stop, because a vote of either is a
 *    vote of both and nobody can say whose log is the older one.
 *  - A member before anybody who is not; then one who has signed a founding record; then a fresh
 *    one.
 *  - Of two members of one cluster the one that an operator let in before the one that the founding
 *    record names: only a replacement gives an id another incarnation.
 *  - Equals: the process that has run longer; the larger incarnation breaks the tie. */
export function claimOfId(mine: Claim, theirs: Claim): ClaimOutcome {
  assert(mine.id === theirs.id, "only one id can be claimed twice");
  if (mine.bootId === theirs.bootId || areOfParentAndChild(mine, theirs)) return "both";
  if (mine.incarnation === theirs.incarnation) return "neither";
  const rank = claimRank(mine) - claimRank(theirs);
  if (rank !== 0) return rank > 0 ? "mine" : "theirs";
  if (isReplacement(mine, theirs)) return "mine";
  if (isReplacement(theirs, mine)) return "theirs";
  const longerMs = mine.uptimeMs - theirs.uptimeMs;
  if (Math.abs(longerMs) >= UPTIME_TIE_MS) return longerMs > 0 ? "mine" : "theirs";
  return mine.incarnation > theirs.incarnation ? "mine" : "theirs";
}

/** Not where the child was founded under that id, with the other one's data: of a node and its copy
 *  one must end. */
function areOfParentAndChild(mine: Claim, theirs: Claim): boolean {
  const records = [mine.founding, theirs.founding] as const;
  const newer = newerOf(...records);
  if (!mine.member || !theirs.member || newer === null) return false;
  const child = records[newer];
  return child !== null && namedIncarnation(child, mine.id) === null;
}

/** Both are members of one cluster, and only the other one has been one since its founding. */
function isReplacement(claim: Claim, other: Claim): boolean {
  const { founding } = claim;
  if (!claim.member || !other.member || founding === null || other.founding === null) return false;
  if (!sameRecord(founding, other.founding)) return false;
  const founder = namedIncarnation(founding, claim.id);
  return founder === other.incarnation && founder !== claim.incarnation;
}

function claimRank(claim: Claim): number {
  if (claim.member) return 2;
  return claim.founding === null ? 0 : 1;
}

/** Both lists are sorted. */
export function sameIds(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, at) => id === b[at]);
}

// ---------------------------------------------------------------------------------------------
// Clusters that were founded on this one's log, because a person took this one for dead: what if
// it lives, or its members come back?
//
//     hears a child, or a member that knows one ──> waits: gives no vote, after a restart too
//     leads                                     ──> has outlived every child that it knows, for good
//     hears a member that has outlived one      ──> the same
//     the user runs `raft resume`               ──> the same, for the clusters that it names
//
// To have a leader proves less: a late word of one that leads no more looks like that.
// So the dead do not elect each other beside the child, and no cluster that has a leader is ended
// by a child that somebody founds behind a cut cable, not even when one member after the other is
// started again; unless its leader dies in the very moment in which the child is first heard.

export type Child = ValueOf<typeof child>;

/** All children that a member of the cluster `own` knows of, `known` those before. `leads`: it does
 *  so now. */
export function childrenHeard(
  known: readonly Child[],
  own: FoundingRecord,
  leads: boolean,
  hellos: Iterable<Pick<NodeHello, "founding" | "children">>,
): readonly Child[] {
  const all = [...known];
  for (const { founding, children } of hellos) {
    if (founding === null) continue;
    if (sameRecord(founding, own)) all.push(...children);
    else if (isChildOf(founding, own))
      all.push({ clusterId: clusterIdOf(founding), outlived: false });
  }
  const outlived = new Map<ClusterId, boolean>();
  for (const child of all)
    outlived.set(
      child.clusterId,
      leads || child.outlived || outlived.get(child.clusterId) === true,
    );
  // Those for which members wait are kept before all others.
  return [...outlived]
    .map(([clusterId, outlived]) => ({ clusterId, outlived }))
    .sort((a, b) => Number(a.outlived) - Number(b.outlived))
    .slice(0, CHILDREN_MAX);
}

/** The child because of which a member waits; undefined: it does not. */
export function heirOf(children: readonly Child[]): Child | undefined {
  return children.find(({ outlived }) => !outlived);
}
