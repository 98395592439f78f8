/**
 * Reads and writes the manifest of a backup, which records the facts that the log itself lacks.
 * `raft backup` replaces it at the end of each run.
 */

import {
  bool,
  clusterName,
  fromJson,
  list,
  struct,
  toJsonValue,
  uint,
  type ValueOf,
} from "../../base/schema.ts";
import type { IndexGap } from "../../base/types.ts";
import type { Disk } from "../../base/os/disk.ts";
import { indexGap, MAX_EARLIER_GAPS } from "../../formats/schemas.ts";
import { indexGaps } from "../../formats/successor.ts";
import { tryReadIdentity } from "../directory/identity.ts";
import { replaceFile } from "../directory/replace-file.ts";

/** The name of the manifest in a backup's directory. */
export const MANIFEST_FILE = "manifest.json";
const MAX_FILE_BYTES = 4_096;

/** The schema of the manifest. The property names are the file's JSON keys. */
const manifestFields = struct({
  /** The name of the cluster, which is the default for `raft restore`. */
  cluster: clusterName,
  /** True if the cluster had a cluster key during any run. */
  requiresKey: bool,
  /** The last index of the latest run that has finished. A log that ends earlier lacks files. */
  lastIndex: uint,
  /** The indexes that restores and recoveries have skipped. A cleaning deletes their records. */
  gaps: list(indexGap, MAX_EARLIER_GAPS + 1),
});

/** The content of a backup's manifest. */
export type Manifest = ValueOf<typeof manifestFields>;

/**
 * Returns the manifest, or null if the file is missing or invalid.
 *
 * @throws {DiskFailure} If the file cannot be read.
 */
export function readManifest(disk: Disk): Manifest | null {
  if (!disk.exists(MANIFEST_FILE)) return null;
  const file = disk.open(MANIFEST_FILE, false);
  try {
    const bytes = file.readSync(0, Math.min(file.size(), MAX_FILE_BYTES));
    return fromJson(manifestFields, bytes) ?? null;
  } finally {
    file.close();
  }
}

/**
 * Replaces the manifest atomically and durably, unless it already has this content.
 *
 * @throws {DiskFailure} If the file cannot be read or written.
 */
export function writeManifest(disk: Disk, manifest: Manifest): void {
  const text = formatManifest(manifest);
  const existing = readManifest(disk);
  if (existing !== null && formatManifest(existing) === text) return;
  replaceFile(disk, MANIFEST_FILE, () => new TextEncoder().encode(text));
}

/**
 * Reports whether the data in a backup or a data directory may be served only with a cluster key.
 * That is assumed if the directory does not say, so that a lost manifest exposes nothing.
 *
 * @throws {DiskFailure} If a file cannot be read.
 */
export function requiresKey(disk: Disk): boolean {
  return (tryReadIdentity(disk) ?? readManifest(disk))?.requiresKey ?? true;
}

/**
 * Returns the ranges of indexes that the cluster of a backup or a data directory has skipped,
 * oldest first. Returns none if the directory does not say.
 *
 * @throws {DiskFailure} If a file cannot be read.
 */
export function readIndexGaps(disk: Disk): readonly IndexGap[] {
  const predecessor = tryReadIdentity(disk)?.bootstrapRecord?.predecessor ?? null;
  return readManifest(disk)?.gaps ?? indexGaps(predecessor);
}

function formatManifest(manifest: Manifest): string {
  return `${JSON.stringify(toJsonValue(manifestFields, manifest))}\n`;
}
