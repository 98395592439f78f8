/**
 * Computes from durable records where the store begins. The rules are written a second time here,
 * so that a mistake in src/formats/store-log.ts cannot hide itself.
 */

import type { LogIndex } from "../../../src/base/types.ts";
import { RECORD_KIND } from "../../../src/formats/record.ts";
import type { StoreState } from "../../../src/formats/store-log.ts";
import type { DurableRecord } from "./record-tree.ts";

/** The part of a node's `StoreState` that decides which entries the store needs. */
export type StoreStart = Omit<StoreState, "firstRevision">;

/** The start of a store that has no command. */
export const NO_START: StoreStart = { firstCommandIndex: 0, clear: null, snapshot: null };

/** Returns the start after `record`, or the same object if the record has no effect. */
export function startAfter(start: StoreStart, { header, storeControl }: DurableRecord): StoreStart {
  const { kind, firstIndex: index, timeMs } = header;
  const { clear, snapshot } = storeControl;
  if (start.firstCommandIndex === 0)
    return kind === RECORD_KIND.command ? { ...start, firstCommandIndex: index } : start;
  if (clear) return { ...start, clear: { ...clear, index, timeMs }, snapshot: null };
  if (snapshot === undefined) return start;
  const { lastIncludedIndex } = snapshot;
  if (lastIncludedIndex < firstNeededIndexOf(start) || lastIncludedIndex >= index) return start;
  return { ...start, snapshot: { ...snapshot, recordIndex: index, timeMs } };
}

/** Returns the first index that a new service reads (S + 1), or Infinity for an unused store. */
export function firstNeededIndexOf({ firstCommandIndex, clear, snapshot }: StoreStart): LogIndex {
  if (snapshot !== null) return snapshot.lastIncludedIndex + 1;
  if (clear !== null) return clear.index + 1;
  return firstCommandIndex === 0 ? Infinity : firstCommandIndex;
}

/** Returns a start as text. Two starts are equal exactly if their texts are. */
export function formatStart({ firstCommandIndex, clear, snapshot }: StoreStart): string {
  const fields = (value: object | null): string =>
    JSON.stringify(value, Object.keys(value ?? {}).sort());
  return `(first command ${firstCommandIndex}, clear ${fields(clear)}, snapshot ${fields(snapshot)})`;
}

/** Computes the start at the end of any log of a run, whether that log is committed or not. */
export class StartCache {
  readonly #firstIndex: LogIndex;
  readonly #known = new WeakMap<DurableRecord, StoreStart | null>();

  /** @param firstIndex - The index at which the logs of the run start. */
  constructor(firstIndex: LogIndex) {
    this.#firstIndex = firstIndex;
  }

  /** Returns the start in the log that ends with `tip`, or null if corruption hid a part of it. */
  startAt(tip: DurableRecord): StoreStart | null {
    const missing: DurableRecord[] = [];
    let at: DurableRecord | null = tip;
    for (; at !== null && !this.#known.has(at); at = at.previous) missing.push(at);
    const isComplete = missing.at(-1)?.header.firstIndex === this.#firstIndex;
    let start = at === null ? (isComplete ? NO_START : null) : (this.#known.get(at) ?? null);
    for (const record of missing.reverse()) {
      start = start === null ? null : startAfter(start, record);
      this.#known.set(record, start);
    }
    return start;
  }
}
