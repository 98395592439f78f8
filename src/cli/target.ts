/** Which cluster a command works on, with which key, asked for how: read from flags, environment
 *  and disk. */

import { dirname } from "node:path";
import { listOf } from "../base/lists.ts";
import { Hints } from "../diagnostics/command-suggestions.ts";
import { advice, shellQuote } from "../diagnostics/format.ts";
import { orNull } from "../os/disk.ts";
import {
  canChangeMode,
  checkAccess,
  isDirectory,
  isReadable,
  listDirectories,
  readSmallFile,
  strangerAt,
} from "../os/file-system.ts";
import { parseKeyFile } from "../transport/key-file.ts";
import { openKey, type ClusterKey } from "../transport/key.ts";
import {
  DEFAULT_CLUSTER,
  flagsOf,
  LOCAL_CLUSTER,
  parseClusterName,
  type SettingsReader,
} from "./args/options.ts";
import type { CommandContext } from "./command.ts";
import { CommandError, UsageError } from "./exit-codes.ts";
import { nodesSeen } from "./local-nodes.ts";
import {
  absolutePath,
  configurationDirectory,
  type Machine,
  pathRules,
  serviceConfigDirectory,
} from "./paths.ts";

/** The flags of every command that needs a cluster. */
export const TARGET_FLAGS = flagsOf("cluster", "key-file", "verbose");

export interface Target {
  readonly cluster: string;
  readonly key: ClusterKey;
  /** The key file in use; null for an open cluster. */
  readonly keyPath: string | null;
  /** Looks the key up again; see `ClientOptions.reloadKey`. */
  readonly reloadKey: () => ClusterKey | null;
  readonly hints: Hints;
}

/** The nodes that run here are a clue to the cluster. `instead`: the names that count in their
 *  place: for `up`, which starts a node, and for commands about every cluster. The latter set
 *  `isKeyOptional`, because they work without a service's key that this user may not read. */
export function readTarget(
  args: SettingsReader,
  context: CommandContext,
  instead?: readonly string[],
  isKeyOptional = false,
): Target {
  const named = args.read("cluster", parseClusterName, null);
  args.check();
  const { machine, executable } = context;
  const search = { named, typedPath: args.text("key-file"), running: instead, isKeyOptional };
  const { cluster, found } = findClusterKey(search, machine);
  const fromKeyFile = found?.key.cluster ?? null;
  const key = found === null ? openKey(cluster) : { ...found.key, cluster };
  // What nobody typed other commands find as this one did, the nodes of --local in the usual place.
  const isUsual = cluster === DEFAULT_CLUSTER || cluster === LOCAL_CLUSTER;
  const isElsewhere = cluster === LOCAL_CLUSTER && args.text("data-dir") !== null;
  const isFound = cluster === fromKeyFile || (named === null && isUsual && !isElsewhere);
  const keyFile = found === null ? "raft.key" : shellQuote(found.path);
  const flags = [
    isFound ? "" : ` --cluster ${cluster}`,
    args.typed("key-file") ? ` --key-file ${keyFile}` : "",
  ];
  const reloadKey = (): ClusterKey | null => {
    // A file that is missing or half written must not downgrade a client to an open cluster.
    const latest = orNull(() => findClusterKey({ ...search, named: cluster }, machine))?.found?.key;
    return latest === undefined ? null : { ...latest, cluster };
  };
  const hints = new Hints(executable, flags.join("")).with({ keyFile });
  return { cluster, key, keyPath: found?.path ?? null, reloadKey, hints };
}

/** The cluster that was typed, or the key file's; null when nothing was said. For commands about
 *  data. */
export function readNamedCluster(args: SettingsReader, context: CommandContext): string | null {
  const named = args.read("cluster", parseClusterName, null);
  args.check();
  return named ?? findKey(args.text("key-file"), context.machine)?.key.cluster ?? null;
}

// ---------------------------------------------------------------------------------------------
// Which cluster a command means that names none.

function clustersRunning(machine: Machine): readonly string[] {
  return nodesSeen(machine).flatMap(({ held, cluster }) => (held === null ? [] : cluster));
}

/** What is meant where neither a flag nor a key file names a cluster: the only one of which nodes
 *  are here, else `raft`. Two: a UsageError with both names. */
export function onlyCluster(running: readonly string[]): string {
  const names = [...new Set(running)].toSorted();
  if (names.length < 2) return names[0] ?? DEFAULT_CLUSTER;
  throw new UsageError(
    `more than one cluster has nodes on this machine\nChoose one with ${listOf(
      names.map((name) => `--cluster ${name}`),
      "or",
    )}.`,
    false,
  );
}

// ---------------------------------------------------------------------------------------------
// Which key a command uses: `--key-file`, RAFT_KEY_FILE, the key of the cluster's service,
// `raft.key` beside the executable, the user's configuration folder; none of them: the cluster is
// open.

/** The name of a key file in the places that are searched. */
export const KEY_FILE_NAME = "raft.key";
/** A longer file is no key file. */
export const KEY_FILE_BYTES_MAX = 4_096;
/** Anybody on the machine may read or write it. */
const OTHERS_MODE = 0o006;

