/** What the disks of a run durably hold, read from them by the format alone after each sync: logs,
 *  votes and identities; and from that, what was committed. Nothing that a node says or remembers
 *  is in it. */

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

/** One disk under one incarnation: another disk in the same machine, or a wiped one, is another. */
export class DurableDisk {
  readonly disk: FakeDisk;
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
  disk: FakeDisk,
  field: "incarnation" | "logIncarnation" = "incarnation",
): Incarnation | null {
  const bytes = disk.durableBytes(IDENTITY_FILE);
  if (bytes === null) return null;
  const handleDirectorySync = new RegExp(`"${field}":"([0-9a-f]{32})"`);
  return handleDirectorySync.exec(new TextDecoder().decode(bytes))?.[1] ?? null;
}
