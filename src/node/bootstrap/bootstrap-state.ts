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
import { foundingRecord, namedIncarnation, sameIds, sameRecord } from "./bootstrap-record.ts";

export interface BootstrapStateOptions {
  readonly cluster: string;
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  /** Ids that this node was told to found with; sorted. Counts only while there is no record. */
  readonly initialVoters: readonly NodeId[];
  /** What the data directory holds. */
  readonly record: BootstrapRecord | null;
  /** True when the directory has ever been a member's: it never founds again. */
  readonly member: boolean;
}

/** waiting: a founder without a record. signed: holds a record, not yet a member. copy: holds one
 *  that knows its id by other data, and waits to be let in. outside: neither a founder nor a
 *  member. */
export type FormationStanding = "waiting" | "signed" | "member" | "copy" | "outside";

export class BootstrapState {
  readonly cluster: string;
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  readonly initialVoters: readonly NodeId[];
  /** Signed: whoever asked makes it durable before anything is said (bootstrapper.ts). It never
   *  changes. */
  record: BootstrapRecord | null;
  /** From then on it votes, leads, counts and answers clients. */
  member: boolean;
  /** What each process that is met says. */
  processes: readonly NodeHello[] = [];
  /** Founders of `record` seen holding it; never forgotten, because a directory holds its record
   *  for ever. */
  readonly signers = new Set<NodeId>();

  constructor(options: BootstrapStateOptions) {
    this.cluster = options.cluster;
    this.id = options.id;
    this.incarnation = options.incarnation;
    this.initialVoters = [...options.initialVoters].sort((a, b) => a - b);
    this.record = options.record;
    this.member = options.member;
  }

  /** `processes`: what each process that is met says now, over a connection whose key contains this
   *  node's boot id, so that both directions are proven. Call it at the start, and when that has
   *  changed. A single founder signs at once. */
  look(processes: readonly NodeHello[]): void {
    this.processes = processes;
    if (this.member) return;
    this.record ??= this.#shownRecord() ?? this.#ownRecord();
    if (this.record === null || this.standing === "copy") return;
    this.member = this.#recordIsComplete(this.record);
  }

  /** Whether a member's committed configuration may let this directory in under `record`: nothing
   *  was founded here, or this very admission was cut off between the record and the log. */
  admits(record: BootstrapRecord): boolean {
    return !this.member && (this.record === null || sameRecord(this.record, record));
  }

  /** By an operator: the record is the cluster's, whether it names this node or not. */
  admitted(record: BootstrapRecord): void {
    this.record = record;
    this.member = true;
  }

  get standing(): FormationStanding {
    if (this.member) return "member";
    if (this.record !== null)
      return namedIncarnation(this.record, this.id) === this.incarnation ? "signed" : "copy";
    return this.initialVoters.includes(this.id) ? "waiting" : "outside";
  }

  /** The record's founders, or those this node was told to found with; sorted. */
  get founderIds(): readonly NodeId[] {
    return this.record?.initialMembers.map(({ id }) => id) ?? this.initialVoters;
  }

  /** Founders that were not met; of one who has signed: not yet seen holding the record. */
  get waitingFor(): readonly NodeId[] {
    const { standing } = this;
    return this.founderIds.filter((id) => {
      if (id === this.id) return false;
      if (standing === "waiting") return this.metAs(id).length === 0;
      return standing === "signed" && !this.signers.has(id);
    });
  }

  /** For the hello: whom of the founders this node has met, sorted by id. */
  met(): readonly { readonly id: NodeId; readonly incarnation: Incarnation }[] {
    return this.founderIds.flatMap((id) =>
      this.metAs(id).map(({ incarnation }) => ({ id, incarnation })),
    );
  }

  /** Processes that claim `id`; more than one is a doubled id, or a restart whose earlier
   *  conversation has not ended yet. */
  metAs(id: NodeId): readonly NodeHello[] {
    return this.processes.filter((hello) => hello.id === id);
  }

  /** A record that names this very directory, shown by somebody who is met. */
  #shownRecord(): BootstrapRecord | null {
    for (const { bootstrapRecord: founding } of this.processes) {
      if (founding === null || founding.cluster !== this.cluster) continue;
      if (namedIncarnation(founding, this.id) === this.incarnation) return founding;
    }
    return null;
  }

  /** The record of the founders who are met, when that is all of them: one process each, agreed
   *  on the founders, none with a record (one that names this node was taken above, any other
   *  forbids). Each has met this one, and no second process of anybody: of two that start under
   *  one id some founders hear the one first and some the other, and would sign two records. */
  #ownRecord(): BootstrapRecord | null {
    if (!this.initialVoters.includes(this.id)) return null;
    const peers: NodeHello[] = [];
    for (const id of this.initialVoters) {
      if (id === this.id) continue;
      const [peer, second] = this.metAs(id);
      if (peer === undefined || second !== undefined) return null;
      if (peer.bootstrapRecord !== null || peer.isMember) return null;
      if (!sameIds(peer.initialVoters, this.initialVoters)) return null;
      peers.push(peer);
    }
    const record = foundingRecord(this.cluster, [this, ...peers]);
    const agree = peers.every(
      ({ connectedMembers: met }) =>
        met.some(({ id }) => id === this.id) &&
        met.every(({ id, incarnation }) => namedIncarnation(record, id) === incarnation),
    );
    return agree ? record : null;
  }

  /** True when every founder is known to hold this record: each has shown it, or a member says
   *  so. Another record shown by one who claims a founder's id forbids the first way, not the
   *  second. */
  #recordIsComplete(record: BootstrapRecord): boolean {
    let rival = false;
    for (const hello of this.processes) {
      if (hello.bootstrapRecord === null) continue;
      const named = namedIncarnation(record, hello.id);
      if (!sameRecord(hello.bootstrapRecord, record)) rival ||= named !== null;
      else if (hello.isMember) return true;
      else if (named === hello.incarnation) this.signers.add(hello.id);
    }
    return (
      !rival && record.initialMembers.every(({ id }) => id === this.id || this.signers.has(id))
    );
  }
}
