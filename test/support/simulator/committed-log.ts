/** TODO */

import type { LogIndex, Term } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import type { Core } from "../../../src/raft/core.ts";
import type { DurableDisks } from "./durable-disks.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import type { DurableRecord } from "./record-tree.ts";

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
