/**
 * Defines the file that describes the process that has locked a data directory. Unlike lock.ts,
 * this module also loads on Node.js.
 */

import { hostname } from "node:os";
import { join } from "node:path";
import { MAX_OTHER_HOSTS } from "../../base/limits.ts";
import {
  uint,
  finiteNumber,
  fromJson,
  id16,
  ipAddress,
  list,
  nullable,
  optional,
  struct,
  text,
  type ValueOf,
} from "../../base/schema.ts";
import { orNull } from "../../base/os/disk.ts";
import { readSmallFile } from "../../base/os/file-system.ts";
import { machineBootId } from "../../base/os/host.ts";

/** The name of the file that the holder locks. */
export const LOCK_FILE = "lock";
/** The name of the file that describes the holder. */
export const HOLDER_FILE = "lock.holder";

const MAX_HOLDER_BYTES = 4_096;

/** The schema of the file `lock.holder`. Other releases read it too. */
export const holderFields = struct({
  user: text(MAX_HOLDER_BYTES),
  host: text(MAX_HOLDER_BYTES),
  /**
   * The holder's process ID. The file stores the PID from the holder's own PID namespace.
   * `lockHolder` returns it in the caller's namespace, or null if the holder is not visible there.
   */
  pid: nullable(uint),
  /**
   * The node's address, such as "10.0.0.7:7401". It is empty until the node has opened its port.
   */
  address: text(MAX_HOLDER_BYTES),
  /** The kernel's ID for the current boot of the holder's machine. Null if there is no such ID. */
  machineBootId: nullable(text(MAX_HOLDER_BYTES)),
  /** The wall-clock time at which the holder started. */
  sinceMs: finiteNumber,
  /**
   * The values with which another machine checks whether the holder still runs: the boot ID in the
   * node's beacons, and its further IP addresses. They are missing while `address` is empty.
   */
  node: optional(struct({ bootId: id16, otherHosts: list(ipAddress, MAX_OTHER_HOSTS) })),
});

type HolderFields = ValueOf<typeof holderFields>;

/** A description of the process that holds the lock on a data directory. */
export type LockHolder = Omit<HolderFields, "node"> & Partial<Pick<HolderFields, "node">>;

/** Reads the holder file, which a crash leaves behind. Returns null if it is missing or invalid. */
export function readStoredHolder(directory: string): LockHolder | null {
  const file = orNull(() => readSmallFile(join(directory, HOLDER_FILE), MAX_HOLDER_BYTES));
  return (file && fromJson(holderFields, file.bytes)) ?? null;
}

/** Reports whether the holder's stored PID refers to the processes that this process can see. */
export function hasLocalPid(holder: LockHolder): boolean {
  const isSameBoot = holder.machineBootId === machineBootId();
  // Containers share the boot ID of their machine, but have their own PIDs and host names.
  if (process.platform === "linux") return isSameBoot && holder.host === hostname();
  // The host name of a Mac changes with its network, so it counts only if there is no boot ID.
  return holder.machineBootId === null ? holder.host === hostname() : isSameBoot;
}

/**
 * Reports whether the process that locked a data directory runs on another machine that shares the
 * directory.
 */
export function isOnAnotherMachine({ machineBootId: holderBootId }: LockHolder): boolean {
  return holderBootId !== null && holderBootId !== machineBootId();
}
