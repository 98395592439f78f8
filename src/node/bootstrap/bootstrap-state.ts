/** How founders become a cluster: all meet once, then all sign (BOOTSTRAP.md beside this file).
 *
 *  Pure and small: hellos go in, and `record` and `member` say what follows; no clock, disk or
 *  socket. The same object runs in the node, in the simulator and in an exhaustive search.
 *
 *      waiting --met every other founder, or shown a record that names me--> signed
 *      signed  --the same record from every founder, or from a member--> member
 *
 *  Safety rests on three facts. A data directory (id, incarnation) holds one record for ever. A
 *  record is shown only when it is durable. Nobody is a member before every founder of its
 *  record holds it. So two records that share one founder's directory can never both have
 *  members. */

import type { BootstrapRecord, Incarnation, NodeId } from "../../base/types.ts";
import type { NodeHello } from "../../protocol/hello.ts";
import {
  createBootstrapRecord,
  incarnationIn,
  isSameIds,
  isSameRecord,
} from "./bootstrap-record.ts";

export interface BootstrapStateOptions {
  readonly cluster: string;
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  /** Ids that this node was told to found with; sorted. Counts only while there is no record. */
  readonly initialVoters: readonly NodeId[];
  /** What the data directory holds. */
  readonly record: BootstrapRecord | null;
  /** True when the directory has ever been a member's: it never founds again. */
  readonly isMember: boolean;
}

/** waiting: a founder without a record. signed: holds a record, not yet a member. copy: holds one
 *  that knows its id by other data, and waits to be let in. outside: neither a founder nor a
 *  member. */
export type BootstrapPhase = "waiting" | "accepted" | "member" | "copy" | "non-member";

export class BootstrapState {
  readonly cluster: string;
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  readonly initialVoters: readonly NodeId[];
  /** Signed: whoever asked makes it durable before anything is said (bootstrapper.ts). It never
   *  changes. */
  record: BootstrapRecord | null;
  /** From then on it votes, leads, counts and answers clients. */
  isMember: boolean;
  /** What each process that is met says. */
  hellos: readonly NodeHello[] = [];
  /** Founders of `record` seen holding it; never forgotten, because a directory holds its record
   *  for ever. */
  readonly acceptedBy = new Set<NodeId>();

  constructor(options: BootstrapStateOptions) {
    this.cluster = options.cluster;
    this.id = options.id;
    this.incarnation = options.incarnation;
    this.initialVoters = [...options.initialVoters].sort((a, b) => a - b);
    this.record = options.record;
    this.isMember = options.isMember;
  }

  /** `hellos`: what each process that is met says now, over a connection whose key contains this
   *  node's boot id, so that both directions are proven. Call it at the start, and when that has
   *  changed. A single founder signs at once. */
  update(hellos: readonly NodeHello[]): void {
    this.hellos = hellos;
    if (this.isMember) return;
    this.record ??= this.#findPeerRecord() ?? this.#maybeCreateRecord();
    if (this.record === null || this.phase === "copy") return;
    this.isMember = this.#isAcceptedByAll(this.record);
  }

  /** Whether a member's committed configuration may let this directory in under `record`: nothing
   *  was founded here, or this very admission was cut off between the record and the log. */
  canJoin(record: BootstrapRecord): boolean {
    return !this.isMember && (this.record === null || isSameRecord(this.record, record));
  }

  /** By an operator: the record is the cluster's, whether it names this node or not. */
  join(record: BootstrapRecord): void {
    this.record = record;
    this.isMember = true;
  }

  get phase(): BootstrapPhase {
    if (this.isMember) return "member";
    if (this.record !== null)
      return incarnationIn(this.record, this.id) === this.incarnation ? "accepted" : "copy";
    return this.initialVoters.includes(this.id) ? "waiting" : "non-member";
  }

  /** The record's founders, or those this node was told to found with; sorted. */
  get effectiveVoters(): readonly NodeId[] {
    return this.record?.initialMembers.map(({ id }) => id) ?? this.initialVoters;
  }

  /** Founders that were not met; of one who has signed: not yet seen holding the record. */
  get waitingFor(): readonly NodeId[] {
    const { phase: standing } = this;
    return this.effectiveVoters.filter((id) => {
      if (id === this.id) return false;
      if (standing === "waiting") return this.hellosFrom(id).length === 0;
      return standing === "accepted" && !this.acceptedBy.has(id);
    });
  }

  /** For the hello: whom of the founders this node has met, sorted by id. */
  connectedMembers(): readonly { readonly id: NodeId; readonly incarnation: Incarnation }[] {
    return this.effectiveVoters.flatMap((id) =>
      this.hellosFrom(id).map(({ incarnation }) => ({ id, incarnation })),
    );
  }

  /** Processes that claim `id`; more than one is a doubled id, or a restart whose earlier
   *  conversation has not ended yet. */
  hellosFrom(id: NodeId): readonly NodeHello[] {
    return this.hellos.filter((hello) => hello.id === id);
  }

  /** A record that names this very directory, shown by somebody who is met. */
  #findPeerRecord(): BootstrapRecord | null {
    for (const { bootstrapRecord } of this.hellos) {
      if (bootstrapRecord === null || bootstrapRecord.cluster !== this.cluster) continue;
      if (incarnationIn(bootstrapRecord, this.id) === this.incarnation) return bootstrapRecord;
    }
    return null;
  }

  /** The record of the founders who are met, when that is all of them: one process each, agreed
   *  on the founders, none with a record (one that names this node was taken above, any other
   *  forbids). Each has met this one, and no second process of anybody: of two that start under
   *  one id some founders hear the one first and some the other, and would sign two records. */
  #maybeCreateRecord(): BootstrapRecord | null {
    if (!this.initialVoters.includes(this.id)) return null;
    const peers: NodeHello[] = [];
    for (const id of this.initialVoters) {
      if (id === this.id) continue;
      const [peer, second] = this.hellosFrom(id);
      if (peer === undefined || second !== undefined) return null;
      if (peer.bootstrapRecord !== null || peer.isMember) return null;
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

  /** True when every founder is known to hold this record: each has shown it, or a member says
   *  so. Another record shown by one who claims a founder's id forbids the first way, not the
   *  second. */
  #isAcceptedByAll(record: BootstrapRecord): boolean {
    let hasConflict = false;
    for (const hello of this.hellos) {
      if (hello.bootstrapRecord === null) continue;
      const expectedIncarnation = incarnationIn(record, hello.id);
      if (!isSameRecord(hello.bootstrapRecord, record))
        hasConflict ||= expectedIncarnation !== null;
      else if (hello.isMember) return true;
      else if (expectedIncarnation === hello.incarnation) this.acceptedBy.add(hello.id);
    }
    return (
      !hasConflict &&
      record.initialMembers.every(({ id }) => id === this.id || this.acceptedBy.has(id))
    );
  }
}
