/**
 * Converts between the contents of a store and the bytes of its snapshot. Snapshots stay in users'
 * logs and backups, so a change to the format needs a new number. README.md describes the format.
 */

import {
  DecodeError,
  finiteNumber,
  fromJson,
  integer,
  list,
  nullable,
  rawText,
  type Schema,
  struct,
  uint,
} from "../../base/schema.ts";
import { isValidLease } from "../../formats/kv/import.ts";
import { NO_BYTES } from "../../formats/kv/keys.ts";
import { MAX_MEMBERS } from "../../formats/kv/members.ts";
import { EMPTY_REVISION } from "../../formats/kv/queries.ts";
import { MAX_DELETED_RANGES } from "./deleted-ranges.ts";
import { BinaryReader, BinaryWriter } from "../../formats/kv/binary.ts";
import {
  type LeaseAge,
  type LeaseContents,
  LeaseRegistry,
  type StoreLease,
} from "./lease-registry.ts";
import type { SizeLimits } from "../../formats/kv/limits.ts";
import { ImportTracker } from "./import-tracker.ts";
import { KeySpace } from "./key-space.ts";
import type { Layout } from "./layout.ts";
import type { RecordLoader } from "./record-blocks.ts";
import {
  BlockReader,
  InvalidSnapshotError,
  type SnapshotBlock,
  writeBlocks,
} from "./snapshot-blocks.ts";
import { type LoadedContents, Store, type StoreContents, type StoreMetadata } from "./store.ts";

export { InvalidSnapshotError };

/** The size at which a block of leases ends, in bytes. */
const LEASE_BLOCK_BYTES = 256 * 1_024;

