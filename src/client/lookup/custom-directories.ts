/**
 * Records the data directories that this user has chosen with `--data-dir` or with a link in the
 * default location, so that clients find those nodes too. Each record is a file named `HASH-HOST`
 * that contains "CLUSTER ID PATH", a null character and the mount point of the directory. A record
 * is only a hint, and the identity file in the directory says which node is there now.
 */

import { createHash } from "node:crypto";
import { hostname } from "node:os";
import { basename, join } from "node:path";
import { mountPointOf } from "../../base/os/disk-space.ts";
import { orNull } from "../../base/os/disk.ts";
import {
  isDirectory,
  isSameFile,
  listNames,
  makeDirectory,
  readSmallFile,
  removeFile,
  writeFileAtomically,
} from "../../base/os/file-system.ts";
import { stableMachineName } from "../../base/os/host.ts";
import { type NodeDirectory, readStoredIdentity } from "./node-directories.ts";
import { findStateDirectory, type HostEnvironment } from "./paths.ts";

/** The folder's name is not a valid cluster name, so it cannot collide with a cluster's data. */
const FOLDER_NAME = ".data-dirs";
const MAX_RECORD_BYTES = 8_192;
const HASH_DIGITS = 16;

/** A data directory, and the node that last ran in it. */
export interface DirectoryRecord extends NodeDirectory {
  /** The path of the record itself. */
  readonly file: string;
  /** The directory at which the disk with the data was mounted. */
  readonly mountPoint: string;
}

/**
 * Records the absolute path of an existing data directory, and forgets those that were deleted.
 * Ignores failures, because a node must also run without a writable home directory.
 */
export function recordCustomDirectory(machine: HostEnvironment, directory: string): void {
  const state = findStateDirectory(machine);
  const identity = readStoredIdentity(directory);
  const mountPoint = mountPointOf(directory);
  if (state === null || identity === null || mountPoint === null) return;
  const { cluster, id } = identity;
  const records = listRecords(machine);
  const existing = records.find((record) => record.directory === directory);
  if (existing?.cluster === cluster && existing.id === id && existing.mountPoint === mountPoint)
    return;
  const file = existing?.file ?? join(state, FOLDER_NAME, recordNameOf(directory));
  orNull(() => {
    makeDirectory(join(state, FOLDER_NAME));
    writeFileAtomically(file, Buffer.from(`${cluster} ${id} ${directory}\0${mountPoint}`));
    for (const record of listOwnRecords(machine))
      if (!isDirectory(record.directory) && !isUnmounted(record)) removeFile(record.file);
  });
}

/** Deletes the records of a data directory that has been wiped. Ignores failures. */
export function forgetCustomDirectory(machine: HostEnvironment, directory: string): void {
  for (const record of listOwnRecords(machine))
    if (isSameFile(record.directory, directory)) orNull(() => removeFile(record.file));
}

/** Reports whether no disk is mounted now where the disk of a recorded directory was. */
export function isUnmounted({ mountPoint }: DirectoryRecord): boolean {
  return mountPointOf(mountPoint) !== mountPoint;
}

/** Returns the records of this machine. Other machines may share the home directory. */
export function listOwnRecords(machine: HostEnvironment): readonly DirectoryRecord[] {
  // A Mac's record has the host name if the stable name was not known when it was written.
  const isOwn = (suffix: string): boolean =>
    suffix === formatSuffix(hostname()) || suffix === formatSuffix(stableMachineName());
  return listRecords(machine).filter(({ file }) => isOwn(basename(file).slice(HASH_DIGITS)));
}

/** Returns the file name of this machine's record about `path`. */
export function recordNameOf(path: string): string {
  const hash = createHash("sha256").update(path).digest("hex").slice(0, HASH_DIGITS);
  return hash + formatSuffix(stableMachineName());
}

function formatSuffix(machineName: string): string {
  return `-${encodeURIComponent(machineName)}`;
}

/** Returns the records of all machines that share the home directory. */
export function listRecords(machine: HostEnvironment): readonly DirectoryRecord[] {
  const state = findStateDirectory(machine);
  if (state === null) return [];
  return listNames(join(state, FOLDER_NAME)).flatMap((name) => {
    const file = join(state, FOLDER_NAME, name);
    const text = new TextDecoder().decode(
      orNull(() => readSmallFile(file, MAX_RECORD_BYTES))?.bytes,
    );
    const [, cluster = "", id, directory, mountPoint = ""] =
      /^(\S+) (\d+) (.+)\0(.+)$/s.exec(text) ?? [];
    return directory === undefined ? [] : { file, cluster, id: Number(id), directory, mountPoint };
  });
}
