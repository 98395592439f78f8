/**
 * The state machine by which the initial members create a cluster (see README.md in this folder).
 * It performs no I/O, so the same code runs in the node, in the simulator and in an exhaustive
 * search.
 *
 *     waiting ──all initial members connected, or a peer's record lists this node──> accepted
 *     accepted ──every initial member, or one joined node, has the same record────> member
 *
 * A node has *joined* once it has reached the "member" stage.
 *
 * Safety rests on three rules. A data directory accepts only one bootstrap record, ever. A node
 * announces a record only after it has synced the record to disk. A node becomes a member only
 * after every initial member has accepted the record. Therefore, two different records that list
 * the same data directory can never both have members.
 *
 * Those rules cannot protect data that no process has opened. A node therefore stays in the first
 * stage while its machine has the data of a stopped member, which the user may have meant to start.
 * It also stays there once it has connected to a member of an existing cluster, whatever the ID of
 * that member. The node is then meant to join that cluster, or one that is recovered from it.
 *
 * Under the default name, nothing tells one group of users from the next. A node is then *held* in
 * the first stage until its user has confirmed the nodes of other accounts.
 */

import { type BootstrapGroup, needsConsent } from "../../base/access.ts";
import { assert } from "../../base/assert.ts";
import { splitUserHost } from "../../base/hosts.ts";
import type { BootstrapRecord, Incarnation, NodeId } from "../../base/types.ts";
import { isJoinOnly, type NodeHello } from "../../formats/hello.ts";
import {
  createBootstrapRecord,
  incarnationIn,
  isSameIds,
  isSameRecord,
} from "./bootstrap-record.ts";

/** The identity of a node, and the bootstrap state that its data directory holds. */
export interface BootstrapStateOptions {
  readonly cluster: string;
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  /**
   * The IDs of the nodes that are to bootstrap the cluster. Ignored once there is a bootstrap
   * record. The list is empty for `--join-only`.
   */
  readonly initialVoters: readonly NodeId[];
  /** The bootstrap record in the data directory, or null if none has been accepted. */
  readonly record: BootstrapRecord | null;
  /**
   * Whether the data directory has ever belonged to a member. Such a node never bootstraps again.
   */
  readonly hasJoined: boolean;
  /** The facts that decide whether the user must confirm the peers. By default, none is needed. */
  readonly group?: BootstrapGroup | undefined;
}

/**
 * The stage that a node has reached:
 *
 * - "waiting": an initial voter that has not accepted a bootstrap record yet.
 * - "accepted": a node that has accepted a record and waits for the other initial members.
 * - "member": a node that has completed the bootstrap or has joined the cluster.
 * - "copy": a node whose record lists its ID with a different data directory. It waits to be added.
 * - "non-member": a node that is not an initial voter. It waits to be added.
 */
export type BootstrapPhase = "waiting" | "accepted" | "member" | "copy" | "non-member";

/**
 * Decides from the hellos of the connected peers when to accept a record and when to become a
 * member.
 */
export class BootstrapState {
  readonly cluster: string;
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  readonly initialVoters: readonly NodeId[];
  /**
   * The accepted bootstrap record, which never changes once it is set. The caller must persist the
   * record before it sends the next hello.
   */
  record: BootstrapRecord | null;
  /**
   * Whether this node has completed the bootstrap or was added to the cluster. The value stays true
   * if the node is removed later. The Raft configuration decides whether the node may vote.
   */
  hasJoined: boolean;
  /** The latest hello of each connected process. */
  hellos: readonly NodeHello[] = [];
  /**
   * The initial members that are known to have accepted `record`. IDs are never removed, because a
   * data directory keeps its record permanently.
   */
  readonly acceptedBy = new Set<NodeId>();
  /**
   * Whether this node takes no part in a bootstrap, because its machine has a stopped member of a
   * cluster with this name, or because of `isJoinOnly` or `isBesideLaterMember`. It may still join
   * an existing cluster.
   */
  isDeclining = false;
  /**
   * Whether this node neither creates nor accepts a record, because its user has not confirmed all
   * nodes that the record would list. It may still join an existing cluster.
   */
  isHeld = false;
  /** The data directories of the peers that the user has confirmed. `update` acts on additions. */
  readonly confirmed = new Set<Incarnation>();
  readonly #group: BootstrapGroup;
  /**
   * The last hello of each member that this process has connected to, and whose ID is not that of
   * an initial voter. A member stays here when it disconnects, because `raft recover` or a reboot
   * stops it only for a moment. It is removed when its ID returns without data.
   */
  readonly #laterMembers = new Map<NodeId, NodeHello>();

