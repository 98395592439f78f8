/**
 * Models one node for the bootstrap model checker in bootstrap-search.ts.
 *
 * A modeled node is immutable, and each transition returns the next node. Equal nodes and equal
 * hellos are interned (represented by one object), so they can be compared with `===`. Transitions
 * are cached, so the production `BootstrapState` runs only once for each pair of node and input.
 *
 * A node that *asks* runs under an account of its own, and needs its user's confirmation. Its hello
 * has every peer that the process has ever listed as connected, which covers all outdated hellos.
 */

import type { Incarnation, NodeId } from "../../../src/base/types.ts";
import { diagnosePeers } from "../../../src/node/bootstrap/bootstrap-diagnostics.ts";
import { createBootstrapRecord } from "../../../src/node/bootstrap/bootstrap-record.ts";
import { BootstrapState } from "../../../src/node/bootstrap/bootstrap-state.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import { CLUSTER, helloOf } from "./bootstrap-fixture.ts";

/** The IDs of the initial members of the modeled cluster. */
export const NODE_IDS: readonly NodeId[] = [1, 2, 3];

/** All ways to renumber the three nodes. In each string, digit N is the new ID of node N. */
export const ID_PERMUTATIONS = ["123", "132", "213", "231", "312", "321"] as const;

/** The hello fields of the first process that runs on an empty data directory. */
export const EMPTY_DIRECTORY = { bootCount: 1, bootstrapRecord: null, hasJoined: false };

/** The fields that determine how a modeled node behaves. */
interface NodeFields {
  /** The hello in which the node currently describes itself. */
  readonly hello: NodeHello;
  /** The latest hello that the node has received from each connected process. */
  readonly peerHellos: readonly NodeHello[];
  /** The initial members that are known to have accepted this node's bootstrap record. */
  readonly acceptedBy: readonly NodeId[];
  /**
   * The outdated hellos that are still in flight to this node. Each may arrive at any time, more
   * than once, or never.
   */
  readonly delayedHellos: readonly NodeHello[];
  /** Whether this process has no record, and has received `SURVIVOR_HELLO` at any time. */
  readonly knowsSurvivor: boolean;
  /** The peers that the user has confirmed to this process, until it accepts a record. */
  readonly confirmed: readonly Incarnation[];
}

/** A data directory, the process that runs on it, and the hellos in flight to that process. */
export interface ModelNode extends NodeFields {
  /** A one-line description that identifies the node's state. */
  readonly text: string;
  /** A number that identifies the node's state, for each permutation in `ID_PERMUTATIONS`. */
  readonly stateNumbers: readonly number[];
  /**
   * The cached results of `afterHello` (by hello) and `afterDisconnect` (by boot ID) and
   * `afterYes`.
   */
  readonly afterInput: Map<NodeHello | string, ModelNode>;
  /** The cached results of `withDelayedHello`. */
  readonly afterDelay: Map<NodeHello, ModelNode>;
}

/** The fields of a hello that vary in the model. */
type HelloFields = Pick<
  NodeHello,
  "id" | "incarnation" | "bootCount" | "bootstrapRecord" | "hasJoined"
> &
  Partial<Pick<NodeHello, "userHost" | "connectedMembers">>;

const nodesByText = new Map<string, ModelNode>();
const stateNumbersByText = new Map<string, number>();
const hellosByText = new Map<string, NodeHello>();
const canDiagnoseCache = new Map<string, boolean>();

/**
 * The hello of node 4, which was added to an earlier cluster of the nodes 1 to 3. Those three have
 * lost their data since. The hello never changes, and is the same under every permutation.
 */
export const SURVIVOR_HELLO = internHello({
  ...{ id: 4, incarnation: "4", bootCount: 1, hasJoined: true },
  bootstrapRecord: createBootstrapRecord(
    CLUSTER,
    NODE_IDS.map((id) => ({ id, incarnation: `${id}-lost` })),
  ),
});

/** Returns a node whose process has just started and is not connected to any peer. */
export function startedNode(fields: HelloFields, asks: boolean): ModelNode {
  const userHost = asks ? `user${fields.id}@lab` : "";
  const unconnected = { peerHellos: [], acceptedBy: [], delayedHellos: [], knowsSurvivor: false };
  const hello = internHello({ ...fields, userHost, connectedMembers: [] });
  return advance({ hello, ...unconnected, confirmed: [] });
}

/** Returns the state of `node` after its user has said yes, or `node` if no question is open. */
export function afterYes(node: ModelNode): ModelNode {
  return cached(node.afterInput, "yes", () => {
    const { peersToConfirm } = createBootstrapState(node, node.peerHellos);
    const added = peersToConfirm.map(({ incarnation }) => incarnation);
    return advance({ ...node, confirmed: [...new Set([...node.confirmed, ...added])] });
  });
}

