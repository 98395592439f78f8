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
import { isSameRecord } from "./bootstrap/bootstrap-record.ts";
import type { DataDirectory } from "./data-directory.ts";
import type { LogPosition } from "./log-positions.ts";
import { advertisedDataDir, type NodeOptions } from "./types.ts";

/** Firewalls forget a silent pair after 30 s: met nodes hear from us at least this often. */
export const KEEP_ALIVE_INTERVAL_MS = 8_000;

/** Silent for longer than two keep-alives: dialed again. */
const REDIAL_AFTER_SILENCE_MS = 2 * KEEP_ALIVE_INTERVAL_MS;

/** Whoever lives answers a hello sooner. */
const RESPONSE_TIMEOUT_MS = 250;

/** Processes that said goodbye and may still have datagrams under way. */
const MAX_STOPPED_PROCESSES = 64;

/** What this node remembers of a peer after the connection is gone. */
export interface KnownPeer {
  readonly hello: NodeHello;
  readonly address: Address;
  lastContactMs: MonotonicMs;
  /** It said goodbye and was not met again since. */
  stopped: boolean;
}

/** What is known of a node, whether it is here or gone. */
interface PeerStatus {
  readonly connection: Connection | undefined;
  readonly known: KnownPeer | undefined;
  /** null: never in this process. */
  readonly lastContactMs: MonotonicMs | null;
  /** It said goodbye. */
  readonly stopped: boolean;
}

/** The dependencies of `Peers`. */
export interface PeersDependencies {
  readonly options: NodeOptions;
  /** The user and host name of this process, such as "ana@lab-07". */
  readonly userHost: string;
  /** Returns the IP addresses of this machine, the most useful one first. */
  readonly localHosts: () => readonly string[];
  readonly socket: Pick<UdpSocket, "address">;
  readonly endpoint: Pick<Endpoint, "nodes" | "nodeConnection">;
  readonly directory: Pick<
    DataDirectory,
    "identity" | "clusterId" | "rememberAddress" | "rememberedAddress" | "rememberSuccessorMember"
  >;
  /** Returns the Raft core, or undefined while this node has no replica. */
  readonly core: () => Pick<Core, "leader" | "term" | "configuration"> | undefined;
}

export class Peers {
  /** What each node last said, also after its connection is gone. */
  readonly known = new Map<NodeId, KnownPeer>();
  /** What each was last known to hold: shown to people when it is silent. */
  readonly logPositions = new Map<NodeId, LogPosition>();
  /** Since when this node has known the leader. */
  leaderSinceMs: MonotonicMs | null = null;
  readonly #addressBook = new AddressBook();
  readonly #stoppedProcesses = new Set<BootId>();
  readonly #deps: PeersDependencies;

  constructor(deps: PeersDependencies) {
    this.#deps = deps;
  }

  addAddress(address: Address): void {
    this.#addressBook.add(address);
  }

  handleHello(hello: NodeHello, address: Address, nowMs: MonotonicMs): void {
    const { id, bootstrapRecord, userHost, dataDir } = hello;
    const { directory } = this.#deps;
    const local = directory.identity.bootstrapRecord;
    const incarnation = this.#memberIncarnation(id);
    const isSuccessor =
      local !== null && bootstrapRecord !== null && isSuccessorOf(bootstrapRecord, local);
    if (!isSuccessor) directory.rememberSuccessorMember(id, null);
    else if (incarnation !== null) {
      const clusterId = clusterIdOf(bootstrapRecord);
      directory.rememberSuccessorMember(id, { id, incarnation, clusterId, userHost, dataDir });
    }
    if (this.#hasOtherIncarnation(hello)) return;
    this.known.set(hello.id, { hello, address, lastContactMs: nowMs, stopped: false });
    // Another cluster of this name is not looked for on the next network.
    if (!this.isForeign(hello)) directory.rememberAddress(hello.id, address);
    this.#addressBook.add(address);
  }

  /** Returns the node of a successor cluster that last used the ID of a member, if any. */
  successorOf(id: NodeId): SuccessorNode | undefined {
    return this.#deps.directory.identity.successorMembers?.find(
      (successor) => successor.id === id && successor.incarnation === this.#memberIncarnation(id),
    );
  }