  constructor(options: BootstrapStateOptions) {
    this.cluster = options.cluster;
    this.id = options.id;
    this.incarnation = options.incarnation;
    this.initialVoters = [...options.initialVoters].sort((a, b) => a - b);
    this.record = options.record;
    this.hasJoined = options.hasJoined;
    this.#group = options.group ?? { isIdentified: true, account: "" };
  }

  /**
   * Advances the state machine. Call this method at startup and whenever the hellos change. A node
   * that is the only initial voter becomes a member immediately, unless `isListening`.
   *
   * @param hellos - The latest hello of each connected process. Each must come from a completed
   *   handshake with this process, which proves that messages travel in both directions.
   * @param localMembers - The members of any cluster with this name whose data is on this machine.
   *   Each counts as stopped until it is connected, because only its hello keeps the peers from
   *   bootstrapping.
   * @param isListening - True while running nodes may not have had the time to respond. This node
   *   then creates no record. Nor does it accept one with a node that might need confirmation.
   */
  update(
    hellos: readonly NodeHello[],
    localMembers: readonly { readonly incarnation: Incarnation }[] = [],
    isListening = false,
  ): void {
    this.hellos = hellos;
    for (const hello of hellos) if (!hasLog(hello)) this.#laterMembers.delete(hello.id);
    for (const hello of hellos.filter(hasLog))
      if (!this.initialVoters.includes(hello.id)) this.#laterMembers.set(hello.id, hello);
    const hasStoppedMember = localMembers.some((each) => !this.isConnected(each));
    this.isDeclining =
      this.record === null && (isJoinOnly(this) || hasStoppedMember || this.isBesideLaterMember());
    this.isHeld = this.record === null && !this.isDeclining && this.#lacksConsent(isListening);
    if (this.hasJoined || this.isDeclining) return;
    if (this.isHeld) return;
    this.record ??= this.#findPeerRecord() ?? (isListening ? null : this.#maybeCreateRecord());
    if (this.record === null || this.phase === "copy") return;
    this.hasJoined = this.#isAcceptedByAll(this.record);
  }

  /**
   * Reports whether this node may join the cluster that `record` describes. It may if it has no
   * record yet, or if it stored the same record but crashed before it created its log.
   */
  canJoin(record: BootstrapRecord): boolean {
    return !this.hasJoined && (this.record === null || isSameRecord(this.record, record));
  }

  /**
   * Makes this node a member of an existing cluster, to which an operator has added it. The node
   * adopts the cluster's bootstrap record, even though the record may not list this node.
   */
  join(record: BootstrapRecord): void {
    assert(this.canJoin(record), "a node has joined twice, or with a second bootstrap record");
    this.record = record;
    this.hasJoined = true;
    this.isDeclining = false;
    this.isHeld = false;
  }

  /** The stage of the bootstrap that this node has reached. */
  get phase(): BootstrapPhase {
    if (this.hasJoined) return "member";
    if (this.record !== null)
      return incarnationIn(this.record, this.id) === this.incarnation ? "accepted" : "copy";
    return this.initialVoters.includes(this.id) ? "waiting" : "non-member";
  }

  /**
   * The sorted IDs of the initial members in the record, or the configured initial voters if there
   * is no record.
   */
  get effectiveVoters(): readonly NodeId[] {
    return this.record?.initialMembers.map(({ id }) => id) ?? this.initialVoters;
  }

