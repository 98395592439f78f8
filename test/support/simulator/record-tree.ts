/** TODO */

import { createHash } from "node:crypto";
import type { LogIndex, Term } from "../../../src/base/types.ts";
import { readControlCommand, NO_COMMAND } from "../../../src/protocol/control-command.ts";
import type { LeaseChange } from "../../../src/protocol/leases.ts";
import { payloadsOf, RECORD_KIND, type RecordHeader } from "../../../src/protocol/record.ts";
import type { Configuration } from "../../../src/raft/types.ts";

/** One record as disks hold it. Equal records with equal pasts are the same object. */
export interface DurableRecord {
  readonly header: RecordHeader;
  /** Null: the log begins here, or damage hid what is before. */
  readonly previous: DurableRecord | null;
  /** In force once this record is in the log; null while damage hides it. */
  readonly configuration: Configuration | null;
  /** Entries below go once it is committed; null: it is no trim. */
  readonly firstEntry: LogIndex | null;
  /** What becomes of a name; null: nothing. */
  readonly leaseChange: LeaseChange | null;
  /** `payloadHash` of each entry of a client; null for an entry of the cluster itself. */
  readonly payloads: readonly (string | null)[];
  /** Over all of the body, so that contents can be compared without trusting the chain. */
  readonly bodyHash: string;
}

export class RecordTree {
  /** Pairs that hold an entry of the same index and term and are not the same record with the same
   *  past. */
  readonly conflicts: (readonly [DurableRecord, DurableRecord])[] = [];
  /** Configuration records, in the order in which they first became durable anywhere. */
  readonly configurations: DurableRecord[] = [];
  /** `[i]`: all records that ever held entry i. */
  readonly #recordsByIndex: DurableRecord[][] = [];

  /** The record at `offset`, which was verified against its chain; `baseConfiguration`: in force before the
   *  first. */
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
    if (header.kind === RECORD_KIND.configuration) this.configurations.push(record);
    return record;
  }

  /** The record that ends at `lastIndex` with that term and chain, if any disk ever held it. */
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
      // The same record, first read where damage hid what was before it.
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
  const body = bytes.subarray(offset + 8, offset + header.bytes);
  const hashes = (payloadsOf(bytes, offset) ?? []).map((payload) => payloadHash(payload));
  const read = readControlCommand(header.kind, bytes, offset);
  const command = typeof read === "string" ? NO_COMMAND : read;
  const { members, firstEntry = null, change: leaseChange = null } = command;
  return {
    header,
    previous,
    configuration:
      members === undefined
        ? (previous?.configuration ?? baseConfiguration)
        : { index: header.firstIndex, members },
    firstEntry,
    leaseChange,
    payloads: header.kind === RECORD_KIND.user ? hashes : hashes.map(() => null),
    bodyHash: createHash("sha256").update(body).digest("hex").slice(0, 16),
  };
}

/** 16 hex digits of the SHA-256 of an entry's bytes. */
export function payloadHash(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex").slice(0, 16);
}
