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
export interface Heard {
  readonly report: NodeReport;
  readonly rttMs: number | null;
  /** Between its heartbeats, when it leads; null: it was asked through another node. */
  readonly heartbeatMs: number | null;
}

/** Whoever another node heard so lately is there; so many of the default are 400 ms. */
const ALIVE_HEARTBEATS = 8;
/** Heard within this time: there, if only as others see it. */
const CONTACT_MS = 2_000;
/** Whoever waits, for the founding or outside, says little: a keep-alive, and some patience. */
const STRANGER_MS = 10_000;

/** A member that stores nothing for this long is stalled. A busy disk takes far less for a sync. */
const STALLED_MS = 3_000;
/** Members send each other a message every second, but rarely before they become members. */
const BROKEN_LINK_MS = 10_000;
const SUPERSEDED = "it has discovered a recovered or restored cluster that replaces this one";

/** Merges what was heard. */
export function mergeStatus(heard: readonly Heard[], key: ClusterKey): ClusterStatus {
  const reports = heard.map(({ report }) => report).toSorted((a, b) => a.id - b.id);
  const leader = leaderOf(reports);
  const configuration = newestConfiguration(reports);
  const members = configuration?.members ?? [];
  const said = configuration === null ? foundersSaid(foundersHere(reports)) : [];
  const founders = said[0]?.founders ?? [];
  const known = new Set([...members.map(({ id }) => id), ...founders]);
  // Also a node under a member's id with other data: wiped, or another seat.
  const isMember = ({ id, incarnation }: NodeReport): boolean =>
    members.some((one) => one.id === id && one.incarnation === incarnation);
  const strangers = heard.filter(
    ({ report }) => !founders.includes(report.id) && !isMember(report),
  );
  const context: Context = { heard, leader, reports, aliveMs: aliveMs(heard) };
  // Strangers stand below the members; before founding nobody is one.
  const isStranger = ({ member }: NodeStatus): boolean => member === "none" && members.length > 0;
  const rows = [
    ...members.map((member) => memberRow(member, context)),
    ...founders.map((id) => founderRow(id, context)),
    ...strangers.map((one) => reachableRow(one, "none", context)),
    ...unheardStrangers(known, heard, leader).map(strangerRow),
  ].sort((a, b) => Number(isStranger(a)) - Number(isStranger(b)) || a.id - b.id);
  const voting = rows.filter(({ member }) => member === "voter");
  const reachable = voting.filter(mayVote);
  const dependable = countConnected(voting.filter(isDependable), reports);
  const renewed = voting.filter(
    ({ id, role }) => role === "unreachable" && strangers.some(({ report }) => report.id === id),
  );
  const isLost = leader === null && voting.length - renewed.length < majorityOf(voting.length);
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
      votersMeant(voting.length, reports) === voting.length,
    voters: voting.length,
    reachableVoters: reachable.length,
    failureTolerance: canLose,
    waitingFor: founders.filter((id) =>
      rows.some((row) => row.id === id && row.role === "unheard"),
    ),
    disagreement: said.length > 1 ? said : null,
    votersWithoutData: isLost ? renewed.map(({ id }) => id) : [],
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
    const seen = own?.peers.find(({ id, member }) => id === from.id && member);
    const lastContactMs = seen === undefined ? 0 : (seen.lastContactMs ?? Infinity);
    return Math.min(lastContactMs, from.uptimeMs ?? 0, to.uptimeMs ?? 0);
  };
  // The leader's links are covered by `cutOff`.
  const followers = voters.filter(({ role }) => role !== "leader");
  return followers.flatMap((one, at) =>
    followers
      .slice(at + 1)
      .filter((other) => Math.max(silentMs(one, other), silentMs(other, one)) >= BROKEN_LINK_MS)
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
export function votersMeant(voters: number, reports: readonly NodeReport[]): number {
  const before = Math.max(0, ...reports.map(({ parentVoters }) => parentVoters));
  return majorityOf(voters) === voters && majorityOf(before) < before ? before : voters;
}

function aliveMs(heard: readonly Heard[]): number {
  return ALIVE_HEARTBEATS * Math.max(0, ...heard.map(({ heartbeatMs }) => heartbeatMs ?? 0));
}

interface Context {
  readonly heard: readonly Heard[];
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
  const founded = reports.filter(
    ({ state, clusterId }) =>
      state === "member" && (leader === null || clusterId === leader.clusterId),
  );
  const known = founded
    .flatMap(({ configuration, commitIndex }) =>
      configuration ? { configuration, commitIndex } : [],
    )
    .sort((a, b) => a.configuration.index - b.configuration.index);
  const committed = known.findLast((one) => one.configuration.index <= one.commitIndex);
  return (committed ?? known[0])?.configuration ?? null;
}

function memberRow({ id, incarnation, role }: Member, context: Context): NodeStatus {
  const isOwn = ({ report }: Heard) => report.id === id && report.incarnation === incarnation;
  const own = context.heard.find(isOwn);
  return own === undefined ? unreachableRow(id, role, context) : reachableRow(own, role, context);
}

function reachableRow(
  { report, rttMs }: Heard,
  member: NodeStatus["member"],
  { leader, reports, aliveMs: withinMs }: Context,
): NodeStatus {
  const seen = leader?.peers.find(
    ({ id, incarnation }) => id === report.id && incarnation === report.incarnation,
  );
  const leads = leader?.id === report.id;
  const founded = report.state === "member";
  const isRemoved = member === "none" && founded && report.role !== "leader";
  const role = isRemoved ? "outside" : report.state === "member" ? report.role : report.state;
  const isMember = member !== "none" && founded;
  const cutOff = isMember && leader !== null && isCutOff(report, leader, withinMs);
  const { term, lastIndex, commitIndex, firstIndex } = report;
  const { address, uptimeMs, version, mute, lostData, networkDisk, disk, dataDir } = report;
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
    ...(founded && { term, lastIndex, commitIndex, firstIndex }),
    lag: leads || leader === null || !isMember ? null : lagOf(leader, commitIndex),
    lastContactMs: leads ? null : (seen?.lastContactMs ?? null),
    lastContactWallMs: seen?.lastHeardWallMs ?? null,
    reachable: true,
    cutOff: cutOff ? hearersOf(report.id, reports) : null,
    rttMs: leads ? null : (seen?.rttMs ?? rttMs),
    fsyncMs: report.syncMs,
    longestPauseMs: report.longestPauseMs,
    host: hostOf(report.userHost),
    diskFull: !report.acceptsEntries,
    ...(isMember && healthOf(report, leader, withinMs)),
  };
}

