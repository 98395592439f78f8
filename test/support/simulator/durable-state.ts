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
import type { FaultyMachine } from "./host.ts";

/** One disk under one incarnation: another disk in the same machine, or a wiped one, is another. */
export class DurableDisk {
  readonly disk: MemoryDisk;
  readonly incarnation: Incarnation | null;
  readonly log: DurableLog;
  /** What seeds the checksums in it. */
  readonly #logIncarnation: Incarnation | null;
  /** The one that this machine had before. */
  readonly previous: DurableDisk | null;
  /** Everybody whom a durable slot ever named, by term. More than one is a broken promise. */
  readonly votes = new Map<Term, Vote[]>();
  /** The newest readable slot. */
  hardState: Slot | null = null;

  constructor(
    disk: MemoryDisk,
    incarnation: Incarnation | null,
    tree: RecordTree,
    previous: DurableDisk | null,
  ) {
    this.disk = disk;
    this.incarnation = incarnation;
    this.previous = previous;
    this.log = new DurableLog(disk, tree);
    this.#logIncarnation = readIncarnation(disk, "logIncarnation");
    this.handleDirectorySync();
  }

  /** Names became durable, and with them what was in the files. */
  handleDirectorySync(): void {
    this.readHardState();
    if (this.#logIncarnation !== null) this.log.readAll(this.#logIncarnation);
  }

  handleSync(path: string): void {
    if (path.startsWith(HARD_STATE_FILE)) this.readHardState();
    else if (this.#logIncarnation !== null) this.log.handleSync(path, this.#logIncarnation);
  }

  readHardState(): void {
    for (const slot of decodeSlots(this.disk.durableBytes(HARD_STATE_FILE) ?? new Uint8Array(0))) {
      if (this.hardState === null || slot.counter > this.hardState.counter) this.hardState = slot;
      const { term, votedFor } = slot.hardState;
      if (votedFor === null) continue;
      const known = this.votes.get(term) ?? [];
      if (!known.some((vote) => isSameVote(vote, votedFor))) {
        this.votes.set(term, [...known, votedFor]);
      }
    }
  }
}

export class DurableDisks {
  readonly tree = new RecordTree();
  readonly #machines: ReadonlyMap<NodeId, FaultyMachine>;
  readonly #disks = new Map<FaultyMachine, DurableDisk>();

  constructor(machines: ReadonlyMap<NodeId, FaultyMachine>) {
    this.#machines = machines;
  }

  /** Reads what became durable. */
  handleSync(machine: FaultyMachine, path: string): void {
    const known = this.#disks.get(machine);
    const durable = this.of(machine);
    if (known !== durable) return;
    if (path === ".") {
      const incarnation = readIncarnation(machine.disk);
      if (incarnation !== null && incarnation !== durable.incarnation)
        this.#register(
          machine,
          incarnation,
          durable.incarnation === null ? durable.previous : durable,
        );
      else durable.handleDirectorySync();
    } else durable.handleSync(path);
  }

  /** The one in the machine now. */
  of(machine: FaultyMachine): DurableDisk {
    const known = this.#disks.get(machine);
    if (known?.disk === machine.disk) return known;
    return this.#register(machine, readIncarnation(machine.disk), known ?? null);
  }

  /** The disks that the voter (id, incarnation) has had, newest first. What was lost with a disk
   *  was on it before. */
  *disksOfVoter(id: NodeId, incarnation: Incarnation): Generator<DurableDisk> {
    const machine = this.#machines.get(id);
    let durable = machine === undefined ? null : this.of(machine);
    for (; durable !== null; durable = durable.previous)
      if (durable.incarnation === incarnation) yield durable;
  }

  /** Whether that voter's disk holds the record, or held it until the disk was lost. */
  hasRecord(id: NodeId, incarnation: Incarnation, record: DurableRecord): boolean {
    for (const { log } of this.disksOfVoter(id, incarnation))
      if (log.at(record.header.lastIndex) === record) return true;
    return false;
  }

  #register(
    machine: FaultyMachine,
    incarnation: Incarnation | null,
    previous: DurableDisk | null,
  ): DurableDisk {
    const durable = new DurableDisk(machine.disk, incarnation, this.tree, previous);
    this.#disks.set(machine, durable);
    return durable;
  }
}

