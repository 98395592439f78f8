/** Finds and reads the cluster key file. */

import { dirname } from "node:path";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import {
  isDirectory,
  listDirectories,
  readSmallFile,
  untrustedOwnerOf,
} from "../../os/file-system.ts";
import { canChangeMode } from "../../os/key-file.ts";
import { parseKeyFile } from "../../transport/key-file.ts";
import type { ClusterKey } from "../../transport/key.ts";
import { parseClusterName } from "../args/values.ts";
import { CommandError, EXIT, UsageError } from "../exit-codes.ts";
import {
  absolutePath,
  configurationDirectory,
  type HostEnvironment,
  platformPath,
  serviceConfigDirectory,
} from "./paths.ts";

/** The file name under which a key is searched for in the default locations. */
export const KEY_FILE_NAME = "raft.key";

/** The maximum size of a key file. A larger file is rejected. */
export const MAX_KEY_FILE_BYTES = 4_096;

/** The permission bits that let every user of the machine read or write a file. */
const WORLD_ACCESS_MODE = 0o006;

/** A cluster key and the path of the file that it was read from. */
export interface FoundKey {
  readonly key: ClusterKey;
  readonly path: string;
}

/**
 * Reads the key file at `specifiedPath`, or else the first key file in the default locations.
 * Returns null if there is none, in which case the cluster is unauthenticated.
 *
 * @throws {CommandError} With exit code 2 if the file is missing, unreadable or invalid, or 8 if
 *   every user can access the file or an untrusted user may have placed it there.
 */
export function findKey(specifiedPath: string | null, machine: HostEnvironment): FoundKey | null {
  if (specifiedPath !== null) {
    const path = absolutePath(machine, specifiedPath);
    const key = readKeyFile(path, machine);
    if (key === null) throw new CommandError(`the key file ${path} does not exist`, EXIT.usage);
    return { key, path };
  }
  for (const path of defaultKeyPaths(machine)) {
    if (!isDirectory(dirname(path))) continue;
    const untrustedOwner = untrustedOwnerOf(path);
    if (untrustedOwner !== null)
      throw new CommandError(formatUntrustedKeyFile(path, untrustedOwner), EXIT.rejected);
    const key = readKeyFile(path, machine);
    if (key !== null) return { key, path };
  }
  return null;
}

/** Returns the paths that are searched for a key file if none is specified, in search order. */
export function defaultKeyPaths(machine: HostEnvironment): readonly string[] {
  const { join } = platformPath(machine);
  return [machine.executableDirectory, configurationDirectory(machine)]
    .filter((directory) => directory !== null)
    .map((directory) => join(directory, KEY_FILE_NAME));
}

/** Returns the path at which a cluster's service keeps its key, whether or not it has one. Returns
 *  null if no service of that cluster is installed. */
export function serviceKeyPath(machine: HostEnvironment, cluster: string): string | null {
  if (!installedClusters(machine).includes(cluster)) return null;
  return platformPath(machine).join(serviceConfigDirectory(machine, cluster), KEY_FILE_NAME);
}

/** Returns the names of the clusters that have a service on this machine. */
export function installedClusters(machine: HostEnvironment): readonly string[] {
  if (machine.serviceRoot === undefined) return [];
  return listDirectories(serviceConfigDirectory(machine)).filter(
    (name) => parseClusterName(name).ok,
  );
}

/**
 * Formats the error for a key file that another user may have planted. Ignoring the file would be
 * worse than failing, because a user who relies on that key would then run without authentication.
 */
function formatUntrustedKeyFile(path: string, untrustedOwner: string): string {
  return (
    `refusing to use the key file ${path}: it belongs to ${untrustedOwner} and is in a directory that other users can write to\n` +
    `If you trust the file, add --key-file ${shellQuote(path)} to the command. Otherwise, copy the raft executable to a directory that you own.`
  );
}

function readKeyFile(path: string, machine: HostEnvironment): ClusterKey | null {
  const file = readUserFile("the key file", path, MAX_KEY_FILE_BYTES);
  if (file === null) return null;
  const isWorldAccessible = machine.platform !== "win32" && (file.mode & WORLD_ACCESS_MODE) !== 0;
  // Accept the file if its mode cannot be changed, as on a USB stick with a FAT file system.
  if (isWorldAccessible && canChangeMode(path)) {
    throw new CommandError(
      advice(
        `refusing to use the key file ${path}: every user of this machine has access to it\nTo restrict it to its owner:`,
        `chmod 600 ${shellQuote(path)}`,
      ),
      EXIT.rejected,
    );
  }
  const parsed = parseKeyFile(new TextDecoder().decode(file.bytes));
  if (!parsed.ok) throw new CommandError(`invalid key file ${path}: ${parsed.reason}`, EXIT.usage);
  return parsed.key;
}

/**
 * Reads a small file that the user provides. Returns null if the file does not exist.
 *
 * @param description - The file's role for the error message, such as "the key file".
 * @throws {UsageError} If the file cannot be read or is larger than `maxBytes`.
 */
export function readUserFile(
  description: string,
  path: string,
  maxBytes: number,
): ReturnType<typeof readSmallFile> {
  try {
    return readSmallFile(path, maxBytes);
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new UsageError(`cannot read ${description}: ${reason}`, false);
  }
}