/** Combines a member's own account of its health with the leader's view of its progress. */
function healthOf(
  { id, health, mute, uptimeMs }: NodeReport,
  leader: NodeReport | null,
  withinMs: number,
): Pick<NodeStatus, "stalledMs" | "corrupt" | "votingDisabledReason"> {
  const seenMs = leader?.health?.stalledPeers.find((peer) => peer.id === id)?.stalledMs ?? 0;
  // The leader also counts the time before the member was restarted.
  const stalledMs = Math.max(Math.min(seenMs, uptimeMs), health?.writePendingMs ?? 0);
  return {
    stalledMs: stalledMs < Math.max(STALLED_MS, withinMs) ? null : Math.round(stalledMs),
    corrupt: health !== undefined && (health.corrupt || health.corruptHeader),
    votingDisabledReason:
      mute ?? (leader !== null && health?.superseded === true ? SUPERSEDED : null),
  };
}

/** Counts the committed entries after `index`. In a restored cluster only retained entries count,
 *  because index gaps before the start of the log may be unknown. */
export function lagOf({ parent, firstIndex, commitIndex }: NodeReport, index: LogIndex): number {
  const after = parent === null ? index : Math.max(index, firstIndex - 1);
  return Math.max(0, countEntriesBetween(parent, after, commitIndex));
}

/** True when one of the two has not heard the other lately, though that one leads long enough. */
function isCutOff(member: NodeReport, leader: NodeReport, withinMs: number): boolean {
  const silentMs = ({ peers }: NodeReport, id: NodeId): number => {
    const seen = peers.find((peer) => peer.id === id && peer.member);
    return seen === undefined ? 0 : (seen.lastContactMs ?? Infinity);
  };
  const lastsMs = Math.max(silentMs(leader, member.id), silentMs(member, leader.id));
  return Math.min(leader.leaderSinceMs ?? 0, lastsMs) >= Math.max(CONTACT_MS, withinMs);
}

/** Who has heard that member lately. */
function hearersOf(id: NodeId, reports: readonly NodeReport[]): NodeId[] {
  const hears = (peer: PeerReport): boolean =>
    peer.id === id && peer.member && (peer.lastContactMs ?? Infinity) < CONTACT_MS;
  return reports.filter(({ peers }) => peers.some(hears)).map((report) => report.id);
}

/** What it held as the leader knows it. When it was there last, and whether it said goodbye, as
 *  whoever heard from it last knows: a new leader was a follower, and those seldom hear each
 *  other. */
