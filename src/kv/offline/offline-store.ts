/**
 * Loads the key-value store from the log of a backup or a stopped node, with the same apply loop
 * as the store service. Each function reads one unbroken log, and uses one store at a time.
 *
 * A store compacts its history, but the log may still have older snapshots and the commands after
 * them. Each snapshot begins a *period*, and replaying the period passes through all its revisions:
 *
 *     command ....... snapshot 1 ........ snapshot 2 ........ end of the log
 *     |---- period 0 ----|---- period 1 ----|---- period 2 ----|
 *
 * A clear record begins a period too. A search tries the newest period first.
 */

import type { LogIndex, WallMs } from "../../base/types.ts";
import { StoreApplier } from "../replica/applier.ts";
import { UnusableEntryError } from "../replica/errors.ts";
import type { Store, StoreChange } from "../store/store.ts";
import { rangeContains, toInterval } from "../../formats/kv/keys.ts";
import { SIZE_LIMITS } from "../../formats/kv/limits.ts";
import type { KeyRange, Revision } from "../../formats/kv/messages.ts";
import { recordHeadersOf } from "../../formats/record.ts";
import {
  applyStoreRecord,
  incompleteReasonOf,
  isStoreUsed,
  lastIncludedIndexOf,
  loadedIndexOf,
  type StoreState,
} from "../../formats/store-log.ts";
import { decodeCommand } from "../../storage/state/replicated-state.ts";
import { type OfflineLog, READ_CHUNK_BYTES } from "../../storage/offline/offline-log.ts";

/**
 * Work on a log that yields the index that it has reached after about every megabyte. Besides the
 * errors that each function names, a step throws `CorruptionError` or `DiskFailure` if the log
 * cannot be read.
 */
export type LogSteps<Result> = Generator<LogIndex, Result, void>;

/** The revisions from `from` to `to`, inclusive. */
export interface RevisionInterval {
  readonly from: Revision;
  readonly to: Revision;
}

/** The result of {@link loadRevision}. */
export type LoadedRevision =
  /** `store` can be read at the revision. It may also have later ones. */
  | { readonly type: "found"; readonly store: Store }
  /** `held` lists the revisions that the log can reproduce, in ascending order. */
  | { readonly type: "not held"; readonly held: readonly RevisionInterval[] };

/** The deletion of a key. The key can still be read at the revision before it. */
export interface Deletion {
  readonly revision: Revision;
  /** The time of the command. Null if only the history in a snapshot or an import has the event. */
  readonly timeMs: WallMs | null;
}

/** A part of the log that one `StoreApplier` replays. */
interface Period {
  /** The state with the snapshot or clear record at which the period begins. */
  readonly start: StoreState;
  readonly lastIndex: LogIndex;
}

/**
 * Receives the store after it has been loaded, with `command` null, and after each command.
 * Returns true to end the replay.
 */
type StoreVisitor = (
  store: Store,
  command: { readonly change: StoreChange; readonly timeMs: WallMs } | null,
) => boolean;

/** Stops a `StoreApplier` between two commands, because a later one could compact the store. */
class ReplayEnded extends Error {}

/**
 * Loads the store as a node would: the latest snapshot, and then the later commands.
 *
 * @param lastIndex - The last entry to apply. It must end a record.
 * @returns The store, or null if the log lacks a part of it.
 * @throws {UnusableEntryError} If the snapshot or a command is invalid.
 */
export function* loadStore(log: OfflineLog, lastIndex = log.lastIndex): LogSteps<Store | null> {
  const period =
    lastIndex === log.lastIndex ? currentPeriod(log) : (yield* findPeriods(log, lastIndex))[0];
  return period?.lastIndex === lastIndex ? yield* replay(log, period) : null;
}

/**
 * Loads a store that has `revision`, which must be positive, even if the latest store has compacted
 * that revision.
 *
 * @throws {UnusableEntryError} If the revision is not found, and a part of the history is invalid.
 */
export function* loadRevision(log: OfflineLog, revision: Revision): LogSteps<LoadedRevision> {
  const held: { from: Revision; to: Revision }[] = [];
  let found: Store | undefined;
  const visit: StoreVisitor = (store) => {
    const [from, to] = [Math.max(1, store.compactRevision), store.revision];
    const last = held.at(-1);
    if (last !== undefined && last.from <= from && from <= last.to + 1)
      last.to = Math.max(last.to, to);
    else held.push({ from, to });
    if (from <= revision && revision <= to) found = store;
    return found !== undefined;
  };
  const unusable = yield* search(log, visit, () => found !== undefined);
  if (found !== undefined) return { type: "found", store: found };
  if (unusable !== null) throw unusable;
  return { type: "not held", held: mergeIntervals(held) };
}

/** Finds the latest deletion of any key in `range`, up to `maxRevision`. */
export function* findDeletion(
  log: OfflineLog,
  range: KeyRange,
  maxRevision = Infinity,
): LogSteps<Deletion | null> {
  const interval = toInterval(range);
  let latest: Deletion | null = null;
  const record = (revision: Revision, timeMs: WallMs | null): void => {
    if (revision <= maxRevision && revision >= (latest?.revision ?? 0))
      latest = { revision, timeMs };
  };
  const visit: StoreVisitor = (store, command) => {
    if (command === null || command.change.revisionBeforeImport !== null) {
      for (const { kv } of store.eventsFrom(store.compactRevision + 1, 0, false))
        if (kv.version === 0 && rangeContains(range, kv.key)) record(kv.modRevision, null);
    } else if (command.change.events.touches(interval)) {
      const events = command.change.events.within(interval, false);
      if (events.some(({ kv }) => kv.version === 0)) record(store.revision, command.timeMs);
    }
    return store.revision >= maxRevision;
  };
  // If a snapshot's history has the deletion, an earlier period may have its command and its time.
  yield* search(log, visit, () => latest !== null && latest.timeMs !== null);
  return latest;
}