/** Returns true if `node` waits for a confirmation. */
export function isHeld(node: ModelNode): boolean {
  return createBootstrapState(node, node.peerHellos).isHeld;
}

/** Returns true if the node with this hello needs its user's confirmation. */
export function asksUser({ userHost }: NodeHello): boolean {
  return userHost !== "";
}

/**
 * Returns the state of `node` after it has received `hello`. Like the real transport, the model
 * drops a hello that is not newer than the last hello from the same process.
 */
export function afterHello(node: ModelNode, hello: NodeHello): ModelNode {
  return cached(node.afterInput, hello, () => {
    if (node.peerHellos.some((latest) => isCoveredBy(hello, latest))) return node;
    const others = node.peerHellos.filter(({ bootId }) => bootId !== hello.bootId);
    return advance({ ...node, peerHellos: [...others, hello] });
  });
}

/**
 * Returns the state of `node` after its connection to a peer process has closed. The hellos that
 * are in flight from that process are lost.
 */
export function afterDisconnect(node: ModelNode, { bootId }: NodeHello): ModelNode {
  return cached(node.afterInput, bootId, () => {
    const isFromOtherProcess = (hello: NodeHello): boolean => hello.bootId !== bootId;
    return advance({
      ...node,
      delayedHellos: node.delayedHellos.filter(isFromOtherProcess),
      peerHellos: node.peerHellos.filter(isFromOtherProcess),
    });
  });
}

/** Returns the state of `node` with one more outdated hello in flight to it. */
export function withDelayedHello(node: ModelNode, hello: NodeHello): ModelNode {
  return cached(node.afterDelay, hello, () =>
    internNode({ ...node, delayedHellos: [...new Set([...node.delayedHellos, hello])] }),
  );
}

/** Returns true if `node` reports a diagnostic after receiving all of `running` but its own. */
export function canDiagnose(node: ModelNode, running: readonly NodeHello[]): boolean {
  const hellos = running.filter((hello) => hello !== node.hello);
  const key = [node.text, ...hellos.map((hello) => formatHello(hello))].join();
  return cached(canDiagnoseCache, key, () => {
    return diagnosePeers(createBootstrapState(node, hellos)).length > 0;
  });
}

/** Returns the single shared hello object that has the given fields. */
export function internHello(fields: HelloFields): NodeHello {
  const { id, incarnation, bootCount, bootstrapRecord, hasJoined } = fields;
  const bootId = `${incarnation}.${bootCount}`;
  const { userHost = "", connectedMembers = [] } = fields;
  const hello = helloOf({
    ...{ id, incarnation, bootCount, bootstrapRecord, hasJoined, bootId, userHost },
    connectedMembers: bootstrapRecord === null ? connectedMembers : [],
  });
  return cached(hellosByText, formatHello(hello), () => hello);
}

/**
 * Formats the boot ID, bootstrap record and membership of a hello, such as `1.1 123 member`.
 *
 * @param ids - The permutation to apply to the node IDs.
 */
export function formatHello(hello: NodeHello, ids: string = ID_PERMUTATIONS[0]): string {
  const { bootId, hasJoined } = hello;
  const listed = hello.connectedMembers.map(({ incarnation }) => permuteId(incarnation, ids));
  const consent = asksUser(hello) ? ` lists(${listed.sort().join("")})` : "";
  return `${permuteId(bootId, ids)} ${formatRecord(hello, ids)}${hasJoined ? " member" : ""}${consent}`;
}

/**
 * Formats a hello's bootstrap record as the list of its incarnations, or as `-` if there is none.
 *
 * @param ids - The permutation to apply to the node IDs.
 */
export function formatRecord(hello: NodeHello, ids: string = ID_PERMUTATIONS[0]): string {
  const members = hello.bootstrapRecord?.initialMembers;
  const incarnations = members?.map(({ incarnation }) => permuteId(incarnation, ids));
  return incarnations?.sort().join("") ?? "-";
}

/** Replaces the node ID in an incarnation or boot ID, where it is always the first character. */
function permuteId(text: string, ids: string): string {
  return `${ids[Number(text[0]) - 1] ?? text[0]}${text.slice(1)}`;
}

/** Runs the production state machine on a node's peer hellos, and returns the resulting node. */
function advance(node: NodeFields): ModelNode {
  const state = createBootstrapState(node, node.peerHellos);
  const { record, hasJoined, acceptedBy } = state;
  const added = (asksUser(node.hello) ? state.connectedMembers() : []).filter(
    (peer) => peer.id !== state.id && !lists(node.hello, peer),
  );
  const connectedMembers = [...node.hello.connectedMembers, ...added];
  const hello = internHello({
    ...node.hello,
    bootstrapRecord: record,
    hasJoined,
    connectedMembers,
  });
  return internNode({ ...node, hello, acceptedBy: [...acceptedBy] });
}

