/** Reads the identity and the lock of a data directory, in ways that also work on Node.js. */

import { join } from "node:path";
import type { NodeId } from "../../base/types.ts";
import { orNull, toDiskError } from "../../base/os/disk.ts";
import { readSmallFile } from "../../base/os/file-system.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import {
  decodeIdentityFile,
  type Identity,
  MAX_IDENTITY_BYTES,
} from "../../storage/directory/identity-file.ts";
import {
  hasLocalPid,
  type LockHolder,
  readStoredHolder,
  isOnAnotherMachine,
} from "../../storage/directory/lock-holder.ts";

/** The data directory of a node, which may or may not be running. */
export interface NodeDirectory {
  readonly cluster: string;
  readonly id: NodeId;
  readonly directory: string;
}

/**
 * A held lock on a data directory. `holder` is null if the process has not recorded its identity.
 */
export type LockState = { readonly holder: LockHolder | null };

/** Whether a process uses a data directory, and where. */
export interface DirectoryUse {
  /**
   * "running elsewhere" means another machine that shares the directory, as with a network home
   * directory. A guard that protects the data must treat it like "running here".
   */
  readonly state: "stopped" | "running here" | "running elsewhere";
  /** The process. Null if the node is stopped, or if the process has not recorded its identity. */
  readonly holder: LockHolder | null;
}

/** Returns the use of a directory that has this lock. A lock of null means that it is free. */
export function useOf(lock: LockState | null): DirectoryUse {
  if (lock === null) return { state: "stopped", holder: null };
  const { holder } = lock;
  const isElsewhere = holder !== null && isOnAnotherMachine(holder);
  return { state: isElsewhere ? "running elsewhere" : "running here", holder };
}

/**
 * Returns the lock of a data directory if the process that last took it still exists on this
 * machine, or else null.
 *
 * The commands test the lock itself, which Node.js cannot do. The result differs from theirs if the
 * holder runs on another machine or in a container, or if it crashed and its PID has been reused.
 */
export function inferLockState(directory: string): LockState | null {
  const holder = readStoredHolder(directory);
  if (holder === null || holder.pid === null || !hasLocalPid(holder)) return null;
  try {
    process.kill(holder.pid, 0);
  } catch (error) {
    if (toDiskError(error, directory).code !== "EPERM") return null;
  }
  return { holder };
}

/**
 * Reads the identity file of a data directory for a client. Returns null if it is missing or
 * invalid. Unlike a node, it accepts a symbolic link in place of the file.
 */
export function readStoredIdentity(directory: string): Identity | null {
  const file = orNull(() => readSmallFile(join(directory, IDENTITY_FILE), MAX_IDENTITY_BYTES));
  if (file === null) return null;
  const decoded = decodeIdentityFile(file.bytes);
  const isValid = typeof decoded !== "string" && "identity" in decoded;
  return isValid ? decoded.identity : null;
}
