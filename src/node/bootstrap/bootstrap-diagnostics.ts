/**
 * Diagnoses why a node cannot bootstrap or join its cluster, from the hellos of its peers and the
 * results of discovery. Performs no I/O.
 */

import { isSameAddress } from "../../base/hosts.ts";
import { formatNodes } from "../../base/lists.ts";
import type { ClusterId, BootstrapRecord, NodeId } from "../../base/types.ts";
import type { Diagnostic } from "../../diagnostics/diagnostics.ts";
import {
  analyzeQuorumLoss,
  type QuorumLoss,
  groupByInitialVoters,
  diagnoseDiscovery,
  formatResolvedNames,
} from "../../diagnostics/discovery-problems.ts";
import type { OlderClusterDiagnostic } from "../../diagnostics/messages/bootstrap.ts";
import type { PeerName } from "../../diagnostics/format.ts";
import type { DiscoveredNode } from "../../network/discovery/discovered-nodes.ts";
import type { DiscoveryReport } from "../../network/discovery/discovery.ts";
import { isJoinOnly, type NodeHello } from "../../formats/hello.ts";
import type { Member } from "../../raft/types.ts";
import { whichIsSuccessor } from "../../formats/successor.ts";
import { hasKeyTag, type ClusterKey } from "../../network/transport/key.ts";
import { formatTimings, type LocalMember } from "../types.ts";
import { type InitialMember, incarnationIn, isSameIds, isSameRecord } from "./bootstrap-record.ts";
import { type BootstrapState, hasLog, isHeldPeer } from "./bootstrap-state.ts";
import { awaitedSuccessorOf } from "../recovery/successors.ts";

/**
 * The current state of an existing cluster. The bootstrap record is no substitute for it, because
 * any initial member may have been replaced since.
 */
export interface ObservedCluster {
  readonly clusterId: ClusterId | null;
  /** The members in the latest configuration that this node knows. */
  readonly members: readonly Member[];
  /**
   * Whether the cluster has had a leader since this node started. If so, it is not an abandoned
   * cluster, even if members are missing now.
   */
  readonly isActive: boolean;
}

/**
 * Returns the details by which a warning names a peer. They come from its hello, the message with
 * which a node introduces itself.
 */
export function nameOf({ id, userHost, addresses }: NodeHello): PeerName {
  return { id, userHost, address: addresses[0] ?? null };
}

/**
 * Returns the conflicts between this node and its connected peers that the user can resolve.
 *
 * @param cluster - This node's cluster, or the cluster that has sent it a membership notice. Null
 *   if no configuration is known.
 */
export function diagnosePeers(
  state: BootstrapState,
  cluster: ObservedCluster | null = null,
): readonly Diagnostic[] {
  const { phase } = state;
  const hellos = [...state.hellos, ...state.disconnectedMembers];
  if (phase === "member" || phase === "copy") return diagnoseAsMember(state, hellos, cluster);
  const diagnostics = diagnoseForeignRecords(state, hellos, cluster);
  // The initial voters no longer matter if the other nodes have bootstrapped without this node.
  if (phase === "accepted" || diagnostics.some(({ type }) => type === "non-member"))
    return diagnostics;
  if (phase === "waiting")
    return [...diagnostics, ...diagnoseSharedId(state), ...diagnoseInitialVoters(state, hellos)];
  // Peers that wait for this node never bootstrap without it, so it cannot be added later.
  const waiting = hellos.filter(
    (hello) => hello.bootstrapRecord === null && hello.initialVoters.includes(state.id),
  );
  return diagnostics.map((diagnostic) =>
    diagnostic.type === "not initial member" && waiting.length > 0
      ? { type: "initial members mismatch", groups: groupByInitialVoters([state, ...waiting]) }
      : diagnostic,
  );
}