  /**
   * The IDs of the initial members that this node is waiting for. Before it accepts a record, it
   * waits for them to connect. Afterwards, it waits for them to accept the same record.
   */
  get waitingFor(): readonly NodeId[] {
    const { phase } = this;
    return this.effectiveVoters.filter((id) => {
      if (id === this.id) return false;
      if (phase === "waiting") return this.hellosFrom(id).length === 0;
      return phase === "accepted" && !this.acceptedBy.has(id);
    });
  }

  /** Reports whether a connected process runs on the data directory with this incarnation. */
  isConnected({ incarnation }: { readonly incarnation: Incarnation }): boolean {
    return this.hellos.some((hello) => hello.incarnation === incarnation);
  }

  /**
   * Returns the connected initial members, sorted by ID, for this node's hello. A node that
   * declines returns none, so that no peer accepts a record that could never be complete. A held
   * node returns only itself, which has the same effect and tells the peers why (`isHeldPeer`).
   */
  connectedMembers(): readonly { readonly id: NodeId; readonly incarnation: Incarnation }[] {
    if (this.isDeclining) return [];
    if (this.isHeld) return [{ id: this.id, incarnation: this.incarnation }];
    return this.effectiveVoters.flatMap((id) =>
      this.hellosFrom(id).map(({ incarnation }) => ({ id, incarnation })),
    );
  }

  /**
   * Returns the hellos of all connected processes that use `id`. There are several if the ID is
   * duplicated, or if the node has restarted and its old connection has not expired yet.
   */
  hellosFrom(id: NodeId): readonly NodeHello[] {
    return this.hellos.filter((hello) => hello.id === id);
  }

  /**
   * Reports whether this node knows of a member whose ID is not that of an initial voter. For
   * example, nodes 4 and 5 were added later, and still have their data after nodes 1 to 3 have lost
   * their disks.
   *
   * The result is false while a member with the ID of another initial voter is connected, because
   * `#maybeCreateRecord` already refuses a peer that has a record.
   */
  isBesideLaterMember(): boolean {
    const isBlocked = this.initialVoters.some(
      (id) => id !== this.id && this.hellosFrom(id).some(hasLog),
    );
    return this.#laterMembers.size > 0 && !isBlocked;
  }

  /**
   * The last hellos of the members that keep this node from bootstrapping, but have disconnected.
   */
  get disconnectedMembers(): readonly NodeHello[] {
    if (!this.isDeclining || isJoinOnly(this)) return [];
    return [...this.#laterMembers.values()].filter(({ id }) => this.hellosFrom(id).length === 0);
  }

  /**
   * The other initial members, sorted by ID, if the user must confirm them now. The list is empty
   * while one of them is missing or ambiguous, so that the user only ever sees a whole cluster.
   */
  get peersToConfirm(): readonly NodeHello[] {
    if (!this.isHeld) return [];
    const ids = this.#findPeerRecord()?.initialMembers.map(({ id }) => id) ?? this.initialVoters;
    const peers = this.#candidates().toSorted((a, b) => a.id - b.id);
    const isWhole = isSameIds(
      peers.map(({ id }) => id),
      ids.filter((id) => id !== this.id),
    );
    return isWhole ? peers : [];
  }

  /** Returns the connected peers that would be in this node's bootstrap record. */
  #candidates(): readonly NodeHello[] {
    const record = this.#findPeerRecord();
    return this.hellos.filter(({ id, incarnation, bootstrapRecord, initialVoters }) => {
      if (id === this.id) return false;
      if (record !== null) return incarnationIn(record, id) === incarnation;
      const areVoters = [id, this.id].every((each) => this.initialVoters.includes(each));
      return areVoters && bootstrapRecord === null && isSameIds(initialVoters, this.initialVoters);
    });
  }

