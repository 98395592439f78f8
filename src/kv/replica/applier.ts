/**
 * The apply loop of the paper (§5.3, "if commitIndex > lastApplied" in Figure 2) for the store. It
 * turns the records that the node sends into a `Store`, and performs no I/O.
 *
 * The records begin after the last index that the latest snapshot includes (S):
 *
 *     S + 1 ................................ E ............................
 *     load the snapshot's chunks,            finish the store, apply the
 *     and set commands aside                 commands set aside, and continue
 *
 * E is the index of the snapshot record. formats/store-log.ts explains S and E.
 */

import { assert, InvariantError } from "../../base/assert.ts";
import { messageOf } from "../../base/text.ts";
import type { LogIndex, Term } from "../../base/types.ts";
import { NO_COMMAND, readControlCommand } from "../../formats/control-command.ts";
import { decodeCommand } from "../../formats/kv/commands.ts";
import type { SizeLimits } from "../../formats/kv/limits.ts";
import type { Revision } from "../../formats/kv/messages.ts";
import type { NodeMessage } from "../../formats/kv/pipe-messages.ts";
import {
  forEachPayload,
  RECORD_KIND,
  type RecordHeader,
  recordHeadersOf,
  type RecordKind,
} from "../../formats/record.ts";
import {
  applyStoreRecord,
  decodeChunk,
  lastIncludedIndexOf,
  loadedIndexOf,
  startRevisionOf,
  type StoreState,
} from "../../formats/store-log.ts";
import { successorRevision } from "../../formats/successor.ts";
import { DEFAULT_LAYOUT } from "../store/layout.ts";
import { StoreLoader } from "../store/snapshot.ts";
import { type AppliedResult, Store, type StoreChange } from "../store/store.ts";
import { UnusableEntryError } from "./errors.ts";

/** Receives the result of the command at a position in its record, counted from 0. */
export type ResultHandler = (position: number, result: AppliedResult) => void;

/** The callbacks through which a `StoreApplier` reports its progress. They may read the store. */
export interface ApplyListener {
  /** Called before a record of commands. Returns the receiver of its results, if it has one. */
  readonly onRecord: (header: RecordHeader, record: Uint8Array) => ResultHandler | null;
  /** Called at the end of each command, but not for the contents of a snapshot. */
  readonly onApplied: (change: StoreChange, index: LogIndex, result: AppliedResult) => void;
  /** Called before a command compacts at `revision`. It may finish deferred results. */
  readonly onCompacting: (revision: Revision) => void;
}

/** The snapshot that is being loaded. */
interface Loading {
  readonly loader: StoreLoader;
  /** The counter of the chunk that the loader needs next, and the size of the earlier ones. */
  nextChunk: number;
  bytes: number;
  /** The chunks that precede an earlier chunk in the log, by counter. A retry can cause that. */
  readonly earlyChunks: Map<number, Uint8Array>;
  /** Copies of the records whose commands precede the snapshot record. */
  readonly deferred: { readonly header: RecordHeader; readonly record: Uint8Array }[];
}

/** Holds the store of one service, and advances it record by record. */
export class StoreApplier {
  /** Where in the log the store begins, with the latest snapshot that the applier has seen. */
  start: StoreState;
  /** The index of the last entry that has been applied, or that the node has left out. */
  appliedIndex: LogIndex;
  /** The term of that entry, or 0 before the first. */
  appliedTerm: Term = 0;
  /** The size of the store's commands since its latest snapshot record, plus their extra work. */
  commandBytes = 0;
  /** The size of the other records since then, not counting chunks. */
  otherBytes = 0;
  readonly #listener: ApplyListener;
  #state: Store | Loading;
  /** The index of the last command that has been applied. It can be below `appliedIndex`. */
  #lastCommandIndex: LogIndex = 0;

  constructor(start: StoreState, limits: SizeLimits, listener: ApplyListener) {
    this.start = start;
    this.appliedIndex = lastIncludedIndexOf(start);
    this.#listener = listener;
    if (start.snapshot === null) {
      this.#state = new Store(limits, DEFAULT_LAYOUT);
      this.#state.startAt(startRevisionOf(start), start.clear?.timeMs ?? null);
    } else {
      const progress = { nextChunk: 0, bytes: 0, earlyChunks: new Map(), deferred: [] };
      this.#state = { loader: new StoreLoader(limits, DEFAULT_LAYOUT), ...progress };
    }
  }

