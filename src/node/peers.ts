/** The peers of this node: where they were met, what they last said, and who of them leads. */

import { type Address, isLoopback, externalAddress, isSameAddress } from "../base/hosts.ts";
import type {
  BootId,
  BootstrapRecord,
  Incarnation,
  MonotonicMs,
  NodeId,
  NodeIdentity,
} from "../base/types.ts";
import type { PeerName } from "../diagnostics/format.ts";
import type { NodeHello } from "../protocol/hello.ts";
import type { LeaderHint, SuccessorNode } from "../protocol/requests.ts";
import type { Core } from "../raft/core.ts";
import { clusterIdOf } from "../storage/directory/identity.ts";
import { isSuccessorOf } from "../storage/directory/successor.ts";
import { ACTIVE_PEER_TIMEOUT_MS } from "../transport/connection-table.ts";
import type { Endpoint } from "../transport/endpoint.ts";
import { UNRESPONSIVE_TIMEOUT_MS } from "../transport/peer.ts";
import type { Connection, UdpSocket } from "../transport/types.ts";
import { AddressBook } from "./address-book.ts";
import { sameRecord } from "./bootstrap/bootstrap-record.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { Seen } from "./log-positions.ts";
import { toldDirectory, type NodeOptions } from "./types.ts";

/** Firewalls forget a silent pair after 30 s: met nodes hear from us at least this often. */
export const KEEP_ALIVE_MS = 8_000;

/** Silent for longer than two keep-alives: dialed again. */
const MET_MS = 2 * KEEP_ALIVE_MS;

/** Whoever lives answers a hello sooner. */
const ANSWERED_MS = 250;

/** Processes that said goodbye and may still have datagrams under way. */
const GONE_MAX = 64;

/** What this node remembers of a peer after the connection is gone. */
export interface PeerInfo {
  readonly hello: NodeHello;
  readonly address: Address;
  lastHeardMs: MonotonicMs;
  /** It said goodbye and was not met again since. */
  stopped: boolean;
}

/** What is known of a node, whether it is here or gone. */
interface PeerStatus {
  readonly connection: Connection | undefined;
  readonly memory: PeerInfo | undefined;
  /** null: never in this process. */
  readonly lastHeardMs: MonotonicMs | null;
  /** It said goodbye. */
  readonly stopped: boolean;
}

/** The dependencies of `Peers`. */
export interface PeersDependencies {
  readonly options: NodeOptions;
  /** The user and host name of this process, such as "ana@lab-07". */
  readonly userHost: string;
  /** Returns the IP addresses of this machine, the most useful one first. */
  readonly ownHosts: () => readonly string[];
  readonly socket: Pick<UdpSocket, "address">;
  readonly endpoint: Pick<Endpoint, "nodes" | "nodeConnection">;
  readonly directory: Pick<
    DataDirectory,
    "identity" | "clusterId" | "rememberAddress" | "rememberedAddress" | "rememberSuccessor"
  >;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () => Pick<Core, "leader" | "term" | "configuration"> | undefined;
}

export class Peers {
  /** What each node last said, also after its connection is gone. */
  readonly memories = new Map<NodeId, PeerInfo>();
  /** What each was last known to hold: shown to people when it is silent. */
  readonly lastSeen = new Map<NodeId, Seen>();
  /** Since when this node has known the leader. */
  leaderSinceMs: MonotonicMs | null = null;
  readonly #addressBook = new AddressBook();
  readonly #gone = new Set<BootId>();
  readonly #deps: PeersDependencies;

  constructor(deps: PeersDependencies) {
    this.#deps = deps;
  }

  addAddress(address: Address): void {
    this.#addressBook.add(address);
  }

  handleHello(hello: NodeHello, address: Address, nowMs: MonotonicMs): void {
    const { id, bootstrapRecord: founding, userHost, dataDir } = hello;
    const { directory } = this.#deps;
    const own = directory.identity.bootstrapRecord;
    const incarnation = this.#memberIncarnation(id);
    const isSuccessor = own !== null && founding !== null && isSuccessorOf(founding, own);
    if (!isSuccessor) directory.rememberSuccessor(id, null);
    else if (incarnation !== null) {
      const clusterId = clusterIdOf(founding);
      directory.rememberSuccessor(id, { id, incarnation, clusterId, userHost, dataDir });
    }
    if (this.#isImpostor(hello)) return;
    this.memories.set(hello.id, { hello, address, lastHeardMs: nowMs, stopped: false });
    // Another cluster of this name is not looked for on the next network.
    if (!this.isForeign(hello)) directory.rememberAddress(hello.id, address);
    this.#addressBook.add(address);
  }

  /** Returns the node of a successor cluster that last used the ID of a member, if any. */
  successorOf(id: NodeId): SuccessorNode | undefined {
    return this.#deps.directory.identity.successorMembers?.find(
      (one) => one.id === id && one.incarnation === this.#memberIncarnation(id),
    );
  }

