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
import { timingsText } from "../types.ts";
import { type Founder, namedIncarnation, sameIds, sameRecord } from "./bootstrap-record.ts";
import type { BootstrapState } from "./bootstrap-state.ts";
import { heirOf } from "./successors.ts";

/** A founded cluster as it is now. Its founding record says only how it began: every founder may
 *  have been replaced since. */
export interface PresentCluster {
  readonly clusterId: ClusterId | null;
  /** Those in force, as far as this node knows. */
  readonly members: readonly Member[];
  /** It has a leader, or had one since this node was started: whatever is missing now, it is none
   *  of the past. */
  readonly lives: boolean;
}

/** A node as it names itself. */
export function nameOf({ id, userHost, addresses, dataDir }: NodeHello): PeerName {
  return { id, userHost, address: addresses[0] ?? null, dataDir };
}

/** What lies between the nodes that are met, as far as a person can do something about it.
 *  `cluster`: that of this node, or the one that has shown itself to it; null: nobody has shown its
 *  members. */
export function obstaclesOf(
  formation: BootstrapState,
  cluster: PresentCluster | null = null,
): readonly Fact[] {
  const { standing } = formation;
  const hellos = formation.processes;
  if (standing === "member" || standing === "copy") return newFounders(formation, hellos, cluster);
  const found = strangers(formation, hellos, cluster);
  return standing === "waiting" ? [...found, ...unmet(formation, hellos)] : found;
}

/** What discovery knows beside that. */
export interface FormationSurroundings {
  readonly discovery: DiscoveryReport;
  readonly key: ClusterKey;
  /** This node's address; null if it listens on all interfaces and none of them is up. */
  readonly ownHost: string | null;
  readonly cluster: PresentCluster | null;
  /** Nodes of this very cluster that were never met. */
  readonly unmet: readonly DiscoveredNode[];
}

/** What stands between this node and its cluster, the most telling first. */
export function formationFacts(
  formation: BootstrapState,
  { discovery, key, ownHost, cluster, unmet }: FormationSurroundings,
): readonly Fact[] {
  const { standing, waitingFor, processes, founderIds } = formation;
  const network = networkFacts(discovery, key);
  // Whoever waits for founders may wait for those that have the key; so may a member that meets
  // nobody: its key file has changed. Else that of one member may have.
  const isMissed = standing !== "member" || (processes.length === 0 && founderIds.length > 1);
  const missed = isMissed ? network : networkFacts({ ...discovery, discovered: unmet }, key);
  const strangers = missed.filter(isNotUnderstood);
  const told = obstaclesOf(formation, cluster).filter((fact) => {
    if (fact.type === "not a founder" && hearsCluster(discovery, key)) return false;
    return strangers.length === 0 || !BEGINS_ANEW.has(fact.type);
  });
  if (standing === "member" || waitingFor.length === 0) return [...strangers, ...told];
  const facts = [...told, ...network, ...otherClusters(waitingFor, discovery, key)];
  // Without a network the node has already said so, and a firewall is not to blame.
  if (facts.length > 0 || ownHost === null) return facts;
  return [{ type: "unheard", ids: waitingFor, ownHost }];
}

/** Who of those that are met runs with other timings than this node. */
export function otherTimings(hellos: Iterable<NodeHello>, ours: RaftTimings): readonly Fact[] {
  const own = timingsText(ours);
  return [...hellos].flatMap((hello) => {
    const theirs = timingsText(hello.timings);
    return theirs === own ? [] : { type: "other timings", peer: nameOf(hello), theirs, ours: own };
  });
}

/** Told with a way to begin anew, which would be a mistake where only the key is missing. */
const BEGINS_ANEW: ReadonlySet<Fact["type"]> = new Set([
  "not a founder",
  "older cluster",
  "two clusters",
  "two foundings",
]);

/** A cluster without a key that has this one's name is no matter of one that has a key. */
function isNotUnderstood(fact: Fact): boolean {
  return fact.type === "other version" || (fact.type === "other key" && fact.keyed !== "ours");
}

/** A cluster of this name and key is heard on the network, so nothing is founded here. */
function hearsCluster({ discovered: heard }: DiscoveryReport, key: ClusterKey): boolean {
  return heard.some(
    ({ beacon: { cluster, keyTag, clusterId } }) =>
      cluster === key.cluster && hasKeyTag(key, keyTag) && clusterId !== null,
  );
}

