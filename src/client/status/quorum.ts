/** Decides which voters a cluster can rely on for its quorum. Performs no I/O. */

import type { NodeId } from "../../base/types.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import { majorityOf } from "../../raft/membership.ts";
import { msSinceContact } from "./reports.ts";
import type { ClusterStatus, NodeStatus } from "../types.ts";

/**
 * The time without a message after which a link between two voters counts as broken. Members
 * exchange a message every second, but a node sends far fewer before it becomes a member.
 */
const BROKEN_LINK_THRESHOLD_MS = 10_000;

/**
 * Reports whether a node is a voter that responds, is allowed to vote, and is not cut off from the
 * leader.
 */
export function mayVote({ member, role, votingDisabledReason, cutOff }: NodeStatus): boolean {
  return (
    member === "voter" && role !== "unreachable" && votingDisabledReason === null && cutOff === null
  );
}

/** Returns whether a member counts toward the quorum that must remain after a failure. */
export function isDependable(row: NodeStatus): boolean {
  return mayVote(row) && canStore(row) && !row.corrupt;
}

/** Returns false if a member's disk is full or its replication is stalled. */
export function canStore({ diskFull, stalledMs }: NodeStatus): boolean {
  return !diskFull && stalledMs === null;
}

/**
 * Lists the pairs of followers in which one follower has received nothing from the other for 10
 * seconds. Such a pair replicates normally, but cannot hold an election together.
 */
export function brokenLinks(
  voters: readonly NodeStatus[],
  reports: readonly NodeReport[],
): readonly (readonly [NodeId, NodeId])[] {
  const reportOf = (row: NodeStatus): NodeReport | undefined =>
    reports.find(({ id, state }) => id === row.id && state === "member");
  const noContactMs = (from: NodeStatus, to: NodeStatus): number => {
    const [sender, receiver] = [reportOf(from), reportOf(to)];
    if (sender === undefined || receiver === undefined) return 0;
    return Math.min(msSinceContact(receiver, sender) ?? 0, from.uptimeMs ?? 0, to.uptimeMs ?? 0);
  };
  // Skip the leader's links, because `NodeStatus.cutOff` already reports problems with them.
  const followers = voters.filter(({ role }) => role !== "leader");
  return followers.flatMap((follower, position) =>
    followers
      .slice(position + 1)
      .filter(
        (other) =>
          Math.max(noContactMs(follower, other), noContactMs(other, follower)) >=
          BROKEN_LINK_THRESHOLD_MS,
      )
      .map((other) => [follower.id, other.id] as const),
  );
}

/** Counts the voters that remain after one of the two nodes of every broken link is left out. */
export function countConnected(
  voters: readonly NodeStatus[],
  reports: readonly NodeReport[],
): number {
  let count = voters.length;
  for (let links = brokenLinks(voters, reports); links.length > 0; count -= 1) {
    const linksByNode = [...Map.groupBy(links.flat(), (id) => id).values()];
    const worst = linksByNode.toSorted((a, b) => b.length - a.length)[0]?.[0];
    links = links.filter(([follower, other]) => follower !== worst && other !== worst);
  }
  return count;
}

/**
 * Returns the number of voters that the cluster should have, which is normally the number that it
 * has.
 *
 * The exception is a restored or recovered cluster that cannot tolerate any failure although its
 * predecessor could. That cluster should grow back to the size of its predecessor.
 */
export function intendedVoterCount(voters: number, reports: readonly NodeReport[]): number {
  const predecessorVoters = Math.max(
    0,
    ...reports.map(({ predecessorVoters }) => predecessorVoters),
  );
  return majorityOf(voters) === voters && majorityOf(predecessorVoters) < predecessorVoters
    ? predecessorVoters
    : voters;
}

/**
 * Reports whether the cluster has a leader and a reachable quorum, but fewer than a quorum of
 * voters have free disk space.
 */
export function lacksDiskQuorum({ leader, nodes: rows, voters }: ClusterStatus): boolean {
  const reachable = rows.filter((row) => row.member === "voter" && row.reachable);
  const withFreeSpace = reachable.filter(({ diskFull }) => !diskFull).length;
  return (
    leader !== null && reachable.length >= majorityOf(voters) && withFreeSpace < majorityOf(voters)
  );
}