  /** That process said goodbye just now; its connection, which knows when, is dropped. */
  handleGoodbye({ id, bootId }: NodeIdentity, nowMs: MonotonicMs): void {
    this.#gone.add(bootId);
    const oldest = this.#gone.values().next();
    if (this.#gone.size > GONE_MAX && !oldest.done) this.#gone.delete(oldest.value);
    const memory = this.memories.get(id);
    if (memory?.hello.bootId === bootId)
      Object.assign(memory, { lastHeardMs: nowMs, stopped: true });
  }

  /** True for a process that said goodbye: a hello that its goodbye has overtaken is no
   *  return. */
  hasLeft(bootId: BootId): boolean {
    return this.#gone.has(bootId);
  }

  /** A process under a member's id with other data does not take that member's place in memory. */
  #isImpostor(hello: NodeHello): boolean {
    const named = this.#memberIncarnation(hello.id);
    return named !== null && named !== hello.incarnation && this.memories.has(hello.id);
  }

  /** Keeps the memories as fresh as the connections. */
  refresh(): void {
    for (const { remote, lastContactMs: lastHeardMs } of this.#deps.endpoint.nodes()) {
      const memory = this.memories.get(remote.identity.id);
      if (memory?.hello.bootId === remote.identity.bootId)
        memory.lastHeardMs = Math.max(memory.lastHeardMs, lastHeardMs);
    }
  }

  /** Known addresses where nobody is met, each at most every few seconds, for ever. */
  takeAddressesToDial(nowMs: MonotonicMs): readonly Address[] {
    const met = this.#deps.endpoint
      .nodes()
      .filter(({ lastContactMs: lastHeardMs }) => nowMs - lastHeardMs < MET_MS);
    const isMet = (address: Address): boolean =>
      met.some(({ remote }) => isSameAddress(remote.address, address));
    return this.#addressBook.due(isMet, nowMs);
  }

