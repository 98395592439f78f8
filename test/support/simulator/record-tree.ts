/**
 * Collects every record that has been durable on any disk during a run.
 *
 * Each record is stored once, with a link to the record before it. Two logs that end in the same
 * object are therefore identical, so one comparison compares two whole logs.
 */

import { createHash } from "node:crypto";
import type { LogIndex, Term } from "../../../src/base/types.ts";
import { type Cleaning, decodeCopy } from "../../../src/formats/cleaning.ts";
import { readControlCommand, NO_COMMAND } from "../../../src/formats/control-command.ts";
import {
  payloadsOf,
  RECORD_KIND,
  type RecordHeader,
  recordHeadersOf,
} from "../../../src/formats/record.ts";
import { type StoreControl } from "../../../src/formats/store-log.ts";
import type { Configuration } from "../../../src/raft/types.ts";

/** The beginning of every name in `REGISTER_MACHINE_NAMES`. */
const NAME_PREFIX = "registers";

/** A command of the store, or a chunk of a snapshot. */
export interface StorePayload {
  readonly index: LogIndex;
  readonly bytes: Uint8Array;
}

/**
 * A log record that has been durable on some disk. Equal records with equal log prefixes are the
 * same object.
 */
export interface DurableRecord {
  readonly header: RecordHeader;
  /**
   * The preceding record, or null if the log starts here or corruption hid the preceding record.
   */
  readonly previous: DurableRecord | null;
  /** The latest configuration in a log that ends with this record, or null if corruption hid it. */
  readonly configuration: Configuration | null;
  /**
   * For a trim or cleaning record, the index from which the log is complete once it commits. Null
   * for other records.
   */
  readonly firstEntry: LogIndex | null;
  /** The payload of a cleaning record, or null. */
  readonly cleaning: Cleaning | null;
  /** The `bodyHash` of each user record in a copy record. Empty for other kinds of record. */
  readonly copiedHashes: readonly string[];
  /** The payload of a snapshot or clear record. Empty for other kinds of record. */
  readonly storeControl: StoreControl;
  /** The commands or chunks in this record. Empty for other kinds of record. */
  readonly storePayloads: readonly StorePayload[];
  /** The user entries in this record that begin with the name of a simulated state machine. */
  readonly namedEntries: readonly { readonly index: LogIndex; readonly text: string }[];
  /** The `payloadHash` of each entry in the record, or null unless it is a user entry. */
  readonly payloads: readonly (string | null)[];
  /**
   * A hash of the record's body, so that contents can be compared without relying on the checksum.
   */
  readonly bodyHash: string;
}

/** The tree of all records that have been durable on any disk. It branches where logs diverged. */
export class RecordTree {
  /**
   * The pairs of records that violate Log Matching. Both contain an entry with the same index and
   * term, but their contents or log prefixes differ.
   */
  readonly conflicts: (readonly [DurableRecord, DurableRecord])[] = [];
  /** The configuration records, in the order in which they first became durable on any disk. */
  readonly configurations: DurableRecord[] = [];
  /** All records that have ever contained each log index. */
  readonly #recordsByIndex: DurableRecord[][] = [];

  /**
   * Returns the shared object for the record at `offset`, and creates it if the record is new. The
   * caller must have verified the record's checksum.
   *
   * @param baseConfiguration - The configuration to assume if `previous` does not provide one.
   */
  intern(
    bytes: Uint8Array,
    offset: number,
    header: RecordHeader,
    previous: DurableRecord | null,
    baseConfiguration: Configuration | null,
  ): DurableRecord {
    for (const known of this.#recordsByIndex[header.firstIndex] ?? []) {
      if (
        isSameHeader(known.header, header) &&
        (known.previous === previous || !isPrefixKnown(previous, header))
      )
        return known;
    }
    const record = createRecord(bytes, offset, header, previous, baseConfiguration);
    for (let index = header.firstIndex; index <= header.lastIndex; index++)
      this.#addAtIndex(record, index);
    if (header.kind === RECORD_KIND.configuration || header.kind === RECORD_KIND.successor)
      this.configurations.push(record);
    return record;
  }

