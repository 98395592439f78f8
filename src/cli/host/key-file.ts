/** Finds and reads the cluster key file. */

import { dirname } from "node:path";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import {
  canChangeMode,
  isDirectory,
  listDirectories,
  readSmallFile,
  untrustedOwnerOf,
} from "../../os/file-system.ts";
import { parseKeyFile } from "../../transport/key-file.ts";
import type { ClusterKey } from "../../transport/key.ts";
import { parseClusterName } from "../args/values.ts";
import { CommandError, UsageError } from "../exit-codes.ts";
import {
  absolutePath,
  configurationDirectory,
  type HostEnvironment,
  platformPath,
  serviceConfigDirectory,
} from "./paths.ts";

/** The name of a key file in the places that are searched. */
export const KEY_FILE_NAME = "raft.key";

/** A longer file is no key file. */
export const MAX_KEY_FILE_BYTES = 4_096;

/** Anybody on the machine may read or write it. */
const WORLD_ACCESS_MODE = 0o006;

/** A key and the file that it was read from. */
export interface FoundKey {
  readonly key: ClusterKey;
  readonly path: string;
}

/** The key file in force, or null for an open cluster. Throws a CommandError: 2 when a file
 *  cannot be used, 8 when everybody on the machine can read it or a stranger laid it there. */
export function findKey(specifiedPath: string | null, machine: HostEnvironment): FoundKey | null {
  if (specifiedPath !== null) {
    const path = absolutePath(machine, specifiedPath);
    const key = readKeyFile(path, machine);
    if (key === null) throw new CommandError(`the key file ${path} does not exist`, 2);
    return { key, path };
  }
  for (const path of defaultKeyPaths(machine)) {
    if (!isDirectory(dirname(path))) continue;
    const untrustedOwner = untrustedOwnerOf(path);
    if (untrustedOwner !== null)
      throw new CommandError(formatUntrustedKeyFile(path, untrustedOwner), 8);
    const key = readKeyFile(path, machine);
    if (key !== null) return { key, path };
  }
  return null;
}

/** Where a key is looked for when none was typed, in order. */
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

/** To pass over it would be worse than to stop: whoever trusts that key would go on without one. */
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
  // On a USB stick every file is open to whoever may enter its folder, for good.
  if (isWorldAccessible && canChangeMode(path)) {
    throw new CommandError(
      advice(
        `refusing to use the key file ${path}: every user of this machine has access to it\nTo restrict it to its owner:`,
        `chmod 600 ${shellQuote(path)}`,
      ),
      8,
    );
  }
  const parsed = parseKeyFile(new TextDecoder().decode(file.bytes));
  if (!parsed.ok) throw new CommandError(`invalid key file ${path}: ${parsed.reason}`, 2);
  return parsed.key;
}

/** A file that was named, or null when there is none. Throws a UsageError when it cannot be
 *  read. */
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