/** The information about the network and the cluster that `diagnoseBootstrap` needs. */
export interface BootstrapContext {
  readonly discovery: DiscoveryReport;
  readonly key: ClusterKey;
  /** This node's IP addresses as a value for `--peers`, or null if no interface is up. */
  readonly localHost: string | null;
  readonly cluster: ObservedCluster | null;
  /** The discovered nodes of this cluster to which this node has never connected. */
  readonly unconnected: readonly DiscoveredNode[];
}

/**
 * Returns all problems that separate this node from its cluster, the most informative one first.
 */
export function diagnoseBootstrap(
  state: BootstrapState,
  { discovery, key, localHost, cluster, unconnected }: BootstrapContext,
): readonly Diagnostic[] {
  const { phase, waitingFor, hellos, effectiveVoters } = state;
  const network = diagnoseDiscovery(discovery, key);
  // Any node with a different key may be the cause if this node is not a member yet, or if it is a
  // member that reaches no peer. Otherwise, only the unconnected nodes of its own cluster matter.
  const isIsolated = phase !== "member" || (hellos.length === 0 && effectiveVoters.length > 1);
  const relevant = isIsolated ? network : diagnoseDiscovery(discovery, key, unconnected);
  const mismatches = relevant.filter(
    (diagnostic) =>
      isKeyOrVersionMismatch(diagnostic) || (!isIsolated && diagnostic.type === "key mismatch"),
  );
  const fromPeers = diagnosePeers(state, cluster).filter((diagnostic) => {
    const lacksCluster = ["not initial member", "join only"].includes(diagnostic.type);
    if (lacksCluster && isClusterDiscovered(discovery, key)) return false;
    return mismatches.length === 0 || !SUGGESTS_NEW_CLUSTER.has(diagnostic.type);
  });
  const host = discovery.otherFamilyPeer;
  // A node without a network in its family has already given the same advice.
  const unusable =
    host === null || localHost === null ? [] : [{ type: "unusable peer", host } as const];
  const isSearching = waitingFor.length > 0 || fromPeers.some(({ type }) => type === "join only");
  if (phase === "member" || !isSearching)
    return [...(isIsolated && hellos.length === 0 ? unusable : []), ...mismatches, ...fromPeers];
  const diagnostics = [
    ...unusable,
    ...fromPeers,
    ...network,
    ...diagnoseOtherClusters(waitingFor, discovery, key),
  ];
  // Do not suggest a firewall problem if there is no network, which the node has already reported.
  if (diagnostics.length === 0 && localHost !== null)
    diagnostics.push({ type: "undiscovered", ids: waitingFor, localHost });
  const isCauseKnown = fromPeers.length > 0 || mismatches.length > 0;
  return isCauseKnown ? diagnostics : [...diagnostics, ...diagnoseLookups(waitingFor, discovery)];
}

/**
 * Diagnoses an empty node whose machine has the data of a stopped member, if the user has probably
 * meant to start that member. The result replaces `problems`, which are the node's other
 * diagnostics.
 */
export function diagnoseWrongId(
  state: BootstrapState,
  cluster: ObservedCluster | null,
  localMembers: readonly LocalMember[],
  problems: readonly Diagnostic[],
): Diagnostic | null {
  const { id, hellos, phase } = state;
  // If a member runs but is not connected, the other diagnostics have the cause, such as its key.
  const stopped = localMembers.filter((local) => !local.isLocked && !state.isConnected(local));
  if (stopped[0] === undefined) return null;
  const withLog = hellos.filter(hasLog);
  if (withLog.length === 0) {
    const mayBeWrong = phase === "waiting" || isJoinOnly(state);
    return mayBeWrong ? { type: "wrong id", id, stored: stopped[0] } : null;
  }
  // The node has found a cluster, which it may be meant to join. On a machine that runs several of
  // its members, a stopped one says nothing about the ID that the user meant.
  const members =
    cluster?.members ??
    withLog.flatMap(({ bootstrapRecord }) => bootstrapRecord?.initialMembers ?? []);
  const [stored, ...others] = localMembers.filter((local) =>
    members.some(({ incarnation }) => incarnation === local.incarnation),
  );
  const lacksData = problems.some(
    ({ type }) => type === "older cluster" || type === "data mismatch",
  );
  const isWrong =
    lacksData && stored !== undefined && others.length === 0 && stopped.includes(stored);
  return isWrong ? { type: "wrong id", id, stored } : null;
}