  /** Reports whether this node's record would list a node that the user may not want. */
  #lacksConsent(isListening: boolean): boolean {
    const hasOtherAccount = (peers: readonly NodeHello[]): boolean =>
      needsConsent(
        this.#group,
        peers.map(({ userHost }) => splitUserHost(userHost).user),
      );
    const peers = this.#candidates();
    const isNew = ({ incarnation }: { readonly incarnation: Incarnation }): boolean =>
      incarnation !== this.incarnation && !this.confirmed.has(incarnation);
    if (hasOtherAccount(peers.filter(isNew))) return true;
    // A record does not name accounts. If one of its nodes stays out of reach, this node relies on
    // the peers, provided that they all belong to its own user.
    const listed = this.#findPeerRecord()?.initialMembers ?? [];
    const hasUnknown = listed.some((each) => isNew(each) && !this.isConnected(each));
    return hasUnknown && !this.#group.isIdentified && (isListening || hasOtherAccount(peers));
  }

  /**
   * Returns a connected peer's bootstrap record that lists this node's ID and incarnation, or null.
   */
  #findPeerRecord(): BootstrapRecord | null {
    for (const { bootstrapRecord } of this.hellos) {
      if (bootstrapRecord === null || bootstrapRecord.cluster !== this.cluster) continue;
      if (incarnationIn(bootstrapRecord, this.id) === this.incarnation) return bootstrapRecord;
    }
    return null;
  }

  /**
   * Creates a bootstrap record if all initial voters are connected and agree. Returns null
   * otherwise.
   *
   * Each peer must be the only process with its ID, must have the same list of initial voters, and
   * must have no record. It must also be connected to this node, and to no process outside the new
   * record. Without the last condition, two processes with one ID could cause two different records
   * to be accepted.
   */
  #maybeCreateRecord(): BootstrapRecord | null {
    if (!this.initialVoters.includes(this.id)) return null;
    const peers: NodeHello[] = [];
    for (const id of this.initialVoters) {
      if (id === this.id) continue;
      const [peer, second] = this.hellosFrom(id);
      if (peer === undefined || second !== undefined) return null;
      if (peer.bootstrapRecord !== null || peer.hasJoined) return null;
      if (!isSameIds(peer.initialVoters, this.initialVoters)) return null;
      peers.push(peer);
    }
    const record = createBootstrapRecord(this.cluster, [this, ...peers]);
    const allAgree = peers.every(
      ({ connectedMembers }) =>
        connectedMembers.some(({ id }) => id === this.id) &&
        connectedMembers.every(({ id, incarnation }) => incarnationIn(record, id) === incarnation),
    );
    return allAgree ? record : null;
  }

  /**
   * Reports whether all initial members are known to have accepted `record`. The hello of a full
   * member with this record is sufficient proof. Otherwise each initial member must have announced
   * the record, and no process with an initial member's ID may announce a different one.
   */
  #isAcceptedByAll(record: BootstrapRecord): boolean {
    let hasConflict = false;
    for (const hello of this.hellos) {
      if (hello.bootstrapRecord === null) continue;
      const expectedIncarnation = incarnationIn(record, hello.id);
      if (!isSameRecord(hello.bootstrapRecord, record))
        hasConflict ||= expectedIncarnation !== null;
      else if (hello.hasJoined) return true;
      else if (expectedIncarnation === hello.incarnation) this.acceptedBy.add(hello.id);
    }
    return (
      !hasConflict &&
      record.initialMembers.every(({ id }) => id === this.id || this.acceptedBy.has(id))
    );
  }
}

/**
 * Reports whether a peer is a member or a copy of one. Such a peer has log entries, so the user
 * must never be advised to wipe it.
 */
export function hasLog({ id, incarnation, bootstrapRecord, hasJoined }: NodeHello): boolean {
  return (
    hasJoined || (bootstrapRecord !== null && incarnationIn(bootstrapRecord, id) !== incarnation)
  );
}

/** Reports whether a peer waits for its user to confirm the initial members. */
export function isHeldPeer({ incarnation, connectedMembers }: NodeHello): boolean {
  return connectedMembers.length === 1 && connectedMembers[0]!.incarnation === incarnation;
}
