/**
 * Tracks the logs, votes and identities that are durable on the simulated disks. The files are
 * parsed after every sync, so the invariants do not have to trust a node's memory or messages.
 */

import type { Incarnation, NodeId, Term } from "../../../src/base/types.ts";
import type { Vote } from "../../../src/raft/types.ts";
import { IDENTITY_FILE } from "../../../src/storage/directory/files.ts";
import {
  HARD_STATE_FILE,
  decodeSlots,
  type Slot,
} from "../../../src/storage/directory/hard-state.ts";
import type { FakeDisk } from "../storage/fake-disk.ts";
import { DurableLog } from "./durable-log.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import { type DurableRecord, RecordTree } from "./record-tree.ts";

/**
 * The durable contents of one disk under one node incarnation. A replaced or wiped disk gets a new
 * `DurableDisk`.
 */
export class DurableDisk {
  readonly disk: FakeDisk;
  readonly incarnation: Incarnation | null;
  readonly log: DurableLog;
  /** The incarnation that seeds the checksums of the log on this disk. */
  readonly #logIncarnation: Incarnation | null;
  /** The disk that the same machine had before this one, or null if there was none. */
  readonly previous: DurableDisk | null;
  /**
   * Every vote that has ever been durable on this disk, by term. Two votes in one term are a safety
   * violation.
   */
  readonly votes = new Map<Term, Vote[]>();
  /** The newest readable slot of the hard state file, which stores the term and the vote. */
  hardState: Slot | null = null;

  constructor(
    disk: FakeDisk,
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

  /**
   * Reads all files again after a directory sync, which makes new files and their contents durable.
   */
  handleDirectorySync(): void {
    this.readHardState();
    if (this.#logIncarnation !== null) this.log.readAll(this.#logIncarnation);
  }

  /** Reads the new durable contents of the file at `path`. */
  handleSync(path: string): void {
    if (path.startsWith(HARD_STATE_FILE)) this.readHardState();
    else if (this.#logIncarnation !== null) this.log.handleSync(path, this.#logIncarnation);
  }

  /** Reads both slots of the hard state file and records the votes that they contain. */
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

/** The durable contents of all disks that the machines of a cluster have had during a run. */
export class DurableDisks {
  readonly tree = new RecordTree();
  readonly #machines: ReadonlyMap<NodeId, FaultyMachine>;
  readonly #disks = new Map<FaultyMachine, DurableDisk>();

  constructor(machines: ReadonlyMap<NodeId, FaultyMachine>) {
    this.#machines = machines;
  }

  /** Reads the data that a sync on `machine` has made durable. The path "." means the directory. */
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

  /** Returns the durable contents of the disk that is currently in `machine`. */
  of(machine: FaultyMachine): DurableDisk {
    const known = this.#disks.get(machine);
    if (known?.disk === machine.disk) return known;
    return this.#register(machine, readIncarnation(machine.disk), known ?? null);
  }

  /**
   * Yields every disk that node `id` has had under `incarnation`, newest first. Lost disks are
   * included, because their data was durable when the node acknowledged it.
   */
  *disksOfVoter(id: NodeId, incarnation: Incarnation): Generator<DurableDisk> {
    const machine = this.#machines.get(id);
    let durable = machine === undefined ? null : this.of(machine);
    for (; durable !== null; durable = durable.previous)
      if (durable.incarnation === incarnation) yield durable;
  }

  /** Returns whether the voter's disk contains `record`, or did until a fault destroyed it. */
  hasRecord(id: NodeId, incarnation: Incarnation, record: DurableRecord): boolean {
    for (const { log } of this.disksOfVoter(id, incarnation))
      if (log.at(record.header.lastIndex) === record || log.lostRecords.has(record)) return true;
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
  disk: FakeDisk,
  field: "incarnation" | "logIncarnation" = "incarnation",
): Incarnation | null {
  const bytes = disk.durableBytes(IDENTITY_FILE);
  if (bytes === null) return null;
  const pattern = new RegExp(`"${field}":"([0-9a-f]{32})"`);
  return pattern.exec(new TextDecoder().decode(bytes))?.[1] ?? null;
}