  /** That process said goodbye just now; its connection, which knows when, is dropped. */
  handleShutdown({ id, bootId }: NodeIdentity, nowMs: MonotonicMs): void {
    this.#stoppedProcesses.add(bootId);
    const oldest = this.#stoppedProcesses.values().next();
    if (this.#stoppedProcesses.size > MAX_STOPPED_PROCESSES && !oldest.done)
      this.#stoppedProcesses.delete(oldest.value);
    const known = this.known.get(id);
    if (known?.hello.bootId === bootId)
      Object.assign(known, { lastContactMs: nowMs, stopped: true });
  }

  /** True for a process that said goodbye: a hello that its goodbye has overtaken is no
   *  return. */
  hasShutDown(bootId: BootId): boolean {
    return this.#stoppedProcesses.has(bootId);
  }

  /** A process under a member's id with other data does not take that member's place in memory. */
  #hasOtherIncarnation(hello: NodeHello): boolean {
    const memberIncarnation = this.#memberIncarnation(hello.id);
    return (
      memberIncarnation !== null &&
      memberIncarnation !== hello.incarnation &&
      this.known.has(hello.id)
    );
  }

  /** Keeps the memories as fresh as the connections. */
  refresh(): void {
    for (const { remote, lastContactMs } of this.#deps.endpoint.nodes()) {
      const known = this.known.get(remote.identity.id);
      if (known?.hello.bootId === remote.identity.bootId)
        known.lastContactMs = Math.max(known.lastContactMs, lastContactMs);
    }
  }

