/**
 * Computes the table of state machines from durable records. The rules are written a second time
 * here, so that a mistake in src/protocol/state-machines.ts cannot hide itself.
 */

import type { LogIndex } from "../../../src/base/types.ts";
import { MAX_STATE_MACHINES, type StateMachineRow } from "../../../src/protocol/state-machines.ts";
import type { DurableRecord } from "./record-tree.ts";

/** The rows of the table of state machines, oldest first. */
export type Rows = readonly StateMachineRow[];

/** Returns the rows after `record`, or the same array if the record has no effect. */
export function rowsAfter(rows: Rows, { header, stateMachineChange: change }: DurableRecord): Rows {
  if (change === null) return rows;
  const { firstIndex: index, timeMs } = header;
  if (change.type === "create") {
    const isFree = rows.every(({ name }) => name !== change.name);
    if (!isFree || rows.length === MAX_STATE_MACHINES) return rows;
    return [...rows, { name: change.name, id: index, snapshot: null, version: 1 }];
  }
  const position = rows.findIndex(({ id }) => id === change.id);
  const row = rows[position];
  if (row === undefined) return rows;
  if (change.type === "delete") return rows.toSpliced(position, 1);
  if (change.type === "upgrade")
    return change.version > row.version
      ? rows.with(position, { ...row, version: change.version })
      : rows;
  if (change.version < row.version) return rows;
  const { lastIncludedIndex, attemptId, bytes } = change;
  if (lastIncludedIndex < firstNeededIndexOf(row) || lastIncludedIndex >= index) return rows;
  const snapshot = { lastIncludedIndex, recordIndex: index, attemptId, bytes, timeMs };
  return rows.with(position, { ...row, version: change.version, snapshot });
}

/** Returns the first index that a new replica of a state machine reads (S + 1). */
export function firstNeededIndexOf({ id, snapshot }: StateMachineRow): LogIndex {
  return (snapshot === null ? id : snapshot.lastIncludedIndex) + 1;
}

/** Returns the rows as text. Two tables are equal exactly if their texts are. */
export function formatRows(rows: Rows): string {
  const texts = rows.map(({ name, id, version, snapshot }) => {
    if (snapshot === null) return `${name} (ID ${id}, version ${version})`;
    const { lastIncludedIndex, recordIndex, attemptId, bytes, timeMs } = snapshot;
    return `${name} (ID ${id}, version ${version}, S ${lastIncludedIndex}, E ${recordIndex}, attempt ${attemptId}, ${bytes} bytes, time ${timeMs})`;
  });
  return `[${texts.join(", ")}]`;
}

/** Computes the table at the end of any log of a run, whether that log is committed or not. */
export class TableCache {
  readonly #firstIndex: LogIndex;
  readonly #known = new WeakMap<DurableRecord, Rows | null>();

  /** @param firstIndex - The index at which the logs of the run start. */
  constructor(firstIndex: LogIndex) {
    this.#firstIndex = firstIndex;
  }

  /** Returns the rows of the log that ends with `tip`, or null if corruption hid a part of it. */
  rowsAt(tip: DurableRecord): Rows | null {
    const missing: DurableRecord[] = [];
    let at: DurableRecord | null = tip;
    for (; at !== null && !this.#known.has(at); at = at.previous) missing.push(at);
    const isComplete = missing.at(-1)?.header.firstIndex === this.#firstIndex;
    let rows = at === null ? (isComplete ? [] : null) : (this.#known.get(at) ?? null);
    for (const record of missing.reverse()) {
      rows = rows === null ? null : rowsAfter(rows, record);
      this.#known.set(record, rows);
    }
    return rows;
  }
}
