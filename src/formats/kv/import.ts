/** Defines the command that imports a snapshot of etcd, and the rules for the imported data. */

import { BinaryReader, BinaryWriter } from "./binary.ts";
import { NO_BYTES } from "./keys.ts";
import { MAX_LEASE_TTL_SECONDS, SIZE_LIMITS } from "./limits.ts";
import type { KeyValue, LeaseId, Revision } from "./messages.ts";
import { EMPTY_REVISION } from "./queries.ts";

/** The values of `ImportRequest.step`. */
export const IMPORT_STEP = { begin: 1, chunk: 2, commit: 3, cancel: 4 } as const;

/** The highest revision of an import. It leaves safe integers for the jump after a restore. */
export const MAX_IMPORTED_REVISION = 2 ** 52;

/**
 * The size at which a block of records ends. Its last record may exceed it by the size of the
 * largest request, and the block still fits into one log entry.
 */
const BLOCK_BYTES = 256 << 10;
const RECORD_TYPE = { lease: 0, version: 1 } as const;

/** The newest revision of a store, and the oldest, which is -1 before the first compaction. */
export interface RevisionRange {
  readonly revision: Revision;
  readonly compactRevision: Revision;
}

/** One step of an import. Only `begin` sets the revisions. Repeating a step has no effect. */
export interface ImportRequest extends RevisionRange {
  /** One of the values of {@link IMPORT_STEP}. */
  readonly step: number;
  /** A random number that all steps of one import share. */
  readonly id: number;
  /** The number of chunks before this step. */
  readonly sequence: number;
  /** In a chunk, a block from `encodeRecords`. */
  readonly data: Uint8Array;
}

/** The request in which no field is set. The order of its fields is part of the log format. */
export const EMPTY_IMPORT: ImportRequest = {
  step: 0,
  id: 0,
  sequence: 0,
  revision: 0,
  compactRevision: 0,
  data: NO_BYTES,
};

/** A lease, with its granted TTL in seconds. */
export interface ImportedLease {
  readonly id: LeaseId;
  readonly ttl: number;
}

/** A lease, a version of a key or a tombstone. */
export type ImportRecord = ImportedLease | KeyValue;

/** Encodes records as blocks, each of which can be decoded by itself. */
export function* encodeRecords(records: Iterable<ImportRecord>): Generator<Uint8Array> {
  const writer = new BinaryWriter();
  for (const record of records) {
    writer.integer("key" in record ? RECORD_TYPE.version : RECORD_TYPE.lease);
    if ("key" in record) writer.keyValue(record);
    else {
      writer.leaseId(record.id);
      writer.integer(record.ttl);
    }
    if (writer.length >= BLOCK_BYTES) yield writer.take();
  }
  if (writer.length > 0) yield writer.take();
}

/** Decodes one block of `encodeRecords`. Returns null if it is invalid. */
export function decodeRecords(block: Uint8Array): ImportRecord[] | null {
  const reader = new BinaryReader(block);
  const records: ImportRecord[] = [];
  try {
    while (!reader.isAtEnd) {
      const type = reader.integer();
      if (type === RECORD_TYPE.version) records.push(reader.keyValue());
      else if (type === RECORD_TYPE.lease)
        records.push({ id: reader.leaseId(), ttl: reader.integer() });
      else return null;
    }
    return records;
  } catch {
    return null;
  }
}

/** Returns the smallest quota with which a store has room for the keys and history of a file. */
export function requiredQuotaBytes({
  dataBytes,
  historyBytes,
}: Record<"dataBytes" | "historyBytes", number>): number {
  const { maxHistoryBytes, historyShare } = SIZE_LIMITS;
  return Math.max(
    dataBytes,
    Math.ceil((dataBytes + historyBytes - maxHistoryBytes) / (1 + historyShare)),
  );
}

/** Reports whether a store could have granted a lease. */
export function isValidLease({ id, ttl }: ImportedLease): boolean {
  return id !== 0n && ttl > 0 && ttl <= MAX_LEASE_TTL_SECONDS;
}

/** Like {@link followsVersion}, but also requires a version number that leaves room for puts. */
export function isValidVersion(
  kv: KeyValue,
  previousVersion: number,
  compactRevision: Revision,
): boolean {
  return (
    kv.version <= MAX_IMPORTED_REVISION && followsVersion(kv, previousVersion, compactRevision)
  );
}

/**
 * Reports whether a store could have written a version or tombstone.
 *
 * @param previousVersion - The version number of the key before, or 0 if the key did not exist. It
 *   is ignored up to `compactRevision`, because a compaction discards the previous versions.
 */
export function followsVersion(
  { key, createRevision, modRevision, version }: KeyValue,
  previousVersion: number,
  compactRevision: Revision,
): boolean {
  if (key.length === 0 || modRevision <= EMPTY_REVISION || version < 0) return false;
  if (version > 0 && (createRevision <= 0 || createRevision > modRevision)) return false;
  if (modRevision <= compactRevision) return true;
  return version === 0 ? previousVersion > 0 : version === previousVersion + 1;
}

/**
 * Returns the revisions that a store has after an import. They are those of the file, unless the
 * store has had keys before. Clients then know the revisions up to `storeRevision` with other
 * contents, and may resume a watch at the next one, so all of these count as compacted.
 */
export function revisionsAfterImport(file: RevisionRange, storeRevision: Revision): RevisionRange {
  const oldest = storeRevision === EMPTY_REVISION ? -1 : storeRevision + 2;
  const compactRevision = Math.max(file.compactRevision, oldest);
  return { revision: Math.max(file.revision, compactRevision, storeRevision), compactRevision };
}