/** Creates a production `BootstrapState` for a modeled node, and passes `peerHellos` to it. */
function createBootstrapState(node: NodeFields, peerHellos: readonly NodeHello[]): BootstrapState {
  const { id, incarnation, bootstrapRecord: record, hasJoined } = node.hello;
  const identity = { cluster: CLUSTER, id, incarnation, initialVoters: NODE_IDS };
  const group = { isIdentified: !asksUser(node.hello), account: `user${id}` };
  const state = new BootstrapState({ ...identity, record, hasJoined, group });
  for (const peer of node.confirmed) state.confirmed.add(peer);
  for (const peerId of node.acceptedBy) state.acceptedBy.add(peerId);
  if (node.knowsSurvivor) state.update([SURVIVOR_HELLO]);
  // Each peer claims to be connected only to the receiving node. A peer's other connections thus
  // never prevent a node from accepting a record, so the search covers more executions than are
  // really possible.
  const connectedTo = (peer: NodeHello): NodeHello["connectedMembers"] =>
    !asksUser(peer) || lists(peer, node.hello) ? [{ id, incarnation }] : [peer];
  state.update(peerHellos.map((hello) => ({ ...hello, connectedMembers: connectedTo(hello) })));
  return state;
}

/** Returns true if `hello` lists the data directory of `peer` as connected. */
function lists(hello: NodeHello, peer: { readonly incarnation: Incarnation }): boolean {
  return hello.connectedMembers.some(({ incarnation }) => incarnation === peer.incarnation);
}

/**
 * Returns the single shared object for a node's state. To keep the number of states small, it first
 * removes the information that can no longer affect a decision:
 *
 * - A member ignores all hellos.
 * - A node that has accepted a bootstrap record reacts only to a different record, or to its own
 *   record from a member or from a peer that is not in `acceptedBy` yet.
 * - A node without a record adopts any record that lists it, unless it is held. The order of its
 *   peers is irrelevant, and so is a delayed hello that is not newer than the sender's last hello.
 */
function internNode({ hello, ...node }: NodeFields): ModelNode {
  const localRecord = formatRecord(hello);
  const isRelevant = (peer: NodeHello): boolean => {
    if (hello.hasJoined || hello.bootstrapRecord === null) return !hello.hasJoined;
    const isNew =
      formatRecord(peer) !== localRecord || peer.hasJoined || !node.acceptedBy.includes(peer.id);
    return peer.bootstrapRecord !== null && isNew;
  };
  const peerHellos = node.peerHellos.filter(isRelevant);
  const isObsolete = (peer: NodeHello): boolean =>
    hello.bootstrapRecord === null && peerHellos.some((latest) => isCoveredBy(peer, latest));
  const delayedHellos = node.delayedHellos.filter((peer) => isRelevant(peer) && !isObsolete(peer));
  const acceptedBy = hello.hasJoined ? [] : node.acceptedBy;
  const knowsSurvivor =
    hello.bootstrapRecord === null && (node.knowsSurvivor || peerHellos.includes(SURVIVOR_HELLO));
  const confirmed = hello.bootstrapRecord === null ? node.confirmed : [];
  const texts = ID_PERMUTATIONS.map((ids) => {
    const helloLists = [peerHellos, delayedHellos].map((hellos) =>
      hellos.map((peer) => formatHello(peer, ids)).sort(),
    );
    const acceptedIds = acceptedBy.map((id) => `${ids[id - 1]}`).sort();
    const memory = knowsSurvivor ? ["knows 4"] : [];
    const answers = confirmed.map((peer) => `yes to ${permuteId(peer, ids)}`).sort();
    return [formatHello(hello, ids), ...helloLists, acceptedIds, ...memory, ...answers].join(" | ");
  });
  const [text = ""] = texts;
  return cached(nodesByText, text, () => ({
    ...{ hello, peerHellos, acceptedBy, delayedHellos, knowsSurvivor, confirmed, text },
    stateNumbers: texts.map((key) =>
      cached(stateNumbersByText, key, () => stateNumbersByText.size),
    ),
    afterInput: new Map(),
    afterDelay: new Map(),
  }));
}

/** Returns true if `hello` is from the same process as `latest` and contains nothing newer. */
function isCoveredBy(hello: NodeHello, latest: NodeHello): boolean {
  if (hello.bootId !== latest.bootId) return false;
  return (
    (hello.bootstrapRecord === null || latest.bootstrapRecord !== null) &&
    (!hello.hasJoined || latest.hasJoined) &&
    (latest.bootstrapRecord !== null || hello.connectedMembers.every((peer) => lists(latest, peer)))
  );
}

/** Returns the value for `key` from `cache`, after computing and storing it if it is absent. */
function cached<K, V>(cache: Map<K, V>, key: K, compute: () => V): V {
  const value = cache.get(key) ?? compute();
  cache.set(key, value);
  return value;
}
