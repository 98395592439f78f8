/**
 * A model checker for the bootstrap protocol of a three-node cluster.
 *
 * It searches breadth first through every order of hellos (including late and lost hellos),
 * restarts and wipes, and checks the protocol's invariants in each state. The nodes in
 * bootstrap-model.ts make their decisions with the production `BootstrapState`.
 *
 * A search can include a *survivor*: a running member of an earlier cluster, whose ID is not that
 * of an initial voter. Each node may connect to it and disconnect from it at any time.
 *
 * A search can also give each node an account of its own. Each node is then held until its user
 * says yes, which may happen at any time while the question is open.
 *
 * States that differ only by a permutation of the node IDs are explored once, because the protocol
 * uses the order of IDs only for sorting.
 */

import type { NodeHello } from "../../../src/formats/hello.ts";
import {
  afterDisconnect,
  afterHello,
  afterYes,
  asksUser,
  canDiagnose,
  EMPTY_DIRECTORY,
  formatHello,
  formatRecord,
  ID_PERMUTATIONS,
  internHello,
  isHeld,
  type ModelNode,
  NODE_IDS,
  startedNode,
  SURVIVOR_HELLO,
  withDelayedHello,
} from "./bootstrap-model.ts";

const QUORUM = 2;
/** The suffix that a wipe adds to the incarnation (the ID of a data directory) of a node. */
const WIPED_SUFFIX = "'";

/** One state of the modeled cluster. */
interface ClusterState {
  readonly nodes: readonly ModelNode[];
  /** One hello for each data directory that has ever been a member, with its bootstrap record. */
  readonly memberships: readonly NodeHello[];
  readonly wipesLeft: number;
  readonly crashesLeft: number;
  /** The hellos of the running processes other than `nodes`. This list never changes. */
  readonly survivors: readonly NodeHello[];
  /** The state before the last step, or null for the initial state. */
  readonly previous: ClusterState | null;
}

/** The limits of a search. */
export interface SearchOptions {
  /** The maximum number of data directories that are wiped in one execution. */
  readonly wipes: number;
  /** The maximum number of process restarts in one execution. */
  readonly crashes: number;
  /** Whether node 4 of an earlier cluster is running. The default is false. */
  readonly hasSurvivor?: boolean;
  /** Whether each node needs its user's confirmation. The default is false. */
  readonly asks?: boolean;
  /** Called periodically with the number of states visited. Return true to end the search. */
  readonly shouldStop?: (states: number) => boolean;
}

/** The outcome of a search. */
export interface SearchResult {
  /** The number of states visited. Each permutation of the node IDs counts as a separate state. */
  readonly states: number;
  /** True if the search visited every reachable state. */
  readonly isComplete: boolean;
  /** A description of the violated invariant, or null if the search found no violation. */
  readonly failure: string | null;
  /** The states that lead to the failure, one per line. Empty if there is no failure. */
  readonly path: readonly string[];
}

/** Explores the states of a three-node bootstrap, and stops at the first invariant violation. */
export function searchBootstrapStates({
  wipes,
  crashes,
  hasSurvivor = false,
  asks = false,
  shouldStop = () => false,
}: SearchOptions): SearchResult {
  const initial: ClusterState = {
    nodes: NODE_IDS.map((id) =>
      startedNode({ ...EMPTY_DIRECTORY, id, incarnation: `${id}` }, asks),
    ),
    memberships: [],
    wipesLeft: wipes,
    crashesLeft: crashes,
    survivors: hasSurvivor ? [SURVIVOR_HELLO] : [],
    previous: null,
  };
  const visited = new Set<string>();
  const queue: ClusterState[] = [];
  const visit = (state: ClusterState): string | null => {
    if (visited.has(keyOf(state, 0))) return null;
    for (const permutation of ID_PERMUTATIONS.keys()) visited.add(keyOf(state, permutation));
    queue.push(state);
    return findBootstrapBesideSurvivor(state) ?? findMissingConsent(state) ?? findViolation(state);
  };
  visit(initial);
  // The array iterator also yields the states that `visit` appends during the loop.
  for (const [position, state] of queue.entries()) {
    if (position % 1_024 === 0 && shouldStop(visited.size))
      return { states: visited.size, isComplete: false, failure: null, path: [] };
    for (const next of nextStates(state)) {
      const failure = visit(next);
      if (failure !== null)
        return { states: visited.size, isComplete: false, failure, path: pathTo(next) };
    }
  }
  return { states: visited.size, isComplete: true, failure: null, path: [] };
}