  /** The live connection to that very (id, incarnation); null: to whoever counts for that id. */
  connectionTo(id: NodeId, incarnation: Incarnation | null): Connection | undefined {
    if (incarnation === null) return this.#deps.endpoint.nodeConnection(id);
    return this.#deps.endpoint.nodeConnection(
      id,
      (identity) => identity.incarnation === incarnation,
    );
  }

  /** Who is met under that id and is no second cluster's, as far as this node has one itself. */
  connectionOf(id: NodeId): Connection | undefined {
    return this.#deps.endpoint.nodeConnection(id, (_, hello) => !this.isForeign(hello));
  }

  /** Of a second cluster under this one's name, such as the one on whose log it was founded. */
  isForeign({ bootstrapRecord: founding }: NodeHello): boolean {
    const own = this.#deps.directory.identity.bootstrapRecord;
    return own !== null && founding !== null && !sameRecord(own, founding);
  }

  /** The data directory of the process that lives under that id: a member's own while it is heard,
   *  else whoever has said something just now, for one that crashed may be followed at once. */
  liveIncarnation(id: NodeId, nowMs: MonotonicMs): Incarnation | null {
    const named = this.#memberIncarnation(id);
    const living = this.#deps.endpoint.nodes().flatMap(({ remote, lastContactMs: lastHeardMs }) => {
      if (remote.identity.id !== id) return [];
      const { incarnation } = remote.identity;
      const withinMs = incarnation === named ? ACTIVE_PEER_TIMEOUT_MS : ANSWERED_MS;
      const isLiving = nowMs - lastHeardMs < withinMs && !this.isForeign(remote.hello);
      return isLiving ? [{ incarnation, lastHeardMs }] : [];
    });
    const own = living.find(({ incarnation }) => incarnation === named);
    const [latest] = living.toSorted((a, b) => b.lastHeardMs - a.lastHeardMs);
    return (own ?? latest)?.incarnation ?? null;
  }

  /** True for a member that did not crash just now. */
  hasJustResponded(id: NodeId, nowMs: MonotonicMs): boolean {
    const { connection } = this.statusOf(id);
    return connection !== undefined && nowMs - connection.lastContactMs < ANSWERED_MS;
  }

  /** True for a process that is heard. One that was met and fell silent may have another address by
   *  now. */
  isInContact(id: NodeId, bootId: BootId, nowMs: MonotonicMs): boolean {
    const met = this.#deps.endpoint.nodeConnection(id);
    if (met?.remote.kind !== "node" || met.remote.identity.bootId !== bootId) return false;
    return nowMs - met.lastContactMs < UNRESPONSIVE_TIMEOUT_MS;
  }

  /** True while somebody is worth asking for: a founder, a configured member that is not met, or
   *  the leader. Those who were met may all have got other addresses. */
  isAnyPeerMissing(): boolean {
    const core = this.#deps.core();
    if (core === undefined || core.leader === null) return true;
    return core.configuration.members.some(
      ({ id, incarnation }) =>
        id !== this.#deps.options.id && this.connectionTo(id, incarnation) === undefined,
    );
  }

  /** False when every other member is gone: there is nobody to hand over to. */
  isAnyMemberConnected(): boolean {
    const members = this.#deps.core()?.configuration.members ?? [];
    return members.some(({ id, incarnation }) => this.connectionTo(id, incarnation) !== undefined);
  }

  leaderConnection(): Connection | undefined {
    const leader = this.#deps.core()?.leader ?? null;
    return leader === null ? undefined : this.#fellow(leader);
  }

  /** Who is met under that id in this cluster: a second one of its name may have the same ids, and
   *  would take what is passed on to its node. */
  #fellow(id: NodeId): Connection | undefined {
    const own = this.#deps.directory.clusterId;
    return this.#deps.endpoint.nodeConnection(id, (_, { clusterId }) => clusterId === own);
  }

  leaderHint(): LeaderHint | null {
    const core = this.#deps.core();
    if (core === undefined || core.leader === null) return null;
    const own = core.leader === this.#deps.options.id;
    const address = own ? this.localAddress() : addressOf(this.#fellow(core.leader));
    return { id: core.leader, term: core.term, address };
  }

  /** Not with a client's key, which is for sending and reading. An open cluster is operated only
   *  from machines that run one of its members, and a node from its own. Whoever is no member yet
   *  goes by what others say of themselves. */
  isAdmin({ remote }: Connection): boolean {
    if (remote.kind === "client" && !remote.hasNodeKey) return false;
    const { host } = remote.address;
    if (this.#deps.options.key.auth === "key" || isLoopback(host)) return true;
    if (this.#deps.ownHosts().includes(host)) return true;
    const members = this.#deps.core()?.configuration.members;
    const operators =
      members?.map(({ id, incarnation }) => this.connectionTo(id, incarnation)) ??
      this.#deps.endpoint.nodes().filter(({ remote: other }) => other.hello.isMember);
    return operators.some((connection) => connection?.remote.address.host === host);
  }

  /** Of a member's own data directory: another process under its id says nothing about it. */
  statusOf(id: NodeId): PeerStatus {
    const incarnation = this.#memberIncarnation(id);
    const connection = this.connectionTo(id, incarnation);
    const remembered = this.memories.get(id);
    const isOther = incarnation !== null && remembered?.hello.incarnation !== incarnation;
    const memory = isOther ? undefined : remembered;
    const lastHeardMs = connection?.lastContactMs ?? memory?.lastHeardMs ?? null;
    const stopped = connection === undefined && memory?.stopped === true;
    return { connection, memory, lastHeardMs, stopped };
  }

  /** A node as people know it, from what was heard last. */
  nameOf(id: NodeId): PeerName {
    if (id === this.#deps.options.id) {
      const { userHost, options } = this.#deps;
      return { id, userHost, address: this.localAddress(), dataDir: toldDirectory(options) };
    }
    const { memory } = this.statusOf(id);
    if (memory === undefined)
      return { id, userHost: null, address: this.#rememberedAddress(id), dataDir: null };
    const { userHost, addresses, dataDir } = memory.hello;
    return { id, userHost, address: externalAddress(memory.address, addresses), dataDir };
  }

  /** Where others find a node that this one met before its start, perhaps on this very machine. */
  #rememberedAddress(id: NodeId): Address | null {
    const met = this.#deps.directory.rememberedAddress(id);
    if (met === null) return null;
    return externalAddress(
      met,
      this.#deps.ownHosts().map((host) => ({ host, port: met.port })),
    );
  }

  /** The data directory that the cluster knows under that id; null: it is no member's. */
  #memberIncarnation(id: NodeId): Incarnation | null {
    const members = this.#deps.core()?.configuration.members ?? [];
    return members.find((member) => member.id === id)?.incarnation ?? null;
  }

  /** The lowest id that nobody is known to have. `theirs`: how the cluster was founded that has
   *  this node's; null: none was. One that was recovered names a single founder, though the others
   *  were let in again: so those count too that this node was told of, or knew as members. */
  freeId(theirs: BootstrapRecord | null): NodeId {
    const { options } = this.#deps;
    const members = this.#deps.core()?.configuration.members ?? [];
    const taken = new Set([options.id, ...this.memories.keys(), ...members.map(({ id }) => id)]);
    if (theirs !== null)
      for (const id of [...options.founders, ...theirs.initialMembers.map((founder) => founder.id)])
        taken.add(id);
    let id = 1;
    while (taken.has(id)) id += 1;
    return id;
  }

  localAddress(): Address {
    const { socket, ownHosts } = this.#deps;
    const { host, port } = socket.address;
    return { host: host === "0.0.0.0" ? (ownHosts()[0] ?? "127.0.0.1") : host, port };
  }
}

/** Where others reach a node that is met; null: it is not. */
function addressOf(node: Connection | undefined): Address | null {
  const remote = node?.remote;
  return remote?.kind === "node" ? externalAddress(remote.address, remote.hello.addresses) : null;
}