function isSameVote(a: Vote, b: Vote): boolean {
  return a.id === b.id && a.incarnation === b.incarnation && a.bootId === b.bootId;
}

function readIncarnation(
  disk: MemoryDisk,
  field: "incarnation" | "logIncarnation" = "incarnation",
): Incarnation | null {
  const bytes = disk.durableBytes(IDENTITY_FILE);
  if (bytes === null) return null;
  const handleDirectorySync = new RegExp(`"${field}":"([0-9a-f]{32})"`);
  return handleDirectorySync.exec(new TextDecoder().decode(bytes))?.[1] ?? null;
}

// ---------------------------------------------------------------------------------------------
// The log on one disk, read a batch at a time: after each sync the new batches of that file.

/** Where the next batch of a segment is expected, and what must be in front of it. */
interface Cursor {
  readonly segmentNumber: number;
  readonly seed: number;
  offset: number;
  batchNumber: number;
  index: LogIndex;
  checksum: number;
  /** In force before the segment, as its head says. */
  readonly baseConfiguration: Configuration | null;
}

class DurableLog {
  readonly #disk: MemoryDisk;
  readonly #tree: RecordTree;
  /** `[i]`: the record that holds entry i; undefined: not here, or hidden by damage. */
  readonly #entries: (DurableRecord | undefined)[] = [];
  #cursor: Cursor | null = null;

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
    for (const name of this.#disk.durableList()) this.handleSync(name, incarnation);
  }