/**
 * Reports the empty peers that decline to bootstrap. Their hellos do not confirm the connection
 * over which they have arrived.
 */
function diagnoseDeclining(state: BootstrapState, hellos: readonly NodeHello[]): Diagnostic[] {
  const declining = hellos.filter(
    ({ id, bootstrapRecord, initialVoters, connectedMembers }) =>
      bootstrapRecord === null &&
      connectedMembers.length === 0 &&
      initialVoters.includes(id) &&
      initialVoters.includes(state.id),
  );
  const peers = declining.map(nameOf).toSorted((a, b) => a.id - b.id);
  return peers.length === 0 ? [] : [{ type: "bootstrap declined", peers }];
}

/**
 * Reports the nodes whose users have yet to confirm the initial members, once all are connected.
 *
 * @param canAsk - False if this node has no terminal in which to ask its own user.
 */
export function diagnoseConsent(
  state: BootstrapState,
  self: PeerName,
  canAsk: boolean,
): readonly Diagnostic[] {
  const { phase, peersToConfirm, effectiveVoters } = state;
  const mustConfirm = peersToConfirm.length > 0;
  if (mustConfirm && !canAsk)
    return [{ type: "cannot ask", id: state.id, peers: peersToConfirm.map(nameOf) }];
  const isNext = phase === "accepted" || (phase === "waiting" && state.waitingFor.length === 0);
  if (!mustConfirm && (!isNext || state.isDeclining || state.hellos.some(hasLog))) return [];
  const held = state.hellos.filter((each) => effectiveVoters.includes(each.id) && isHeldPeer(each));
  const unconfirmed = [...(mustConfirm ? [self] : []), ...held.map(nameOf)];
  if (unconfirmed.length === 0) return [];
  return [{ type: "not confirmed", unconfirmed: unconfirmed.toSorted((a, b) => a.id - b.id) }];
}

/** Says at which addresses the host names in `--peers` have led to none of the missing nodes. */
function diagnoseLookups(
  waitingFor: readonly NodeId[],
  discovery: DiscoveryReport,
): readonly Diagnostic[] {
  if (discovery.resolved.length === 0) return [];
  const heading = `cannot reach ${formatNodes(waitingFor)} at the addresses from --peers`;
  const text = [heading, ...formatResolvedNames(discovery)].join("\n");
  return [{ type: "discovery failed", text }];
}

/**
 * Reports the nodes whose heartbeat interval or election timeout differs from that of most nodes. A
 * tie goes to the lowest ID, so that all nodes give the same advice.
 */
export function diagnoseTimings(
  self: Pick<NodeHello, "id" | "timings">,
  hellos: readonly Pick<NodeHello, "id" | "timings">[],
): readonly Diagnostic[] {
  const nodes = [self, ...hellos].toSorted((a, b) => a.id - b.id);
  const groups = Map.groupBy(nodes, ({ timings }) => formatTimings(timings));
  if (groups.size === 1) return [];
  const [flags, usual] = [...groups].toSorted(([, a], [, b]) => b.length - a.length)[0]!;
  const ids = nodes.filter((node) => !usual.includes(node)).map(({ id }) => id);
  return [{ type: "timing mismatch", ids, otherIds: usual.map(({ id }) => id), flags }];
}

/**
 * The diagnostics that advise creating a new cluster. That advice would be harmful if the real
 * cause is a key or version mismatch.
 */