const anyText = rawText(Infinity);
const anyInteger = integer(-Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
/** The schema for a compaction revision, which is -1 before the first compaction. */
const compactRevision = integer(-1, Number.MAX_SAFE_INTEGER);
const memberId: Schema<bigint> = {
  write: () => null,
  read: (input) =>
    typeof input === "string" && /^-?\d+$/.test(input)
      ? BigInt(input)
      : new DecodeError("not an ID"),
};

/** Checks the types in a header. The header is written as JSON, so nothing writes this schema. */
const storeMetadata: Schema<StoreMetadata> = struct({
  revision: integer(EMPTY_REVISION, Number.MAX_SAFE_INTEGER),
  compactRevision,
  deletedRanges: struct({
    since: compactRevision,
    ranges: list(struct({ start: anyText, end: anyText, revision: uint }), MAX_DELETED_RANGES),
  }),
  members: list(
    struct({
      // The order is that of `readRegistration`, so that a loaded member is written as before.
      id: memberId,
      clientUrls: list(anyText, Infinity),
      name: anyText,
      version: anyText,
      loopbackId: anyText,
      incarnation: anyText,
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

/**
 * Yields the bytes of a snapshot, in parts of up to a few megabytes. Each part takes a short step,
 * and belongs to the caller. Commands may run between the steps.
 */
export function encodeSnapshot(contents: StoreContents): Generator<Uint8Array> {
  const { leases, leaseAgeAt, recordBlocks, importBlocks, ...rest } = contents;
  const { versions: _versions, sortByRevision: _sortByRevision, ...metadata } = rest;
  function* blocks(): Generator<SnapshotBlock> {
    yield ["header", encodeHeader(metadata)];
    yield* encodeLeases({ leases, leaseAgeAt });
    for (const block of recordBlocks()) yield ["records", block];
    for (const block of importBlocks) yield ["import", block];
    yield ["end", NO_BYTES];
  }
  return writeBlocks(blocks());
}

/** Builds a store from the bytes of `encodeSnapshot`. After an error, it must be discarded. */
export class StoreLoader {
  readonly #limits: SizeLimits;
  readonly #layout: Layout;
  readonly #reader = new BlockReader();
  /** The contents so far, or null before the header. */
  #loaded: LoadedContents | null = null;
  #recordLoader: RecordLoader | null = null;
  #hasEnded = false;

  constructor(limits: SizeLimits, layout: Layout) {
    this.#limits = limits;
    this.#layout = layout;
  }

  /**
   * Adds the next bytes, which may be cut anywhere. They are borrowed only during the call.
   *
   * @throws {InvalidSnapshotError} If the snapshot is corrupt or in another format.
   */
  add(bytes: Uint8Array): void {
    try {
      for (const block of this.#reader.read(bytes)) this.#loadBlock(block);
    } catch (error) {
      // A `BinaryReader` reports invalid bytes with a RangeError.
      throw error instanceof RangeError ? new InvalidSnapshotError(error.message) : error;
    }
  }

  /** @throws {InvalidSnapshotError} If the snapshot is incomplete. */
  finish(): Store {
    if (!this.#hasEnded) throw new InvalidSnapshotError("it is truncated");
    if (this.#reader.isInsideBlock) throw new InvalidSnapshotError("it continues after its end");
    return new Store(this.#limits, this.#layout, this.#loaded!);
  }

  #loadBlock([kind, content]: SnapshotBlock): void {
    if (this.#hasEnded) throw new InvalidSnapshotError("it continues after its end");
    if ((kind === "header") !== (this.#loaded === null))
      throw new InvalidSnapshotError("its header is missing or repeated");
    const { leases, keys, imports } = (this.#loaded ??= loadHeader(content, this.#layout));
    const recordLoader = (this.#recordLoader ??= keys.createLoader());
    switch (kind) {
      case "header":
        break;
      case "leases":
        for (const reader = new BinaryReader(content); !reader.isAtEnd;)
          leases.set(readLease(reader), readLeaseAge(reader));
        break;
      case "records":
        if (!recordLoader.add(content))
          throw new InvalidSnapshotError("a version of a key is invalid");
        break;
      case "import":
        if (!imports.restoreBlock(content))
          throw new InvalidSnapshotError("a block of an import is invalid");
        break;
      case "end":
        if (!recordLoader.finish())
          throw new InvalidSnapshotError("the order of its writes is invalid");
        this.#hasEnded = true;
    }
  }
}

function encodeHeader(metadata: StoreMetadata): Uint8Array {
  const toJson = (_: string, value: unknown) => (typeof value === "bigint" ? String(value) : value);
  return new TextEncoder().encode(JSON.stringify(metadata, toJson));
}

function loadHeader(content: Uint8Array, layout: Layout): LoadedContents {
  const metadata = fromJson(storeMetadata, content);
  if (metadata === undefined) throw new InvalidSnapshotError("its header is invalid");
  if (metadata.compactRevision > metadata.revision)
    throw new InvalidSnapshotError("it is compacted beyond its revision");
  const keys = new KeySpace(layout, metadata);
  const imports = new ImportTracker(layout, metadata.imports);
  return { metadata, leases: new LeaseRegistry(), keys, imports };
}

function* encodeLeases({ leases, leaseAgeAt }: LeaseContents): Generator<SnapshotBlock> {
  const writer = new BinaryWriter();
  for (const [position, lease] of leases.entries()) {
    writeLease(writer, lease, leaseAgeAt(position));
    if (writer.length >= LEASE_BLOCK_BYTES) yield ["leases", writer.take()];
  }
  if (writer.length > 0) yield ["leases", writer.take()];
}

function writeLease(writer: BinaryWriter, lease: StoreLease, age: LeaseAge): void {
  const { id, ttl, noGrace, owner, renewalIndex } = lease;
  writer.leaseId(id);
  writer.integer(ttl);
  writer.boolean(noGrace);
  writer.text(owner);
  writer.integer(renewalIndex);
  writer.integer(age.ageMs);
  writer.integer(age.outageMs);
  writer.integer(age.recordedAtMs);
}

function readLease(reader: BinaryReader): StoreLease {
  const lease = {
    id: reader.leaseId(),
    ttl: reader.integer(),
    noGrace: reader.boolean(),
    owner: reader.text(),
    renewalIndex: reader.integer(),
  };
  if (!isValidLease(lease)) throw new InvalidSnapshotError("a lease is invalid");
  return lease;
}

function readLeaseAge(reader: BinaryReader): LeaseAge {
  return { ageMs: reader.integer(), outageMs: reader.integer(), recordedAtMs: reader.integer() };
}
