/** Reads the identity, the lock and the summary of one data directory. Changes nothing. */

import type { NodeId } from "../../base/types.ts";
import type { NodeOfCluster } from "../../diagnostics/directory-errors.ts";
import { type LockState, useOf } from "../../client/lookup/node-directories.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { orNull } from "../../base/os/disk.ts";
import { openRealDisk } from "../../base/os/real-disk.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { tryReadIdentity } from "../../storage/directory/identity.ts";
import { lockHolder } from "../../storage/directory/lock.ts";
import type { Inspection } from "../../storage/offline/inspect.ts";
import { hasOtherNodeFile, inspect } from "../../storage/offline/real-directory.ts";

/**
 * Returns the node or backup in `directory`, or null if the directory contains no raft data.
 *
 * @param fallback - The cluster and node ID to assume if the identity file cannot be read.
 */
export function readLocalNode(directory: string, fallback: NodeOfCluster): LocalNode | null {
  const data = tryInspect(directory);
  if (data === null) return null;
  const isIdentityIntact = data.identity !== null || data.unsupportedReason !== null;
  if (!isIdentityIntact && !hasOtherNodeFile(directory)) return null;
  const { cluster, id } = data.identity ?? fallback;
  // Ignore the lock of a backup, because a backup stays consistent while entries are added to it.
  const lock = data.isBackup ? null : readLockState(directory);
  return {
    cluster,
    id,
    directory,
    origin: "path",
    dataDir: directory,
    identity: data.identity,
    ...useOf(lock),
  };
}

/**
 * Reads the identity file of a data directory as a node would. Returns null if the file is missing,
 * unreadable or a symbolic link.
 */
export function readLocalIdentity(directory: string): Identity | null {
  return orNull(() => tryReadIdentity(openRealDisk(directory, false)));
}

/**
 * Returns the IDs of the initial voters that a data directory records, or null if its cluster has
 * not been bootstrapped.
 */
export function readInitialVoters(directory: string): readonly NodeId[] | null {
  return readLocalIdentity(directory)?.bootstrapRecord?.initialMembers.map(({ id }) => id) ?? null;
}

/**
 * Returns the lock on a data directory, or null if the directory is not locked or cannot be read.
 */
export function readLockState(directory: string): LockState | null {
  // Ignore errors, because the directory may belong to another user or may just have been deleted.
  return orNull(() => lockHolder(directory));
}

/** Returns a summary of a data directory, or null if it has no raft data or cannot be read. */
export function tryInspect(directory: string): Inspection | null {
  return orNull(() => inspect(directory));
}