function unreachableRow(
  id: NodeId,
  member: NodeStatus["member"],
  { reports, leader, aliveMs: withinMs }: Context,
): NodeStatus {
  const latest = lastSeen(id, reports);
  const seen = lastSeen(id, leader === null ? reports : [leader]) ?? latest;
  // 0: this leader has never heard from it.
  const lastIndex = seen?.matchIndex || null;
  const stopped = latest?.stopped ?? false;
  return {
    ...emptyRow(id, member, "unreachable"),
    term: seen?.term ?? null,
    lastIndex,
    commitIndex: lastIndex,
    lag: leader === null || lastIndex === null ? null : lagOf(leader, lastIndex),
    lastContactMs: latest?.lastContactMs ?? null,
    lastContactWallMs: latest?.lastHeardWallMs ?? null,
    reachable: !stopped && (seen?.lastContactMs ?? Infinity) < withinMs,
    stopped,
    successor: seen?.successor ?? latest?.successor,
    dataDir: seen?.dataDir ?? latest?.dataDir ?? null,
    address: seen?.address ?? latest?.address ?? null,
    host: hostOf(seen?.userHost ?? latest?.userHost ?? null),
  };
}

function founderRow(id: NodeId, context: Context): NodeStatus {
  const own = context.heard.find(({ report }) => report.id === id);
  const seen = lastSeen(id, context.reports);
  if (own !== undefined)
    return {
      ...reachableRow(own, "none", context),
      lastContactMs: seen?.lastContactMs ?? null,
      rttMs: seen?.rttMs ?? null,
    };
  if (seen === null || seen.lastContactMs === null) return emptyRow(id, "none", "unheard");
  const there = seen.lastContactMs < CONTACT_MS;
  const role = there ? "waiting" : "unreachable";
  return { ...unreachableRow(id, "none", context), reachable: there, role };
}

/** Strangers that only the leader hears, and heard lately; also one under a member's id. */
function unheardStrangers(
  known: ReadonlySet<NodeId>,
  heard: readonly Heard[],
  leader: NodeReport | null,
): readonly PeerReport[] {
  return (leader?.peers ?? []).filter((peer) => {
    const { id, incarnation, lastContactMs } = peer;
    if (peer.member || peer.stopped || lastContactMs === null) return false;
    const isHeard = heard.some(
      ({ report }) =>
        report.id === id && (report.incarnation === incarnation || !known.has(report.id)),
    );
    // Whoever fell silent before the member began is its own former self, which was replaced.
    const member = heard.find(({ report }) => report.id === id)?.report;
    const withinMs = known.has(id) ? STRANGER_MS : CONTACT_MS;
    return !isHeard && lastContactMs < Math.min(withinMs, member?.uptimeMs ?? Infinity);
  });
}

function strangerRow(peer: PeerReport): NodeStatus {
  return {
    ...emptyRow(peer.id, "none", "outside"),
    reachable: true,
    dataDir: peer.dataDir,
    lastContactMs: peer.lastContactMs,
    rttMs: peer.rttMs,
    address: peer.address,
    host: hostOf(peer.userHost),
  };
}

