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
import { isValidLease } from "../../protocol/kv/import.ts";
import { compareBytes, NO_BYTES } from "../../protocol/kv/keys.ts";
import { MAX_MEMBERS } from "../../protocol/kv/members.ts";
import type { KeyValue, Revision } from "../../protocol/kv/messages.ts";
import { EMPTY_REVISION } from "../../protocol/kv/queries.ts";
import { MAX_DELETED_RANGES } from "./deleted-ranges.ts";
import { BinaryReader, BinaryWriter } from "../../protocol/kv/binary.ts";
import type { AgedLease } from "./lease-registry.ts";
import type { SizeLimits } from "../../protocol/kv/limits.ts";
import { ImportTracker } from "./import-tracker.ts";
import { KeySpace } from "./key-space.ts";
import type { Layout } from "./layout.ts";
import {
  BlockReader,
  InvalidSnapshotError,
  type SnapshotBlock,
  writeBlocks,
} from "./snapshot-blocks.ts";
import { type LoadedContents, Store, type StoreContents, type StoreMetadata } from "./store.ts";

export { InvalidSnapshotError };

/** The size at which a block ends, in bytes. */
const BLOCK_BYTES = 256 * 1_024;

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

/**
 * Yields the bytes of a snapshot, in parts of up to a few megabytes. Each part takes a short step,
 * and belongs to the caller. Commands may run between the steps.
 */
export function encodeSnapshot(contents: StoreContents): Generator<Uint8Array> {
  const { leases, versions, sortByRevision: _sortByRevision, importBlocks, ...metadata } = contents;
  function* blocks(): Generator<SnapshotBlock> {
    yield ["header", encodeHeader(metadata)];
    yield* encodeBlocks("leases", leases, writeLease);
    yield* encodeBlocks("records", versions, (writer, kv) => writer.keyValue(kv));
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
  /** The last key so far whose version is from before the compaction revision. */
  #lastOldKey = NO_BYTES;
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
    const reader = new BinaryReader(content);
    switch (kind) {
      case "header":
        break;
      case "leases":
        while (!reader.isAtEnd) leases.push(readLease(reader));
        break;
      case "records":
        if (!keys.load(this.#readVersions(reader, keys.compactRevision)))
          throw new InvalidSnapshotError("a version of a key is invalid");
        break;
      case "import":
        if (!imports.restoreBlock(content))
          throw new InvalidSnapshotError("a block of an import is invalid");
        break;
      case "end":
        this.#hasEnded = true;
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
