/** Tracks which of the records on the simulated disks have been committed. */

import type { LogIndex, Term } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { DurableDisks } from "./durable-disks.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import type { DurableRecord } from "./record-tree.ts";

/** Describes an increase in the commit index of one node. */
export interface CommitAdvance {
  readonly machine: FaultyMachine;
  readonly replica: Replica;
  /** The node's new commit index. */
  readonly index: LogIndex;
  /** The term of the entry at the new commit index. */
  readonly term: Term;
  /** The last index of the record that contains the entry at `index`. */
  readonly recordEnd: LogIndex;
  /** The record that contains the entry at `index`, or null if no disk has ever stored it. */
  readonly record: DurableRecord | null;
  /** The records that no node had committed before this increase, oldest first. */
  readonly newRecords: readonly DurableRecord[];
}

/**
 * The committed log of the whole cluster. A record counts as committed as soon as the commit index
 * of any node covers it.
 */
export class CommittedLog {
  /**
   * The last committed record, or null if there is none. Earlier records are linked through
   * `previous`.
   */
  tip: DurableRecord | null = null;
  readonly #commitIndexes = new WeakMap<Core, LogIndex>();
  readonly #disks: DurableDisks;

  constructor(disks: DurableDisks) {
    this.#disks = disks;
  }

  /** The last committed index, or 0 if nothing is committed. */
  get lastIndex(): LogIndex {
    return this.tip?.header.lastIndex ?? 0;
  }

  /** Returns the term of the committed entry at `index`, or undefined if it is not known. */
  termAt(index: LogIndex): Term | undefined {
    let record = index > this.lastIndex ? null : this.tip;
    while (record !== null && record.header.firstIndex > index) record = record.previous;
    return record?.header.term;
  }

  /** Records the current commit index of a node. Returns null if that index has not increased. */
  observe(machine: FaultyMachine, replica: Replica): CommitAdvance | null {
    const { core, log } = replica;
    const { commitIndex } = core;
    if (commitIndex <= (this.#commitIndexes.get(core) ?? log.baseIndex)) return null;
    this.#commitIndexes.set(core, commitIndex);
    const position = log.checksumAt(commitIndex);
    const term = core.termAt(commitIndex);
    // The node itself cannot identify the committed entry, because that part of its log is corrupt.
    if (position === undefined || term === undefined) return null;
    const { checksum, lastIndex: recordEnd } = position;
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

  /**
   * Extends the committed log up to `record` and returns the added records. Adds nothing if
   * `record` does not descend from the last committed record.
   */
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
