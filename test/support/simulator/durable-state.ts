/** What the disks of a run durably hold, read from them by the format alone after each sync: logs,
 *  votes and identities; and from that, what was committed. Nothing that a node says or remembers
 *  is in it. */

import { createHash } from "node:crypto";
import { assert } from "../../../src/base/assert.ts";
import type { Incarnation, LogIndex, NodeId, Term } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import { readControlCommand, NO_COMMAND } from "../../../src/protocol/control-command.ts";
import type { LeaseChange } from "../../../src/protocol/leases.ts";
import {
  computeChecksum,
  startsSuccessorCluster,
  payloadsOf,
  readRecordHeader,
  RECORD_KIND,
  type RecordHeader,
} from "../../../src/protocol/record.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { Configuration, Vote } from "../../../src/raft/types.ts";
import { IDENTITY_FILE } from "../../../src/storage/directory/files.ts";
import {
  HARD_STATE_FILE,
  decodeSlots,
  type Slot,
} from "../../../src/storage/directory/hard-state.ts";
import {
  BATCH_HEADER_BYTES,
  batchSeed,
  readBatchHeader,
} from "../../../src/storage/log/batch-header.ts";
import { parseSegmentName, segmentName } from "../../../src/storage/log/file-names.ts";
import { decodeSegmentHeader } from "../../../src/storage/log/segment-header.ts";
import type { MemoryDisk } from "../storage/fake-disk.ts";
import type { Machine } from "./host.ts";

/** One disk under one incarnation: another disk in the same machine, or a wiped one, is another. */
export class DurableDisk {
  readonly disk: MemoryDisk;
  readonly incarnation: Incarnation | null;
  readonly log: DurableLog;
  /** What seeds the checksums in it. */
  readonly #logIncarnation: Incarnation | null;
  /** The one that this machine had before. */
  readonly earlier: DurableDisk | null;
  /** Everybody whom a durable slot ever named, by term. More than one is a broken promise. */
  readonly votes = new Map<Term, Vote[]>();
  /** The newest readable slot. */
  hardState: Slot | null = null;

  constructor(
    disk: MemoryDisk,
    incarnation: Incarnation | null,
    tree: RecordTree,
    earlier: DurableDisk | null,
  ) {
    this.disk = disk;
    this.incarnation = incarnation;
    this.earlier = earlier;
    this.log = new DurableLog(disk, tree);
    this.#logIncarnation = incarnationOn(disk, "logIncarnation");
    this.named();
  }

