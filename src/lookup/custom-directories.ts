/**
 * Records the data directories that this user has chosen with `--data-dir`, so that clients find
 * those nodes too. Each record is a file named `HASH-HOST` that contains the path. A record is only
 * a hint, and the identity file in the directory says which node is there now.
 */

import { createHash } from "node:crypto";
import { hostname } from "node:os";
import { basename, join } from "node:path";
import { orNull } from "../os/disk.ts";
import {
  isDirectory,
  listNames,
  makeDirectory,
  readSmallFile,
  removeFile,
  writeFileAtomically,
} from "../os/file-system.ts";
import { type NodeDirectory, readStoredIdentity } from "./node-directories.ts";
import { findStateDirectory, type HostEnvironment } from "./paths.ts";

/** The folder's name is not a valid cluster name, so it cannot collide with a cluster's data. */
const FOLDER_NAME = ".data-dirs";
const MAX_PATH_BYTES = 4_096;
const HASH_DIGITS = 16;

/**
 * Records the absolute path of an existing data directory, and forgets those that were deleted.
 * Ignores failures, because a node must also run without a writable home directory.
 */
export function recordCustomDirectory(machine: HostEnvironment, directory: string): void {
  const state = findStateDirectory(machine);
  if (state === null) return;
  const records = listRecords(machine);
  if (records.some((record) => record.directory === directory)) return;
  const hash = createHash("sha256").update(directory).digest("hex").slice(0, HASH_DIGITS);
  const suffix = `-${encodeURIComponent(hostname())}`;
  orNull(() => {
    makeDirectory(join(state, FOLDER_NAME));
    writeFileAtomically(join(state, FOLDER_NAME, hash + suffix), Buffer.from(directory));
    // Keep the records of other machines, which may share this home directory.
    for (const record of records)
      if (basename(record.file).slice(HASH_DIGITS) === suffix && !isDirectory(record.directory))
        removeFile(record.file);
  });
}

/** Returns the recorded directories that contain a node now. */
export function listCustomDirectories(machine: HostEnvironment): readonly NodeDirectory[] {
  return listRecords(machine).flatMap(({ directory }) => {
    const identity = readStoredIdentity(directory);
    return identity === null ? [] : { cluster: identity.cluster, id: identity.id, directory };
  });
}

function listRecords(
  machine: HostEnvironment,
): readonly { readonly file: string; readonly directory: string }[] {
  const state = findStateDirectory(machine);
  if (state === null) return [];
  return listNames(join(state, FOLDER_NAME)).flatMap((name) => {
    const file = join(state, FOLDER_NAME, name);
    const directory = new TextDecoder().decode(
      orNull(() => readSmallFile(file, MAX_PATH_BYTES))?.bytes,
    );
    return directory === "" ? [] : { file, directory };
  });
}
