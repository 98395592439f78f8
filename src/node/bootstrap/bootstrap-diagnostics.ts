/** What a person is told about a formation: for whom it waits, and everything that stands in its
 *  way. Pure. */

import type { ClusterId, BootstrapRecord, NodeId } from "../../base/types.ts";
import type { Fact } from "../../diagnostics/diagnostics.ts";
import { foundersSaid, networkFacts } from "../../diagnostics/findings.ts";
import type { PeerName } from "../../diagnostics/format.ts";
import type { DiscoveredNode } from "../../discovery/discovered-nodes.ts";
import type { DiscoveryReport } from "../../discovery/discovery.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import type { Member, RaftTimings } from "../../raft/types.ts";
import { whichIsSuccessor } from "../../storage/directory/successor.ts";
import { hasKeyTag, type ClusterKey } from "../../transport/key.ts";
import { formatTimings } from "../types.ts";
import { type InitialMember, incarnationIn, isSameIds, isSameRecord } from "./bootstrap-record.ts";
import type { BootstrapState } from "./bootstrap-state.ts";
import { awaitedSuccessorOf } from "./successors.ts";

/** A founded cluster as it is now. Its founding record says only how it began: every founder may
 *  have been replaced since. */
export interface ObservedCluster {
  readonly clusterId: ClusterId | null;
  /** Those in force, as far as this node knows. */
  readonly members: readonly Member[];
  /** It has a leader, or had one since this node was started: whatever is missing now, it is none
   *  of the past. */
  readonly isActive: boolean;
}

/** A node as it names itself. */
export function nameOf({ id, userHost, addresses, dataDir }: NodeHello): PeerName {
  return { id, userHost, address: addresses[0] ?? null, dataDir };
}

/** What lies between the nodes that are met, as far as a person can do something about it.
 *  `cluster`: that of this node, or the one that has shown itself to it; null: nobody has shown its
 *  members. */
export function diagnosePeers(
  state: BootstrapState,
  cluster: ObservedCluster | null = null,
): readonly Fact[] {
  const { phase: standing } = state;
  const hellos = state.hellos;
  if (standing === "member" || standing === "copy") return diagnoseAsMember(state, hellos, cluster);
  const diagnostics = strangers(state, hellos, cluster);
  return standing === "waiting" ? [...diagnostics, ...unmet(state, hellos)] : diagnostics;
}

/** What discovery knows beside that. */
export interface BootstrapContext {
  readonly discovery: DiscoveryReport;
  readonly key: ClusterKey;
  /** This node's address; null if it listens on all interfaces and none of them is up. */
  readonly localHost: string | null;
  readonly cluster: ObservedCluster | null;
  /** Nodes of this very cluster that were never met. */
  readonly unconnected: readonly DiscoveredNode[];
}

/** What stands between this node and its cluster, the most telling first. */
export function diagnoseBootstrap(
  state: BootstrapState,
  { discovery, key, localHost: ownHost, cluster, unconnected: unmet }: BootstrapContext,
): readonly Fact[] {
  const { phase: standing, waitingFor, hellos: processes, effectiveVoters: founderIds } = state;
  const network = networkFacts(discovery, key);
  // Whoever waits for founders may wait for those that have the key; so may a member that meets
  // nobody: its key file has changed. Else that of one member may have.
  const isIsolated = standing !== "member" || (processes.length === 0 && founderIds.length > 1);
  const relevant = isIsolated ? network : networkFacts({ ...discovery, discovered: unmet }, key);
  const strangers = relevant.filter(isKeyOrVersionMismatch);
  const fromPeers = diagnosePeers(state, cluster).filter((diagnostic) => {
    if (diagnostic.type === "not a founder" && isClusterDiscovered(discovery, key)) return false;
    return strangers.length === 0 || !SUGGESTS_NEW_CLUSTER.has(diagnostic.type);
  });
  if (standing === "member" || waitingFor.length === 0) return [...strangers, ...fromPeers];
  const diagnostics = [
    ...fromPeers,
    ...network,
    ...diagnoseOtherClusters(waitingFor, discovery, key),
  ];
  // Without a network the node has already said so, and a firewall is not to blame.
  if (diagnostics.length > 0 || ownHost === null) return diagnostics;
  return [{ type: "unheard", ids: waitingFor, ownHost }];
}

/** Who of those that are met runs with other timings than this node. */
export function diagnoseTimings(hellos: Iterable<NodeHello>, ours: RaftTimings): readonly Fact[] {
  const own = formatTimings(ours);
  return [...hellos].flatMap((hello) => {
    const theirs = formatTimings(hello.timings);
    return theirs === own ? [] : { type: "other timings", peer: nameOf(hello), theirs, ours: own };
  });
}

/** Told with a way to begin anew, which would be a mistake where only the key is missing. */
const SUGGESTS_NEW_CLUSTER: ReadonlySet<Fact["type"]> = new Set([
  "not a founder",
  "older cluster",
  "two clusters",
  "two foundings",
]);