function otherClusters(
  waitingFor: readonly NodeId[],
  { discovered: heard }: DiscoveryReport,
  key: ClusterKey,
): readonly Fact[] {
  const found = new Map(
    heard.flatMap(({ beacon: { id, cluster, userHost, auth }, address: { host } }) => {
      if (cluster === key.cluster || !waitingFor.includes(id)) return [];
      const missingKey = auth === key.auth ? null : auth === "key" ? "ours" : "theirs";
      return [[cluster, { id, host, cluster, userHost, missingKey }] as const];
    }),
  );
  return found.size === 0 ? [] : [{ type: "other clusters", heard: [...found.values()] }];
}

/** What stands between the founders before anybody has signed. */
function unmet(formation: BootstrapState, hellos: readonly NodeHello[]): readonly Fact[] {
  const found: Fact[] = [];
  const others = formation.initialVoters.filter((id) => id !== formation.id);
  const fresh = hellos.filter(
    (hello) => hello.bootstrapRecord === null && others.includes(hello.id),
  );
  const proposals = fresh.map(({ id, initialVoters }) => ({ id, initialVoters }));
  const said = foundersSaid([formation, ...proposals]);
  if (said.length > 1) found.push({ type: "other founders", said });
  for (const peer of fresh) {
    if (!sameIds(peer.initialVoters, formation.initialVoters)) continue;
    for (const id of others) {
      const hearsIt = peer.connectedMembers.some((other) => other.id === id);
      if (hearsIt && formation.metAs(id).length === 0)
        found.push({ type: "not between them", hears: peer.id, unheard: id });
    }
  }
  return found;
}

/** Foundings that are not this node's own, seen by one who is not a member. */
function strangers(
  formation: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: PresentCluster | null,
): readonly Fact[] {
  const { id, standing } = formation;
  const foreign = hellos.filter((hello) => isForeign(formation, hello));
  const members = foreign.filter(holdsLog);
  const signed = foreign.filter((hello) => !holdsLog(hello));
  // Whoever is no founder of that record only watches others sign theirs.
  const rivals = signed.filter(
    ({ bootstrapRecord: founding }) =>
      founding !== null && namedIncarnation(founding, formation.id) !== null,
  );
  if (standing === "signed")
    return foreign.length === 0 ? [] : [twoFoundings(signed, members, false)];
  const found: Fact[] = [];
  if (rivals.length > 0 && members.length === 0) found.push(twoFoundings(rivals, [], false));
  const [first] = members;
  const founding = first?.bootstrapRecord ?? null;
  if (first !== undefined && founding !== null) {
    const holders = members.filter(
      (hello) => hello.bootstrapRecord !== null && sameRecord(hello.bootstrapRecord, founding),
    );
    const { clusterId, createdAtMs, lastIndex: entries } = first;
    const shown = cluster?.clusterId === clusterId ? cluster : null;
    const ids = (shown?.members ?? founding.initialMembers).map(({ id }) => id);
    const voters = votersOf(founding, shown).map(({ id }) => id);
    const fresh = hellos.filter((hello) => hello.bootstrapRecord === null).map(({ id }) => id);
    const holding = holders.map(({ id }) => id);
    const past = shown?.lives === true ? null : pastOf(voters, holding, [id, ...fresh]);
    if (past !== null && standing === "waiting") {
      const peer = nameOf(first);
      found.push({
        type: "older cluster",
        peer,
        createdAtMs,
        entries,
        selfIsOlder: false,
        ...past,
      });
    } else if (ids.includes(formation.id)) found.push({ type: "fenced", id, createdAtMs });
    else found.push({ type: "outside", id, members: ids });
  } else if (standing === "outside") {
    const founders =
      signed[0]?.bootstrapRecord?.initialMembers.map(({ id }) => id) ?? formation.initialVoters;
    found.push({ type: "not a founder", id, initialVoters: founders });
  }
  return found;
}

/** Those who decide now; the founders, where nothing later is known. */
function votersOf(founding: BootstrapRecord, cluster: PresentCluster | null): readonly Founder[] {
  return cluster?.members.filter(({ role }) => role === "voter") ?? founding.initialMembers;
}