const SUGGESTS_NEW_CLUSTER: ReadonlySet<Diagnostic["type"]> = new Set([
  "not initial member",
  "older cluster",
  "bootstrap conflict",
]);

/**
 * Reports whether a diagnostic shows a version or key mismatch that affects this node. If this node
 * has a key, it ignores a cluster of the same name that has none.
 */
function isKeyOrVersionMismatch(diagnostic: Diagnostic): boolean {
  return (
    diagnostic.type === "version mismatch" ||
    (diagnostic.type === "key mismatch" && diagnostic.cause !== "no remote key")
  );
}

/**
 * Reports whether discovery has found an already bootstrapped cluster with this node's name and
 * key.
 */
function isClusterDiscovered({ discovered }: DiscoveryReport, key: ClusterKey): boolean {
  return discovered.some(
    ({ beacon: { cluster, keyTag, clusterId } }) =>
      cluster === key.cluster && hasKeyTag(key, keyTag) && clusterId !== null,
  );
}

/**
 * Reports discovered nodes that have the ID of a missing initial member but a different cluster
 * name.
 */
function diagnoseOtherClusters(
  waitingFor: readonly NodeId[],
  { discovered }: DiscoveryReport,
  key: ClusterKey,
): readonly Diagnostic[] {
  const byCluster = new Map(
    discovered.flatMap(({ beacon: { id, cluster, userHost, auth }, address: { host } }) => {
      if (cluster === key.cluster || !waitingFor.includes(id)) return [];
      const missingKey = auth === key.auth ? null : auth === "key" ? "local" : "remote";
      return [[cluster, { id, host, cluster, userHost, missingKey }] as const];
    }),
  );
  return byCluster.size === 0
    ? []
    : [{ type: "cluster name mismatch", discovered: [...byCluster.values()] }];
}

/**
 * Diagnoses initial voters that disagree about the list of voters or cannot all reach each other.
 */
function diagnoseInitialVoters(
  state: BootstrapState,
  hellos: readonly NodeHello[],
): readonly Diagnostic[] {
  const diagnostics: Diagnostic[] = [];
  const others = state.initialVoters.filter((id) => id !== state.id);
  const fresh = hellos.filter(
    (hello) => hello.bootstrapRecord === null && others.includes(hello.id),
  );
  const joinOnlyIds = others.filter((id) =>
    fresh.some((peer) => peer.id === id && isJoinOnly(peer)),
  );
  if (joinOnlyIds.length > 0 && !hellos.some(hasLog))
    diagnostics.push({ type: "join only", ids: joinOnlyIds });
  const voterGroups = groupByInitialVoters([state, ...fresh.filter((peer) => !isJoinOnly(peer))]);
  if (voterGroups.length > 1)
    diagnostics.push({ type: "initial members mismatch", groups: voterGroups });
  // Peers also decline beside a running member, which is no sign of old data on their machines.
  if (!state.isBesideLaterMember()) diagnostics.push(...diagnoseDeclining(state, fresh));
  for (const peer of fresh) {
    if (!isSameIds(peer.initialVoters, state.initialVoters)) continue;
    for (const id of others) {
      const isConnectedToPeer = peer.connectedMembers.some((other) => other.id === id);
      if (isConnectedToPeer && state.hellosFrom(id).length === 0)
        diagnostics.push({ type: "peer blocked", reachableFrom: peer.id, blockedId: id });
    }
  }
  return diagnostics;
}

/**
 * Reports two waiting peers that use the ID of one initial voter, and so block the bootstrap. They
 * have not met each other, because one of them would then exit.
 */
function diagnoseSharedId(state: BootstrapState): readonly Diagnostic[] {
  for (const id of state.initialVoters) {
    const [first, ...others] = state
      .hellosFrom(id)
      .filter(({ bootstrapRecord }) => bootstrapRecord === null)
      .map(nameOf);
    if (first === undefined) continue;
    // At the same address, a killed process only seems to be running beside its successor.
    const second = others.find(
      ({ address }) =>
        address !== null && first.address !== null && !isSameAddress(address, first.address),
    );
    if (second !== undefined) return [{ type: "shared id", first, second }];
  }
  return [];
}