  /**
   * Returns the record with the given last index, term and checksum, or null if no disk ever had
   * it.
   */
  find(lastIndex: LogIndex, term: Term, checksum: number): DurableRecord | null {
    for (const record of this.#recordsByIndex[lastIndex] ?? []) {
      const { header } = record;
      if (header.lastIndex === lastIndex && header.term === term && header.checksum === checksum)
        return record;
    }
    return null;
  }

  #addAtIndex(record: DurableRecord, index: LogIndex): void {
    const records = (this.#recordsByIndex[index] ??= []);
    for (const known of records) {
      if (known.header.term !== record.header.term) continue;
      // This is no conflict if the same record was first read from a disk where corruption hid its
      // prefix.
      if (isSameHeader(known.header, record.header) && !isPrefixKnown(known.previous, known.header))
        continue;
      if (this.conflicts.at(-1)?.[1] !== record) this.conflicts.push([known, record]);
    }
    records.push(record);
  }
}

function isSameHeader(a: RecordHeader, b: RecordHeader): boolean {
  return (
    a.checksum === b.checksum &&
    a.term === b.term &&
    a.firstIndex === b.firstIndex &&
    a.lastIndex === b.lastIndex
  );
}

function isPrefixKnown(previous: DurableRecord | null, { firstIndex }: RecordHeader): boolean {
  return previous !== null || firstIndex === 1;
}

function createRecord(
  bytes: Uint8Array,
  offset: number,
  header: RecordHeader,
  previous: DurableRecord | null,
  baseConfiguration: Configuration | null,
): DurableRecord {
  const record = bytes.subarray(offset, offset + header.bytes);
  const payloads = payloadsOf(bytes, offset) ?? [];
  const hashes = payloads.map((payload) => payloadHash(payload));
  const read = readControlCommand(header.kind, bytes, offset);
  const command = typeof read === "string" ? NO_COMMAND : read;
  const { members, cleaning } = command;
  return {
    header,
    previous,
    configuration:
      members === undefined
        ? (previous?.configuration ?? baseConfiguration)
        : { index: header.firstIndex, members },
    firstEntry: command.firstEntry ?? cleaning?.before ?? null,
    // Copy the list, because the simulated disk may later overwrite these bytes.
    cleaning: cleaning ? { ...cleaning, copies: new Uint8Array(cleaning.copies) } : null,
    copiedHashes: userRecordHashes(decodeCopy(record)?.bytes ?? new Uint8Array(0)),
    storeControl: command.snapshot || command.clear ? command : {},
    storePayloads: storePayloadsOf(header, payloads),
    namedEntries: header.kind === RECORD_KIND.client ? namedEntriesOf(header, payloads) : [],
    payloads: header.kind === RECORD_KIND.client ? hashes : hashes.map(() => null),
    bodyHash: payloadHash(record.subarray(8)),
  };
}

function userRecordHashes(records: Uint8Array): readonly string[] {
  let end = 0;
  return recordHeadersOf(records).flatMap(({ kind, bytes }) => {
    end += bytes;
    return kind === RECORD_KIND.client ? payloadHash(records.subarray(end - bytes + 8, end)) : [];
  });
}

function namedEntriesOf(
  { firstIndex }: RecordHeader,
  payloads: readonly Uint8Array[],
): DurableRecord["namedEntries"] {
  return payloads.flatMap(({ buffer, byteOffset, length }, at) => {
    const bytes = Buffer.from(buffer, byteOffset, length);
    const isNamed = bytes.toString("latin1", 0, NAME_PREFIX.length) === NAME_PREFIX;
    return isNamed ? [{ index: firstIndex + at, text: bytes.toString() }] : [];
  });
}

function storePayloadsOf(
  { kind, firstIndex }: RecordHeader,
  payloads: readonly Uint8Array[],
): readonly StorePayload[] {
  if (kind !== RECORD_KIND.command && kind !== RECORD_KIND.chunk) return [];
  // Copy the bytes, because the simulated disk may later overwrite them.
  return payloads.map((payload, at) => ({
    index: firstIndex + at,
    bytes: new Uint8Array(payload),
  }));
}

/** Returns the first 16 hexadecimal digits of the SHA-256 hash of an entry. */
export function payloadHash(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex").slice(0, 16);
}
