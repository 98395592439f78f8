/**
 * Merges the status reports of the reachable nodes into one view of the cluster. Performs no I/O.
 *
 * The view has one row for every member of the newest committed configuration. The row of a member
 * that does not respond shows what the other nodes last knew about that member. Running non-members
 * follow the members. Before the bootstrap, the view has one row for each initial member.
 */

import { groupByInitialVoters } from "../../diagnostics/discovery-problems.ts";
import type { NodeReport, PeerReport } from "../../formats/status-report.ts";
import { majorityOf } from "../../raft/membership.ts";
import type { ClusterKey } from "../../network/transport/key.ts";
import { findLastBackup } from "./backup.ts";
import { acceptsDroppedKey, hasOutdatedKeyFile } from "./keys.ts";
import { mayVote, isDependable, countConnected, intendedVoterCount } from "./quorum.ts";
import {
  type ReceivedReport,
  NON_MEMBER_CONTACT_TIMEOUT_MS,
  aliveMs,
  leaderOf,
  newestConfiguration,
  indirectNonMembers,
  latestPeerReport,
  bootstrapReports,
  hasNameConflict,
} from "./reports.ts";
import {
  type MergeContext,
  memberRow,
  reachableRow,
  initialMemberRow,
  nonMemberRow,
} from "./rows.ts";
import { findServiceFailure } from "./services.ts";
import { findTimeFailure } from "./time.ts";
import type { ClusterStatus, NodeStatus } from "../types.ts";

/** Builds the status of the cluster from the reports that the client has received. */
export function mergeStatus(received: readonly ReceivedReport[], key: ClusterKey): ClusterStatus {
  const reports = received.map(({ report }) => report).toSorted((a, b) => a.id - b.id);
  const leader = leaderOf(reports);
  const configuration = newestConfiguration(reports);
  const members = configuration?.members ?? [];
  const proposals = configuration === null ? groupByInitialVoters(bootstrapReports(reports)) : [];
  const initialVoters = proposals[0]?.initialVoters ?? [];
  const knownIds = new Set([...members.map(({ id }) => id), ...initialVoters]);
  // A node with a member's ID but another data directory is not that member. It was wiped, or runs
  // on another machine.
  const isMember = ({ id, incarnation }: NodeReport): boolean =>
    members.some((node) => node.id === id && node.incarnation === incarnation);
  const nonMembers = received.filter(
    ({ report }) => !initialVoters.includes(report.id) && !isMember(report),
  );
  const context: MergeContext = { received, leader, reports, aliveMs: aliveMs(received) };
  // Sort non-members after members. Before the bootstrap there are no members, so the rows are
  // sorted by ID only.
  const isNonMember = ({ member }: NodeStatus): boolean => member === "none" && members.length > 0;
  const rows = [
    ...members.map((member) => memberRow(member, context)),
    ...initialVoters.map((id) => initialMemberRow(id, context)),
    ...nonMembers.map((node) => reachableRow(node, "none", context)),
    ...indirectNonMembers(knownIds, received, leader).map(nonMemberRow),
  ].sort((a, b) => Number(isNonMember(a)) - Number(isNonMember(b)) || a.id - b.id);
  const voters = rows.filter(({ member }) => member === "voter");
  const reachable = voters.filter(mayVote);
  const dependable = countConnected(voters.filter(isDependable), reports);
  const withOtherData = voters.filter(
    ({ id, role }) => role === "unreachable" && nonMembers.some(({ report }) => report.id === id),
  );
  const isQuorumLost =
    leader === null && voters.length - withOtherData.length < majorityOf(voters.length);
  const isJoining = members.some(({ role }) => role === "joining");
  const failureTolerance =
    leader === null ? 0 : Math.max(0, dependable - majorityOf(voters.length));
  return {
    cluster: key.cluster,
    // In the rotation to a first key, this client's key file can be ahead of the nodes or behind
    // them.
    auth: (reports.find(({ auth }) => auth === "none") ?? reports[0] ?? key).auth,
    bootstrapped: configuration !== null,
    leader: leader?.id ?? null,
    leaderSinceMs: leader?.leaderSinceMs ?? null,
    term: Math.max(0, ...reports.map(({ term }) => term)),
    healthy:
      leader !== null &&
      dependable === voters.length &&
      !isJoining &&
      !hasNameConflict(reports) &&
      findServiceFailure(reports) === undefined &&
      !acceptsDroppedKey({ bootstrapped: true, nodes: rows, reports }) &&
      !hasOutdatedKeyFile({ reports }) &&
      findTimeFailure({ nodes: rows, reports }) === undefined &&
      intendedVoterCount(voters.length, reports) === voters.length,
    voters: voters.length,
    reachableVoters: reachable.length,
    failureTolerance,
    waitingFor: initialVoters.filter((id) =>
      rows.some((row) => row.id === id && ["undiscovered", "unreachable"].includes(row.role)),
    ),
    disagreement: proposals.length > 1 ? proposals : null,
    votersWithoutData: isQuorumLost ? withOtherData.map(({ id }) => id) : [],
    lastBackup: findLastBackup(reports, leader),
    nodes: rows,
    reports,
  };
}

/**
 * Reports whether every node that appears to be running has sent its report, so that the client can
 * stop waiting.
 */
export function isComplete(received: readonly ReceivedReport[]): boolean {
  const reports = received.map(({ report }) => report);
  const configuration = newestConfiguration(reports);
  const expected =
    configuration === null
      ? (groupByInitialVoters(bootstrapReports(reports))[0]?.initialVoters ?? [])
      : configuration.members.map(({ id }) => id);
  const leader = leaderOf(reports);
  if (
    reports.length === 0 ||
    (configuration !== null && leader === null && reports.length < expected.length)
  )
    return false;
  const knownIds = new Set(expected);
  if (indirectNonMembers(knownIds, received, leader).some(({ id }) => knownIds.has(id)))
    return false;
  // A peer of an empty node may be a member with any ID, which shows that the cluster exists.
  const peerIds =
    configuration === null ? reports.flatMap(({ peers }) => peers.map(({ id }) => id)) : [];
  return [...expected, ...peerIds].every((id) => {
    if (reports.some((report) => report.id === id)) return true;
    // Keep waiting if another node is in contact with the missing node, because the client can
    // request the report through that node.
    const member = configuration?.members.find((candidate) => candidate.id === id);
    const peerReport = latestPeerReport(member ?? { id }, reports);
    if (peerReport === null || peerReport.lastContactMs === null || peerReport.stopped) return true;
    const sendsRarely = configuration === null || isNewlyAdded(peerReport, configuration);
    return (
      peerReport.lastContactMs >= (sendsRarely ? NON_MEMBER_CONTACT_TIMEOUT_MS : aliveMs(received))
    );
  });
}

/**
 * Reports whether a member was just added and has acknowledged no entries. The leader's last
 * contact with such a member can be several seconds old, because non-members rarely send messages.
 */
function isNewlyAdded(peerReport: PeerReport, configuration: NodeReport["configuration"]): boolean {
  const member = configuration?.members.find(({ id }) => id === peerReport.id);
  return member !== undefined && member.role !== "voter" && (peerReport.matchIndex ?? 0) === 0;
}
