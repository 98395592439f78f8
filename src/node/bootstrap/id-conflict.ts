/** Decides which of two running processes keeps a node ID that both use. */

import { assert } from "../../base/assert.ts";
import type { successorCluster } from "../../protocol/schemas.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import { whichIsSuccessor } from "../../storage/directory/successor.ts";
import { sameRecord, namedIncarnation } from "./bootstrap-record.ts";

/** Uptimes that differ by less count as equal: each side compares its own uptime now with the
 *  other's of some time ago, so for processes started together both would believe that they are
 *  the older one. */
const UPTIME_TIE_MS = 2_000;

/** Who keeps an id that two live processes claim. "both": the hellos are of one process (an echo),
 *  or each has the id in a cluster of its own. */
type ClaimOutcome = "mine" | "theirs" | "neither" | "both";

/** What of a hello decides a claim. */
type Claim = Pick<
  NodeHello,
  "id" | "incarnation" | "bootId" | "bootstrapRecord" | "isMember" | "uptimeMs"
>;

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
  const records = [mine.bootstrapRecord, theirs.bootstrapRecord] as const;
  const newer = whichIsSuccessor(...records);
  if (!mine.isMember || !theirs.isMember || newer === null) return false;
  const child = records[newer];
  return child !== null && namedIncarnation(child, mine.id) === null;
}

/** Both are members of one cluster, and only the other one has been one since its founding. */
function isReplacement(claim: Claim, other: Claim): boolean {
  const { bootstrapRecord: founding } = claim;
  if (!claim.isMember || !other.isMember || founding === null || other.bootstrapRecord === null)
    return false;
  if (!sameRecord(founding, other.bootstrapRecord)) return false;
  const founder = namedIncarnation(founding, claim.id);
  return founder === other.incarnation && founder !== claim.incarnation;
}

function claimRank(claim: Claim): number {
  if (claim.isMember) return 2;
  return claim.bootstrapRecord === null ? 0 : 1;
}
