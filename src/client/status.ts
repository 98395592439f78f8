/** One view of the cluster from what each reachable node says of itself.
 *
 *  One row per member of the newest committed configuration, always; a member that does not answer
 *  is shown as it was last known by the leader, or by whoever heard it last. Then strangers that
 *  wait outside. Before founding: one row per founder. Pure. */

import { splitUserHost } from "../base/hosts.ts";
import { groupBy } from "../base/lists.ts";
import type { ClusterId, LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import type { Fact, JoiningFact } from "../diagnostics/diagnostics.ts";
import { fillingDisk, foundersSaid, fullDisks } from "../diagnostics/findings.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { NodeReport, PeerReport } from "../protocol/requests.ts";
import { majorityOf, memberOf, votersOf } from "../raft/membership.ts";
import type { Member } from "../raft/types.ts";
import { countEntriesBetween } from "../storage/directory/successor.ts";
import type { ClusterKey } from "../transport/key.ts";
import type { ClusterStatus, NodeStatus } from "./types.ts";

/** A node's report and what this client measured of it. */
export interface ReceivedReport {
  readonly report: NodeReport;
  readonly rttMs: number | null;
  /** Between its heartbeats, when it leads; null: it was asked through another node. */
  readonly heartbeatMs: number | null;
}

/** Whoever another node heard so lately is there; so many of the default are 400 ms. */
const ALIVE_HEARTBEAT_COUNT = 8;
/** Heard within this time: there, if only as others see it. */
const MEMBER_CONTACT_TIMEOUT_MS = 2_000;
/** Whoever waits, for the founding or outside, says little: a keep-alive, and some patience. */
const NON_MEMBER_CONTACT_TIMEOUT_MS = 10_000;

/** A member that stores nothing for this long is stalled. A busy disk takes far less for a sync. */
const STALL_THRESHOLD_MS = 3_000;
/** Members send each other a message every second, but rarely before they become members. */
const BROKEN_LINK_THRESHOLD_MS = 10_000;
const SUPERSEDED_REASON =
  "it has discovered a recovered or restored cluster that replaces this one";

/** Merges what was heard. */
export function mergeStatus(received: readonly ReceivedReport[], key: ClusterKey): ClusterStatus {
  const reports = received.map(({ report }) => report).toSorted((a, b) => a.id - b.id);
  const leader = leaderOf(reports);
  const configuration = newestConfiguration(reports);
  const members = configuration?.members ?? [];
  const proposals = configuration === null ? foundersSaid(bootstrapReports(reports)) : [];
  const initialVoters = proposals[0]?.initialVoters ?? [];
  const known = new Set([...members.map(({ id }) => id), ...initialVoters]);
  // Also a node under a member's id with other data: wiped, or another seat.
  const isMember = ({ id, incarnation }: NodeReport): boolean =>
    members.some((one) => one.id === id && one.incarnation === incarnation);
  const nonMembers = received.filter(
    ({ report }) => !initialVoters.includes(report.id) && !isMember(report),
  );
  const context: MergeContext = { heard: received, leader, reports, aliveMs: aliveMs(received) };
  // Strangers stand below the members; before founding nobody is one.
  const isNonMember = ({ member }: NodeStatus): boolean => member === "none" && members.length > 0;
  const rows = [
    ...members.map((member) => memberRow(member, context)),
    ...initialVoters.map((id) => initialMemberRow(id, context)),
    ...nonMembers.map((one) => reachableRow(one, "none", context)),
    ...indirectNonMembers(known, received, leader).map(nonMemberRow),
  ].sort((a, b) => Number(isNonMember(a)) - Number(isNonMember(b)) || a.id - b.id);
  const voting = rows.filter(({ member }) => member === "voter");
  const reachable = voting.filter(mayVote);
  const dependable = countConnected(voting.filter(isDependable), reports);
  const withOtherData = voting.filter(
    ({ id, role }) => role === "unreachable" && nonMembers.some(({ report }) => report.id === id),
  );
  const isQuorumLost =
    leader === null && voting.length - withOtherData.length < majorityOf(voting.length);
  const isJoining = members.some(({ role }) => role === "joining");
  const canLose = leader === null ? 0 : Math.max(0, dependable - majorityOf(voting.length));
  return {
    cluster: key.cluster,
    auth: key.auth,
    bootstrapped: configuration !== null,
    leader: leader?.id ?? null,
    leaderSinceMs: leader?.leaderSinceMs ?? null,
    term: Math.max(0, ...reports.map(({ term }) => term)),
    healthy:
      leader !== null &&
      dependable === voting.length &&
      !isJoining &&
      intendedVoterCount(voting.length, reports) === voting.length,
    voters: voting.length,
    reachableVoters: reachable.length,
    failureTolerance: canLose,
    waitingFor: initialVoters.filter((id) =>
      rows.some((row) => row.id === id && row.role === "unheard"),
    ),
    disagreement: proposals.length > 1 ? proposals : null,
    votersWithoutData: isQuorumLost ? withOtherData.map(({ id }) => id) : [],
    nodes: rows,
    reports,
  };
}

function mayVote({ member, role, votingDisabledReason: mute, cutOff }: NodeStatus): boolean {
  return member === "voter" && role !== "unreachable" && mute === null && cutOff === null;
}

/** Returns whether a member counts toward the quorum that must remain after a failure. */
function isDependable(row: NodeStatus): boolean {
  return mayVote(row) && canStore(row) && !row.corrupt;
}

/** Lists the pairs of these voters in which one has long received nothing from the other. Such a
 *  pair replicates normally, but cannot hold an election together. */
function brokenLinks(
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
function countConnected(voters: readonly NodeStatus[], reports: readonly NodeReport[]): number {
  let count = voters.length;
  for (let links = brokenLinks(voters, reports); links.length > 0; count -= 1) {
    const ends = [...groupBy(links.flat(), (id) => id).values()];
    const worst = ends.toSorted((a, b) => b.length - a.length)[0]?.[0];
    links = links.filter(([one, other]) => one !== worst && other !== worst);
  }
  return count;
}

/** Returns false if a member's disk is full or its replication is stalled. */
export function canStore({ diskFull, stalledMs }: NodeStatus): boolean {
  return !diskFull && stalledMs === null;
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

function aliveMs(received: readonly ReceivedReport[]): number {
  return (
    ALIVE_HEARTBEAT_COUNT * Math.max(0, ...received.map(({ heartbeatMs }) => heartbeatMs ?? 0))
  );
}

interface MergeContext {
  readonly heard: readonly ReceivedReport[];
  readonly reports: readonly NodeReport[];
  readonly leader: NodeReport | null;
  /** Whoever was heard so lately is there. */
  readonly aliveMs: number;
}

/** Whoever says that it leads, in the highest term that anybody is in. */
function leaderOf(reports: readonly NodeReport[]): NodeReport | null {
  const leaders = reports.filter(({ role, state }) => role === "leader" && state === "member");
  const best = leaders.toSorted((a, b) => b.term - a.term)[0];
  if (best === undefined) return null;
  const deposed = reports.some(({ term, leader }) => term > best.term && leader !== null);
  return deposed ? null : best;
}

/** The configuration with the highest index that its reporter knows committed; else the oldest
 *  known. */
function newestConfiguration(reports: readonly NodeReport[]): NodeReport["configuration"] {
  const leader = leaderOf(reports);
  const isBootstrapped = reports.filter(
    ({ state, clusterId }) =>
      state === "member" && (leader === null || clusterId === leader.clusterId),
  );
  const known = isBootstrapped
    .flatMap(({ configuration, commitIndex }) =>
      configuration ? { configuration, commitIndex } : [],
    )
    .sort((a, b) => a.configuration.index - b.configuration.index);
  const committed = known.findLast((one) => one.configuration.index <= one.commitIndex);
  return (committed ?? known[0])?.configuration ?? null;
}

function memberRow({ id, incarnation, role }: Member, context: MergeContext): NodeStatus {
  const isOwn = ({ report }: ReceivedReport) =>
    report.id === id && report.incarnation === incarnation;
  const own = context.heard.find(isOwn);
  return own === undefined ? unreachableRow(id, role, context) : reachableRow(own, role, context);
}

function reachableRow(
  { report, rttMs }: ReceivedReport,
  member: NodeStatus["member"],
  { leader, reports, aliveMs: timeoutMs }: MergeContext,
): NodeStatus {
  const peerReport = leader?.peers.find(
    ({ id, incarnation }) => id === report.id && incarnation === report.incarnation,
  );
  const isLeader = leader?.id === report.id;
  const isBootstrapped = report.state === "member";
  const isRemoved = member === "none" && isBootstrapped && report.role !== "leader";
  const role = isRemoved ? "non-member" : report.state === "member" ? report.role : report.state;
  const isMember = member !== "none" && isBootstrapped;
  const cutOff = isMember && leader !== null && isCutOff(report, leader, timeoutMs);
  const { term, lastIndex, commitIndex, firstIndex } = report;
  const {
    address,
    uptimeMs,
    version,
    votingDisabledReason: mute,
    lostData,
    networkDisk,
    disk,
    dataDir,
  } = report;
  const own = {
    address,
    uptimeMs,
    version,
    votingDisabledReason: mute,
    lostData,
    networkDisk,
    disk,
    dataDir,
  };
  return {
    ...emptyRow(report.id, member, role),
    ...own,
    ...(isBootstrapped && { term, lastIndex, commitIndex, firstIndex }),
    lag: isLeader || leader === null || !isMember ? null : lagOf(leader, commitIndex),
    lastContactMs: isLeader ? null : (peerReport?.lastContactMs ?? null),
    lastContactWallMs: peerReport?.lastContactWallMs ?? null,
    reachable: true,
    cutOff: cutOff ? nodesInContactWith(report.id, reports) : null,
    rttMs: isLeader ? null : (peerReport?.rttMs ?? rttMs),
    fsyncMs: report.syncMs,
    longestPauseMs: report.longestPauseMs,
    host: hostOf(report.userHost),
    diskFull: !report.acceptsEntries,
    ...(isMember && healthOf(report, leader, timeoutMs)),
  };
}

/** Combines a member's own account of its health with the leader's view of its progress. */
function healthOf(
  { id, health, votingDisabledReason: mute, uptimeMs }: NodeReport,
  leader: NodeReport | null,
  timeoutMs: number,
): Pick<NodeStatus, "stalledMs" | "corrupt" | "votingDisabledReason"> {
  const leaderStalledMs =
    leader?.health?.stalledPeers.find((peer) => peer.id === id)?.stalledMs ?? 0;
  // The leader also counts the time before the member was restarted.
  const stalledMs = Math.max(Math.min(leaderStalledMs, uptimeMs), health?.writePendingMs ?? 0);
  return {
    stalledMs: stalledMs < Math.max(STALL_THRESHOLD_MS, timeoutMs) ? null : Math.round(stalledMs),
    corrupt: health !== undefined && (health.corrupt || health.corruptHeader),
    votingDisabledReason:
      mute ?? (leader !== null && health?.superseded === true ? SUPERSEDED_REASON : null),
  };
}

/** Counts the committed entries after `index`. In a restored cluster only retained entries count,
 *  because index gaps before the start of the log may be unknown. */
export function lagOf(
  { predecessor: parent, firstIndex, commitIndex }: NodeReport,
  index: LogIndex,
): number {
  const after = parent === null ? index : Math.max(index, firstIndex - 1);
  return Math.max(0, countEntriesBetween(parent, after, commitIndex));
}

/** True when one of the two has not heard the other lately, though that one leads long enough. */
function isCutOff(member: NodeReport, leader: NodeReport, timeoutMs: number): boolean {
  const silentMs = ({ peers }: NodeReport, id: NodeId): number => {
    const peerReport = peers.find((peer) => peer.id === id && peer.member);
    return peerReport === undefined ? 0 : (peerReport.lastContactMs ?? Infinity);
  };
  const noContactMs = Math.max(silentMs(leader, member.id), silentMs(member, leader.id));
  return (
    Math.min(leader.leaderSinceMs ?? 0, noContactMs) >=
    Math.max(MEMBER_CONTACT_TIMEOUT_MS, timeoutMs)
  );
}

/** Who has heard that member lately. */
function nodesInContactWith(id: NodeId, reports: readonly NodeReport[]): NodeId[] {
  const isInContact = (peer: PeerReport): boolean =>
    peer.id === id && peer.member && (peer.lastContactMs ?? Infinity) < MEMBER_CONTACT_TIMEOUT_MS;
  return reports.filter(({ peers }) => peers.some(isInContact)).map((report) => report.id);
}

/** What it held as the leader knows it. When it was there last, and whether it said goodbye, as
 *  whoever heard from it last knows: a new leader was a follower, and those seldom hear each
 *  other. */
function unreachableRow(
  id: NodeId,
  member: NodeStatus["member"],
  { reports, leader, aliveMs: timeoutMs }: MergeContext,
): NodeStatus {
  const latest = latestPeerReport(id, reports);
  const peerReport = latestPeerReport(id, leader === null ? reports : [leader]) ?? latest;
  // 0: this leader has never heard from it.
  const lastIndex = peerReport?.matchIndex || null;
  const stopped = latest?.stopped ?? false;
  return {
    ...emptyRow(id, member, "unreachable"),
    term: peerReport?.term ?? null,
    lastIndex,
    commitIndex: lastIndex,
    lag: leader === null || lastIndex === null ? null : lagOf(leader, lastIndex),
    lastContactMs: latest?.lastContactMs ?? null,
    lastContactWallMs: latest?.lastContactWallMs ?? null,
    reachable: !stopped && (peerReport?.lastContactMs ?? Infinity) < timeoutMs,
    stopped,
    successor: peerReport?.successor ?? latest?.successor,
    dataDir: peerReport?.dataDir ?? latest?.dataDir ?? null,
    address: peerReport?.address ?? latest?.address ?? null,
    host: hostOf(peerReport?.userHost ?? latest?.userHost ?? null),
  };
}

function initialMemberRow(id: NodeId, context: MergeContext): NodeStatus {
  const own = context.heard.find(({ report }) => report.id === id);
  const peerReport = latestPeerReport(id, context.reports);
  if (own !== undefined)
    return {
      ...reachableRow(own, "none", context),
      lastContactMs: peerReport?.lastContactMs ?? null,
      rttMs: peerReport?.rttMs ?? null,
    };
  if (peerReport === null || peerReport.lastContactMs === null)
    return emptyRow(id, "none", "unheard");
  const there = peerReport.lastContactMs < MEMBER_CONTACT_TIMEOUT_MS;
  const role = there ? "waiting" : "unreachable";
  return { ...unreachableRow(id, "none", context), reachable: there, role };
}

/** Strangers that only the leader hears, and heard lately; also one under a member's id. */
function indirectNonMembers(
  known: ReadonlySet<NodeId>,
  received: readonly ReceivedReport[],
  leader: NodeReport | null,
): readonly PeerReport[] {
  return (leader?.peers ?? []).filter((peer) => {
    const { id, incarnation, lastContactMs } = peer;
    if (peer.member || peer.stopped || lastContactMs === null) return false;
    const hasReported = received.some(
      ({ report }) =>
        report.id === id && (report.incarnation === incarnation || !known.has(report.id)),
    );
    // Whoever fell silent before the member began is its own former self, which was replaced.
    const member = received.find(({ report }) => report.id === id)?.report;
    const timeoutMs = known.has(id) ? NON_MEMBER_CONTACT_TIMEOUT_MS : MEMBER_CONTACT_TIMEOUT_MS;
    return !hasReported && lastContactMs < Math.min(timeoutMs, member?.uptimeMs ?? Infinity);
  });
}

function nonMemberRow(peer: PeerReport): NodeStatus {
  return {
    ...emptyRow(peer.id, "none", "non-member"),
    reachable: true,
    dataDir: peer.dataDir,
    lastContactMs: peer.lastContactMs,
    rttMs: peer.rttMs,
    address: peer.address,
    host: hostOf(peer.userHost),
  };
}

/** The report of the member or founder by whoever had contact last. */
function latestPeerReport(id: NodeId, reports: readonly NodeReport[]): PeerReport | null {
  const contactMs = (peer: PeerReport): MonotonicMs => peer.lastContactMs ?? Infinity;
  const all = reports.flatMap(({ peers }) => peers.filter((peer) => peer.id === id));
  const members = all.filter(({ member }) => member);
  const peerReport = members.length > 0 ? members : all;
  return peerReport.toSorted((a, b) => (contactMs(a) < contactMs(b) ? -1 : 1))[0] ?? null;
}

export function emptyRow(
  id: NodeId,
  member: NodeStatus["member"],
  role: NodeStatus["role"],
): NodeStatus {
  return {
    id,
    member,
    role,
    term: null,
    lastIndex: null,
    commitIndex: null,
    lag: null,
    lastContactMs: null,
    lastContactWallMs: null,
    reachable: false,
    cutOff: null,
    stopped: false,
    rttMs: null,
    fsyncMs: null,
    longestPauseMs: null,
    address: null,
    host: null,
    uptimeMs: null,
    version: null,
    firstIndex: null,
    votingDisabledReason: null,
    lostData: false,
    networkDisk: false,
    diskFull: false,
    stalledMs: null,
    corrupt: false,
    disk: null,
    dataDir: null,
  };
}

function hostOf(userHost: string | null): string | null {
  return userHost === null ? null : splitUserHost(userHost).host;
}

/** Whether everybody that is believed to run has answered: nothing more is worth waiting for. */
export function isComplete(received: readonly ReceivedReport[]): boolean {
  const reports = received.map(({ report }) => report);
  const configuration = newestConfiguration(reports);
  const expected =
    configuration === null
      ? (foundersSaid(bootstrapReports(reports))[0]?.initialVoters ?? [])
      : configuration.members.map(({ id }) => id);
  const leader = leaderOf(reports);
  if (
    reports.length === 0 ||
    (configuration !== null && leader === null && reports.length < expected.length)
  )
    return false;
  const known = new Set(expected);
  if (indirectNonMembers(known, received, leader).some(({ id }) => known.has(id))) return false;
  return expected.every((id) => {
    if (reports.some((report) => report.id === id)) return true;
    // Whoever hears it can be asked for what it says, if it does not answer here.
    const peerReport = latestPeerReport(id, reports);
    if (peerReport === null || peerReport.lastContactMs === null || peerReport.stopped) return true;
    const sendsRarely = configuration === null || isNewlyAdded(peerReport, configuration);
    return (
      peerReport.lastContactMs >= (sendsRarely ? NON_MEMBER_CONTACT_TIMEOUT_MS : aliveMs(received))
    );
  });
}

/** It was let in and has acknowledged nothing: the leader knows it from when it waited outside,
 *  where it said little. */
function isNewlyAdded(peerReport: PeerReport, configuration: NodeReport["configuration"]): boolean {
  const member = configuration?.members.find(({ id }) => id === peerReport.id);
  return member !== undefined && member.role !== "voter" && (peerReport.matchIndex ?? 0) === 0;
}

/** While none of the founders is here, whoever waits outside knows for whom. */
function bootstrapReports(reports: readonly NodeReport[]): readonly NodeReport[] {
  const waiting = reports.filter(({ state }) => state === "waiting");
  return waiting.length > 0 ? waiting : reports;
}

// ---------------------------------------------------------------------------------------------
// What is amiss in a cluster, as facts, from what its nodes say: told below the table of `raft
// status`. Pure.

/** `suspended`: nodes that are suspended on this machine, each with how it is woken. */
export function diagnoseCluster(
  status: ClusterStatus,
  suspended: ReadonlyMap<NodeId, string> = new Map(),
): readonly Fact[] {
  const { bootstrapped: isBootstrapped, nodes: rows, disagreement, waitingFor } = status;
  if (!isBootstrapped) {
    const outside = rows.filter(({ role }) => role === "non-member").map(({ id }) => id);
    const initialVoters = rows.map(({ id }) => id).filter((id) => !outside.includes(id));
    // Whoever is no founder waits longer.
    if (disagreement !== null) return [{ type: "other founders", said: disagreement }];
    return [
      ...(waitingFor.length === 0 ? [] : [{ type: "not founded", ids: waitingFor } as const]),
      ...outside.map((id): Fact => ({ type: "not a founder", id, initialVoters })),
      ...nodeWarnings(status),
    ];
  }
  const diagnostics = [
    ...diagnoseDataLoss(status),
    ...rows.flatMap((row) => diagnoseNode(row, status, suspended)),
  ];
  const successor = awaitedSuccessor(status);
  if (successor !== null && !status.reports.some(({ clusterId }) => clusterId === successor))
    diagnostics.unshift({ type: "successor missing", successor });
  diagnostics.push(
    ...rows.flatMap((row) => diagnoseStorage(row, status)),
    ...diagnoseDisks(status),
  );
  for (const ids of status.leader === null ? [] : brokenLinks(rows.filter(mayVote), status.reports))
    diagnostics.push({ type: "broken link", ids });
  const intended = intendedVoterCount(status.voters, status.reports);
  if (intended > status.voters)
    diagnostics.push({ type: "fewer voters", voters: status.voters, meant: intended });
  return [...diagnostics, ...nodeWarnings(status)];
}

/** Returns the successor cluster for which the nodes of a leaderless cluster wait, or null. */
export function awaitedSuccessor({ leader, reports }: ClusterStatus): ClusterId | null {
  if (leader !== null) return null;
  return reports.flatMap((report) => report.awaitedSuccessor ?? [])[0] ?? null;
}

/** There is a leader, but without those whose disks are full it has no majority. */
export function lacksDiskQuorum({ leader, nodes: rows, voters }: ClusterStatus): boolean {
  const there = rows.filter((row) => row.member === "voter" && row.reachable);
  const withFreeSpace = there.filter(({ diskFull }) => !diskFull).length;
  return (
    leader !== null && there.length >= majorityOf(voters) && withFreeSpace < majorityOf(voters)
  );
}

/** Explains why a member is stalled or corrupt, unless another fact already does. */
function diagnoseStorage(
  row: NodeStatus,
  { leader, reports, nodes: rows, voters }: ClusterStatus,
): readonly Fact[] {
  const { id, stalledMs, diskFull, cutOff, votingDisabledReason: mute } = row;
  const healthOfNode = (node: NodeId | null): NodeReport["health"] =>
    reports.find((report) => report.id === node && report.state === "member")?.health;
  const own = healthOfNode(id);
  const peer = peerNameOfRow(row);
  // Deleting entries is the last resort, so it is not suggested while another copy may exist.
  const mayHaveCopy = rows.some(
    (other) =>
      other !== row && other.member !== "none" && !other.corrupt && other.stalledMs === null,
  );
  const intactFrom = mayHaveCopy ? null : (own?.intactFrom ?? null);
  const diagnostics: Fact[] = [];
  if (row.corrupt && own?.corrupt === true)
    diagnostics.push({ type: "corrupt log", id, intactFrom, hasLeader: leader !== null });
  if (row.corrupt && own?.corruptHeader === true) {
    const isReplaceable = leader !== null && rows.filter(isDependable).length >= majorityOf(voters);
    diagnostics.push({ type: "corrupt header", peer, isReplaceable });
  }
  if (stalledMs === null || diskFull) return diagnostics;
  if ((own?.writePendingMs ?? 0) >= STALL_THRESHOLD_MS)
    return [...diagnostics, { type: "stalled", peer, stalledMs, cause: "disk" }];
  if (cutOff !== null || mute !== null) return diagnostics;
  const cause = rows.some((other) => other.id === leader && other.corrupt)
    ? "leader's log"
    : "unknown";
  return [...diagnostics, { type: "stalled", peer, stalledMs, cause }];
}

/** Returns how a member gets its vote back. Without a leader there is no advice, because neither
 *  remedy can be carried out and the member's data may be needed. The same holds if too few other
 *  members vote, because an election would then leave the cluster without a leader. */
function voteRemedy(
  { id, votingDisabledReason: mute }: NodeStatus,
  { leader, reports, nodes: rows, voters }: ClusterStatus,
): Pick<Extract<Fact, { type: "does not vote" }>, "remedy"> {
  const health = reports.find(
    (report) => report.id === id && report.votingDisabledReason !== null,
  )?.health;
  if (leader === null || mute === SUPERSEDED_REASON || health === undefined) return {};
  if (rows.filter(mayVote).length < majorityOf(voters)) return {};
  return { remedy: health.diverged ? "replace" : "new term" };
}

/** Members without room on their disks; or, while all have some, the one that is full first. */
export function diagnoseDisks({ nodes: rows }: ClusterStatus): readonly Fact[] {
  const members = rows.filter(({ member }) => member !== "none");
  const usages = members.flatMap((row) => {
    return row.disk === null ? [] : { ...row.disk, peer: peerNameOfRow(row), isFull: row.diskFull };
  });
  const full = fullDisks(usages.filter(({ isFull }) => isFull));
  return full.length > 0 ? full : fillingDisk(usages);
}

/** What several nodes say alike is told once. */
function nodeWarnings({ reports }: ClusterStatus): readonly Fact[] {
  const proposals = new Map(
    reports.flatMap(({ id, warnings: all }) => all.map((text) => [text, id])),
  );
  return [...proposals].map(([text, id]) => ({ type: "trouble", id, text }));
}

export function peerNameOfRow({ id, host, address, dataDir }: NodeStatus): PeerName {
  return { id, userHost: host, address, dataDir };
}

function diagnoseNode(
  row: NodeStatus,
  status: ClusterStatus,
  suspended: ReadonlyMap<NodeId, string>,
): readonly Fact[] {
  const { nodes: rows, votersWithoutData: lost, leader, reports } = status;
  const { id, member, role, votingDisabledReason: mute, lostData, cutOff } = row;
  const peer = peerNameOfRow(row);
  if (member !== "none" && role === "unreachable") {
    // Whoever waits under its id says what to do.
    if (rows.some((other) => other.id === id && other.member === "none")) return [];
    if (row.successor !== undefined && leader !== null) {
      const { clusterId: successor, userHost, dataDir } = row.successor;
      return [{ type: "moved to successor", peer: { ...peer, userHost, dataDir }, successor }];
    }
    const { stopped, lastContactWallMs: sinceMs, lastContactMs } = row;
    const silence = { sinceMs, silentMs: lastContactMs ?? 0, stopped };
    return [{ type: "silent", peer, ...silence, suspended: suspended.get(id) ?? null, left: null }];
  }
  if (lost.includes(id)) return [];
  if (member === "none")
    return isForeign(row, leader, reports) ? [] : [diagnoseNonMember(row, rows)];
  if (mute !== null) {
    const remedy = voteRemedy(row, status);
    return [{ type: "does not vote", peer, reason: mute, lostData, ...remedy }];
  }
  if (leader === null) return [];
  if (cutOff !== null)
    return [{ type: "cut off", id, leader, heardBy: cutOff.filter((other) => other !== leader) }];
  const leaderReport = reports.find((report) => report.id === leader);
  const diagnostic =
    member !== "joining" || leaderReport === undefined ? null : diagnoseJoining(id, leaderReport);
  return diagnostic === null ? [] : [diagnostic];
}

/** How far that member is, as its leader knows; null: it is not joining. */
export function diagnoseJoining(
  id: NodeId,
  { id: leader, configuration, peers, firstIndex, commitIndex, predecessor: parent }: NodeReport,
): JoiningFact | null {
  if (configuration === null || memberOf(configuration, id)?.role !== "joining") return null;
  const peerReport = new Map(peers.filter((peer) => peer.member).map((peer) => [peer.id, peer]));
  const isSilent = (of: NodeId, forMs: number): boolean =>
    of !== leader && (peerReport.get(of)?.lastContactMs ?? Infinity) >= forMs;
  const storedIndex = Math.min(peerReport.get(id)?.matchIndex ?? 0, commitIndex);
  const voters = votersOf(configuration).map((voter) => voter.id);
  // A vote that raises the majority is given while all others answer.
  const raisesQuorum = majorityOf(voters.length + 1) > majorityOf(voters.length);
  const missing = isSilent(
    id,
    storedIndex === 0 ? NON_MEMBER_CONTACT_TIMEOUT_MS : MEMBER_CONTACT_TIMEOUT_MS,
  )
    ? [id]
    : voters.filter((voter) => raisesQuorum && isSilent(voter, MEMBER_CONTACT_TIMEOUT_MS));
  const entries = Math.max(0, countEntriesBetween(parent, firstIndex - 1, storedIndex));
  const of = countEntriesBetween(parent, firstIndex - 1, commitIndex);
  return { type: "joining", id, entries, of, missing };
}

/** It belongs to another cluster, such as the one on whose log this one was founded: it says itself
 *  what to do. */
function isForeign(
  { id }: NodeStatus,
  leader: NodeId | null,
  reports: readonly NodeReport[],
): boolean {
  const own = reports.find((report) => report.id === leader)?.clusterId ?? null;
  const theirs = reports.find((report) => report.id === id)?.clusterId ?? null;
  return own !== null && theirs !== null && own !== theirs;
}

function diagnoseNonMember(row: NodeStatus, rows: readonly NodeStatus[]): Fact {
  const { id } = row;
  const members = rows.filter((other) => other.member !== "none");
  const own = members.find((other) => other.id === id);
  if (own?.reachable === true) return { type: "second node", peer: peerNameOfRow(row) };
  if (own !== undefined) return { type: "fenced", id, createdAtMs: null };
  const ids = members.map((other) => other.id);
  return { type: "outside", id, members: ids };
}

/** Too few voters still have their data: what would help, and who holds most of the rest. */
function diagnoseDataLoss({
  votersWithoutData: lost,
  voters,
  nodes: rows,
}: ClusterStatus): readonly Fact[] {
  if (lost.length === 0) return [];
  // They have a term: members' logs are there.
  const copies = rows.filter(({ member, id, term }) => {
    return member === "none" && lost.includes(id) && term !== null;
  });
  const [copy] = copies.toSorted((a, b) => (b.lastIndex ?? 0) - (a.lastIndex ?? 0));
  if (copy !== undefined) return [{ type: "copied", id: copy.id, lost }];
  const best = rows
    .filter(({ member, role }) => member !== "none" && role !== "unreachable")
    .map(({ id, lastIndex, commitIndex }) => {
      return { id, entries: lastIndex ?? 0, knowsCommitted: (commitIndex ?? 0) > 0 };
    })
    .toSorted((a, b) => b.entries - a.entries)[0];
  const needed = majorityOf(voters) - (voters - lost.length);
  return [{ type: "data gone", ids: lost, needed, best: best ?? null }];
}
