/**
 * Tracks the entries whose loss a node must notice, even if the end of its log goes bad.
 *
 * src/docs/guarantees.md excludes only the last writes before a crash. This file derives them from
 * the node's commit index and the durable bytes of its log. It never reads what the node has stored
 * in `.commit`, so a node that does not write that file is not excused.
 */

import type { MonotonicMs } from "../../../src/base/types.ts";
import type { Replica } from "../../../src/node/replica/replica.ts";
import type { SimProcess } from "../../../src/teaching/simulator/process.ts";
import type { DurableDisk, DurableDisks } from "./durable-disks.ts";
import type { FaultyMachine } from "./faulty-machine.ts";
import type { DurableRecord } from "./record-tree.ts";

/** The time that a node has to store an index, on its own clock. */
const GRACE_MS = 1_200;
/**
 * The longest time between two events of a process that is not paused. The time of a longer gap
 * does not count toward `GRACE_MS`.
 */
const MAX_EVENT_GAP_MS = 1_110;

/** The last record that was committed and durable on a node at some moment. */
interface Sample {
  readonly record: DurableRecord;
  readonly runningMs: number;
}

/** What is known about one disk. */
interface DiskState {
  /** The last record whose loss the node must notice, or null if there is none. */
  last: DurableRecord | null;
  /** Whether a fault has destroyed `last`, and the node has not received it again. */
  isLost: boolean;
  /** The records that the node has not had the time to protect, oldest first. */
  waiting: Sample[];
  /** The value of `FakeDisk.unsyncedLosses` that `last` takes into account. */
  unsyncedLosses: number;
  process: SimProcess | null;
  lastEventMs: MonotonicMs;
  /** The total time for which the node has been able to store an index. */
  runningMs: number;
}

/** Knows for each disk the last committed record whose loss its node must notice. */
export class ProtectedEntries {
  readonly #disks: DurableDisks;
  readonly #states = new WeakMap<DurableDisk, DiskState>();

  constructor(disks: DurableDisks) {
    this.#disks = disks;
  }

  /** Returns the last record whose loss the node must notice, or null if there is none. */
  lastOf(machine: FaultyMachine): DurableRecord | null {
    return this.#stateOf(machine).last;
  }

  /** Protects the records that have been committed and durable on the node for long enough. */
  handleStep(machine: FaultyMachine, { core, log }: Replica): void {
    const state = this.#stateOf(machine);
    const { process } = machine;
    if (process?.alive !== true) return;
    const isLost = state.last !== null && this.#disks.of(machine).log.lacks(state.last);
    // The entries that a node has just received again are its last writes.
    if (state.isLost && !isLost) state.last = null;
    state.isLost = isLost;
    const nowMs = process.clock.monotonicMs();
    const gapMs = nowMs - state.lastEventMs;
    // A node stores nothing while it does not know which segment the next start will find.
    const isBusy = log.isInstalling || log["writer"].isWritingHeader;
    if (state.process !== process || isBusy) state.waiting = [];
    // Decide before this gap counts, because the node's timers may run after this event.
    while (state.waiting.length > 0 && state.runningMs - state.waiting[0]!.runningMs >= GRACE_MS)
      state.last = laterOf(state.last, state.waiting.shift()!.record);
    if (state.process === process && gapMs <= MAX_EVENT_GAP_MS) state.runningMs += gapMs;
    state.process = process;
    state.lastEventMs = nowMs;
    const record = isBusy ? null : this.#committedOnDisk(machine, core);
    if (record !== null && record !== state.waiting.at(-1)?.record)
      state.waiting.push({ record, runningMs: state.runningMs });
  }

  /** Protects all records that were committed and durable when the node stopped cleanly. */
  handleCleanStop(machine: FaultyMachine): void {
    const state = this.#stateOf(machine);
    state.last = laterOf(state.last, state.waiting.at(-1)?.record ?? null);
  }

  /** Returns the last record that the node knows to be both committed and on its disk. */
  #committedOnDisk(machine: FaultyMachine, core: Replica["core"]): DurableRecord | null {
    const index = Math.min(core.commitIndex, core.durableIndex);
    const record = this.#disks.of(machine).log.at(index);
    return record?.header.lastIndex === index ? record : null;
  }

  #stateOf(machine: FaultyMachine): DiskState {
    const durable = this.#disks.of(machine);
    const { unsyncedLosses } = machine.disk;
    let state = this.#states.get(durable);
    // The node never syncs the index, so it has to start over after a power cut or a disk error.
    if (state?.unsyncedLosses !== unsyncedLosses) {
      state = {
        last: null,
        isLost: false,
        waiting: [],
        unsyncedLosses,
        process: null,
        lastEventMs: 0,
        runningMs: 0,
      };
      this.#states.set(durable, state);
    }
    return state;
  }
}

function laterOf(a: DurableRecord | null, b: DurableRecord | null): DurableRecord | null {
  return (b?.header.lastIndex ?? 0) > (a?.header.lastIndex ?? 0) ? b : a;
}
