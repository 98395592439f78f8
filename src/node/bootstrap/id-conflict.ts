/** Decides which of two running processes keeps a node ID that both use. */

import { assert } from "../../base/assert.ts";
import type { successorCluster } from "../../protocol/schemas.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import { whichIsSuccessor } from "../../storage/directory/successor.ts";
import { isSameRecord, incarnationIn } from "./bootstrap-record.ts";

/** Uptimes that differ by less count as equal: each side compares its own uptime now with the
 *  other's of some time ago, so for processes started together both would believe that they are
 *  the older one. */
const UPTIME_TIE_MS = 2_000;

/** Who keeps an id that two live processes claim. "both": the hellos are of one process (an echo),
 *  or each has the id in a cluster of its own. */
type IdConflictWinner = "local" | "remote" | "neither" | "both";

/** What of a hello decides a claim. */
type Contender = Pick<
  NodeHello,
  "id" | "incarnation" | "bootId" | "bootstrapRecord" | "isMember" | "uptimeMs"
>;

/** Decides who keeps an id; the other one ends with exit code 8.
 *
 *  Both sides decide alone, each from its own hello and the other's, so the answer is
 *  antisymmetric for one pair of hellos: "local" here is "remote" there. Give it only a hello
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
export function resolveIdConflict(local: Contender, remote: Contender): IdConflictWinner {
  assert(local.id === remote.id, "only one id can be claimed twice");
  if (local.bootId === remote.bootId || areInPredecessorAndSuccessor(local, remote)) return "both";
  if (local.incarnation === remote.incarnation) return "neither";
  const rank = rankOf(local) - rankOf(remote);
  if (rank !== 0) return rank > 0 ? "local" : "remote";
  if (isReplacement(local, remote)) return "local";
  if (isReplacement(remote, local)) return "remote";
  const longerMs = local.uptimeMs - remote.uptimeMs;
  if (Math.abs(longerMs) >= UPTIME_TIE_MS) return longerMs > 0 ? "local" : "remote";
  return local.incarnation > remote.incarnation ? "local" : "remote";
}

/** Not where the child was founded under that id, with the other one's data: of a node and its copy
 *  one must end. */
function areInPredecessorAndSuccessor(local: Contender, remote: Contender): boolean {
  const records = [local.bootstrapRecord, remote.bootstrapRecord] as const;
  const newer = whichIsSuccessor(...records);
  if (!local.isMember || !remote.isMember || newer === null) return false;
  const successor = records[newer];
  return successor !== null && incarnationIn(successor, local.id) === null;
}

/** Both are members of one cluster, and only the other one has been one since its founding. */
function isReplacement(contender: Contender, other: Contender): boolean {
  const { bootstrapRecord: record } = contender;
  if (!contender.isMember || !other.isMember || record === null || other.bootstrapRecord === null)
    return false;
  if (!isSameRecord(record, other.bootstrapRecord)) return false;
  const initialIncarnation = incarnationIn(record, contender.id);
  return initialIncarnation === other.incarnation && initialIncarnation !== contender.incarnation;
}

function rankOf(contender: Contender): number {
  if (contender.isMember) return 2;
  return contender.bootstrapRecord === null ? 0 : 1;
}