/** A cluster without a key that has this one's name is no matter of one that has a key. */
function isKeyOrVersionMismatch(diagnostic: Fact): boolean {
  return (
    diagnostic.type === "other version" ||
    (diagnostic.type === "other key" && diagnostic.keyed !== "ours")
  );
}

/** A cluster of this name and key is heard on the network, so nothing is founded here. */
function isClusterDiscovered({ discovered }: DiscoveryReport, key: ClusterKey): boolean {
  return discovered.some(
    ({ beacon: { cluster, keyTag, clusterId } }) =>
      cluster === key.cluster && hasKeyTag(key, keyTag) && clusterId !== null,
  );
}

function diagnoseOtherClusters(
  waitingFor: readonly NodeId[],
  { discovered }: DiscoveryReport,
  key: ClusterKey,
): readonly Fact[] {
  const diagnostics = new Map(
    discovered.flatMap(({ beacon: { id, cluster, userHost, auth }, address: { host } }) => {
      if (cluster === key.cluster || !waitingFor.includes(id)) return [];
      const missingKey = auth === key.auth ? null : auth === "key" ? "ours" : "theirs";
      return [[cluster, { id, host, cluster, userHost, missingKey }] as const];
    }),
  );
  return diagnostics.size === 0
    ? []
    : [{ type: "other clusters", heard: [...diagnostics.values()] }];
}

/** What stands between the founders before anybody has signed. */
function unmet(state: BootstrapState, hellos: readonly NodeHello[]): readonly Fact[] {
  const diagnostics: Fact[] = [];
  const others = state.initialVoters.filter((id) => id !== state.id);
  const fresh = hellos.filter(
    (hello) => hello.bootstrapRecord === null && others.includes(hello.id),
  );
  const proposals = fresh.map(({ id, initialVoters }) => ({ id, initialVoters }));
  const said = foundersSaid([{ id: state.id, initialVoters: state.initialVoters }, ...proposals]);
  if (said.length > 1) diagnostics.push({ type: "other founders", said });
  for (const peer of fresh) {
    if (!isSameIds(peer.initialVoters, state.initialVoters)) continue;
    for (const id of others) {
      const isConnectedToPeer = peer.connectedMembers.some((other) => other.id === id);
      if (isConnectedToPeer && state.hellosFrom(id).length === 0)
        diagnostics.push({ type: "not between them", hears: peer.id, unheard: id });
    }
  }
  return diagnostics;
}

/** Foundings that are not this node's own, seen by one who is not a member. */
function strangers(
  state: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: ObservedCluster | null,
): readonly Fact[] {
  const { id, phase: standing } = state;
  const foreign = hellos.filter((hello) => isForeign(state, hello));
  const members = foreign.filter(hasLog);
  const accepted = foreign.filter((hello) => !hasLog(hello));
  // Whoever is no founder of that record only watches others sign theirs.
  const conflicting = accepted.filter(
    ({ bootstrapRecord }) =>
      bootstrapRecord !== null && incarnationIn(bootstrapRecord, state.id) !== null,
  );
  if (standing === "accepted")
    return foreign.length === 0 ? [] : [conflictDiagnostic(accepted, members, false)];
  const diagnostics: Fact[] = [];
  if (conflicting.length > 0 && members.length === 0)
    diagnostics.push(conflictDiagnostic(conflicting, [], false));
  const [first] = members;
  const founding = first?.bootstrapRecord ?? null;
  if (first !== undefined && founding !== null) {
    const sameCluster = members.filter(
      (hello) => hello.bootstrapRecord !== null && isSameRecord(hello.bootstrapRecord, founding),
    );
    const { clusterId, createdAtMs, lastIndex: entries } = first;
    const observed = cluster?.clusterId === clusterId ? cluster : null;
    const ids = (observed?.members ?? founding.initialMembers).map(({ id }) => id);
    const voters = votersOf(founding, observed).map(({ id }) => id);
    const fresh = hellos.filter((hello) => hello.bootstrapRecord === null).map(({ id }) => id);
    const withData = sameCluster.map(({ id }) => id);
    const quorumLoss =
      observed?.isActive === true ? null : analyzeQuorumLoss(voters, withData, [id, ...fresh]);
    if (quorumLoss !== null && standing === "waiting") {
      const peer = nameOf(first);
      diagnostics.push({
        type: "older cluster",
        peer,
        createdAtMs,
        entries,
        selfIsOlder: false,
        ...quorumLoss,
      });
    } else if (ids.includes(state.id)) diagnostics.push({ type: "fenced", id, createdAtMs });
    else diagnostics.push({ type: "outside", id, members: ids });
  } else if (standing === "non-member") {
    const founders =
      accepted[0]?.bootstrapRecord?.initialMembers.map(({ id }) => id) ?? state.initialVoters;
    diagnostics.push({ type: "not a founder", id, initialVoters: founders });
  }
  return diagnostics;
}

