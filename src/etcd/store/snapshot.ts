/**
 * Converts between the contents of a store and the values of its snapshot. Snapshots stay in users'
 * logs and backups, so a change to the format needs a new number. README.md describes the format.
 */

import {
  DecodeError,
  finiteNumber,
  integer,
  list,
  nullable,
  rawText,
  type Schema,
  struct,
  uint,
} from "../../base/schema.ts";
import { isValidLease } from "../../protocol/kv/import.ts";
import { MAX_MEMBERS } from "../../protocol/kv/members.ts";
import type { KeyValue } from "../../protocol/kv/messages.ts";
import { EMPTY_REVISION } from "../../protocol/kv/queries.ts";
import { MAX_DELETED_RANGES } from "./deleted-ranges.ts";
import { BinaryReader, BinaryWriter } from "../../protocol/kv/binary.ts";
import type { AgedLease } from "./lease-registry.ts";
import type { SnapshotLoader } from "../../index.ts";
import type { SizeLimits } from "../../protocol/kv/limits.ts";
import { ImportTracker } from "./import-tracker.ts";
import { KeySpace } from "./key-space.ts";
import type { Layout } from "./layout.ts";
import { type LoadedContents, Store, type StoreContents, type StoreMetadata } from "./store.ts";

/** The number of the only format that this release writes and reads. */
const FORMAT = 1;
/** The size at which a block ends, in bytes. The replica encodes one block at a time. */
const BLOCK_BYTES = 256 * 1_024;

/** The first value of a snapshot. */
interface SnapshotHeader extends StoreMetadata {
  readonly format: number;
}

const anyText = rawText(Infinity);
const anyInteger = integer(-Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
/** The schema for a compaction revision, which is -1 before the first compaction. */
const compactRevision = integer(-1, Number.MAX_SAFE_INTEGER);
const memberId: Schema<bigint> = {
  write: () => null,
  read: (input) => (typeof input === "bigint" ? input : new DecodeError("not a bigint")),
};

/** Checks the types in a header. The library encodes the header, so nothing writes this schema. */
const storeMetadata: Schema<StoreMetadata> = struct({
  revision: integer(EMPTY_REVISION, Number.MAX_SAFE_INTEGER),
  compactRevision,
  clusterId: nullable(anyText),
  checkpointIndex: uint,
  deletedRanges: struct({
    since: compactRevision,
    ranges: list(struct({ start: anyText, end: anyText, revision: uint }), MAX_DELETED_RANGES),
  }),
  members: list(
    struct({
      id: memberId,
      name: anyText,
      version: anyText,
      loopbackId: anyText,
      incarnation: nullable(anyText),
      clientUrls: list(anyText, Infinity),
      index: uint,
    }),
    MAX_MEMBERS,
  ),
  quotaBytes: uint,
  history: struct({ marks: list(uint, Infinity), markedMs: finiteNumber, importedBytes: uint }),
  imports: struct({
    staged: nullable(struct({ id: anyInteger, chunkCount: uint, revision: uint, compactRevision })),
    committedId: nullable(anyInteger),
    revisionOffset: uint,
  }),
});

/** A value after the header. It has whole records of one kind. */
type SnapshotBlock = readonly [kind: "leases" | "versions" | "import", records: Uint8Array];

/** Yields the values of a snapshot: a header, and then the blocks. */
export function* encodeSnapshot(
  contents: StoreContents,
): Generator<SnapshotHeader | SnapshotBlock> {
  const { leases, versions, sortByRevision: _sortByRevision, importBlocks, ...metadata } = contents;
  yield { format: FORMAT, ...metadata };
  yield* encodeBlocks("leases", leases, writeLease);
  yield* encodeBlocks("versions", versions, (writer, kv) => writer.keyValue(kv));
  for (const block of importBlocks) yield ["import", block];
}

/** Builds a store from the values of `encodeSnapshot`. It shares no memory with the blocks. */
export class StoreLoader implements SnapshotLoader<Store> {
  readonly #limits: SizeLimits;
  readonly #layout: Layout;
  /** The contents so far, or null before the header. */
  #loaded: LoadedContents | null = null;

  constructor(limits: SizeLimits, layout: Layout) {
    this.#limits = limits;
    this.#layout = layout;
  }

  /** @throws {Error} If the value is not a valid part of a snapshot. The message is the reason. */
  add(value: unknown): void {
    if (this.#loaded === null) this.#loaded = loadHeader(value, this.#layout);
    else loadBlock(this.#loaded, value);
  }

  finish(): Store {
    if (this.#loaded === null) throw new Error("it is empty");
    return new Store(this.#limits, this.#layout, this.#loaded);
  }
}

function loadHeader(value: unknown, layout: Layout): LoadedContents {
  if ((value as Partial<SnapshotHeader> | null | undefined)?.format !== FORMAT)
    throw new Error("its format is unknown");
  const metadata = storeMetadata.read(value);
  if (metadata instanceof DecodeError)
    throw new Error(`its header is invalid (${metadata.reason})`);
  if (metadata.compactRevision > metadata.revision)
    throw new Error("it is compacted beyond its revision");
  const keys = new KeySpace(layout, metadata);
  return { metadata, leases: [], keys, imports: new ImportTracker(layout, metadata.imports) };
}

function loadBlock({ leases, keys, imports }: LoadedContents, block: unknown): void {
  const [kind, records]: unknown[] = Array.isArray(block) ? block : [];
  if (!(records instanceof Uint8Array)) throw new Error("a block is not a byte array");
  const reader = new BinaryReader(records);
  switch (kind) {
    case "leases":
      while (!reader.isAtEnd) leases.push(readLease(reader));
      break;
    case "versions":
      if (!keys.load(readVersions(reader))) throw new Error("a version of a key is invalid");
      break;
    case "import":
      imports.restoreBlock(records);
      break;
    default:
      throw new Error("a block has an unknown kind");
  }
}

function* readVersions(reader: BinaryReader): Generator<KeyValue> {
  while (!reader.isAtEnd) yield reader.borrowKeyValue();
}

function* encodeBlocks<Item>(
  kind: SnapshotBlock[0],
  items: Iterable<Item>,
  write: (writer: BinaryWriter, item: Item) => void,
): Generator<SnapshotBlock> {
  const writer = new BinaryWriter();
  for (const item of items) {
    write(writer, item);
    if (writer.length >= BLOCK_BYTES) yield [kind, writer.take()];
  }
  if (writer.length > 0) yield [kind, writer.take()];
}

function writeLease(writer: BinaryWriter, { id, ttl, renewalIndex, age }: AgedLease): void {
  writer.leaseId(id);
  writer.integer(ttl);
  writer.integer(renewalIndex);
  writer.integer(age.ageMs);
  writer.integer(age.outageMs);
  writer.integer(age.recordedAtMs);
}

function readLease(reader: BinaryReader): AgedLease {
  const lease = {
    id: reader.leaseId(),
    ttl: reader.integer(),
    renewalIndex: reader.integer(),
    age: { ageMs: reader.integer(), outageMs: reader.integer(), recordedAtMs: reader.integer() },
  };
  if (!isValidLease(lease)) throw new Error("a lease is invalid");
  return lease;
}
