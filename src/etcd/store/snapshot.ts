/**
 * Converts between the contents of a store and the values of its snapshot. Snapshots stay in users'
 * logs and backups, so a change to the format needs a new version. README.md describes the format.
 */

import type { LogIndex } from "../../base/types.ts";
import type { Revision } from "../../protocol/kv/messages.ts";
import { BinaryReader, BinaryWriter } from "../../protocol/kv/binary.ts";
import type { LeaseAge, StoreLease } from "./lease-registry.ts";
import type { SnapshotLoader } from "../../index.ts";
import type { SizeLimits } from "../../protocol/kv/limits.ts";
import { ImportTracker } from "./import-tracker.ts";
import { KeySpace } from "./key-space.ts";
import { Store, type StoreContents, type UpgradedContents } from "./store.ts";

/** The format that release 1.1.0 can read. A store writes it until its upgrade. */
const FIRST_FORMAT = 1;
/** The format of an upgraded store, whose header ends with named fields. */
const UPGRADED_FORMAT = 2;
/** The size at which a block ends, in bytes. The replica encodes one block at a time. */
const BLOCK_BYTES = 256 * 1_024;

type SnapshotHeader = readonly [
  formatVersion: number,
  clusterId: string | null,
  revision: Revision,
  compactRevision: Revision,
  leaseCount: number,
  // In the first format, the next two are present after a checkpoint. Release 1.1.0 ignores them.
  checkpointIndex?: LogIndex,
  leaseAges?: Uint8Array,
  upgraded?: UpgradedContents,
];

/** Yields the values of a snapshot: a header, and blocks of leases and versions. */
export function* encodeSnapshot(contents: StoreContents): Generator {
  const { leases, versions } = contents;
  yield encodeHeader(contents);
  const writer = new BinaryWriter();
  for (const lease of leases) {
    writer.leaseId(lease.id);
    writer.integer(lease.ttl);
    writer.integer(lease.renewalIndex);
    if (writer.length >= BLOCK_BYTES) yield writer.take();
  }
  for (const kv of versions) {
    writer.keyValue(kv);
    if (writer.length >= BLOCK_BYTES) yield writer.take();
  }
  if (writer.length > 0) yield writer.take();
  // Wrap each block of an unfinished import in an array, so that the loader can tell it from the
  // blocks that hold the store's current data.
  for (const block of contents.importBlocks) yield [block];
}

/** Builds a store from the values of `encodeSnapshot`. It shares no memory with the blocks. */
export class StoreLoader implements SnapshotLoader<Store> {
  readonly #limits: SizeLimits;
  readonly #leases: StoreLease[] = [];
  #keys = new KeySpace();
  #imports = new ImportTracker();
  #header: DecodedHeader | null = null;

  constructor(limits: SizeLimits) {
    this.#limits = limits;
  }

  /** @throws {Error} If the value is not a part of a snapshot that this release knows. */
  add(value: unknown): void {
    if (this.#header === null) {
      this.#header = decodeHeader(value);
      this.#keys = new KeySpace({ ...this.#header, versions: [] });
      this.#imports = new ImportTracker(this.#header.upgraded?.imports);
      return;
    }
    if (Array.isArray(value)) return this.#imports.restoreBlock(value[0] as Uint8Array);
    const leases = this.#leases;
    const reader = new BinaryReader(value as Uint8Array);
    while (!reader.isAtEnd && leases.length < this.#header.leaseCount)
      leases.push({ id: reader.leaseId(), ttl: reader.integer(), renewalIndex: reader.integer() });
    while (!reader.isAtEnd) this.#keys.load(reader.keyValue());
  }

  finish(): Store {
    if (this.#header === null) throw new Error("The snapshot of the key-value store is empty.");
    const contents = { ...this.#header, leases: this.#leases, versions: [], importBlocks: [] };
    return new Store(this.#limits, contents, this.#keys, this.#imports);
  }
}

type DecodedHeader = Omit<StoreContents, "leases" | "versions" | "importBlocks"> & {
  readonly leaseCount: number;
};

function decodeHeader(header: unknown): DecodedHeader {
  if (!Array.isArray(header) || (header[0] !== FIRST_FORMAT && header[0] !== UPGRADED_FORMAT))
    throw new Error(
      "Cannot load the snapshot of the key-value store: its format is unknown. " +
        "If a newer release of raft wrote the snapshot, upgrade this server.",
    );
  const [, clusterId, revision, compactRevision, leaseCount, checkpointIndex = 0, ages, upgraded] =
    header as unknown as SnapshotHeader;
  const leaseAges = ages === undefined ? [] : decodeAges(ages);
  return {
    clusterId,
    revision,
    compactRevision,
    leaseCount,
    leaseAges,
    checkpointIndex,
    upgraded: upgraded ?? null,
  };
}

function encodeHeader(contents: StoreContents): SnapshotHeader {
  const { clusterId, revision, compactRevision, leases, checkpointIndex, upgraded } = contents;
  const common = [clusterId, revision, compactRevision, leases.length] as const;
  if (upgraded === null && checkpointIndex === 0) return [FIRST_FORMAT, ...common];
  const ages = encodeAges(contents.leaseAges);
  if (upgraded === null) return [FIRST_FORMAT, ...common, checkpointIndex, ages];
  return [UPGRADED_FORMAT, ...common, checkpointIndex, ages, upgraded];
}

function encodeAges(ages: readonly LeaseAge[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const { ageMs, outageMs, recordedAtMs } of ages) {
    writer.integer(ageMs);
    writer.integer(outageMs);
    writer.integer(recordedAtMs);
  }
  return writer.take();
}

function decodeAges(bytes: Uint8Array): LeaseAge[] {
  const ages: LeaseAge[] = [];
  const reader = new BinaryReader(bytes);
  while (!reader.isAtEnd)
    ages.push({
      ageMs: reader.integer(),
      outageMs: reader.integer(),
      recordedAtMs: reader.integer(),
    });
  return ages;
}