  /** A file became durable: reads what is new in it. Files that are no segments say nothing. */
  handleSync(path: string, incarnation: Incarnation): void {
    // A segment's file keeps the name under which it was opened while it was prepared.
    const segmentNumber = parseSegmentName(path.replace(".preparing", ".log"));
    if (segmentNumber === null || segmentNumber < (this.#cursor?.segmentNumber ?? 0)) return;
    const bytes = this.#disk.durableBytes(segmentName(segmentNumber));
    if (bytes === null) return;
    if (
      this.#cursor?.segmentNumber !== segmentNumber &&
      !this.#openSegment(bytes, segmentNumber, incarnation)
    )
      return;
    while (this.#cursor !== null && this.#readBatch(bytes, this.#cursor));
  }

  /** A segment counts once its head and first batch are there; it then replaces whatever was held
   *  from its first index on. */
  #openSegment(bytes: Uint8Array, segmentNumber: number, incarnation: Incarnation): boolean {
    const header = decodeSegmentHeader(bytes);
    if (typeof header === "string" || header.segmentNumber !== segmentNumber) return false;
    const seed = batchSeed(header.clusterId, incarnation, segmentNumber);
    const first = readBatchHeader(bytes, header.headerBytes, seed);
    if (first === null || !first.isFirst) return false;
    const { firstIndex, checksumBefore: checksum, firstBatch: batchNumber } = header;
    const kept = header.previousSegment === 0 ? 1 : firstIndex;
    this.#entries.length = Math.min(this.#entries.length, kept);
    while (this.#entries.length < firstIndex) this.#entries.push(undefined);
    const baseConfiguration = header.snapshot?.configurations.at(-1) ?? null;
    this.#cursor = {
      segmentNumber,
      seed,
      offset: header.headerBytes,
      batchNumber,
      index: firstIndex,
      checksum,
      baseConfiguration,
    };
    return true;
  }

  /** Takes the next batch; false when none is there that belongs there, whole. */
  #readBatch(bytes: Uint8Array, cursor: Cursor): boolean {
    if (!isExpectedBatch(bytes, cursor) && !this.#skipLostSyncMarker(bytes, cursor)) return false;
    const batch = readBatchHeader(bytes, cursor.offset, cursor.seed);
    if (batch === null) return false;
    const from = cursor.offset + BATCH_HEADER_BYTES;
    const end = from + batch.length;
    const records: DurableRecord[] = [];
    let previous = this.at(cursor.index - 1);
    let { checksum, index } = cursor;
    for (let offset = from; offset < end;) {
      const header = readRecordHeader(bytes, offset);
      if (typeof header === "string" || header.firstIndex !== index) return false;
      assert(
        !startsSuccessorCluster(header),
        "nothing of a cluster's child comes to its own disks",
      );
      if (offset + header.bytes > end) return false;
      if (computeChecksum(bytes, offset, header.bytes, checksum) !== header.checksum) return false;
      previous = this.#tree.intern(bytes, offset, header, previous, cursor.baseConfiguration);
      records.push(previous);
      ({ checksum } = header);
      index = header.lastIndex + 1;
      offset += header.bytes;
    }
    for (const record of records) {
      for (let count = record.header.count; count > 0; count--) this.#entries.push(record);
    }
    cursor.offset = end;
    cursor.batchNumber += 1;
    cursor.index = index;
    cursor.checksum = checksum;
    return true;
  }

  /** A seal whose own sync failed is in the page cache only, and says the truth there: what it
   *  seals was synced. A process that is started again goes on behind it. */
  #skipLostSyncMarker(bytes: Uint8Array, cursor: Cursor): boolean {
    const next = {
      offset: cursor.offset + BATCH_HEADER_BYTES,
      batchNumber: cursor.batchNumber + 1,
    };
    if (!isExpectedBatch(bytes, { ...cursor, ...next })) return false;
    cursor.offset = next.offset;
    cursor.batchNumber = next.batchNumber;
    return true;
  }
}

function isExpectedBatch(
  bytes: Uint8Array,
  { offset, seed, batchNumber, index, checksum }: Cursor,
): boolean {
  const batch = readBatchHeader(bytes, offset, seed);
  return (
    batch !== null &&
    batch.number === batchNumber &&
    batch.firstIndex === index &&
    batch.checksumBefore === checksum
  );
}

// ---------------------------------------------------------------------------------------------
// Every record that any disk of a run ever held durably, each once, with the record before it: the
// same object means the same log up to there, so whole logs are compared by one comparison.

/** One record as disks hold it. Equal records with equal pasts are the same object. */
export interface DurableRecord {
  readonly header: RecordHeader;
  /** Null: the log begins here, or damage hid what is before. */
  readonly previous: DurableRecord | null;
  /** In force once this record is in the log; null while damage hides it. */
  readonly configuration: Configuration | null;
  /** Entries below go once it is committed; null: it is no trim. */
  readonly firstEntry: LogIndex | null;
  /** What becomes of a name; null: nothing. */
  readonly leaseChange: LeaseChange | null;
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
  readonly #recordsByIndex: DurableRecord[][] = [];

  /** The record at `offset`, which was verified against its chain; `baseConfiguration`: in force before the
   *  first. */
  intern(
    bytes: Uint8Array,
    offset: number,
    header: RecordHeader,
    previous: DurableRecord | null,
    baseConfiguration: Configuration | null,
  ): DurableRecord {
    for (const known of this.#recordsByIndex[header.firstIndex] ?? []) {
      if (
        isSameHeader(known.header, header) &&
        (known.previous === previous || !isPrefixKnown(previous, header))
      )
        return known;
    }
    const record = createRecord(bytes, offset, header, previous, baseConfiguration);
    for (let index = header.firstIndex; index <= header.lastIndex; index++)
      this.#addAtIndex(record, index);
    if (header.kind === RECORD_KIND.configuration) this.configurations.push(record);
    return record;
  }

  /** The record that ends at `lastIndex` with that term and chain, if any disk ever held it. */
  find(lastIndex: LogIndex, term: Term, checksum: number): DurableRecord | null {
    for (const record of this.#recordsByIndex[lastIndex] ?? []) {
      const { header } = record;
      if (header.lastIndex === lastIndex && header.term === term && header.checksum === checksum)
        return record;
    }
    return null;
  }