/** A member, or a copy of one: it has entries, and nobody may be told to wipe it. */
function holdsLog({
  id,
  incarnation,
  bootstrapRecord: founding,
  isMember: member,
}: NodeHello): boolean {
  return member || (founding !== null && namedIncarnation(founding, id) !== incarnation);
}

/** Shows another record than this node's own, or one that does not name this very directory; or
 *  was wiped after this node had signed with it. */
function isForeign(formation: BootstrapState, hello: NodeHello): boolean {
  const { id, incarnation, record } = formation;
  if (record === null) {
    return (
      hello.bootstrapRecord !== null && namedIncarnation(hello.bootstrapRecord, id) !== incarnation
    );
  }
  if (hello.bootstrapRecord !== null) return !sameRecord(hello.bootstrapRecord, record);
  const named = namedIncarnation(record, hello.id);
  if (named === null || named === hello.incarnation) return false;
  return !formation.metAs(hello.id).some((other) => other.incarnation === named);
}

/** Members of this one's own cluster that have come back without their data, where it does not live
 *  and too few of the others are here to go on without them; and this node, where it is a copy. */
function newFounders(
  formation: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: PresentCluster | null,
): Fact[] {
  const { record } = formation;
  if (record === null) return [];
  // Whoever waits because of this cluster says so.
  const rivals = hellos.filter(
    ({ bootstrapRecord: founding, successors: children }) =>
      founding !== null && !sameRecord(founding, record) && heirOf(children) === undefined,
  );
  const { id, member } = formation;
  const found: Fact[] = [];
  const members = rivals.filter(holdsLog);
  const peers = rivals.filter((hello) => !holdsLog(hello));
  const [other] = members;
  if (peers.length > 0) found.push(twoFoundings(peers, members, true));
  else if (other !== undefined) {
    const self = { id, userHost: null, address: null, dataDir: null };
    const newer = whichIsSuccessor(record, other.bootstrapRecord);
    found.push({ type: "two clusters", peers: [self, nameOf(other)], newer });
  }
  const voters = votersOf(record, cluster);
  const holding = hellos.filter(({ id, incarnation }) =>
    voters.some((voter) => voter.id === id && voter.incarnation === incarnation),
  );
  const ids = voters.map(({ id }) => id);
  if (!member) {
    const all = cluster?.members ?? record.initialMembers;
    const originals = holding.map((hello) => hello.id);
    const past = pastOf(ids, originals, [id, ...hellos.map((hello) => hello.id)]);
    if (all.some((one) => one.id === id))
      found.push({ type: "copied", id, lost: past?.lost ?? [] });
    return found;
  }
  const present = [id, ...holding.map((hello) => hello.id)];
  const fresh = hellos.filter(
    ({ id, bootstrapRecord: founding }) =>
      founding === null && ids.includes(id) && !present.includes(id),
  );
  const [peer] = fresh;
  const renewed = fresh.map(({ id }) => id);
  const past = cluster?.lives === true ? null : pastOf(ids, present, renewed);
  // What this node holds it has said at its start.
  const known = { createdAtMs: null, entries: null, selfIsOlder: true };
  if (peer !== undefined && past !== null)
    found.push({ type: "older cluster", peer: nameOf(peer), ...known, ...past });
  return found;
}

function twoFoundings(
  peers: readonly NodeHello[],
  members: readonly NodeHello[],
  selfIsMember: boolean,
): Fact {
  const [named, membersNamed] = [peers.map(nameOf), members.map(nameOf)];
  return { type: "two foundings", peers: named, members: membersNamed, selfIsMember };
}

/** Of a cluster that cannot go on with those who are here and `holding` its data: who of its voters
 *  is elsewhere, and whose data is `lost`, because all that are not `fresh` are no majority either.
 *  Null: it can. */
function pastOf(
  voters: readonly NodeId[],
  holding: readonly NodeId[],
  fresh: readonly NodeId[],
): { readonly otherMembers: readonly NodeId[]; readonly lost: readonly NodeId[] } | null {
  const absent = voters.filter((id) => !holding.includes(id));
  if (absent.length * 2 < voters.length) return null;
  const lost = absent.filter((id) => fresh.includes(id));
  const otherMembers = absent.filter((id) => !fresh.includes(id));
  return { otherMembers, lost: lost.length * 2 < voters.length ? [] : lost };
}
