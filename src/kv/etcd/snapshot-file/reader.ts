/** Checks and reads a file that `etcdctl snapshot save` has written. */

import { createHash } from "node:crypto";
import { quoted } from "../../../base/text.ts";
import {
  type ImportRecord,
  isValidLease,
  isValidVersion,
  MAX_IMPORTED_REVISION,
  type RevisionRange,
} from "../../../formats/kv/import.ts";
import { type KeyString, toKeyString } from "../../../formats/kv/keys.ts";
import { MAX_REQUEST_BYTES, OVERHEAD_BYTES } from "../../../formats/kv/limits.ts";
import type { KeyValue, Revision } from "../../../formats/kv/messages.ts";
import { EMPTY_REVISION } from "../../../formats/kv/queries.ts";
import { sizeOf } from "../../store/key-space.ts";
import { BboltReader, type ReadableFile, readExactly } from "./bbolt-reader.ts";
import {
  CHECKSUM_BYTES,
  COMPACTION_KEYS,
  decodeLease,
  decodeRevision,
  decodeVersion,
} from "./entries.ts";
import { corruptFileError, ImportError } from "./errors.ts";

/** The number of bytes that a check examines before it yields. */
const STEP_BYTES = 1 << 20;
/**
 * A divisor of the size of every bbolt file. As in etcd, a file whose size is a multiple of it has
 * no checksum at its end.
 */
const SECTOR_BYTES = 512;
/** The number of bytes of a key that an error message repeats. */
const MAX_SHOWN_KEY_BYTES = 200;

/** The contents of a valid snapshot. The sizes are counted as the store counts them. */
export interface SnapshotSummary extends RevisionRange {
  readonly keys: number;
  readonly leases: number;
  readonly dataBytes: number;
  readonly historyBytes: number;
}

/** A snapshot file. The constructor and all methods throw an `ImportError` if it is unusable. */
export class SnapshotFile {
  readonly #file: ReadableFile;
  readonly #database: BboltReader;
  readonly #databaseBytes: number;
  readonly #checksum: Buffer;

  constructor(file: ReadableFile) {
    this.#file = file;
    this.#database = new BboltReader(file);
    if (file.size() % SECTOR_BYTES === 0)
      throw new ImportError(
        "CHECKSUM_MISSING",
        "the file has no checksum, so it is either truncated or a copy of etcd's member/snap/db, which can lack the latest writes",
      );
    this.#databaseBytes = file.size() - CHECKSUM_BYTES;
    if (this.#databaseBytes % SECTOR_BYTES !== 0)
      throw new ImportError("SNAPSHOT_CORRUPT", "the file is truncated, or has extra bytes");
    this.#checksum = readExactly(file, this.#databaseBytes, CHECKSUM_BYTES);
  }

  /** Verifies the checksum that the constructor has read. Yields the progress, from 0 to 1. */
  *verifyChecksum(): Generator<number, void> {
    const hash = createHash("sha256");
    const buffer = new Uint8Array(Math.min(STEP_BYTES, this.#databaseBytes));
    for (let position = 0; position < this.#databaseBytes; position += STEP_BYTES) {
      hash.update(
        this.#file.readSync(position, Math.min(STEP_BYTES, this.#databaseBytes - position), buffer),
      );
      yield position / this.#databaseBytes;
    }
    if (!hash.digest().equals(this.#checksum))
      throw corruptFileError("its SHA-256 checksum does not match");
  }

  /** Checks every record. Retains the keys but no values. Yields the progress, from 0 to 1. */
  *checkRecords(): Generator<number, SnapshotSummary> {
    this.#checkBuckets();
    const compactRevision = this.#compactRevision();
    const current = new Map<KeyString, { readonly version: number; readonly bytes: number }>();
    let revision = Math.max(EMPTY_REVISION, compactRevision);
    let [leases, currentBytes, totalBytes, yieldedBytes] = [0, 0, 0, 0];
    for (const record of this.records()) {
      if (!("key" in record)) {
        if (!isValidLease(record)) throw corruptFileError("a lease is invalid");
        leases++;
        continue;
      }
      checkSize(record);
      const { version, modRevision } = record;
      const name = toKeyString(record.key);
      const previous = current.get(name);
      if (!isValidVersion(record, previous?.version ?? 0, compactRevision))
        throw corruptFileError(
          `the history of ${formatKey(record)} is inconsistent at revision ${modRevision}`,
        );
      const bytes = sizeOf(record);
      if (version === 0) current.delete(name);
      else current.set(name, { version, bytes });
      revision = Math.max(revision, modRevision);
      currentBytes += (version === 0 ? 0 : bytes) - (previous?.bytes ?? 0);
      totalBytes += bytes;
      if (totalBytes < yieldedBytes + STEP_BYTES) continue;
      yieldedBytes = totalBytes;
      yield Math.min(1, totalBytes / this.#databaseBytes);
    }
    if (revision > MAX_IMPORTED_REVISION)
      throw new ImportError(
        "REVISION_TOO_HIGH",
        `its revision exceeds the limit of ${MAX_IMPORTED_REVISION}`,
      );
    const dataBytes = currentBytes + leases * OVERHEAD_BYTES;
    return {
      revision,
      compactRevision,
      keys: current.size,
      leases,
      dataBytes,
      historyBytes: totalBytes - currentBytes,
    };
  }

  /** Iterates over the leases, and then over the versions and tombstones, oldest first. */
  *records(): Generator<ImportRecord> {
    const compactRevision = this.#compactRevision();
    for (const entry of this.#database.entries("lease")) yield decodeLease(entry);
    for (const entry of this.#database.entries("key")) {
      const kv = decodeVersion(entry);
      // `etcdutl snapshot restore --bump-revision` adds an entry without a key, and compacts there.
      if (kv.key.length > 0 || kv.modRevision > compactRevision) yield kv;
    }
  }

  #checkBuckets(): void {
    if (!this.#database.hasBucket("key") || !this.#database.hasBucket("meta"))
      throw new ImportError(
        "NOT_A_SNAPSHOT",
        "the file is a bbolt database of another program than etcd",
      );
    if (this.#database.get("auth", "authEnabled")?.[0] === 1)
      throw new ImportError(
        "AUTH_ENABLED",
        "it has authentication enabled, but this store has no users or roles, so their restrictions would be lost",
      );
  }

  /**
   * Returns the revision of etcd's last compaction, or -1 if there was none. An unfinished
   * compaction counts, because it may already have discarded versions.
   */
  #compactRevision(): Revision {
    const values = COMPACTION_KEYS.map((key) => this.#database.get("meta", key));
    return Math.max(...values.map((value) => (value === null ? -1 : decodeRevision(value))));
  }
}

function checkSize(kv: KeyValue): void {
  const bytes = kv.key.length + kv.value.length;
  if (bytes > MAX_REQUEST_BYTES)
    throw new ImportError(
      "TOO_LARGE",
      `${formatKey(kv)} takes ${bytes} bytes at revision ${kv.modRevision}, but a key and its value are limited to ${MAX_REQUEST_BYTES} bytes`,
    );
}

function formatKey({ key }: KeyValue): string {
  return `the key ${quoted(Buffer.from(key.subarray(0, MAX_SHOWN_KEY_BYTES)).toString())}`;
}
