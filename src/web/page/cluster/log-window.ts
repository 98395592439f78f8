/** Chooses the part of the logs that fits on the screen, and looks up the entries in it. */

import type { LogIndex, Term } from "../../../base/types.ts";
import type { EntryLabel, NodeState } from "../../../formats/trace/events.ts";
import { termAt } from "../../../teaching/trace/node-state.ts";
import type { NodeView, Replay, Scene } from "../../../teaching/trace/steps.ts";
import { isAbsent } from "./describe.ts";

/**
 * The narrowest column in which a short text is legible, in rem. The table shows the whole logs if
 * all entries fit at this width.
 */
const NARROW_COLUMN_REM = 3.1;
/** The narrowest column that still shows the term of each entry, as in Figure 7, in rem. */
const TERM_COLUMN_REM = 1.3;
/**
 * The width of the table, in rem, below which a replay shows only the term of each entry, so that
 * the whole logs still fit.
 */
const PHONE_WIDTH_REM = 24;
/** The width of a column if only a part of the logs fits, in rem. */
const WIDE_COLUMN_REM = 6;
/** The most characters that fit into a narrow column. A longer text needs a wide one, and wraps. */
const MAX_SHORT_TEXT_LENGTH = 6;

/** The kinds of entries that are never folded: those of users, and those of Raft itself. */
const UNFOLDED_KINDS = new Set(["entry", "command", "noop", "configuration"]);

/** One column of the table. */
export interface LogColumn {
  /** The index of the column's entry, or that of the first entry that it folds. */
  readonly index: LogIndex;
  /** The number of internal entries that the column stands for, or 0 if it shows one entry. */
  readonly foldedCount: number;
}

/** How safe an entry is, as far as the node that has it knows, from least to most. */
export const ENTRY_STATUSES = ["in memory", "on disk", "committed"] as const;

/** One of {@link ENTRY_STATUSES}. */
export type EntryStatus = (typeof ENTRY_STATUSES)[number];

/** How a cell draws an entry. */
export type CellStatus = EntryStatus | "overwritten";

/** What the window of columns depends on, besides the scene. */
export interface WindowOptions {
  /** The width that is available for the columns, in rem. */
  readonly widthRem: number;
  /** The highest index that any scene will have, so that the columns keep their width. */
  readonly highestIndex: LogIndex;
  /** An index that must be visible, or null to follow the end of the leader's log. */
  readonly focus: LogIndex | null;
  /** Returns the number of characters of the longest text that any log has at an index. */
  readonly textLengthAt: (index: LogIndex) => number;
}

/** Returns the consecutive indexes to show. The list is never empty. */
export function chooseColumns(scene: Scene, options: WindowOptions): LogIndex[] {
  const { widthRem, focus } = options;
  const highest = highestIndexIn(scene);
  const wideCount = Math.max(3, Math.floor(widthRem / WIDE_COLUMN_REM));
  const total = Math.max(highest, options.highestIndex);
  const isPhoneReplay = widthRem < PHONE_WIDTH_REM && options.highestIndex > 0;
  const minColumnRem = isPhoneReplay ? TERM_COLUMN_REM : NARROW_COLUMN_REM;
  const hasRoomForText = (index: LogIndex) =>
    total <= wideCount || options.textLengthAt(index) <= MAX_SHORT_TEXT_LENGTH;
  const fitsWhole =
    total <= widthRem / minColumnRem && (isPhoneReplay || range(1, total).every(hasRoomForText));
  if (fitsWhole) return range(1, Math.max(total, wideCount - 2, 3));

  // An old leader can have many more entries than the leader, but they must not hide the action.
  const half = Math.floor(wideCount / 2);
  const leader = scene.nodes.find(
    ({ state, down, isOldLeader }) => state?.role === "leader" && down === null && !isOldLeader,
  );
  let last = Math.min(highest, (leader?.state?.lastIndex ?? highest) + half);
  if (focus !== null && (focus > last || focus <= last - wideCount)) {
    last = Math.min(highest, focus + half);
  }
  return range(Math.max(1, last - wideCount + 1), wideCount);
}

/**
 * Folds consecutive internal entries into one column, and fills the freed columns with earlier
 * entries. A fold ends wherever the term or the status changes on any node, so it never hides where
 * a log ends, where the logs differ, or which entries are committed.
 *
 * @param indexes - The result of `chooseColumns`. The same number of columns is returned.
 */
export function foldColumns(
  scene: Scene,
  indexes: readonly LogIndex[],
  labelOf: Replay["labelOf"],
): LogColumn[] {
  const { isInternal, joinsPrevious } = foldingOf(scene, labelOf);
  const last = indexes.at(-1)!;
  const columns: LogColumn[] = [];
  for (let index = last; index > 0 && columns.length < indexes.length; index--) {
    let foldedCount = isInternal(index) ? 1 : 0;
    while (joinsPrevious(index)) {
      index -= 1;
      foldedCount += 1;
    }
    columns.unshift({ index, foldedCount });
  }
  const later = range(last + 1, indexes.length - columns.length);
  return [...columns, ...later.map((index) => ({ index, foldedCount: 0 }))];
}

/** The logs, and the columns that the table shows unless the user scrolls. */
export interface LogWindow {
  readonly scene: Scene;
  readonly labelOf: Replay["labelOf"];
  /** The result of `chooseColumns`. */
  readonly indexes: readonly LogIndex[];
  readonly foldsInternal: boolean;
}