/** Yields each state that one hello, disconnection, yes, restart or wipe produces from `state`. */
function* nextStates(state: ClusterState): Generator<ClusterState> {
  const { nodes, wipesLeft, crashesLeft } = state;
  for (const [position, node] of nodes.entries()) {
    const { hello } = node;
    const outcomes = [...outcomesOf(state, node), afterYes(node)];
    for (const next of outcomes) if (next !== node) yield replaceNode(state, position, next);
    // A node writes its bootstrap record before its membership, so it can also crash between the
    // two writes.
    const interrupted = outcomes.filter(
      (next) => next.hello.hasJoined && hello.bootstrapRecord === null,
    );
    const durable = [hello, ...interrupted.map((next) => ({ ...next.hello, hasJoined: false }))];
    for (const persisted of crashesLeft > 0 ? durable : []) {
      const restarted = startedNode(
        { ...persisted, bootCount: hello.bootCount + 1 },
        asksUser(hello),
      );
      yield replaceNode({ ...state, crashesLeft: crashesLeft - 1 }, position, restarted);
    }
    if (wipesLeft === 0) continue;
    const incarnation = hello.incarnation + WIPED_SUFFIX;
    const wiped = startedNode({ ...EMPTY_DIRECTORY, id: hello.id, incarnation }, asksUser(hello));
    yield replaceNode({ ...state, wipesLeft: wipesLeft - 1 }, position, wiped);
  }
}

/** Returns the states of `node` after each hello or disconnection that can come next. */
function outcomesOf({ nodes, survivors }: ClusterState, node: ModelNode): readonly ModelNode[] {
  const others = nodes.filter((other) => other !== node);
  const incoming = [...node.delayedHellos, ...others.map((other) => other.hello), ...survivors];
  return [
    ...incoming.map((received) => afterHello(node, received)),
    ...node.peerHellos.map((peer) => afterDisconnect(node, peer)),
  ];
}

/**
 * Checks that a process without a record accepts none once it has connected to the survivor,
 * whatever happens next, and that it says why it waits.
 *
 * @returns A description of the violation, or null.
 */
function findBootstrapBesideSurvivor(state: ClusterState): string | null {
  for (const node of state.nodes) {
    if (!node.knowsSurvivor) continue;
    if (outcomesOf(state, node).some(({ hello }) => hello.bootstrapRecord !== null))
      return `a node accepts a record although it knows of a member: ${node.text}`;
    if (!canDiagnose(node, node.peerHellos))
      return `a node waits beside a member without reporting a diagnostic: ${node.text}`;
  }
  return null;
}

/**
 * Checks that no hello makes a node accept a record with a peer that its user has not confirmed.
 * Also checks that no record lists a node whose user has never said yes, because its peers would
 * have to be wiped if that user declined.
 *
 * @returns A description of the violation, or null.
 */
function findMissingConsent(state: ClusterState): string | null {
  const membersOf = ({ hello }: ModelNode): readonly string[] =>
    hello.bootstrapRecord?.initialMembers.map(({ incarnation }) => incarnation) ?? [];
  for (const node of state.nodes) {
    const { hello, confirmed, text } = node;
    if (!asksUser(hello) || hello.bootstrapRecord !== null) continue;
    const allowed = [hello.incarnation, ...confirmed];
    if (outcomesOf(state, node).some((next) => membersOf(next).some((m) => !allowed.includes(m))))
      return `a node accepts a record with a peer that its user has not confirmed: ${text}`;
    const isListed = state.nodes.some((other) => membersOf(other).includes(hello.incarnation));
    if (isListed && hello.bootCount === 1 && confirmed.length === 0)
      return `a record lists a node whose user has never said yes: ${text}`;
  }
  return null;
}

/**
 * Returns the cluster state in which `node` replaces the node at `position`. If the node's hello
 * has changed, its previous hello remains in flight to the other nodes.
 */