/** Returns the union of the intervals as separate intervals in ascending order. */
export function mergeIntervals(intervals: readonly RevisionInterval[]): RevisionInterval[] {
  const merged: { from: Revision; to: Revision }[] = [];
  for (const { from, to } of intervals.toSorted((a, b) => a.from - b.from)) {
    const last = merged.at(-1);
    if (last !== undefined && from <= last.to + 1) last.to = Math.max(last.to, to);
    else merged.push({ from, to });
  }
  return merged;
}

/**
 * Replays the periods, newest first, until `isDone` returns true after one of them. An invalid
 * entry ends only its own period.
 *
 * @returns The error for the newest invalid entry, or null if there was none.
 */
function* search(
  log: OfflineLog,
  visit: StoreVisitor,
  isDone: () => boolean,
): LogSteps<UnusableEntryError | null> {
  let unusable: UnusableEntryError | null = null;
  function* replayAll(periods: readonly Period[]): LogSteps<void> {
    for (const period of periods) {
      try {
        if (!isDone()) yield* replay(log, period, visit);
      } catch (error) {
        if (!(error instanceof UnusableEntryError)) throw error;
        unusable ??= error;
      }
    }
  }
  // The current period is known without reading the whole log, and it is often enough.
  const current = currentPeriod(log);
  if (current !== undefined) yield* replayAll([current]);
  if (!isDone()) {
    const periods = yield* findPeriods(log, log.lastIndex);
    yield* replayAll(periods.slice(current === undefined ? 0 : 1));
  }
  return unusable;
}

/** Returns the period that ends with the log, unless the store is incomplete there. */
function currentPeriod(log: OfflineLog): Period | undefined {
  const start = log.storeState();
  if (incompleteReasonOf(start, log.firstIndex) !== null) return undefined;
  return { start, lastIndex: log.lastIndex };
}

/** Returns the complete periods up to `lastIndex`, newest first. */
function* findPeriods(log: OfflineLog, lastIndex: LogIndex): LogSteps<readonly Period[]> {
  const starts = [log.stateBeforeFirstEntry().summary.store];
  for (let next = log.firstIndex; next <= lastIndex;) {
    const { bytes } = log.read(next, READ_CHUNK_BYTES);
    let offset = 0;
    for (const header of recordHeadersOf(bytes, lastIndex)) {
      const store = applyStoreRecord(starts[0]!, header, decodeCommand(bytes, offset, header));
      if (!isStoreUsed(starts[0]!)) starts[0] = store;
      else if (store !== starts[0]) starts.unshift(store);
      offset += header.bytes;
      next = header.lastIndex + 1;
    }
    yield next - 1;
  }
  return starts.flatMap((start, i) => {
    if (incompleteReasonOf(start, log.firstIndex) !== null) return [];
    if (i === 0) return { start, lastIndex };
    // Two attempts can overlap, so the next snapshot may begin before this one is complete.
    const end = Math.max(loadedIndexOf(start), lastIncludedIndexOf(starts[i - 1]!));
    return { start, lastIndex: log.headerAt(end).lastIndex };
  });
}

/**
 * Applies the records of a period, until it ends or `visit` returns true. The store then stays as
 * `visit` has seen it.
 *
 * @throws {UnusableEntryError} If the snapshot or a command is invalid.
 */
function* replay(
  log: OfflineLog,
  { start, lastIndex }: Period,
  visit: StoreVisitor = () => false,
): LogSteps<Store> {
  let isLoaded = false;
  let timeMs = 0;
  // The applier finishes a snapshot and applies the commands after it in a single call.
  const visitOrEnd = (command: Parameters<StoreVisitor>[1]): void => {
    isLoaded = true;
    if (visit(applier.store, command)) throw new ReplayEnded();
  };
  const applier: StoreApplier = new StoreApplier(start, SIZE_LIMITS, {
    onRecord(header) {
      timeMs = header.timeMs;
      if (!isLoaded) visitOrEnd(null);
      return null;
    },
    onApplied: (change) => visitOrEnd({ change, timeMs }),
    onCompacting: () => {},
  });
  while (isStoreUsed(start) && applier.appliedIndex < lastIndex) {
    const { bytes } = log.read(applier.appliedIndex + 1, READ_CHUNK_BYTES);
    const headers = recordHeadersOf(bytes, lastIndex);
    const size = headers.reduce((sum, header) => sum + header.bytes, 0);
    const last = headers.at(-1)!;
    try {
      applier.handleRecords({
        type: "records",
        runs: [bytes.subarray(0, size)],
        lastIndex: last.lastIndex,
        lastTerm: last.term,
        otherBytes: 0,
        hasChunk: false,
      });
    } catch (error) {
      if (error instanceof ReplayEnded) return applier.store;
      throw error;
    }
    yield last.lastIndex;
  }
  if (!isLoaded) visit(applier.store, null);
  return applier.store;
}