/** Diagnoses a node that is not a member and whose peers have a different bootstrap record. */
function diagnoseForeignRecords(
  state: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: ObservedCluster | null,
): readonly Diagnostic[] {
  const { id, phase } = state;
  const foreign = hellos.filter((hello) => isForeign(state, hello));
  const members = foreign.filter(hasLog);
  const accepted = foreign.filter((hello) => !hasLog(hello));
  // A peer's record conflicts with this node only if it lists this node's ID.
  const conflicting = accepted.filter(
    ({ bootstrapRecord }) =>
      bootstrapRecord !== null && incarnationIn(bootstrapRecord, state.id) !== null,
  );
  if (phase === "accepted")
    return foreign.length === 0 ? [] : [conflictDiagnostic(accepted, members, false)];
  const diagnostics: Diagnostic[] = [];
  if (conflicting.length > 0 && members.length === 0)
    diagnostics.push(conflictDiagnostic(conflicting, [], false));
  const [first] = members;
  const record = first?.bootstrapRecord ?? null;
  if (first !== undefined && record !== null) {
    const sameCluster = members.filter(
      (hello) => hello.bootstrapRecord !== null && isSameRecord(hello.bootstrapRecord, record),
    );
    const { clusterId, createdAtMs } = first;
    const observed = cluster?.clusterId === clusterId ? cluster : null;
    const ids = (observed?.members ?? record.initialMembers).map(({ id }) => id);
    const voters = votersOf(record, observed).map(({ id }) => id);
    const fresh = hellos.filter((hello) => hello.bootstrapRecord === null).map(({ id }) => id);
    const withData = sameCluster.map(({ id }) => id);
    const quorumLoss = analyzeQuorumLoss(voters, withData, [id, ...fresh]);
    const peers = sameCluster.map(nameOf);
    const isDisconnected = !state.hellos.some(hasLog);
    if (phase === "waiting" && isDisconnected) {
      // Only the memory of those members prevents the bootstrap, whichever IDs their cluster had.
      const emptyIds = [...new Set([id, ...fresh])].toSorted((a, b) => a - b);
      const loss = { emptyIds, awaitedIds: [] };
      diagnostics.push({ ...olderClusterDiagnostic(peers, loss), isDisconnected });
    } else if (isAbandoned(quorumLoss, observed) && (phase === "waiting" || voters.includes(id)))
      diagnostics.push({
        ...olderClusterDiagnostic(peers, quorumLoss),
        ...(isDisconnected && { isDisconnected }),
      });
    else if (ids.includes(id)) diagnostics.push({ type: "data mismatch", ids: [id], createdAtMs });
    else diagnostics.push({ type: "non-member", ids: [id], members: ids });
  } else if (isJoinOnly(state)) {
    diagnostics.push({ type: "join only", ids: [id] });
  } else if (phase === "non-member") {
    const initialVoters =
      accepted[0]?.bootstrapRecord?.initialMembers.map(({ id }) => id) ?? state.initialVoters;
    diagnostics.push({ type: "not initial member", ids: [id], initialVoters });
  }
  return diagnostics;
}

/** Returns the current voters, or the initial members if no later configuration is known. */
function votersOf(
  bootstrapRecord: BootstrapRecord,
  cluster: ObservedCluster | null,
): readonly InitialMember[] {
  return cluster?.members.filter(({ role }) => role === "voter") ?? bootstrapRecord.initialMembers;
}

/**
 * Reports whether a peer belongs to a different bootstrap than this node. That is the case if the
 * peer has a different record, has a record that does not list this data directory, or was wiped
 * after this node accepted a record that lists it.
 */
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