function replaceNode(state: ClusterState, position: number, node: ModelNode): ClusterState {
  const before = state.nodes[position]!;
  if (node === before) return state;
  const nodes = state.nodes.map((other, otherPosition) => {
    if (otherPosition === position) return node;
    return node.hello === before.hello ? other : withDelayedHello(other, before.hello);
  });
  const becameMember = node.hello.hasJoined && !before.hello.hasJoined;
  const added = becameMember ? [internHello({ ...node.hello, bootCount: 0 })] : [];
  const memberships = [...new Set([...state.memberships, ...added])];
  return { ...state, nodes, memberships, previous: state };
}

/**
 * Lets the cluster run without further faults or a survivor, and then checks these invariants:
 *
 * 1. At most one bootstrap record ever has members.
 * 2. If no node was wiped, all nodes become members.
 * 3. If two data directories have been members, the cluster may have acknowledged an entry. To keep
 *    that entry reachable, all nodes that have the record become members if they form a quorum.
 * 4. Every node that remains a non-member reports a diagnostic. A held node need not, if the peer
 *    whose record it cannot confirm does.
 *
 * Only the first applies if a node knows of the survivor, because the others then wait for it.
 *
 * @returns A description of the first violated invariant, or null if all of them hold.
 */
function findViolation(state: ClusterState): string | null {
  const { nodes, memberships } = runUntilStable(state);
  const formatNodes = (): string => nodes.map(({ text }) => text).join(" | ");
  const [record, other] = new Set(memberships.map((member) => formatRecord(member)));
  if (other !== undefined)
    return `the cluster split, because records ${record} and ${other} both have members: ${formatNodes()}`;
  const nonMembers = nodes.filter(({ hello }) => !hello.hasJoined);
  if (nonMembers.length === 0 || nodes.some((node) => node.knowsSurvivor)) return null;
  if (nodes.every(({ hello }) => !hello.incarnation.includes(WIPED_SUFFIX)))
    return `a node does not become a member, although no node was wiped: ${formatNodes()}`;
  const withRecord = nodes.filter(({ hello }) => formatRecord(hello) === record);
  const mayHaveAcknowledged = state.memberships.length >= QUORUM && withRecord.length >= QUORUM;
  if (mayHaveAcknowledged && withRecord.some((node) => nonMembers.includes(node)))
    return `an intact quorum has record ${record}, but not all of its nodes become members: ${formatNodes()}`;
  const hellos = nodes.map(({ hello }) => hello);
  const silent = nonMembers.filter((node) => !canDiagnose(node, hellos));
  const lacksDiagnostic = silent.length === nonMembers.length || !silent.every(isHeld);
  return lacksDiagnostic ? `a node waits without reporting a diagnostic: ${formatNodes()}` : null;
}

/**
 * Runs the cluster without faults until its state stops changing. Each node disconnects from dead
 * processes and receives the current hello of every other node. Delayed hellos never arrive.
 * Every user says yes.
 */
function runUntilStable(state: ClusterState): ClusterState {
  let current = state;
  for (const [position, id] of NODE_IDS.entries()) {
    for (const peer of current.nodes[position]!.peerHellos) {
      if (current.nodes.some(({ hello }) => hello.bootId === peer.bootId)) continue;
      current = replaceNode(current, position, afterDisconnect(current.nodes[position]!, peer));
    }
    for (const { hello } of current.nodes) {
      if (hello.id === id) continue;
      current = replaceNode(current, position, afterHello(current.nodes[position]!, hello));
    }
    current = replaceNode(current, position, afterYes(current.nodes[position]!));
  }
  return current === state ? current : runUntilStable(current);
}

/**
 * Returns a string that identifies a cluster state after its node IDs have been permuted.
 *
 * @param permutation - An index into `ID_PERMUTATIONS`.
 */
function keyOf(state: ClusterState, permutation: number): string {
  const { nodes, memberships, wipesLeft, crashesLeft } = state;
  const ids = ID_PERMUTATIONS[permutation]!;
  let key = `${wipesLeft} ${crashesLeft}`;
  for (const id of "123") key += ` ${nodes[ids.indexOf(id)]!.stateNumbers[permutation]}`;
  const members = memberships.map((member) => formatHello(member, ids)).sort();
  return `${key} ${members.join()}`;
}

/** Returns one line of text for each step from the initial state to `state`, oldest first. */
function pathTo(state: ClusterState): readonly string[] {
  const line = state.nodes.map(({ text }) => text).join(" || ");
  return state.previous === null ? [line] : [...pathTo(state.previous), line];
}