  /** Names became durable, and with them what was in the files. */
  named(): void {
    this.readHardState();
    if (this.#logIncarnation !== null) this.log.readAll(this.#logIncarnation);
  }

  synced(path: string): void {
    if (path.startsWith(HARD_STATE_FILE)) this.readHardState();
    else if (this.#logIncarnation !== null) this.log.synced(path, this.#logIncarnation);
  }

  readHardState(): void {
    for (const slot of decodeSlots(this.disk.durableBytes(HARD_STATE_FILE) ?? new Uint8Array(0))) {
      if (this.hardState === null || slot.counter > this.hardState.counter) this.hardState = slot;
      const { term, votedFor } = slot.hardState;
      if (votedFor === null) continue;
      const known = this.votes.get(term) ?? [];
      if (!known.some((vote) => sameVote(vote, votedFor))) {
        this.votes.set(term, [...known, votedFor]);
      }
    }
  }
}

export class DurableDisks {
  readonly tree = new RecordTree();
  readonly #machines: ReadonlyMap<NodeId, Machine>;
  readonly #disks = new Map<Machine, DurableDisk>();

  constructor(machines: ReadonlyMap<NodeId, Machine>) {
    this.#machines = machines;
  }

  /** Reads what became durable. */
  synced(machine: Machine, path: string): void {
    const known = this.#disks.get(machine);
    const durable = this.of(machine);
    if (known !== durable) return;
    if (path === ".") {
      const incarnation = incarnationOn(machine.disk);
      if (incarnation !== null && incarnation !== durable.incarnation)
        this.#put(machine, incarnation, durable.incarnation === null ? durable.earlier : durable);
      else durable.named();
    } else durable.synced(path);
  }

  /** The one in the machine now. */
  of(machine: Machine): DurableDisk {
    const known = this.#disks.get(machine);
    if (known?.disk === machine.disk) return known;
    return this.#put(machine, incarnationOn(machine.disk), known ?? null);
  }

  /** The disks that the voter (id, incarnation) has had, newest first. What was lost with a disk
   *  was on it before. */
  *had(id: NodeId, incarnation: Incarnation): Generator<DurableDisk> {
    const machine = this.#machines.get(id);
    let durable = machine === undefined ? null : this.of(machine);
    for (; durable !== null; durable = durable.earlier)
      if (durable.incarnation === incarnation) yield durable;
  }

  /** Whether that voter's disk holds the record, or held it until the disk was lost. */
  holds(id: NodeId, incarnation: Incarnation, record: DurableRecord): boolean {
    for (const { log } of this.had(id, incarnation))
      if (log.at(record.head.lastIndex) === record) return true;
    return false;
  }

  #put(
    machine: Machine,
    incarnation: Incarnation | null,
    earlier: DurableDisk | null,
  ): DurableDisk {
    const durable = new DurableDisk(machine.disk, incarnation, this.tree, earlier);
    this.#disks.set(machine, durable);
    return durable;
  }
}

function sameVote(a: Vote, b: Vote): boolean {
  return a.id === b.id && a.incarnation === b.incarnation && a.bootId === b.bootId;
}

function incarnationOn(
  disk: MemoryDisk,
  field: "incarnation" | "logIncarnation" = "incarnation",
): Incarnation | null {
  const bytes = disk.durableBytes(IDENTITY_FILE);
  if (bytes === null) return null;
  const named = new RegExp(`"${field}":"([0-9a-f]{32})"`);
  return named.exec(new TextDecoder().decode(bytes))?.[1] ?? null;
}

// ---------------------------------------------------------------------------------------------
// The log on one disk, read a batch at a time: after each sync the new batches of that file.

/** Where the next batch of a segment is expected, and what must be in front of it. */
interface Place {
  readonly creation: number;
  readonly seed: number;
  offset: number;
  number: number;
  index: LogIndex;
  chain: number;
  /** In force before the segment, as its head says. */
  readonly base: Configuration | null;
}

class DurableLog {
  readonly #disk: MemoryDisk;
  readonly #tree: RecordTree;
  /** `[i]`: the record that holds entry i; undefined: not here, or hidden by damage. */
  readonly #entries: (DurableRecord | undefined)[] = [];
  #place: Place | null = null;

  constructor(disk: MemoryDisk, tree: RecordTree) {
    this.#disk = disk;
    this.#tree = tree;
  }

