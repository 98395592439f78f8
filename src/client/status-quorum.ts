/** Decides which voters a cluster can rely on for its quorum. Performs no I/O. */

import { groupBy } from "../base/lists.ts";
import type { NodeId } from "../base/types.ts";
import type { NodeReport } from "../protocol/status-report.ts";
import { majorityOf } from "../raft/membership.ts";
import type { ClusterStatus, NodeStatus } from "./types.ts";

/** Members send each other a message every second, but rarely before they become members. */
const BROKEN_LINK_THRESHOLD_MS = 10_000;

export function mayVote({ member, role, votingDisabledReason: mute, cutOff }: NodeStatus): boolean {
  return member === "voter" && role !== "unreachable" && mute === null && cutOff === null;
}

/** Returns whether a member counts toward the quorum that must remain after a failure. */
export function isDependable(row: NodeStatus): boolean {
  return mayVote(row) && canStore(row) && !row.corrupt;
}

/** Returns false if a member's disk is full or its replication is stalled. */
export function canStore({ diskFull, stalledMs }: NodeStatus): boolean {
  return !diskFull && stalledMs === null;
}

/** Lists the pairs of these voters in which one has long received nothing from the other. Such a
 *  pair replicates normally, but cannot hold an election together. */
export function brokenLinks(
  voters: readonly NodeStatus[],
  reports: readonly NodeReport[],
): readonly (readonly [NodeId, NodeId])[] {
  const silentMs = (from: NodeStatus, to: NodeStatus): number => {
    const own = reports.find(({ id, state }) => id === to.id && state === "member");
    const peerReport = own?.peers.find(({ id, member }) => id === from.id && member);
    const lastContactMs = peerReport === undefined ? 0 : (peerReport.lastContactMs ?? Infinity);
    return Math.min(lastContactMs, from.uptimeMs ?? 0, to.uptimeMs ?? 0);
  };
  // The leader's links are covered by `cutOff`.
  const followers = voters.filter(({ role }) => role !== "leader");
  return followers.flatMap((one, at) =>
    followers
      .slice(at + 1)
      .filter(
        (other) => Math.max(silentMs(one, other), silentMs(other, one)) >= BROKEN_LINK_THRESHOLD_MS,
      )
      .map((other) => [one.id, other.id] as const),
  );
}

/** Counts the voters that remain if one end of every broken link is left out. */
export function countConnected(
  voters: readonly NodeStatus[],
  reports: readonly NodeReport[],
): number {
  let count = voters.length;
  for (let links = brokenLinks(voters, reports); links.length > 0; count -= 1) {
    const ends = [...groupBy(links.flat(), (id) => id).values()];
    const worst = ends.toSorted((a, b) => b.length - a.length)[0]?.[0];
    links = links.filter(([one, other]) => one !== worst && other !== worst);
  }
  return count;
}

/** So many voters there are to be: those that there are; or, while none of them may fail, those of
 *  the cluster on whose log this one was founded, if that could lose one. */
export function intendedVoterCount(voters: number, reports: readonly NodeReport[]): number {
  const predecessorVoters = Math.max(
    0,
    ...reports.map(({ predecessorVoters: predecessorVoters }) => predecessorVoters),
  );
  return majorityOf(voters) === voters && majorityOf(predecessorVoters) < predecessorVoters
    ? predecessorVoters
    : voters;
}

/** There is a leader, but without those whose disks are full it has no majority. */
export function lacksDiskQuorum({ leader, nodes: rows, voters }: ClusterStatus): boolean {
  const there = rows.filter((row) => row.member === "voter" && row.reachable);
  const withFreeSpace = there.filter(({ diskFull }) => !diskFull).length;
  return (
    leader !== null && there.length >= majorityOf(voters) && withFreeSpace < majorityOf(voters)
  );
}