/** Returns the columns that end at the index `last`, or the default ones if `last` is null. */
export function scrolledColumns(logs: LogWindow, last: LogIndex | null): LogColumn[] {
  const { scene, labelOf } = logs;
  const count = logs.indexes.length;
  const indexes =
    last === null
      ? logs.indexes
      : range(Math.max(1, Math.min(last, highestIndexIn(scene)) - count + 1), count);
  if (logs.foldsInternal) return foldColumns(scene, indexes, labelOf);
  return indexes.map((index) => ({ index, foldedCount: 0 }));
}

/**
 * Moves the columns, and returns the new `last` for {@link scrolledColumns}. The movement stops at
 * the first entry that a node lists, at the end of the longest log, and at the default columns.
 *
 * @param count - The number of columns, negative for earlier entries. A fold is one column.
 */
export function scrollColumns(
  logs: LogWindow,
  last: LogIndex | null,
  count: number,
): LogIndex | null {
  const { scene } = logs;
  const { joinsPrevious } = foldingOf(scene, logs.labelOf);
  const isInFold = (index: LogIndex) => logs.foldsInternal && joinsPrevious(index);
  const endOfColumn = (index: LogIndex) => {
    while (isInFold(index + 1)) index += 1;
    return index;
  };
  const highest = highestIndexIn(scene);
  const starts = scene.nodes.flatMap(({ state }) => state?.termRuns[0]?.firstIndex ?? []);
  // The first screen ends at this index.
  let lowest = Math.max(1, Math.min(highest, ...starts)) - 1;
  for (let column = 0; column < logs.indexes.length; column++) lowest = endOfColumn(lowest + 1);

  const byDefault = logs.indexes.at(-1)!;
  const from = last ?? byDefault;
  let to = count === -Infinity ? Math.min(from, lowest) : from;
  for (let moved = 0; moved > count && to > lowest; moved--) {
    while (isInFold(to)) to -= 1;
    to -= 1;
  }
  for (let moved = 0; moved < count && to < highest; moved++) to = endOfColumn(to + 1);
  return to === byDefault || (from < byDefault && to > byDefault) ? null : to;
}

/** Returns the tests that decide which entries share a column. */
function foldingOf(scene: Scene, labelOf: Replay["labelOf"]) {
  const states = scene.nodes.flatMap(({ state }) => state ?? []);
  const isInternal = (index: LogIndex) => {
    const terms = states.flatMap((state) => termAt(state, index) ?? []);
    return terms.length > 0 && terms.every((term) => isFoldable(labelOf(index, term)));
  };
  const looksLikePrevious = (index: LogIndex) =>
    states.every(
      (state) =>
        termAt(state, index) === termAt(state, index - 1) &&
        (index > state.lastIndex || statusAt(state, index) === statusAt(state, index - 1)),
    );
  const joinsPrevious = (index: LogIndex) =>
    isInternal(index) && isInternal(index - 1) && looksLikePrevious(index);
  return { isInternal, joinsPrevious };
}

function highestIndexIn({ nodes }: Scene): LogIndex {
  const ends = nodes.flatMap(({ state, overwritten }) => [state, overwritten]);
  return Math.max(0, ...ends.map((log) => log?.lastIndex ?? 0));
}

function isFoldable(label: EntryLabel | undefined): boolean {
  return label !== undefined && !isAbsent(label) && !UNFOLDED_KINDS.has(label.kind);
}

/**
 * Returns "trimmed" or "no entry" if that is known about an index within the node's log. Returns
 * null otherwise.
 */
export function absenceAt(
  state: NodeState | null,
  index: LogIndex,
  labelOf: Replay["labelOf"],
): string | null {
  if (state === null || index > state.lastIndex) return null;
  // A node no longer lists the terms of the part of its log that it has deleted.
  const label = labelOf(index, termAt(state, index) ?? 0);
  return isAbsent(label) ? label!.kind : null;
}

/** Returns the end of the first log that has changed between two scenes, or null if none has. */
export function focusOf(before: Scene, after: Scene): LogIndex | null {
  for (const { id, state } of after.nodes) {
    const old = before.nodes.find((node) => node.id === id)?.state;
    if (!state || !old) continue;
    const hasChanged = old.lastIndex !== state.lastIndex || old.durableIndex !== state.durableIndex;
    if (hasChanged) return state.lastIndex;
  }
  return null;
}

/** Returns the term of the entry that the node has deleted at an index, if any. */
export function overwrittenTermAt({ overwritten }: NodeView, index: LogIndex): Term | undefined {
  return overwritten === null || index < overwritten.firstIndex
    ? undefined
    : termAt(overwritten, index);
}

/** Returns the status of an entry that is in the node's log. */
export function statusAt(state: NodeState, index: LogIndex): EntryStatus {
  if (index <= state.commitIndex) return "committed";
  return index <= state.durableIndex ? "on disk" : "in memory";
}

/** Reports whether any log of a scene has an entry with the given status. */
export function hasStatus({ nodes }: Scene, status: CellStatus): boolean {
  return nodes.some(({ state, overwritten }) => {
    if (status === "overwritten") return overwritten !== null;
    if (state === null) return false;
    // Each status covers one range of the log, which ends at one of these indexes.
    const ends = [state.commitIndex, state.durableIndex, state.lastIndex];
    return ends.some((index) => index > 0 && statusAt(state, index) === status);
  });
}

function range(first: LogIndex, count: number): LogIndex[] {
  return Array.from({ length: count }, (_, offset) => first + offset);
}