  /** Known addresses where nobody is met, each at most every few seconds, for ever. */
  takeAddressesToDial(nowMs: MonotonicMs): readonly Address[] {
    const connection = this.#deps.endpoint
      .nodes()
      .filter(({ lastContactMs }) => nowMs - lastContactMs < REDIAL_AFTER_SILENCE_MS);
    const isConnected = (address: Address): boolean =>
      connection.some(({ remote }) => isSameAddress(remote.address, address));
    return this.#addressBook.takeDue(isConnected, nowMs);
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
  isForeign({ bootstrapRecord }: NodeHello): boolean {
    const local = this.#deps.directory.identity.bootstrapRecord;
    return local !== null && bootstrapRecord !== null && !isSameRecord(local, bootstrapRecord);
  }

  /** The data directory of the process that lives under that id: a member's own while it is heard,
   *  else whoever has said something just now, for one that crashed may be followed at once. */
  liveIncarnation(id: NodeId, nowMs: MonotonicMs): Incarnation | null {
    const memberIncarnation = this.#memberIncarnation(id);
    const candidates = this.#deps.endpoint.nodes().flatMap(({ remote, lastContactMs }) => {
      if (remote.identity.id !== id) return [];
      const { incarnation } = remote.identity;
      const withinMs =
        incarnation === memberIncarnation ? ACTIVE_PEER_TIMEOUT_MS : RESPONSE_TIMEOUT_MS;
      const isLive = nowMs - lastContactMs < withinMs && !this.isForeign(remote.hello);
      return isLive ? [{ incarnation, lastContactMs: lastContactMs }] : [];
    });
    const local = candidates.find(({ incarnation }) => incarnation === memberIncarnation);
    const [latest] = candidates.toSorted((a, b) => b.lastContactMs - a.lastContactMs);
    return (local ?? latest)?.incarnation ?? null;
  }

  /** True for a member that did not crash just now. */
  hasJustResponded(id: NodeId, nowMs: MonotonicMs): boolean {
    const { connection } = this.statusOf(id);
    return connection !== undefined && nowMs - connection.lastContactMs < RESPONSE_TIMEOUT_MS;
  }

  /** True for a process that is heard. One that was met and fell silent may have another address by
   *  now. */
  isInContact(id: NodeId, bootId: BootId, nowMs: MonotonicMs): boolean {
    const connection = this.#deps.endpoint.nodeConnection(id);
    if (connection?.remote.kind !== "node" || connection.remote.identity.bootId !== bootId)
      return false;
    return nowMs - connection.lastContactMs < UNRESPONSIVE_TIMEOUT_MS;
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
    return leader === null ? undefined : this.#connectionInCluster(leader);
  }

  /** Who is met under that id in this cluster: a second one of its name may have the same ids, and
   *  would take what is passed on to its node. */
  #connectionInCluster(id: NodeId): Connection | undefined {
    const local = this.#deps.directory.clusterId;
    return this.#deps.endpoint.nodeConnection(id, (_, { clusterId }) => clusterId === local);
  }

  leaderHint(): LeaderHint | null {
    const core = this.#deps.core();
    if (core === undefined || core.leader === null) return null;
    const local = core.leader === this.#deps.options.id;
    const address = local ? this.localAddress() : addressOf(this.#connectionInCluster(core.leader));
    return { id: core.leader, term: core.term, address };
  }

  /** Not with a client's key, which is for sending and reading. An open cluster is operated only
   *  from machines that run one of its members, and a node from its own. Whoever is no member yet
   *  goes by what others say of themselves. */
  isAdmin({ remote }: Connection): boolean {
    if (remote.kind === "client" && !remote.hasNodeKey) return false;
    const { host } = remote.address;
    if (this.#deps.options.key.auth === "key" || isLoopback(host)) return true;
    if (this.#deps.localHosts().includes(host)) return true;
    const members = this.#deps.core()?.configuration.members;
    const memberConnections =
      members?.map(({ id, incarnation }) => this.connectionTo(id, incarnation)) ??
      this.#deps.endpoint.nodes().filter(({ remote: other }) => other.hello.isMember);
    return memberConnections.some((connection) => connection?.remote.address.host === host);
  }

  /** Of a member's own data directory: another process under its id says nothing about it. */
  statusOf(id: NodeId): PeerStatus {
    const incarnation = this.#memberIncarnation(id);
    const connection = this.connectionTo(id, incarnation);
    const entry = this.known.get(id);
    const isOther = incarnation !== null && entry?.hello.incarnation !== incarnation;
    const known = isOther ? undefined : entry;
    const lastContactMs = connection?.lastContactMs ?? known?.lastContactMs ?? null;
    const stopped = connection === undefined && known?.stopped === true;
    return { connection, known, lastContactMs: lastContactMs, stopped };
  }

  /** A node as people know it, from what was heard last. */
  nameOf(id: NodeId): PeerName {
    if (id === this.#deps.options.id) {
      const { userHost, options } = this.#deps;
      return { id, userHost, address: this.localAddress(), dataDir: advertisedDataDir(options) };
    }
    const { known: memory } = this.statusOf(id);
    if (memory === undefined)
      return { id, userHost: null, address: this.#rememberedAddress(id), dataDir: null };
    const { userHost, addresses, dataDir } = memory.hello;
    return { id, userHost, address: externalAddress(memory.address, addresses), dataDir };
  }

  /** Where others find a node that this one met before its start, perhaps on this very machine. */
  #rememberedAddress(id: NodeId): Address | null {
    const connection = this.#deps.directory.rememberedAddress(id);
    if (connection === null) return null;
    return externalAddress(
      connection,
      this.#deps.localHosts().map((host) => ({ host, port: connection.port })),
    );
  }

  /** The data directory that the cluster knows under that id; null: it is no member's. */
  #memberIncarnation(id: NodeId): Incarnation | null {
    const members = this.#deps.core()?.configuration.members ?? [];
    return members.find((member) => member.id === id)?.incarnation ?? null;
  }

  /** The lowest id that nobody is known to have. `record`: how the cluster was founded that has
   *  this node's; null: none was. One that was recovered names a single founder, though the others
   *  were let in again: so those count too that this node was told of, or knew as members. */
  findFreeId(record: BootstrapRecord | null): NodeId {
    const { options } = this.#deps;
    const members = this.#deps.core()?.configuration.members ?? [];
    const usedIds = new Set([options.id, ...this.known.keys(), ...members.map(({ id }) => id)]);
    if (record !== null)
      for (const id of [
        ...options.initialVoters,
        ...record.initialMembers.map((member) => member.id),
      ])
        usedIds.add(id);
    let id = 1;
    while (usedIds.has(id)) id += 1;
    return id;
  }

  localAddress(): Address {
    const { socket, localHosts: ownHosts } = this.#deps;
    const { host, port } = socket.address;
    return { host: host === "0.0.0.0" ? (ownHosts()[0] ?? "127.0.0.1") : host, port };
  }
}

/** Where others reach a node that is met; null: it is not. */
function addressOf(node: Connection | undefined): Address | null {
  const remote = node?.remote;
  return remote?.kind === "node" ? externalAddress(remote.address, remote.hello.addresses) : null;
}
