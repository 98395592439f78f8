/**
 * Turns committed records into the state of one state machine. Performs no I/O.
 *
 * A new replica reads the log from the index after its snapshot (S), in a single pass:
 *
 *     S + 1 ................................ E ............................
 *     decode the snapshot's chunks,          finish the state, apply the
 *     and set commands aside                 commands set aside, and continue
 *
 * E is the index of the snapshot record. The README of this folder explains S and E.
 */

import { assert } from "../../base/assert.ts";
import { isPromise } from "../../base/realm.ts";
import type { LogIndex, Term, WallMs } from "../../base/types.ts";
import { readControlCommand } from "../../protocol/control-command.ts";
import {
  forEachPayload,
  isTableChangeKind,
  RECORD_KIND,
  type RecordHeader,
} from "../../protocol/record.ts";
import {
  applyStateMachineChange,
  FIRST_VERSION,
  lastIncludedIndexOf,
  loadedIndexOf,
  type PayloadPrefix,
  PREFIX_BYTES,
  readPrefix,
  type StateMachineChange,
  type StateMachineRow,
} from "../../protocol/state-machines.ts";
import {
  applyFailedError,
  decodeFailedError,
  deletedError,
  ignoredStateWarning,
  incompleteError,
  restoreFailedError,
  stateNotMutatedError,
  upgradedError,
} from "./errors.ts";
import { decodeValue } from "./plain-data.ts";
import { ReducerDetector } from "./reducer-detector.ts";
import { SnapshotReader } from "./snapshot-format.ts";
import { type StateMachine, versionOf } from "./types.ts";

/** The callbacks through which an `Applier` reports its progress. */
export interface ApplierListener<Result> {
  /** Called after `apply` has returned. */
  readonly onApplied: (command: EncodedCommand, result: Result) => void;
  /**
   * Called if a command cannot be applied, with the error that `handleRecord` then throws. Also
   * called before `onApplied` with `STATE_NOT_MUTATED`, after which the applier continues.
   */
  readonly onFailed: (command: EncodedCommand, error: Error) => void;
  /** Called before `onApplied` if `apply` seems to return a new state, but may also be correct. */
  readonly onWarning: (warning: Error) => void;
  /** Called for each chunk of this state machine that follows the loaded snapshot. */
  readonly onChunk: (attemptId: number) => void;
}

/** A committed command, whose content lies in `bytes` between the offsets `start` and `end`. */
export interface EncodedCommand {
  readonly prefix: PayloadPrefix;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly index: LogIndex;
  readonly timeMs: WallMs;
}

/** Holds the state of one replica, and advances it record by record. */
export class Applier<State extends object, Command, Result> {
  /** The state machine's row in the table, as of `appliedIndex`. */
  row: StateMachineRow;
  /** The index of the last entry that has been processed, whatever its kind. */
  appliedIndex: LogIndex;
  /** The term of that entry, or 0 if no entry has been processed. */
  appliedTerm: Term = 0;
  /** The size of the records after the latest snapshot record, not counting chunks. */
  bytesSinceSnapshot = 0;
  /** The size of all records that this replica has read, not counting chunks. */
  #readBytes = 0;
  /** The value of `#readBytes` when the latest snapshot began. */
  #snapshotStartBytes = 0;
  /** The same value for each attempt that has begun since, by its ID. */
  readonly #attemptStartBytes = new Map<number, number>();
  readonly #definition: StateMachine<State, Command, Result>;
  readonly #listener: ApplierListener<Result>;
  readonly #detector: ReducerDetector;
  /** The state, or null while the snapshot is being loaded. */
  #state: State | null;
  /** The version at `appliedIndex`. It can be lower than that of `row` while the replica starts. */
  #version = FIRST_VERSION;
  /** The reader of the snapshot, from its first chunk until the state is restored. */
  #reader: SnapshotReader<State> | null = null;
  /** The counter of the chunk that `#reader` needs next. */
  #nextChunk = 0;
  /** The chunks that precede an earlier chunk of the snapshot in the log, by counter. */
  readonly #earlyChunks = new Map<number, Uint8Array>();
  /** The commands that precede the snapshot record, and so wait for the state to be restored. */
  #deferred: EncodedCommand[] = [];

  /** @param initialState - The result of `definition.initial`. Unused if there is a snapshot. */
  constructor(
    row: StateMachineRow,
    definition: StateMachine<State, Command, Result>,
    initialState: State,
    listener: ApplierListener<Result>,
  ) {
    this.row = row;
    this.appliedIndex = lastIncludedIndexOf(row);
    this.#definition = definition;
    this.#listener = listener;
    this.#detector = new ReducerDetector(definition, row.snapshot !== null);
    this.#state = row.snapshot === null ? initialState : null;
  }

