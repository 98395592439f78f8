/**
 * Checks every snapshot that replicas commit to the key-value store, including those from which no
 * replica starts. The names of the keys are written a second time here, so that a mistake in the
 * client cannot hide itself.
 */

import type { LogIndex } from "../../../src/base/types.ts";
import { lockPrefix } from "../../../src/client/lock/keys.ts";
import { SIZE_LIMITS } from "../../../src/formats/kv/limits.ts";
import type { KeyVersion } from "../../chaos/kv-history.ts";
import type { DurableRecord } from "./record-tree.ts";
import { digestOf, REGISTER_SNAPSHOTS } from "./register-machine.ts";
import type { StateMachineModel } from "./state-machine-model.ts";
import { StoreLog } from "./store-log.ts";

/** The fields of the key `snapshots/NAME/head` that the checks need. */
interface Head {
  readonly index: LogIndex;
  readonly slot: number;
  /** Present once a saver has confirmed that no trim can pass the head. */
  readonly timeMs?: number;
}

/** Captures the name of the state machine, and the slot unless the key is the head. */
const SNAPSHOT_KEY = /^snapshots\/(\w+)\/(?:head|(\d)\/\d+)$/;

/** Returns the prefix of the keys of the lock that a saver of the state machine `name` holds. */
export function saverLockPrefix(name: string): string {
  return lockPrefix(`snapshot-${name}`);
}

/** The snapshots in one log. It reports a violation when it processes the offending record. */
export class SnapshotHistory {
  /** The store that results from the processed records. */
  readonly log = new StoreLog(SIZE_LIMITS);
  /** The head of the newest snapshot of each state machine, by name. */
  readonly heads = new Map<string, Head>();
  readonly #model: StateMachineModel;
  readonly #report: (violation: string) => void;
  /** The value of each key that exists. */
  readonly #values = new Map<string, string>();
  /** The state machines whose heads no trim may pass. */
  readonly #protectedNames = new Set<string>();
  #checkedChanges = 0;

  constructor(model: StateMachineModel, report: (violation: string) => void) {
    this.#model = model;
    this.#report = report;
  }

  /** Processes the records up to `tip`, which must descend from the previous tip. */
  advanceTo(tip: DurableRecord | null): this {
    this.#model.advanceTo(tip);
    const { changes } = this.log.advanceTo(tip);
    while (this.#checkedChanges < changes.length) this.#check(changes[this.#checkedChanges++]!);
    for (const name of this.#protectedNames)
      if (this.isPassed(name)) this.#report(`a trim has passed the snapshot of "${name}"`);
    return this;
  }

  /**
   * Notes that a replica has started. Until then, a trim may pass an unconfirmed head.
   *
   * @param hasWarned - Whether the start has warned that the state is unprotected. Only that
   *   excuses a head that a trim has already passed.
   */
  expectProtection(name: string, hasWarned: boolean): void {
    if (!this.isPassed(name)) {
      if (this.heads.has(name)) this.#protectedNames.add(name);
    } else if (!hasWarned)
      this.#report(
        `a replica of "${name}" has started without a warning after a trim passed its snapshot`,
      );
  }

  /** Reports whether `name` has a head, and a trim has deleted the entry after it. */
  isPassed(name: string): boolean {
    return this.#model.firstRetainedIndex > (this.heads.get(name)?.index ?? Infinity) + 1;
  }

  #check({ key, value, version }: KeyVersion): void {
    if (version === 0) this.#values.delete(key);
    else this.#values.set(key, value);
    const [, name, slot] = SNAPSHOT_KEY.exec(key) ?? [];
    if (name === undefined) return;
    if (this.#valuesUnder(saverLockPrefix(name)).length === 0)
      this.#report(`a saver has changed ${key} while no client held the lock`);
    if (slot === undefined) this.#checkHead(name, JSON.parse(value) as Head);
    else if (Number(slot) === this.heads.get(name)?.slot)
      this.#report(`a saver has changed ${key}, which is a chunk of the newest snapshot`);
  }

  #checkHead(name: string, head: Head): void {
    const subject = `the snapshot of "${name}" at index ${head.index}`;
    const previousIndex = this.heads.get(name)?.index ?? 0;
    if (head.index < previousIndex)
      this.#report(`${subject} has replaced the one at index ${previousIndex}`);
    this.heads.set(name, head);
    if (head.timeMs !== undefined) this.#protectedNames.add(name);
    const chunks = this.#valuesUnder(`snapshots/${name}/${head.slot}/`);
    if (chunks.length === 0) return this.#report(`${subject} has no chunks`);
    const state = REGISTER_SNAPSHOTS.restore(chunks.join(""));
    if (digestOf(state) !== this.#model.digestAt({ name, from: state.from }, head.index))
      this.#report(`${subject} differs from the log's state at that index`);
  }

  #valuesUnder(prefix: string): string[] {
    return [...this.#values].flatMap(([key, value]) => (key.startsWith(prefix) ? [value] : []));
  }
}
