/** Builds the log of a cluster with a key-value store in memory, and remembers its past states. */

import { encode } from "../../../src/base/schema.ts";
import { encodeSnapshot } from "../../../src/kv/store/snapshot.ts";
import { encodeSuccessor } from "../../../src/formats/control-command.ts";
import { encodeCommand, type StoreCommand } from "../../../src/formats/kv/commands.ts";
import {
  encodePayloads,
  encodeRecord,
  isSessionKind,
  NO_CLIENT,
  RECORD_KIND,
  recordHeadersOf,
  type RecordKind,
} from "../../../src/formats/record.ts";
import {
  clearPayload,
  encodeChunk,
  snapshotPayload,
  type StoreState,
} from "../../../src/formats/store-log.ts";
import { ReplicatedState } from "../../../src/storage/state/replicated-state.ts";
import { initialStateOf } from "../../../src/storage/directory/initial-state.ts";
import type { LogRead } from "../../../src/storage/types.ts";
import {
  deleteRequest,
  formatKvs,
  putRequest,
  rangeRequest,
  StoreFixture,
  succeeded,
} from "../etcd/store-fixture.ts";
import { BOOTSTRAP_RECORD, CLIENT_ID } from "./log-fixture.ts";

/** The request for all keys. */
export const ALL_KEYS = rangeRequest("\0", "\0");

/** A log that has one entry per record, and begins with a no-op. A record's time is its index. */
export class StoreHistory {
  /** The keys at each revision, as a running store has returned them. */
  readonly keysByRevision = new Map<number, string[]>([[1, []]]);
  readonly #records: LogRead[] = [];
  readonly #state = new ReplicatedState(initialStateOf(BOOTSTRAP_RECORD));
  readonly #states = [this.#state.summary.store];
  /** The store's revision before each record. */
  readonly #revisionsBefore: number[] = [];
  #fixture = new StoreFixture();
  #checksum = 0;

  constructor() {
    this.append(RECORD_KIND.noop, new Uint8Array(0));
  }

  get lastIndex(): number {
    return this.#records.length;
  }

  get revision(): number {
    return this.#fixture.store.revision;
  }

  /** Returns the record at `index`. */
  read(index: number): LogRead {
    return this.#records[index - 1]!;
  }

  /** Returns what the nodes know about the store after the record at `index`. */
  stateAt(index = this.lastIndex): StoreState {
    return this.#states[index]!;
  }

  /** Returns the keys after the record at `index`. */
  keysAt(index: number): string[] {
    return this.keysByRevision.get(this.#revisionsBefore[index] ?? this.revision)!;
  }

  /** Appends a user entry, and returns its index. */
  send(): number {
    return this.append(RECORD_KIND.client, Uint8Array.of(1));
  }

  /** Appends a command, and returns its index. */
  apply(command: StoreCommand): number {
    const index = this.append(RECORD_KIND.command, encodeCommand(command));
    Object.assign(this.#fixture, { index: index - 1, timeMs: index });
    this.#fixture.apply(command);
    return this.#recordKeys();
  }

  put(key: string, value = `${this.revision + 1}`): number {
    return this.apply({ type: "put", request: putRequest(key, value) });
  }

  delete(key: string): number {
    return this.apply({ type: "deleteRange", request: deleteRequest(key) });
  }

  compact(): void {
    this.apply({ type: "compact", revision: this.revision });
  }

  /** Empties a store that has been used, and returns the index of the record. */
  clear(revision = this.revision + 10): number {
    this.append(RECORD_KIND.clear, encode(clearPayload, { revision }));
    this.#fixture = new StoreFixture();
    this.#fixture.store.startAt(revision, this.lastIndex);
    return this.#recordKeys();
  }

  /** Appends a successor record without a gap, as if the clock had been unusable. */
  restore(): number {
    const { members } = this.#state.configurations.at(-1)!;
    const jump = { gapEnd: this.lastIndex + 1, clockMs: null };
    this.append(RECORD_KIND.successor, encodeSuccessor(jump, members));
    this.#fixture.apply({ type: "restore", revision: 0 });
    return this.#recordKeys();
  }

  /** Captures the store now. The result appends the snapshot, and returns its record's index. */
  beginSnapshot(): () => number {
    const content = Buffer.concat([...encodeSnapshot(this.#fixture.store.contents())]);
    const { lastIndex: lastIncludedIndex, revision } = this;
    return () => {
      const attemptId = this.lastIndex;
      this.append(RECORD_KIND.chunk, encodeChunk({ attemptId, counter: 0, content }));
      const declaration = { lastIncludedIndex, attemptId, bytes: content.length, revision };
      return this.append(RECORD_KIND.snapshot, encode(snapshotPayload, declaration));
    };
  }

  /** Appends the chunk and the record of a snapshot, and returns the index of that record. */
  snapshot(): number {
    return this.beginSnapshot()();
  }

  /** Appends a record of any kind, and returns its index. */
  append(kind: RecordKind, payload: Uint8Array): number {
    const index = this.lastIndex + 1;
    const session = isSessionKind(kind)
      ? { clientId: CLIENT_ID, firstSequence: index }
      : { clientId: NO_CLIENT, firstSequence: 0 };
    const fields = { firstIndex: index, term: 1, kind, timeMs: index, ...session };
    const prevChecksum = this.#checksum;
    const bytes = encodeRecord(fields, encodePayloads([payload]), prevChecksum);
    this.#checksum = recordHeadersOf(bytes)[0]!.checksum;
    this.#records.push({ bytes, firstIndex: index, lastIndex: index, prevChecksum });
    this.#state.applyRecords(bytes);
    this.#states.push(this.#state.summary.store);
    this.#revisionsBefore.push(this.revision);
    return index;
  }

  #recordKeys(): number {
    const { kvs } = succeeded(this.#fixture.store.range(ALL_KEYS));
    this.keysByRevision.set(this.revision, formatKvs(kvs));
    return this.lastIndex;
  }
}
