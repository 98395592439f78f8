/**
 * Computes what every replica must see, by applying the commands of a log in order from its very
 * first record. The model never loads a snapshot, and its log is never trimmed.
 */

import { partitionPoint } from "../../../src/base/lists.ts";
import type { LogIndex } from "../../../src/base/types.ts";
import { decodeValue } from "../../../src/client/state-machine/plain-data.ts";
import { restoreSnapshot } from "../restore-snapshot.ts";
import { ENTRY_KINDS, RECORD_KIND } from "../../../src/protocol/record.ts";
import type { StateMachineRow } from "../../../src/protocol/state-machines.ts";
import type { DurableRecord, PrefixedPayload } from "./record-tree.ts";
import {
  applyWrite,
  definitionOf,
  digestOf,
  initialRegisters,
  type Registers,
  type Write,
  type WriteResult,
} from "./register-machine.ts";
import { type Rows, rowsAfter } from "./state-machine-table.ts";

/** The history of the state machine with one ID. */
interface MachineHistory {
  readonly state: Registers;
  /** The `digestOf` the state after the create record and after each command, oldest first. */
  readonly digests: { readonly index: LogIndex; readonly digest: string }[];
  /** The index of the delete record, or Infinity. */
  deleteIndex: LogIndex;
  /** The ID of the attempt that wrote the latest chunk. */
  lastAttemptId: number | null;
}

/** A command in the log. */
interface LoggedCommand {
  /** The ID of its state machine. */
  readonly id: LogIndex;
  /** The result of `apply`, or null if the state machine had been deleted or upgraded. */
  readonly result: WriteResult | null;
}

/** The events in a log that show whether a run has reached the interesting cases. */
export type LogEvent =
  | "deletion"
  | "re-creation"
  | "command after deletion"
  | "upgrade"
  | "command of an older version"
  | "snapshot record of an older version"
  | "snapshot"
  | "snapshot of several chunks"
  | "interleaved attempts"
  | "outdated snapshot record"
  | "trim after a snapshot";

/** The states that result from a log of `register-machine.ts` commands. */
export class StateMachineModel {
  /** The table at the end of the log. */
  rows: Rows = [];
  /** Each table that the log has had, with the index from which it applied. */
  readonly tables: { readonly index: LogIndex; readonly rows: Rows }[] = [{ index: 0, rows: [] }];
  /** The first index that the trim entries retain. */
  firstRetainedIndex: LogIndex = 1;
  /** The latest chunk of any state machine, or null. */
  lastChunk: PrefixedPayload | null = null;
  /** The commands by serial number. */
  readonly commands = new Map<number, LoggedCommand>();
  /** The IDs of the sessions that have appended commands, chunks or snapshot records. */
  readonly sessions = new Set<string>();
  readonly #report: (violation: string) => void;
  readonly #count: (event: LogEvent) => void;
  readonly #machines = new Map<LogIndex, MachineHistory>();
  readonly #usedNames = new Set<string>();
  /** The contents of the chunks, by the ID of their attempt. */
  readonly #attempts = new Map<number, Uint8Array[]>();
  #tip: DurableRecord | null = null;

  /** @param report - Called for a duplicate command, and for a snapshot with the wrong state. */
  constructor(report: (violation: string) => void, count: (event: LogEvent) => void = () => {}) {
    this.#report = report;
    this.#count = count;
  }

  /** The index of the last entry that the model has processed. */
  get lastIndex(): LogIndex {
    return this.#tip?.header.lastIndex ?? 0;
  }

