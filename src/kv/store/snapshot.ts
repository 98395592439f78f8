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
import { crc32 } from "../../protocol/bytes.ts";
import { isValidLease } from "../../protocol/kv/import.ts";
import { compareBytes, NO_BYTES } from "../../protocol/kv/keys.ts";
import { MAX_MEMBERS } from "../../protocol/kv/members.ts";
import type { KeyValue, Revision } from "../../protocol/kv/messages.ts";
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
const FORMAT = 2;
/** The size at which a block ends, in bytes. The replica encodes one block at a time. */
const BLOCK_BYTES = 256 * 1_024;

/** A snapshot is truncated, corrupt or in another format. The message is the reason. */
export class InvalidSnapshotError extends Error {
  override readonly name = "InvalidSnapshotError";
}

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

/** The last value of a snapshot. The checksum covers all earlier values, in their order. */
type SnapshotTrailer = readonly [kind: "end", checksum: number];

/** Yields the values of a snapshot: a header, the blocks and a trailer. */
export function* encodeSnapshot(
  contents: StoreContents,
): Generator<SnapshotHeader | SnapshotBlock | SnapshotTrailer> {
  const { leases, versions, sortByRevision: _sortByRevision, importBlocks, ...metadata } = contents;
  function* blocks(): Generator<SnapshotBlock> {
    yield* encodeBlocks("leases", leases, writeLease);
    yield* encodeBlocks("versions", versions, (writer, kv) => writer.keyValue(kv));
    for (const block of importBlocks) yield ["import", block];
  }
  const header = { format: FORMAT, ...metadata };
  let checksum = headerChecksum(header);
  yield header;
  for (const block of blocks()) {
    checksum = blockChecksum(block, checksum);
    yield block;
  }
  yield ["end", checksum];
}

/** Builds a store from the values of `encodeSnapshot`. It shares no memory with the blocks. */
export class StoreLoader implements SnapshotLoader<Store> {
  readonly #limits: SizeLimits;
  readonly #layout: Layout;
  /** The contents so far, or null before the header. */
  #loaded: LoadedContents | null = null;
  /** The checksum of the values so far. */
  #checksum = 0;
  /** The last key so far whose version is from before the compaction revision. */
  #lastOldKey = NO_BYTES;
  #hasEnded = false;

  constructor(limits: SizeLimits, layout: Layout) {
    this.#limits = limits;
    this.#layout = layout;
  }

  /** @throws {InvalidSnapshotError} If the value is not a valid part of the snapshot. */
  add(value: unknown): void {
    if (this.#hasEnded) throw new InvalidSnapshotError("it continues after its end");
    if (this.#loaded === null) {
      this.#loaded = loadHeader(value, this.#layout);
      this.#checksum = headerChecksum(value);
      return;
    }
    const [kind, content]: unknown[] = Array.isArray(value) ? value : [];
    if (kind === "end") {
      if (content !== this.#checksum) throw new InvalidSnapshotError("its checksum is wrong");
      this.#hasEnded = true;
      return;
    }
    if (!(content instanceof Uint8Array))
      throw new InvalidSnapshotError("a block is not a byte array");
    if (kind !== "leases" && kind !== "versions" && kind !== "import")
      throw new InvalidSnapshotError("a block has an unknown kind");
    this.#checksum = blockChecksum([kind, content], this.#checksum);
    try {
      this.#loadBlock(this.#loaded, [kind, content]);
    } catch (error) {
      // A `BinaryReader` reports invalid bytes with a RangeError.
      throw error instanceof RangeError ? new InvalidSnapshotError(error.message) : error;
    }
  }

  /** @throws {InvalidSnapshotError} If the snapshot is incomplete. */
  finish(): Store {
    if (this.#loaded === null) throw new InvalidSnapshotError("it is empty");
    if (!this.#hasEnded) throw new InvalidSnapshotError("it is truncated");
    return new Store(this.#limits, this.#layout, this.#loaded);
  }

  #loadBlock({ leases, keys, imports }: LoadedContents, [kind, records]: SnapshotBlock): void {
    const reader = new BinaryReader(records);
    switch (kind) {
      case "leases":
        while (!reader.isAtEnd) leases.push(readLease(reader));
        break;
      case "versions":
        if (!keys.load(this.#readVersions(reader, keys.compactRevision)))
          throw new InvalidSnapshotError("a version of a key is invalid");
        break;
      case "import":
        if (!imports.restoreBlock(records))
          throw new InvalidSnapshotError("a block of an import is invalid");
    }
  }

  /** Yields views of the versions in a block. `KeySpace.load` makes the other checks. */
  *#readVersions(reader: BinaryReader, compactRevision: Revision): Generator<KeyValue> {
    while (!reader.isAtEnd) {
      const kv = reader.borrowKeyValue();
      if (kv.modRevision < compactRevision) {
        if (kv.version === 0 || compareBytes(this.#lastOldKey, kv.key) >= 0)
          throw new InvalidSnapshotError("a version before the compaction revision is invalid");
        this.#lastOldKey = kv.key;
      }
      yield kv;
    }
    // The caller may reuse the memory of the block.
    this.#lastOldKey = this.#lastOldKey.slice();
  }
}

function headerChecksum(header: unknown): number {
  const toJson = (_: string, value: unknown) => (typeof value === "bigint" ? `${value}n` : value);
  return crc32(JSON.stringify(header, toJson));
}

function blockChecksum([kind, records]: SnapshotBlock, previous: number): number {
  return crc32(records, crc32(kind, previous));
}

function loadHeader(value: unknown, layout: Layout): LoadedContents {
  if ((value as Partial<SnapshotHeader> | null | undefined)?.format !== FORMAT)
    throw new InvalidSnapshotError("its format is unknown");
  const metadata = storeMetadata.read(value);
  if (metadata instanceof DecodeError)
    throw new InvalidSnapshotError(`its header is invalid (${metadata.reason})`);
  if (metadata.compactRevision > metadata.revision)
    throw new InvalidSnapshotError("it is compacted beyond its revision");
  const keys = new KeySpace(layout, metadata);
  return { metadata, leases: [], keys, imports: new ImportTracker(layout, metadata.imports) };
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
  if (!isValidLease(lease)) throw new InvalidSnapshotError("a lease is invalid");
  return lease;
}
