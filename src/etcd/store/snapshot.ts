/**
 * Converts between the contents of a store and the values of its snapshot. Snapshots stay in users'
 * logs and backups, so a change to the format needs a new number. README.md describes the format.
 */

import { BinaryReader, BinaryWriter } from "../../protocol/kv/binary.ts";
import type { AgedLease } from "./lease-registry.ts";
import type { SnapshotLoader } from "../../index.ts";
import type { SizeLimits } from "../../protocol/kv/limits.ts";
import { ImportTracker } from "./import-tracker.ts";
import { KeySpace } from "./key-space.ts";
import { type LoadedContents, Store, type StoreContents, type StoreMetadata } from "./store.ts";

/** The number of the only format that this release writes and reads. */
const FORMAT = 1;
/** The size at which a block ends, in bytes. The replica encodes one block at a time. */
const BLOCK_BYTES = 256 * 1_024;

/** The first value of a snapshot. */
interface SnapshotHeader extends StoreMetadata {
  readonly format: number;
}

/** A value after the header. It has whole records of one kind. */
type SnapshotBlock = readonly [kind: "leases" | "versions" | "import", records: Uint8Array];

/** Yields the values of a snapshot: a header, and blocks of leases, versions and imported records. */
export function* encodeSnapshot(
  contents: StoreContents,
): Generator<SnapshotHeader | SnapshotBlock> {
  const { leases, versions, importBlocks, ...metadata } = contents;
  yield { format: FORMAT, ...metadata };
  yield* encodeBlocks("leases", leases, writeLease);
  yield* encodeBlocks("versions", versions, (writer, kv) => writer.keyValue(kv));
  for (const block of importBlocks) yield ["import", block];
}

/** Builds a store from the values of `encodeSnapshot`. It shares no memory with the blocks. */
export class StoreLoader implements SnapshotLoader<Store> {
  readonly #limits: SizeLimits;
  /** The contents so far, or null before the header. */
  #loaded: LoadedContents | null = null;

  constructor(limits: SizeLimits) {
    this.#limits = limits;
  }

  /** @throws {Error} If the value is not a part of a snapshot that this release knows. */
  add(value: unknown): void {
    if (this.#loaded === null) this.#loaded = loadHeader(value);
    else loadBlock(this.#loaded, value as SnapshotBlock);
  }

  finish(): Store {
    if (this.#loaded === null) throw new Error("The snapshot of the key-value store is empty.");
    return new Store(this.#limits, this.#loaded);
  }
}

function loadHeader(value: unknown): LoadedContents {
  const header = value as SnapshotHeader | null | undefined;
  if (header?.format !== FORMAT)
    throw new Error(
      "Cannot load the snapshot of the key-value store: its format is unknown. " +
        "If a newer release of raft wrote the snapshot, upgrade this server.",
    );
  const { revision, compactRevision } = header;
  const keys = new KeySpace({ revision, compactRevision, versions: [] });
  return { metadata: header, leases: [], keys, imports: new ImportTracker(header.imports) };
}

function loadBlock({ leases, keys, imports }: LoadedContents, block: SnapshotBlock): void {
  const [kind, records] = block;
  const reader = new BinaryReader(records);
  switch (kind) {
    case "leases":
      while (!reader.isAtEnd) leases.push(readLease(reader));
      break;
    case "versions":
      while (!reader.isAtEnd) keys.load(reader.keyValue());
      break;
    case "import":
      imports.restoreBlock(records);
      break;
    default:
      throw new Error("The snapshot of the key-value store has a block of an unknown kind.");
  }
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
  return {
    id: reader.leaseId(),
    ttl: reader.integer(),
    renewalIndex: reader.integer(),
    age: { ageMs: reader.integer(), outageMs: reader.integer(), recordedAtMs: reader.integer() },
  };
}