/**
 * Diagnoses a member, or a copy of one. Reports peers with a different bootstrap record, a copied
 * data directory, and voters that have returned without their data while the cluster has no quorum.
 */
function diagnoseAsMember(
  state: BootstrapState,
  hellos: readonly NodeHello[],
  cluster: ObservedCluster | null,
): Diagnostic[] {
  const { record } = state;
  if (record === null) return [];
  // Skip peers that are waiting for a successor cluster, because they report the conflict
  // themselves.
  const conflicting = hellos.filter(
    ({ bootstrapRecord, successors }) =>
      bootstrapRecord !== null &&
      !isSameRecord(bootstrapRecord, record) &&
      awaitedSuccessorOf(successors) === undefined,
  );
  const { id, hasJoined } = state;
  const self = { id, userHost: null, address: null };
  const diagnostics: Diagnostic[] = [];
  const members = conflicting.filter(hasLog);
  const peers = conflicting.filter((hello) => !hasLog(hello));
  const [other] = members;
  if (other !== undefined) {
    const newer = whichIsSuccessor(record, other.bootstrapRecord);
    diagnostics.push({ type: "two clusters", peers: [self, nameOf(other)], newer });
  }
  if (peers.length > 0) diagnostics.push(conflictDiagnostic(peers, members, true));
  const voters = votersOf(record, cluster);
  const withData = hellos.filter(({ id, incarnation }) =>
    voters.some((voter) => voter.id === id && voter.incarnation === incarnation),
  );
  const ids = voters.map(({ id }) => id);
  if (!hasJoined) {
    const all = cluster?.members ?? record.initialMembers;
    const originals = withData.map((hello) => hello.id);
    const quorumLoss = analyzeQuorumLoss(ids, originals, [id, ...hellos.map((hello) => hello.id)]);
    const lost = quorumLoss?.awaitedIds.length === 0 ? quorumLoss.emptyIds : [];
    if (all.some((entry) => entry.id === id)) diagnostics.push({ type: "data copied", id, lost });
    return diagnostics;
  }
  const present = [id, ...withData.map((hello) => hello.id)];
  const fresh = hellos.filter(
    ({ id, bootstrapRecord }) =>
      bootstrapRecord === null && ids.includes(id) && !present.includes(id),
  );
  const wiped = fresh.map(({ id }) => id);
  const quorumLoss = analyzeQuorumLoss(ids, present, wiped);
  if (!isAbandoned(quorumLoss, cluster)) return diagnostics;
  // The data that seems lost may be on the machines of the empty nodes, so offer no wipe.
  const declining = quorumLoss.awaitedIds.length === 0 ? diagnoseDeclining(state, fresh) : [];
  if (declining.length > 0) return [...diagnostics, ...declining];
  return [...diagnostics, olderClusterDiagnostic([self, ...withData.map(nameOf)], quorumLoss)];
}

/**
 * Reports whether empty nodes face a cluster that cannot take them back. A cluster that was active
 * may soon be so again, unless too many of its voters have lost their data.
 */
function isAbandoned(loss: QuorumLoss | null, cluster: ObservedCluster | null): loss is QuorumLoss {
  if (loss === null || loss.emptyIds.length === 0) return false;
  return cluster?.isActive !== true || loss.awaitedIds.length === 0;
}

function olderClusterDiagnostic(
  peers: readonly PeerName[],
  quorumLoss: QuorumLoss,
): OlderClusterDiagnostic {
  return { type: "older cluster", peers: peers.toSorted((a, b) => a.id - b.id), ...quorumLoss };
}

/** Builds the diagnostic for nodes that have accepted different bootstrap records. */
function conflictDiagnostic(
  peers: readonly NodeHello[],
  members: readonly NodeHello[],
  selfIsMember: boolean,
): Diagnostic {
  const [peerNames, memberNames] = [peers.map(nameOf), members.map(nameOf)];
  return { type: "bootstrap conflict", peers: peerNames, members: memberNames, selfIsMember };
}
