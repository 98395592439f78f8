/** Builds the log of a cluster with state machines in memory, and remembers its past tables. */

import { encode } from "../../../src/base/schema.ts";
import {
  encodePayloads,
  encodeRecord,
  isSessionKind,
  NO_CLIENT,
  payloadsOf,
  RECORD_KIND,
  recordHeadersOf,
  type RecordKind,
} from "../../../src/protocol/record.ts";
import { cutIntoChunks } from "../../../src/protocol/snapshots.ts";
import {
  encodePrefixed,
  lastIncludedIndexOf,
  PREFIX_BYTES,
  readPrefix,
  type StateMachineChange,
  stateMachineChange,
  type StateMachineRow,
} from "../../../src/protocol/state-machines.ts";
import { ReplicatedState } from "../../../src/state/replicated-state.ts";
import { initialStateOf } from "../../../src/storage/directory/initial-state.ts";
import type { OfflineLog } from "../../../src/storage/offline/offline-log.ts";
import type { LogRead } from "../../../src/storage/types.ts";
import { BOOTSTRAP_RECORD, CLIENT_ID } from "./log-fixture.ts";

/** The state of every state machine in a history, which lists the indexes of its commands. */
interface State {
  readonly applied: number[];
}

/** A log that has one entry per record, and begins with a no-op. */
export class StateMachineHistory {
  readonly #records: LogRead[] = [];
  readonly #state = new ReplicatedState(initialStateOf(BOOTSTRAP_RECORD));
  readonly #tables: (readonly StateMachineRow[])[] = [[]];
  readonly #commands: { readonly id: number; readonly index: number }[] = [];
  #checksum = 0;

  constructor() {
    this.append(RECORD_KIND.noop, new Uint8Array(0));
  }

  get lastIndex(): number {
    return this.#records.length;
  }

  /** Returns the record at `index`. */
  read(index: number): LogRead {
    return this.#records[index - 1]!;
  }

  /** Returns the table after the record at `index`. */
  rowsAt(index = this.lastIndex): readonly StateMachineRow[] {
    return this.#tables[index]!;
  }

  /** Returns the state of the state machine `id` after the record at `index`. */
  stateAt(id: number, index: number): State {
    const commands = this.#commands.filter((each) => each.id === id && each.index <= index);
    return { applied: commands.map((each) => each.index) };
  }

  /** Returns the version of the state machine `id` after the record at `index`. */
  versionAt(id: number, index = this.lastIndex): number {
    return this.rowsAt(index).find((row) => row.id === id)?.version ?? 1;
  }

  /** Appends a user entry, and returns its index. */
  send(): number {
    return this.append(RECORD_KIND.client, Uint8Array.of(1));
  }

  /** Appends a create, snapshot, upgrade or delete record, and returns its index. */
  change(change: StateMachineChange): number {
    return this.append(RECORD_KIND[change.type], encode(stateMachineChange, change));
  }

  /** Appends a command, and returns its index. */
  propose(id: number): number {
    const index = this.lastIndex + 1;
    this.#commands.push({ id, index });
    const payload = encodePrefixed(
      { id, senderId: 1, version: this.versionAt(id), counter: index },
      Buffer.from(String(index)),
    );
    return this.append(RECORD_KIND.command, payload);
  }

  /** Appends the chunks and the record of a snapshot, and returns the index of that record. */
  snapshot(id: number, lastIncludedIndex = this.lastIndex): number {
    const version = this.versionAt(id, lastIncludedIndex);
    const attemptId = this.lastIndex;
    let [counter, bytes] = [0, 0];
    const state = Buffer.from(JSON.stringify(this.stateAt(id, lastIncludedIndex)));
    for (const chunk of cutIntoChunks([state], 16)) {
      const prefix = { id, senderId: attemptId, version, counter: counter++ };
      this.append(RECORD_KIND.chunk, encodePrefixed(prefix, chunk));
      bytes += chunk.length;
    }
    return this.change({ type: "snapshot", id, attemptId, lastIncludedIndex, bytes, version });
  }

  /** Appends a record of any kind, and returns its index. */
  append(kind: RecordKind, payload: Uint8Array): number {
    const index = this.lastIndex + 1;
    const clientId = isSessionKind(kind) ? CLIENT_ID : NO_CLIENT;
    const fields = {
      firstIndex: index,
      term: 1,
      kind,
      timeMs: index,
      clientId,
      firstSequence: index,
    };
    const prevChecksum = this.#checksum;
    const bytes = encodeRecord(fields, encodePayloads([payload]), prevChecksum);
    this.#checksum = recordHeadersOf(bytes)[0]!.checksum;
    this.#records.push({ bytes, firstIndex: index, lastIndex: index, prevChecksum });
    this.#state.applyRecords(bytes);
    this.#tables.push(this.#state.summary.stateMachines.rows);
    return index;
  }
}

/** Returns the state that a new replica computes from a log. */
export function loadState(log: OfflineLog, row: StateMachineRow): State {
  const commands: number[] = [];
  let snapshot = "";
  for (let index = lastIncludedIndexOf(row) + 1; index <= log.lastIndex;) {
    const { bytes } = log.read(index, 0);
    const { kind, lastIndex } = recordHeadersOf(bytes)[0]!;
    index = lastIndex + 1;
    if (kind !== RECORD_KIND.command && kind !== RECORD_KIND.chunk) continue;
    const payload = payloadsOf(bytes, 0)![0]!;
    const prefix = readPrefix(payload, 0, payload.length)!;
    const text = Buffer.from(payload.subarray(PREFIX_BYTES)).toString();
    if (prefix.id !== row.id) continue;
    if (kind === RECORD_KIND.command) commands.push(Number(text));
    else if (prefix.senderId === row.snapshot?.attemptId) snapshot += text;
  }
  const { applied } = row.snapshot === null ? { applied: [] } : (JSON.parse(snapshot) as State);
  return { applied: [...applied, ...commands] };
}