  /** The store after `appliedIndex`. It is available once that index has reached E. */
  get store(): Store {
    assert(this.#state instanceof Store, "the store was read before its snapshot was loaded");
    return this.#state;
  }

  /**
   * Applies the next records, whose bytes are borrowed.
   *
   * @throws {UnusableEntryError} If a command or the snapshot is invalid. The store may then be
   *   half updated, so the applier must not be used again.
   */
  handleRecords({ runs, lastIndex, lastTerm, otherBytes }: NodeMessage<"records">): void {
    assert(lastIndex >= this.appliedIndex, "the applied index of the store was about to decrease");
    this.otherBytes += otherBytes;
    for (const run of runs) {
      let offset = 0;
      for (const header of recordHeadersOf(run)) {
        this.#handleRecord(header, run.subarray(offset, offset + header.bytes));
        offset += header.bytes;
      }
    }
    if (!(this.#state instanceof Store) && lastIndex >= loadedIndexOf(this.start))
      throw this.#snapshotError("the log lacks that record");
    this.appliedIndex = lastIndex;
    this.appliedTerm = Math.max(this.appliedTerm, lastTerm);
  }

  #handleRecord(header: RecordHeader, record: Uint8Array): void {
    const state = this.#state;
    if (state instanceof Store) {
      if (isInputKind(header.kind)) this.#applyRecord(state, header, record);
      else if (header.kind === RECORD_KIND.snapshot) this.#handleSnapshotRecord(header, record);
    } else if (isInputKind(header.kind))
      state.deferred.push({ header, record: new Uint8Array(record) });
    else if (header.kind === RECORD_KIND.chunk) this.#loadChunks(state, record);
    else if (header.firstIndex === loadedIndexOf(this.start)) this.#finishLoading(state);
  }

  #applyRecord(store: Store, header: RecordHeader, record: Uint8Array): void {
    if (header.kind === RECORD_KIND.command) return this.#applyCommands(store, header, record);
    const { firstIndex: index, timeMs } = header;
    const { onRecord, onApplied, onCompacting } = this.#listener;
    onRecord(header, record);
    const command = readControlCommand(header.kind, record, 0);
    assert(typeof command !== "string", "the log has a successor record that cannot be decoded");
    const input = { type: "restore", revision: successorRevision(command.jump!) } as const;
    const { change, result } = store.apply(input, { index, timeMs }, onCompacting);
    onApplied(change, index, result);
  }

  #applyCommands(store: Store, header: RecordHeader, record: Uint8Array): void {
    this.start = applyStoreRecord(this.start, header, NO_COMMAND);
    const { firstIndex, timeMs } = header;
    const { onRecord, onApplied, onCompacting } = this.#listener;
    const onResult = onRecord(header, record);
    // A snapshot may end inside a record.
    const firstNew = lastIncludedIndexOf(this.start) + 1;
    let next = firstIndex;
    this.appliedTerm = Math.max(this.appliedTerm, header.term);
    this.commandBytes += header.bytes;
    forEachPayload(record, 0, (from, to) => {
      const index = next++;
      if (index < firstNew) return;
      assert(index > this.#lastCommandIndex, "a command was applied twice, or out of order");
      this.#lastCommandIndex = index;
      let applied: ReturnType<Store["apply"]>;
      try {
        const command = decodeCommand(record.subarray(from, to));
        applied = store.apply(command, { index, timeMs }, onCompacting);
      } catch (error) {
        // Any other error may be the fault of the command's bytes.
        const note = error instanceof InvariantError ? " (this is a bug in raft)" : "";
        const reason = `${messageOf(error)}${note}`;
        throw new UnusableEntryError("apply the command", index, firstIndex, reason);
      }
      if (index > this.appliedIndex) this.appliedIndex = index;
      this.commandBytes += store.extraWorkBytes;
      onApplied(applied.change, index, applied.result);
      onResult?.(index - firstIndex, applied.result);
    });
  }

  /** Updates `start` by the same rules by which the nodes update their states. */
  #handleSnapshotRecord(header: RecordHeader, record: Uint8Array): void {
    const command = readControlCommand(RECORD_KIND.snapshot, record, 0);
    if (typeof command === "string") return;
    const start = applyStoreRecord(this.start, header, command);
    if (start === this.start) return;
    this.start = start;
    this.commandBytes = 0;
    this.otherBytes = 0;
  }

  /** Passes each chunk of the snapshot to the loader once, in the order of the counters. */
  #loadChunks(loading: Loading, record: Uint8Array): void {
    const { loader, earlyChunks } = loading;
    forEachPayload(record, 0, (from, to) => {
      const decoded = decodeChunk(record.subarray(from, to));
      if (decoded?.attemptId !== this.start.snapshot!.attemptId) return;
      const { counter } = decoded;
      let chunk: Uint8Array | undefined = decoded.content;
      if (counter > loading.nextChunk) earlyChunks.set(counter, new Uint8Array(chunk));
      if (counter !== loading.nextChunk) return;
      for (; chunk !== undefined; chunk = earlyChunks.get(loading.nextChunk)) {
        try {
          loader.add(chunk);
        } catch (error) {
          throw this.#snapshotError(messageOf(error));
        }
        loading.bytes += chunk.length;
        earlyChunks.delete(loading.nextChunk++);
      }
    });
  }

  #finishLoading({ loader, bytes, deferred }: Loading): void {
    const expectedBytes = this.start.snapshot!.bytes;
    if (bytes !== expectedBytes)
      throw this.#snapshotError(`the log has ${bytes} of the snapshot's ${expectedBytes} bytes`);
    try {
      this.#state = loader.finish();
    } catch (error) {
      throw this.#snapshotError(messageOf(error));
    }
    // Release each record once it is applied, because together they can be as large as the store.
    deferred.reverse();
    for (let next = deferred.pop(); next !== undefined; next = deferred.pop())
      this.#applyRecord(this.#state, next.header, next.record);
    this.commandBytes = 0;
    this.otherBytes = 0;
  }

  #snapshotError(reason: string): UnusableEntryError {
    const index = loadedIndexOf(this.start);
    return new UnusableEntryError("load the snapshot", index, index, reason);
  }
}

/** Reports whether a kind of record changes the store. A successor record skips revisions. */
function isInputKind(kind: RecordKind): boolean {
  return kind === RECORD_KIND.command || kind === RECORD_KIND.successor;
}