  /** The state after `appliedIndex`. It is available once that index has reached E. */
  get state(): State {
    return this.#state!;
  }

  /** The size of the snapshot and of the records since it began, which a new replica must read. */
  get startupBytes(): number {
    return (this.row.snapshot?.bytes ?? 0) + this.#readBytes - this.#snapshotStartBytes;
  }

  /**
   * Processes the entries after `appliedIndex` in the verified record at `offset`.
   *
   * @throws {RaftError} `APPLY_FAILED`, `STATE_MACHINE_DELETED`, `STATE_MACHINE_UPGRADED`,
   *   `STATE_MACHINE_INCOMPLETE` or `SNAPSHOT_FAILED`. The state may then be half updated, so the
   *   applier must not be used again.
   */
  handleRecord(header: RecordHeader, bytes: Uint8Array, offset: number): void {
    assert(
      header.firstIndex <= this.appliedIndex + 1 && this.appliedIndex < header.lastIndex,
      () =>
        `a replica at index ${this.appliedIndex} was given the entries ${header.firstIndex} to ${header.lastIndex}`,
    );
    const { kind } = header;
    if (kind !== RECORD_KIND.chunk && kind !== RECORD_KIND.copy) {
      this.bytesSinceSnapshot += header.bytes;
      this.#readBytes += header.bytes;
    }
    if (kind === RECORD_KIND.command || kind === RECORD_KIND.chunk)
      this.#handlePayloads(header, bytes, offset);
    const change = tableChangeOf(header, bytes, offset);
    if (change !== undefined) this.#handleTableChange(header, change);
    if (this.#state === null && header.lastIndex >= loadedIndexOf(this.row))
      this.#restore(header, change);
    this.appliedIndex = header.lastIndex;
    this.appliedTerm = header.term;
  }

  #handlePayloads(header: RecordHeader, bytes: Uint8Array, offset: number): void {
    const { kind, timeMs } = header;
    let index = header.firstIndex - 1;
    forEachPayload(bytes, offset, (from, end) => {
      const prefix = readPrefix(bytes, from, end);
      if (++index <= this.appliedIndex || prefix?.id !== this.row.id) return;
      const start = from + PREFIX_BYTES;
      if (kind === RECORD_KIND.chunk) return this.#handleChunk(prefix, bytes.subarray(start, end));
      const command = { prefix, bytes, start, end, index, timeMs };
      if (this.#state !== null) this.#apply(command);
      else this.#deferred.push(withOwnBytes(command));
    });
  }

  #handleChunk(prefix: PayloadPrefix, content: Uint8Array): void {
    const attemptId = prefix.senderId;
    if (!this.#attemptStartBytes.has(attemptId))
      this.#attemptStartBytes.set(attemptId, this.#readBytes);
    if (this.#state !== null) this.#listener.onChunk(attemptId);
    else if (attemptId === this.row.snapshot?.attemptId) this.#loadChunk(prefix, content);
  }

  /**
   * Passes each chunk of the snapshot to the reader once, in the order of the counters.
   *
   * The writer's session cannot guarantee that order. Any client can evict the session and create
   * it again, after which the leader takes a retransmitted chunk for a new one.
   */
  #loadChunk({ counter, version }: PayloadPrefix, content: Uint8Array): void {
    if (counter > this.#nextChunk) this.#earlyChunks.set(counter, new Uint8Array(content));
    if (counter !== this.#nextChunk) return;
    this.#reader ??= new SnapshotReader(this.#definition, version);
    for (let chunk: Uint8Array | undefined = content; chunk !== undefined;) {
      this.#reader.add(chunk);
      this.#earlyChunks.delete(this.#nextChunk++);
      chunk = this.#earlyChunks.get(this.#nextChunk);
    }
  }

  /** Updates `row` by the same rules by which the nodes update their tables. */
  #handleTableChange(header: RecordHeader, change: StateMachineChange): void {
    if (change.type === "create" || change.id !== this.row.id) return;
    const table = { rows: [this.row], lastDeleteIndex: 0 };
    const [row] = applyStateMachineChange(table, change, header.firstIndex, header.timeMs).rows;
    if (row === undefined) throw deletedError(this.row.name, header.firstIndex);
    const ownVersion = versionOf(this.#definition);
    if (row.version > ownVersion) throw upgradedError(row, ownVersion);
    if (change.type === "upgrade") this.#version = Math.max(this.#version, change.version);
    if (row.snapshot !== this.row.snapshot) {
      this.bytesSinceSnapshot = 0;
      this.#snapshotStartBytes =
        this.#attemptStartBytes.get(row.snapshot!.attemptId) ?? this.#readBytes;
      this.#attemptStartBytes.clear();
    }
    this.row = row;
  }

  /** Restores the state, given the record that covers the index of the snapshot record. */
  #restore({ firstIndex }: RecordHeader, change: StateMachineChange | undefined): void {
    const { name, snapshot } = this.row;
    if (change?.type !== "snapshot" || firstIndex !== snapshot?.recordIndex)
      throw incompleteError(
        name,
        `the log lacks the snapshot record at index ${snapshot?.recordIndex}`,
      );
    const reader = this.#reader ?? new SnapshotReader(this.#definition, change.version);
    this.#reader = null;
    if (reader.bytes !== snapshot.bytes) {
      const reason = `the log has ${reader.bytes} of the snapshot's ${snapshot.bytes} bytes`;
      throw incompleteError(name, reason);
    }
    try {
      this.#state = this.#decodeState(reader, change.version);
    } catch (error) {
      throw restoreFailedError(name, error);
    }
    this.#version = change.version;
    this.bytesSinceSnapshot = 0;
    // Release each command once it is applied, because together they can be as large as the state.
    this.#deferred.reverse();
    while (this.#deferred.length > 0) this.#apply(this.#deferred.pop()!);
  }

  /** Returns the state in a snapshot that a replica of `version` wrote. */
  #decodeState(reader: SnapshotReader<State>, version: number): State {
    const definition = this.#definition;
    const state = checkState("restore()", reader.finish());
    if (definition.migrate === undefined || version === versionOf(definition)) return state;
    return checkState("migrate()", definition.migrate(state, version));
  }

  #apply(encoded: EncodedCommand): void {
    const { prefix, bytes, start, end, index, timeMs } = encoded;
    // The proposer of such a command stops at the upgrade record, and reports it as not applied.
    if (prefix.version < this.#version) return;
    let result: Result;
    let command: Command;
    let isDecoded = false;
    this.#detector.beforeApply(this.state);
    try {
      // The proposing replica also applies the decoded command and not the caller's object, so that
      // all replicas see exactly the same value.
      command = decodeValue(bytes, start, end) as Command;
      isDecoded = true;
      result = this.#definition.apply(this.state, command, { index, timeMs });
      if (isPromise(result)) {
        result.catch(() => {});
        throw new TypeError("apply() returned a promise, but it must be synchronous");
      }
    } catch (cause) {
      // Decode the command again, because `apply` may have changed it.
      const error = isDecoded
        ? applyFailedError(this.row.name, index, decodeValue(bytes, start, end), cause)
        : decodeFailedError(this.row.name, index, cause);
      this.#listener.onFailed(encoded, error);
      throw error;
    }
    const evidence = this.#detector.afterApply(this.state, command, result);
    // If other commands of this program work, this one may be a query, so it must not fail.
    if (evidence === "strong" && !this.#detector.hasMutated)
      this.#listener.onFailed(encoded, stateNotMutatedError(this.row.name, index));
    else if (evidence !== null) this.#listener.onWarning(ignoredStateWarning(this.row.name, index));
    this.#listener.onApplied(encoded, result);
  }
}

/** Returns the change to the table that the record at `offset` contains, if there is one. */
function tableChangeOf(
  { kind }: RecordHeader,
  bytes: Uint8Array,
  offset: number,
): StateMachineChange | undefined {
  if (!isTableChangeKind(kind)) return undefined;
  const command = readControlCommand(kind, bytes, offset);
  return typeof command === "string" ? undefined : command.stateMachineChange;
}

/** Returns a command that stays valid after the buffer of its page has been reused. */
function withOwnBytes(command: EncodedCommand): EncodedCommand {
  const bytes = new Uint8Array(command.bytes.subarray(command.start, command.end));
  return { ...command, bytes, start: 0, end: bytes.length };
}

/**
 * Returns `state` if it is an object, which `apply` can mutate.
 *
 * @param source - The function that returned the state, for the error message.
 * @throws {TypeError} If `state` is a primitive value or a promise.
 */
export function checkState<State>(source: string, state: State): State {
  if (isPromise(state))
    throw new TypeError(`${source} returned a promise, but it must be synchronous`);
  if (typeof state === "object" && state !== null) return state;
  throw new TypeError(
    `${source} must return an object that apply() can mutate, such as { value: 0 }`,
  );
}