  /** The last entry; 0: none. */
  get lastIndex(): LogIndex {
    return Math.max(0, this.#entries.length - 1);
  }

  get tip(): DurableRecord | null {
    return this.#entries.at(-1) ?? null;
  }

  at(index: LogIndex): DurableRecord | null {
    return this.#entries[index] ?? null;
  }

  /** Reads all segments, in the order in which they were begun. */
  readAll(incarnation: Incarnation): void {
    for (const name of this.#disk.durableList()) this.synced(name, incarnation);
  }

  /** A file became durable: reads what is new in it. Files that are no segments say nothing. */
  synced(path: string, incarnation: Incarnation): void {
    // A segment's file keeps the name under which it was opened while it was prepared.
    const creation = parseSegmentName(path.replace(".preparing", ".log"));
    if (creation === null || creation < (this.#place?.creation ?? 0)) return;
    const bytes = this.#disk.durableBytes(segmentName(creation));
    if (bytes === null) return;
    if (this.#place?.creation !== creation && !this.#begin(bytes, creation, incarnation)) return;
    while (this.#place !== null && this.#readBatch(bytes, this.#place));
  }

  /** A segment counts once its head and first batch are there; it then replaces whatever was held
   *  from its first index on. */
  #begin(bytes: Uint8Array, creation: number, incarnation: Incarnation): boolean {
    const head = decodeSegmentHeader(bytes);
    if (typeof head === "string" || head.segmentNumber !== creation) return false;
    const seed = batchSeed(head.clusterId, incarnation, creation);
    const first = readBatchHeader(bytes, head.headerBytes, seed);
    if (first === null || !first.isFirst) return false;
    const { firstIndex, checksumBefore: chain, firstBatch: number } = head;
    const kept = head.previousSegment === 0 ? 1 : firstIndex;
    this.#entries.length = Math.min(this.#entries.length, kept);
    while (this.#entries.length < firstIndex) this.#entries.push(undefined);
    const base = head.snapshot?.configurations.at(-1) ?? null;
    this.#place = {
      creation,
      seed,
      offset: head.headerBytes,
      number,
      index: firstIndex,
      chain,
      base,
    };
    return true;
  }

  /** Takes the next batch; false when none is there that belongs there, whole. */
  #readBatch(bytes: Uint8Array, place: Place): boolean {
    if (!isNext(bytes, place) && !this.#passLostSeal(bytes, place)) return false;
    const batch = readBatchHeader(bytes, place.offset, place.seed);
    if (batch === null) return false;
    const from = place.offset + BATCH_HEADER_BYTES;
    const end = from + batch.length;
    const records: DurableRecord[] = [];
    let before = this.at(place.index - 1);
    let { chain, index } = place;
    for (let offset = from; offset < end;) {
      const head = readRecordHeader(bytes, offset);
      if (typeof head === "string" || head.firstIndex !== index) return false;
      assert(!startsSuccessorCluster(head), "nothing of a cluster's child comes to its own disks");
      if (offset + head.bytes > end) return false;
      if (computeChecksum(bytes, offset, head.bytes, chain) !== head.checksum) return false;
      before = this.#tree.intern(bytes, offset, head, before, place.base);
      records.push(before);
      ({ checksum: chain } = head);
      index = head.lastIndex + 1;
      offset += head.bytes;
    }
    for (const record of records) {
      for (let count = record.head.count; count > 0; count--) this.#entries.push(record);
    }
    Object.assign(place, { offset: end, number: place.number + 1, index, chain });
    return true;
  }

  /** A seal whose own sync failed is in the page cache only, and says the truth there: what it
   *  seals was synced. A process that is started again goes on behind it. */
  #passLostSeal(bytes: Uint8Array, place: Place): boolean {
    const { offset, number } = place;
    Object.assign(place, { offset: offset + BATCH_HEADER_BYTES, number: number + 1 });
    if (isNext(bytes, place)) return true;
    Object.assign(place, { offset, number });
    return false;
  }
}

function isNext(bytes: Uint8Array, { offset, seed, number, index, chain }: Place): boolean {
  const batch = readBatchHeader(bytes, offset, seed);
  return (
    batch !== null &&
    batch.number === number &&
    batch.firstIndex === index &&
    batch.checksumBefore === chain
  );
}

// ---------------------------------------------------------------------------------------------
// Every record that any disk of a run ever held durably, each once, with the record before it: the
// same object means the same log up to there, so whole logs are compared by one comparison.

/** One record as disks hold it. Equal records with equal pasts are the same object. */
export interface DurableRecord {
  readonly head: RecordHeader;
  /** Null: the log begins here, or damage hid what is before. */
  readonly before: DurableRecord | null;
  /** In force once this record is in the log; null while damage hides it. */
  readonly configuration: Configuration | null;
  /** Entries below go once it is committed; null: it is no trim. */
  readonly firstEntry: LogIndex | null;
  /** What becomes of a name; null: nothing. */
  readonly change: LeaseChange | null;
  /** `payloadHash` of each entry of a client; null for an entry of the cluster itself. */
  readonly payloads: readonly (string | null)[];
  /** Over all of the body, so that contents can be compared without trusting the chain. */
  readonly bodyHash: string;
}

class RecordTree {
  /** Pairs that hold an entry of the same index and term and are not the same record with the same
   *  past. */
  readonly conflicts: (readonly [DurableRecord, DurableRecord])[] = [];
  /** Configuration records, in the order in which they first became durable anywhere. */
  readonly configurations: DurableRecord[] = [];
  /** `[i]`: all records that ever held entry i. */
  readonly #holding: DurableRecord[][] = [];

  /** The record at `offset`, which was verified against its chain; `base`: in force before the
   *  first. */
  intern(
    bytes: Uint8Array,
    offset: number,
    head: RecordHeader,
    before: DurableRecord | null,
    base: Configuration | null,
  ): DurableRecord {
    for (const known of this.#holding[head.firstIndex] ?? []) {
      if (isCopy(known.head, head) && (known.before === before || !hasPast(before, head)))
        return known;
    }
    const record = makeRecord(bytes, offset, head, before, base);
    for (let index = head.firstIndex; index <= head.lastIndex; index++) this.#note(record, index);
    if (head.kind === RECORD_KIND.configuration) this.configurations.push(record);
    return record;
  }

  /** The record that ends at `lastIndex` with that term and chain, if any disk ever held it. */
  find(lastIndex: LogIndex, term: Term, chain: number): DurableRecord | null {
    for (const record of this.#holding[lastIndex] ?? []) {
      const { head } = record;
      if (head.lastIndex === lastIndex && head.term === term && head.checksum === chain)
        return record;
    }
    return null;
  }

  #note(record: DurableRecord, index: LogIndex): void {
    const holding = (this.#holding[index] ??= []);
    for (const known of holding) {
      if (known.head.term !== record.head.term) continue;
      // The same record, first read where damage hid what was before it.
      if (isCopy(known.head, record.head) && !hasPast(known.before, known.head)) continue;
      if (this.conflicts.at(-1)?.[1] !== record) this.conflicts.push([known, record]);
    }
    holding.push(record);
  }
}

function isCopy(a: RecordHeader, b: RecordHeader): boolean {
  return (
    a.checksum === b.checksum &&
    a.term === b.term &&
    a.firstIndex === b.firstIndex &&
    a.lastIndex === b.lastIndex
  );
}

function hasPast(before: DurableRecord | null, { firstIndex }: RecordHeader): boolean {
  return before !== null || firstIndex === 1;
}

function makeRecord(
  bytes: Uint8Array,
  offset: number,
  head: RecordHeader,
  before: DurableRecord | null,
  base: Configuration | null,
): DurableRecord {
  const body = bytes.subarray(offset + 8, offset + head.bytes);
  const hashes = (payloadsOf(bytes, offset) ?? []).map((payload) => payloadHash(payload));
  const read = readControlCommand(head.kind, bytes, offset);
  const decision = typeof read === "string" ? NO_COMMAND : read;
  const { members, firstEntry = null, change = null } = decision;
  return {
    head,
    before,
    configuration:
      members === undefined ? (before?.configuration ?? base) : { index: head.firstIndex, members },
    firstEntry,
    change,
    payloads: head.kind === RECORD_KIND.user ? hashes : hashes.map(() => null),
    bodyHash: createHash("sha256").update(body).digest("hex").slice(0, 16),
  };
}

// ---------------------------------------------------------------------------------------------
// What was committed, as soon as one process was seen to know it, told by the records that disks
// hold.

/** A process's commit index rose. */
export interface Commit {
  readonly machine: Machine;
  readonly member: Replica;
  readonly index: LogIndex;
  readonly term: Term;
  /** The last entry of the record that holds entry `index`. */
  readonly recordEnd: LogIndex;
  /** Null: no disk ever held it. */
  readonly record: DurableRecord | null;
  /** Committed for the first time by this, oldest first. */
  readonly fresh: readonly DurableRecord[];
}

export class CommittedLog {
  /** The last record; all others are before it. */
  tip: DurableRecord | null = null;
  readonly #seen = new WeakMap<Core, LogIndex>();
  readonly #disks: DurableDisks;

  constructor(disks: DurableDisks) {
    this.#disks = disks;
  }

  get lastIndex(): LogIndex {
    return this.tip?.head.lastIndex ?? 0;
  }

  /** Takes note of what a process knows committed now; null: nothing new. */
  look(machine: Machine, member: Replica): Commit | null {
    const { core, log } = member;
    const { commitIndex } = core;
    if (commitIndex <= (this.#seen.get(core) ?? log.baseIndex)) return null;
    this.#seen.set(core, commitIndex);
    const place = log.checksumAt(commitIndex);
    const term = core.termAt(commitIndex);
    // Damage hides it from the process itself.
    if (place === undefined || term === undefined) return null;
    const { checksum: chain, lastIndex: recordEnd } = place;
    const record = this.#disks.tree.find(recordEnd, term, chain);
    const isFresh = commitIndex > this.lastIndex && record !== null;
    const fresh = isFresh ? this.#extend(record) : [];
    return { machine, member, index: commitIndex, term, recordEnd, record, fresh };
  }

  /** Adds what leads from the tip to `record`: nothing where that does not lead there. */
  #extend(record: DurableRecord): readonly DurableRecord[] {
    const fresh: DurableRecord[] = [];
    let at: DurableRecord | null = record;
    for (; at !== null && at.head.firstIndex > this.lastIndex; at = at.before) fresh.push(at);
    if (at !== this.tip) return [];
    this.tip = record;
    return fresh.reverse();
  }
}

/** 16 hex digits of the SHA-256 of an entry's bytes. */
export function payloadHash(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex").slice(0, 16);
}