/** The report of the member or founder by whoever had contact last. */
function lastSeen(id: NodeId, reports: readonly NodeReport[]): PeerReport | null {
  const contactMs = (peer: PeerReport): MonotonicMs => peer.lastContactMs ?? Infinity;
  const all = reports.flatMap(({ peers }) => peers.filter((peer) => peer.id === id));
  const members = all.filter(({ member }) => member);
  const seen = members.length > 0 ? members : all;
  return seen.toSorted((a, b) => (contactMs(a) < contactMs(b) ? -1 : 1))[0] ?? null;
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
export function isComplete(heard: readonly Heard[]): boolean {
  const reports = heard.map(({ report }) => report);
  const configuration = newestConfiguration(reports);
  const expected =
    configuration === null
      ? (foundersSaid(foundersHere(reports))[0]?.founders ?? [])
      : configuration.members.map(({ id }) => id);
  const leader = leaderOf(reports);
  if (
    reports.length === 0 ||
    (configuration !== null && leader === null && reports.length < expected.length)
  )
    return false;
  const known = new Set(expected);
  if (unheardStrangers(known, heard, leader).some(({ id }) => known.has(id))) return false;
  return expected.every((id) => {
    if (reports.some((report) => report.id === id)) return true;
    // Whoever hears it can be asked for what it says, if it does not answer here.
    const seen = lastSeen(id, reports);
    if (seen === null || seen.lastContactMs === null || seen.stopped) return true;
    const saysLittle = configuration === null || isNew(seen, configuration);
    return seen.lastContactMs >= (saysLittle ? STRANGER_MS : aliveMs(heard));
  });
}

/** It was let in and has acknowledged nothing: the leader knows it from when it waited outside,
 *  where it said little. */
function isNew(seen: PeerReport, configuration: NodeReport["configuration"]): boolean {
  const member = configuration?.members.find(({ id }) => id === seen.id);
  return member !== undefined && member.role !== "voter" && (seen.matchIndex ?? 0) === 0;
}

/** While none of the founders is here, whoever waits outside knows for whom. */
function foundersHere(reports: readonly NodeReport[]): readonly NodeReport[] {
  const waiting = reports.filter(({ state }) => state === "waiting");
  return waiting.length > 0 ? waiting : reports;
}

// ---------------------------------------------------------------------------------------------
// What is amiss in a cluster, as facts, from what its nodes say: told below the table of `raft
// status`. Pure.

/** `suspended`: nodes that are suspended on this machine, each with how it is woken. */
export function statusFacts(
  status: ClusterStatus,
  suspended: ReadonlyMap<NodeId, string> = new Map(),
): readonly Fact[] {
  const { bootstrapped: founded, nodes: rows, disagreement, waitingFor } = status;
  if (!founded) {
    const outside = rows.filter(({ role }) => role === "outside").map(({ id }) => id);
    const founders = rows.map(({ id }) => id).filter((id) => !outside.includes(id));
    // Whoever is no founder waits longer.
    if (disagreement !== null) return [{ type: "other founders", said: disagreement }];
    return [
      ...(waitingFor.length === 0 ? [] : [{ type: "not founded", ids: waitingFor } as const]),
      ...outside.map((id): Fact => ({ type: "not a founder", id, founders })),
      ...troubles(status),
    ];
  }
  const facts = [...dataGone(status), ...rows.flatMap((row) => rowFacts(row, status, suspended))];
  const successor = awaitedSuccessor(status);
  if (successor !== null && !status.reports.some(({ clusterId }) => clusterId === successor))
    facts.unshift({ type: "successor missing", successor });
  facts.push(...rows.flatMap((row) => storageFacts(row, status)), ...diskFacts(status));
  for (const ids of status.leader === null ? [] : brokenLinks(rows.filter(mayVote), status.reports))
    facts.push({ type: "broken link", ids });
  const meant = votersMeant(status.voters, status.reports);
  if (meant > status.voters) facts.push({ type: "fewer voters", voters: status.voters, meant });
  return [...facts, ...troubles(status)];
}

/** Returns the successor cluster for which the nodes of a leaderless cluster wait, or null. */
export function awaitedSuccessor({ leader, reports }: ClusterStatus): ClusterId | null {
  if (leader !== null) return null;
  return reports.flatMap((report) => report.awaitedSuccessor ?? [])[0] ?? null;
}

/** There is a leader, but without those whose disks are full it has no majority. */
export function lacksRoom({ leader, nodes: rows, voters }: ClusterStatus): boolean {
  const there = rows.filter((row) => row.member === "voter" && row.reachable);
  const withRoom = there.filter(({ diskFull }) => !diskFull).length;
  return leader !== null && there.length >= majorityOf(voters) && withRoom < majorityOf(voters);
}

/** Explains why a member is stalled or corrupt, unless another fact already does. */
function storageFacts(
  row: NodeStatus,
  { leader, reports, nodes: rows, voters }: ClusterStatus,
): readonly Fact[] {
  const { id, stalledMs, diskFull, cutOff, votingDisabledReason: mute } = row;
  const healthOfNode = (node: NodeId | null): NodeReport["health"] =>
    reports.find((report) => report.id === node && report.state === "member")?.health;
  const own = healthOfNode(id);
  const peer = nameOf(row);
  // Deleting entries is the last resort, so it is not suggested while another copy may exist.
  const mayHaveCopy = rows.some(
    (other) =>
      other !== row && other.member !== "none" && !other.corrupt && other.stalledMs === null,
  );
  const intactFrom = mayHaveCopy ? null : (own?.intactFrom ?? null);
  const facts: Fact[] = [];
  if (row.corrupt && own?.corrupt === true)
    facts.push({ type: "corrupt log", id, intactFrom, hasLeader: leader !== null });
  if (row.corrupt && own?.corruptHeader === true) {
    const isReplaceable = leader !== null && rows.filter(isDependable).length >= majorityOf(voters);
    facts.push({ type: "corrupt header", peer, isReplaceable });
  }
  if (stalledMs === null || diskFull) return facts;
  if ((own?.writePendingMs ?? 0) >= STALLED_MS)
    return [...facts, { type: "stalled", peer, stalledMs, cause: "disk" }];
  if (cutOff !== null || mute !== null) return facts;
  const cause = rows.some((other) => other.id === leader && other.corrupt)
    ? "leader's log"
    : "unknown";
  return [...facts, { type: "stalled", peer, stalledMs, cause }];
}

/** Returns how a member gets its vote back. Without a leader there is no advice, because neither
 *  remedy can be carried out and the member's data may be needed. The same holds if too few other
 *  members vote, because an election would then leave the cluster without a leader. */
function voteRemedy(
  { id, votingDisabledReason: mute }: NodeStatus,
  { leader, reports, nodes: rows, voters }: ClusterStatus,
): Pick<Extract<Fact, { type: "does not vote" }>, "remedy"> {
  const health = reports.find((report) => report.id === id && report.mute !== null)?.health;
  if (leader === null || mute === SUPERSEDED || health === undefined) return {};
  if (rows.filter(mayVote).length < majorityOf(voters)) return {};
  return { remedy: health.diverged ? "replace" : "new term" };
}

/** Members without room on their disks; or, while all have some, the one that is full first. */
export function diskFacts({ nodes: rows }: ClusterStatus): readonly Fact[] {
  const members = rows.filter(({ member }) => member !== "none");
  const uses = members.flatMap((row) => {
    return row.disk === null ? [] : { ...row.disk, peer: nameOf(row), isFull: row.diskFull };
  });
  const full = fullDisks(uses.filter(({ isFull }) => isFull));
  return full.length > 0 ? full : fillingDisk(uses);
}

/** What several nodes say alike is told once. */
function troubles({ reports }: ClusterStatus): readonly Fact[] {
  const said = new Map(reports.flatMap(({ id, troubles: all }) => all.map((text) => [text, id])));
  return [...said].map(([text, id]) => ({ type: "trouble", id, text }));
}

export function nameOf({ id, host, address, dataDir }: NodeStatus): PeerName {
  return { id, userHost: host, address, dataDir };
}

function rowFacts(
  row: NodeStatus,
  status: ClusterStatus,
  suspended: ReadonlyMap<NodeId, string>,
): readonly Fact[] {
  const { nodes: rows, votersWithoutData: lost, leader, reports } = status;
  const { id, member, role, votingDisabledReason: mute, lostData, cutOff } = row;
  const peer = nameOf(row);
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
  if (member === "none") return isForeign(row, leader, reports) ? [] : [strangerFact(row, rows)];
  if (mute !== null) {
    const remedy = voteRemedy(row, status);
    return [{ type: "does not vote", peer, reason: mute, lostData, ...remedy }];
  }
  if (leader === null) return [];
  if (cutOff !== null)
    return [{ type: "cut off", id, leader, heardBy: cutOff.filter((other) => other !== leader) }];
  const leading = reports.find((report) => report.id === leader);
  const fact = member !== "joining" || leading === undefined ? null : joiningFact(id, leading);
  return fact === null ? [] : [fact];
}

/** How far that member is, as its leader knows; null: it is not joining. */
export function joiningFact(
  id: NodeId,
  { id: leader, configuration, peers, firstIndex, commitIndex, parent }: NodeReport,
): JoiningFact | null {
  if (configuration === null || memberOf(configuration, id)?.role !== "joining") return null;
  const seen = new Map(peers.filter((peer) => peer.member).map((peer) => [peer.id, peer]));
  const isSilent = (of: NodeId, forMs: number): boolean =>
    of !== leader && (seen.get(of)?.lastContactMs ?? Infinity) >= forMs;
  const heldIndex = Math.min(seen.get(id)?.matchIndex ?? 0, commitIndex);
  const voters = votersOf(configuration).map((voter) => voter.id);
  // A vote that raises the majority is given while all others answer.
  const isRaised = majorityOf(voters.length + 1) > majorityOf(voters.length);
  const missing = isSilent(id, heldIndex === 0 ? STRANGER_MS : CONTACT_MS)
    ? [id]
    : voters.filter((voter) => isRaised && isSilent(voter, CONTACT_MS));
  const entries = Math.max(0, countEntriesBetween(parent, firstIndex - 1, heldIndex));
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

function strangerFact(row: NodeStatus, rows: readonly NodeStatus[]): Fact {
  const { id } = row;
  const members = rows.filter((other) => other.member !== "none");
  const own = members.find((other) => other.id === id);
  if (own?.reachable === true) return { type: "second node", peer: nameOf(row) };
  if (own !== undefined) return { type: "fenced", id, foundedMs: null };
  const ids = members.map((other) => other.id);
  return { type: "outside", id, members: ids };
}

/** Too few voters still have their data: what would help, and who holds most of the rest. */
function dataGone({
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