/** A key and the file that it was read from. */
export interface FoundKey {
  readonly key: ClusterKey;
  readonly path: string;
}

/** What a command knows before it looks for its cluster and key. */
export interface KeySearch {
  /** The value of --cluster, or null. */
  readonly named: string | null;
  /** The value of --key-file, or null. */
  readonly typedPath: string | null;
  /** The clusters to choose from if nothing names one. Default: those with a running node here. */
  readonly running?: readonly string[] | undefined;
  /** Whether to continue without a key if this user may not read the service's. */
  readonly isKeyOptional?: boolean;
}

/**
 * Determines a command's cluster and key file. A service's key takes precedence over the user's own
 * key for the same cluster, which is usually the original that the service's was copied from and
 * is outdated after a rotation.
 *
 * @throws {CommandError} As `findKey` does, or if the only key is a service's that this user may
 *   not read.
 */
export function findClusterKey(
  { named, typedPath, running, isKeyOptional = false }: KeySearch,
  machine: Machine,
): { readonly cluster: string; readonly found: FoundKey | null } {
  const readServiceKey = (cluster: string): FoundKey | null => {
    const path = typedPath === null ? serviceKeyPath(machine, cluster) : null;
    return path !== null && isReadable(path) ? findKey(path, machine) : null;
  };
  const first = (named === null ? null : readServiceKey(named)) ?? findKey(typedPath, machine);
  const cluster =
    named ?? first?.key.cluster ?? defaultCluster(running ?? clustersRunning(machine), machine);
  const found = (named === null ? readServiceKey(cluster) : null) ?? first;
  const hidden = found === null && !isKeyOptional ? serviceKeyPath(machine, cluster) : null;
  // The error names the file's owner, and advises sudo.
  if (hidden !== null) checkAccess(hidden, false);
  return { cluster, found };
}

/** Returns the only cluster that runs here or, if none runs, the only one with a service. */
export function defaultCluster(running: readonly string[], machine: Machine): string {
  if (running.length > 0) return onlyCluster(running);
  const installed = installedClusters(machine);
  return onlyCluster(installed.length === 1 ? installed : []);
}

/** Returns the names of the clusters that have a service on this machine. */
export function installedClusters(machine: Machine): readonly string[] {
  if (machine.serviceRoot === undefined) return [];
  return listDirectories(serviceConfigDirectory(machine)).filter(
    (name) => parseClusterName(name).ok,
  );
}

/** Returns the path at which a cluster's service keeps its key, whether or not it has one. Returns
 *  null if no service of that cluster is installed. */
export function serviceKeyPath(machine: Machine, cluster: string): string | null {
  if (!installedClusters(machine).includes(cluster)) return null;
  return pathRules(machine).join(serviceConfigDirectory(machine, cluster), KEY_FILE_NAME);
}

/** Where a key is looked for when none was typed, in order. */
export function usualKeyPaths(machine: Machine): readonly string[] {
  const { join } = pathRules(machine);
  return [machine.executableDirectory, configurationDirectory(machine)]
    .filter((directory) => directory !== null)
    .map((directory) => join(directory, KEY_FILE_NAME));
}

/** The key file in force, or null for an open cluster. Throws a CommandError: 2 when a file
 *  cannot be used, 8 when everybody on the machine can read it or a stranger laid it there. */
export function findKey(typedPath: string | null, machine: Machine): FoundKey | null {
  if (typedPath !== null) {
    const path = absolutePath(machine, typedPath);
    const key = readKeyFile(path, machine);
    if (key === null) throw new CommandError(`the key file ${path} does not exist`, 2);
    return { key, path };
  }
  for (const path of usualKeyPaths(machine)) {
    if (!isDirectory(dirname(path))) continue;
    const stranger = strangerAt(path);
    if (stranger !== null) throw new CommandError(strangersText(path, stranger), 8);
    const key = readKeyFile(path, machine);
    if (key !== null) return { key, path };
  }
  return null;
}

/** To pass over it would be worse than to stop: whoever trusts that key would go on without one. */
function strangersText(path: string, stranger: string): string {
  return (
    `refusing to use the key file ${path}: it belongs to ${stranger} and is in a directory that other users can write to\n` +
    `If you trust the file, add --key-file ${shellQuote(path)} to the command. Otherwise, copy the raft executable to a directory that you own.`
  );
}

function readKeyFile(path: string, machine: Machine): ClusterKey | null {
  const file = readNamedFile("the key file", path, KEY_FILE_BYTES_MAX);
  if (file === null) return null;
  const isOpen = machine.platform !== "win32" && (file.mode & OTHERS_MODE) !== 0;
  // On a USB stick every file is open to whoever may enter its folder, for good.
  if (isOpen && canChangeMode(path)) {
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
export function readNamedFile(
  what: string,
  path: string,
  bytesMax: number,
): ReturnType<typeof readSmallFile> {
  try {
    return readSmallFile(path, bytesMax);
  } catch (thrown) {
    const reason = thrown instanceof Error ? thrown.message : String(thrown);
    throw new UsageError(`cannot read ${what}: ${reason}`, false);
  }
}