  /** Processes the records up to `tip`, which must descend from the previous tip. */
  advanceTo(tip: DurableRecord | null): this {
    const records: DurableRecord[] = [];
    for (let at = tip; at !== null && at !== this.#tip; at = at.previous) records.push(at);
    this.#tip = tip;
    for (const record of records.reverse()) this.#handleRecord(record);
    return this;
  }

  /**
   * Returns the `digestOf` a state machine's state after the entry at `index`. Returns null if the
   * state machine does not exist at that index, or if the log is shorter.
   */
  digestAt(id: LogIndex, index: LogIndex): string | null {
    const { digests = [], deleteIndex = 0 } = this.#machines.get(id) ?? {};
    if (index >= deleteIndex || index > this.lastIndex) return null;
    return digests[partitionPoint(digests, (each) => each.index <= index) - 1]?.digest ?? null;
  }

  /** Returns the highest version that any state machine of a name has had, or 1. */
  highestVersionOf(name: string): number {
    const rows = this.tables.flatMap(({ rows }) => rows.filter((row) => row.name === name));
    return Math.max(1, ...rows.map(({ version }) => version));
  }

  /** Returns the index of the last command of a state machine, or its ID if it has none. */
  lastCommandIndexOf(id: LogIndex): LogIndex {
    return this.#machines.get(id)?.digests.at(-1)?.index ?? id;
  }

  #handleRecord(record: DurableRecord): void {
    const { kind, clientId, timeMs } = record.header;
    if (record.prefixedPayloads.length > 0 || ENTRY_KINDS[kind] === "snapshot")
      this.sessions.add(clientId);
    for (const payload of record.prefixedPayloads) {
      if (kind === RECORD_KIND.command) this.#handleCommand(payload, timeMs);
      else this.#handleChunk(payload);
    }
    if (record.stateMachineChange !== null) this.#handleTableChange(record);
    const { firstEntry } = record;
    if (firstEntry === null) return;
    this.firstRetainedIndex = Math.max(this.firstRetainedIndex, firstEntry);
    if (this.rows.some(({ id }) => firstEntry > id + 1)) this.#count("trim after a snapshot");
  }

  #handleCommand({ id, index, content }: PrefixedPayload, timeMs: number): void {
    const command = decodeValue(content) as Write;
    if (this.commands.has(command.serial))
      this.#report(`command ${command.serial} is in the log a second time, at index ${index}`);
    const machine = this.#machines.get(id);
    if (machine?.deleteIndex !== Infinity) {
      this.commands.set(command.serial, { id, result: null });
      return this.#count("command after deletion");
    }
    if (command.version !== this.rows.find((row) => row.id === id)!.version) {
      this.commands.set(command.serial, { id, result: null });
      return this.#count("command of an older version");
    }
    const result = applyWrite(machine.state, command, { index, timeMs });
    this.commands.set(command.serial, { id, result });
    machine.digests.push({ index, digest: digestOf(machine.state) });
  }

  #handleChunk(chunk: PrefixedPayload): void {
    const { id, senderId, counter, content } = chunk;
    this.lastChunk = chunk;
    this.#attempts.set(senderId, [...(this.#attempts.get(senderId) ?? []), content]);
    const machine = this.#machines.get(id);
    if (machine === undefined) return;
    if (counter > 0 && machine.lastAttemptId !== senderId) this.#count("interleaved attempts");
    machine.lastAttemptId = senderId;
  }

  #handleTableChange(record: DurableRecord): void {
    const change = record.stateMachineChange!;
    const index = record.header.firstIndex;
    const rows = rowsAfter(this.rows, record);
    if (rows === this.rows) {
      if (change.type !== "snapshot") return;
      const row = rows.find(({ id }) => id === change.id);
      if (row?.version === change.version) this.#count("outdated snapshot record");
      else if (row !== undefined) this.#count("snapshot record of an older version");
      return;
    }
    this.rows = rows;
    this.tables.push({ index, rows });
    if (change.type === "create") {
      const state = initialRegisters();
      const digests = [{ index, digest: digestOf(state) }];
      this.#machines.set(index, { state, digests, deleteIndex: Infinity, lastAttemptId: null });
      if (this.#usedNames.has(change.name)) this.#count("re-creation");
      this.#usedNames.add(change.name);
    } else if (change.type === "delete") {
      this.#machines.get(change.id)!.deleteIndex = index;
      this.#count("deletion");
    } else if (change.type === "upgrade") this.#count("upgrade");
    else this.#checkSnapshot(rows.find(({ id }) => id === change.id)!);
  }

  /** Checks every snapshot that takes effect, including those that no replica happens to load. */
  #checkSnapshot({ name, id, snapshot }: StateMachineRow): void {
    const { attemptId, lastIncludedIndex, recordIndex } = snapshot!;
    const chunks = this.#attempts.get(attemptId) ?? [];
    this.#count("snapshot");
    if (chunks.length > 1) this.#count("snapshot of several chunks");
    const digest = digestOf(restoreSnapshot(definitionOf(name), chunks));
    if (digest !== this.digestAt(id, lastIncludedIndex))
      this.#report(
        `the snapshot of "${name}" at index ${recordIndex} does not hold the state after index ${lastIncludedIndex}`,
      );
  }
}
