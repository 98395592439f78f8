/** Decides which of two running processes keeps a node ID that both use. */

import { assert } from "../../base/assert.ts";
import type { NodeHello } from "../../formats/hello.ts";
import { whichIsSuccessor } from "../../formats/successor.ts";
import { isSameRecord, incarnationIn } from "./bootstrap-record.ts";

/**
 * Two uptimes that differ by less than this count as equal. Each process compares its current
 * uptime with a slightly older value from the other, so two that started together would both appear
 * older.
 */
export const UPTIME_TIE_MS = 2_000;

/**
 * The process that keeps a duplicate node ID. The result is "both" if the hellos come from the same
 * process, or if the two processes are members of a cluster and its successor.
 */
type IdConflictWinner = "local" | "remote" | "neither" | "both";

/** The fields of a hello that decide an ID conflict. */
type Contender = Pick<
  NodeHello,
  "id" | "incarnation" | "bootId" | "bootstrapRecord" | "hasJoined" | "uptimeMs"
>;

/**
 * Decides which of two processes keeps their common node ID. The other process exits.
 *
 * Each process decides independently, so the result is antisymmetric: if one gets "local", the
 * other gets "remote". Pass only the hello of a process that has completed a handshake with this
 * one.
 *
 * The first rule that applies decides:
 *
 * 1. A member of a cluster and a member that was added to its successor both keep running.
 * 2. If both have the same incarnation, the data directory was copied and both exit. A vote by
 *    either would count for both, and it is unknown which log is newer.
 * 3. A member wins over a node that has only accepted a bootstrap record, which wins over a new
 *    node.
 * 4. Among members of one cluster, a replacement wins over the initial member that it replaced.
 * 5. The process that has run longer wins. The larger incarnation breaks a tie.
 */
export function resolveIdConflict(local: Contender, remote: Contender): IdConflictWinner {
  assert(local.id === remote.id, "both processes in an ID conflict have the same ID");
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

/**
 * Reports whether one process is a member of a cluster and the other was added to its successor.
 * The node from which the successor was created is excluded, because it is a copy of the other
 * process's data, so one of the two must exit.
 */
function areInPredecessorAndSuccessor(local: Contender, remote: Contender): boolean {
  const records = [local.bootstrapRecord, remote.bootstrapRecord] as const;
  const newer = whichIsSuccessor(...records);
  if (!local.hasJoined || !remote.hasJoined || newer === null) return false;
  const successor = records[newer];
  return successor !== null && incarnationIn(successor, local.id) === null;
}

/**
 * Tells whether `remote` has replaced `local` in their cluster. Returns null if it has not. The
 * result is "possible" if neither is the initial member, because a hello does not show which of two
 * replacements came later.
 */
export function judgeReplacement(
  local: Contender,
  remote: Contender,
): "certain" | "possible" | null {
  if (isReplacement(remote, local)) return "certain";
  const areRivals =
    haveJoinedSameCluster(local, remote) && local.incarnation !== remote.incarnation;
  return areRivals && !isReplacement(local, remote) ? "possible" : null;
}

function haveJoinedSameCluster(one: Contender, other: Contender): boolean {
  if (one.bootstrapRecord === null || other.bootstrapRecord === null) return false;
  return (
    one.hasJoined && other.hasJoined && isSameRecord(one.bootstrapRecord, other.bootstrapRecord)
  );
}

/**
 * Reports whether `contender` has replaced `other`, which is an initial member of the same cluster.
 */
function isReplacement(contender: Contender, other: Contender): boolean {
  const { bootstrapRecord: record } = contender;
  if (record === null || !haveJoinedSameCluster(contender, other)) return false;
  const initialIncarnation = incarnationIn(record, contender.id);
  return initialIncarnation === other.incarnation && initialIncarnation !== contender.incarnation;
}

/** Ranks a process by its bootstrap progress. The higher rank keeps the node ID. */
function rankOf(contender: Contender): number {
  if (contender.hasJoined) return 2;
  return contender.bootstrapRecord === null ? 0 : 1;
}