/** Those who decide now; the founders, where nothing later is known. */
function votersOf(
  bootstrapRecord: BootstrapRecord,
  cluster: ObservedCluster | null,
): readonly InitialMember[] {
  return cluster?.members.filter(({ role }) => role === "voter") ?? bootstrapRecord.initialMembers;
}

/** A member, or a copy of one: it has entries, and nobody may be told to wipe it. */
function hasLog({ id, incarnation, bootstrapRecord, isMember }: NodeHello): boolean {
  return (
    isMember || (bootstrapRecord !== null && incarnationIn(bootstrapRecord, id) !== incarnation)
  );
}

/** Shows another record than this node's own, or one that does not name this very directory; or
 *  was wiped after this node had signed with it. */
function isForeign(state: BootstrapState, hello: NodeHello): boolean {
  const { id, incarnation, record } = state;
  if (record === null) {
    return (
      hello.bootstrapRecord !== null && incarnationIn(hello.bootstrapRecord, id) !== incarnation
    );
  }
  if (hello.bootstrapRecord !== null) return !isSameRecord(hello.bootstrapRecord, record);
  const expectedIncarnation = incarnationIn(record, hello.id);
  if (expectedIncarnation === null || expectedIncarnation === hello.incarnation) return false;
  return !state.hellosFrom(hello.id).some((other) => other.incarnation === expectedIncarnation);
}

/** Members of this one's own cluster that have come back without their data, where it does not live
 *  and too few of the others are here to go on without them; and this node, where it is a copy. */
function diagnoseAsMember(
  state: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: ObservedCluster | null,
): Fact[] {
  const { record } = state;
  if (record === null) return [];
  // Whoever waits because of this cluster says so.
  const conflicting = hellos.filter(
    ({ bootstrapRecord, successors }) =>
      bootstrapRecord !== null &&
      !isSameRecord(bootstrapRecord, record) &&
      awaitedSuccessorOf(successors) === undefined,
  );
  const { id, isMember: member } = state;
  const diagnostics: Fact[] = [];
  const members = conflicting.filter(hasLog);
  const peers = conflicting.filter((hello) => !hasLog(hello));
  const [other] = members;
  if (peers.length > 0) diagnostics.push(conflictDiagnostic(peers, members, true));
  else if (other !== undefined) {
    const self = { id, userHost: null, address: null, dataDir: null };
    const newer = whichIsSuccessor(record, other.bootstrapRecord);
    diagnostics.push({ type: "two clusters", peers: [self, nameOf(other)], newer });
  }
  const voters = votersOf(record, cluster);
  const withData = hellos.filter(({ id, incarnation }) =>
    voters.some((voter) => voter.id === id && voter.incarnation === incarnation),
  );
  const ids = voters.map(({ id }) => id);
  if (!member) {
    const all = cluster?.members ?? record.initialMembers;
    const originals = withData.map((hello) => hello.id);
    const quorumLoss = analyzeQuorumLoss(ids, originals, [id, ...hellos.map((hello) => hello.id)]);
    if (all.some((entry) => entry.id === id))
      diagnostics.push({ type: "copied", id, lost: quorumLoss?.lost ?? [] });
    return diagnostics;
  }
  const present = [id, ...withData.map((hello) => hello.id)];
  const fresh = hellos.filter(
    ({ id, bootstrapRecord }) =>
      bootstrapRecord === null && ids.includes(id) && !present.includes(id),
  );
  const [peer] = fresh;
  const wiped = fresh.map(({ id }) => id);
  const past = cluster?.isActive === true ? null : analyzeQuorumLoss(ids, present, wiped);
  // What this node holds it has said at its start.
  const known = { createdAtMs: null, entries: null, selfIsOlder: true };
  if (peer !== undefined && past !== null)
    diagnostics.push({ type: "older cluster", peer: nameOf(peer), ...known, ...past });
  return diagnostics;
}

function conflictDiagnostic(
  peers: readonly NodeHello[],
  members: readonly NodeHello[],
  selfIsMember: boolean,
): Fact {
  const [expectedIncarnation, memberNames] = [peers.map(nameOf), members.map(nameOf)];
  return { type: "two foundings", peers: expectedIncarnation, members: memberNames, selfIsMember };
}

/** Of a cluster that cannot go on with those who are here and `withData` its data: who of its voters
 *  is elsewhere, and whose data is `lost`, because all that are not `fresh` are no majority either.
 *  Null: it can. */
function analyzeQuorumLoss(
  voters: readonly NodeId[],
  withData: readonly NodeId[],
  fresh: readonly NodeId[],
): { readonly otherMembers: readonly NodeId[]; readonly lost: readonly NodeId[] } | null {
  const absent = voters.filter((id) => !withData.includes(id));
  if (absent.length * 2 < voters.length) return null;
  const lost = absent.filter((id) => fresh.includes(id));
  const otherMembers = absent.filter((id) => !fresh.includes(id));
  return { otherMembers, lost: lost.length * 2 < voters.length ? [] : lost };
}