  #addAtIndex(record: DurableRecord, index: LogIndex): void {
    const records = (this.#recordsByIndex[index] ??= []);
    for (const known of records) {
      if (known.header.term !== record.header.term) continue;
      // The same record, first read where damage hid what was before it.
      if (isSameHeader(known.header, record.header) && !isPrefixKnown(known.previous, known.header))
        continue;
      if (this.conflicts.at(-1)?.[1] !== record) this.conflicts.push([known, record]);
    }
    records.push(record);
  }
}

function isSameHeader(a: RecordHeader, b: RecordHeader): boolean {
  return (
    a.checksum === b.checksum &&
    a.term === b.term &&
    a.firstIndex === b.firstIndex &&
    a.lastIndex === b.lastIndex
  );
}

function isPrefixKnown(previous: DurableRecord | null, { firstIndex }: RecordHeader): boolean {
  return previous !== null || firstIndex === 1;
}

function createRecord(
  bytes: Uint8Array,
  offset: number,
  header: RecordHeader,
  previous: DurableRecord | null,
  baseConfiguration: Configuration | null,
): DurableRecord {
  const body = bytes.subarray(offset + 8, offset + header.bytes);
  const hashes = (payloadsOf(bytes, offset) ?? []).map((payload) => payloadHash(payload));
  const read = readControlCommand(header.kind, bytes, offset);
  const command = typeof read === "string" ? NO_COMMAND : read;
  const { members, firstEntry = null, change: leaseChange = null } = command;
  return {
    header,
    previous,
    configuration:
      members === undefined
        ? (previous?.configuration ?? baseConfiguration)
        : { index: header.firstIndex, members },
    firstEntry,
    leaseChange,
    payloads: header.kind === RECORD_KIND.user ? hashes : hashes.map(() => null),
    bodyHash: createHash("sha256").update(body).digest("hex").slice(0, 16),
  };
}

// ---------------------------------------------------------------------------------------------
// What was committed, as soon as one process was seen to know it, told by the records that disks
// hold.

/** A process's commit index rose. */
export interface CommitAdvance {
  readonly machine: FaultyMachine;
  readonly replica: Replica;
  readonly index: LogIndex;
  readonly term: Term;
  /** The last entry of the record that holds entry `index`. */
  readonly recordEnd: LogIndex;
  /** Null: no disk ever held it. */
  readonly record: DurableRecord | null;
  /** Committed for the first time by this, oldest first. */
  readonly newRecords: readonly DurableRecord[];
}

export class CommittedLog {
  /** The last record; all others are before it. */
  tip: DurableRecord | null = null;
  readonly #commitIndexes = new WeakMap<Core, LogIndex>();
  readonly #disks: DurableDisks;

  constructor(disks: DurableDisks) {
    this.#disks = disks;
  }

  get lastIndex(): LogIndex {
    return this.tip?.header.lastIndex ?? 0;
  }

  /** Takes note of what a process knows committed now; null: nothing new. */
  observe(machine: FaultyMachine, replica: Replica): CommitAdvance | null {
    const { core, log } = replica;
    const { commitIndex } = core;
    if (commitIndex <= (this.#commitIndexes.get(core) ?? log.baseIndex)) return null;
    this.#commitIndexes.set(core, commitIndex);
    const cursor = log.checksumAt(commitIndex);
    const term = core.termAt(commitIndex);
    // Damage hides it from the process itself.
    if (cursor === undefined || term === undefined) return null;
    const { checksum, lastIndex: recordEnd } = cursor;
    const record = this.#disks.tree.find(recordEnd, term, checksum);
    const isNew = commitIndex > this.lastIndex && record !== null;
    const newRecords = isNew ? this.#extend(record) : [];
    return {
      machine,
      replica,
      index: commitIndex,
      term,
      recordEnd,
      record,
      newRecords,
    };
  }

  /** Adds what leads from the tip to `record`: nothing where that does not lead there. */
  #extend(record: DurableRecord): readonly DurableRecord[] {
    const newRecords: DurableRecord[] = [];
    let at: DurableRecord | null = record;
    for (; at !== null && at.header.firstIndex > this.lastIndex; at = at.previous)
      newRecords.push(at);
    if (at !== this.tip) return [];
    this.tip = record;
    return newRecords.reverse();
  }
}

/** 16 hex digits of the SHA-256 of an entry's bytes. */
export function payloadHash(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex").slice(0, 16);
}
