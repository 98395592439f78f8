/** Which cluster a command works on, with which key, asked for how: read from flags, environment
 *  and disk. */

import { formatList } from "../../base/lists.ts";
import { Hints } from "../../diagnostics/command-suggestions.ts";
import { shellQuote } from "../../diagnostics/format.ts";
import { orNull } from "../../os/disk.ts";
import { checkAccess, isReadable } from "../../os/file-system.ts";
import { unauthenticatedKey, type ClusterKey } from "../../transport/key.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { DEFAULT_CLUSTER, pickFlags, LOCAL_CLUSTER } from "../args/options.ts";
import { parseClusterName } from "../args/values.ts";
import type { CommandContext } from "../command.ts";
import { UsageError } from "../exit-codes.ts";
import { type FoundKey, findKey, serviceKeyPath, installedClusters } from "../host/key-file.ts";
import { listDefaultNodes } from "../host/local-nodes.ts";
import type { HostEnvironment } from "../host/paths.ts";

/** The flags of every command that needs a cluster. */
export const TARGET_FLAGS = pickFlags("cluster", "key-file", "verbose");

export interface ClusterTarget {
  readonly cluster: string;
  readonly key: ClusterKey;
  /** The key file in use; null for an open cluster. */
  readonly keyPath: string | null;
  /** Looks the key up again; see `ClientOptions.reloadKey`. */
  readonly reloadKey: () => ClusterKey | null;
  readonly hints: Hints;
}

/** The nodes that run here are a clue to the cluster. `candidates`: the names that count in their
 *  place: for `up`, which starts a node, and for commands about every cluster. The latter set
 *  `isKeyOptional`, because they work without a service's key that this user may not read. */
export function readTarget(
  args: ArgumentReader,
  context: CommandContext,
  candidates?: readonly string[],
  isKeyOptional = false,
): ClusterTarget {
  const specifiedCluster = args.read("cluster", parseClusterName, null);
  args.throwIfInvalid();
  const { machine, executable } = context;
  const search = {
    specifiedCluster,
    specifiedPath: args.text("key-file"),
    candidates,
    isKeyOptional,
  };
  const { cluster, found } = findClusterKey(search, machine);
  const keyFileCluster = found?.key.cluster ?? null;
  const key = found === null ? unauthenticatedKey(cluster) : { ...found.key, cluster };
  // What nobody typed other commands find as this one did, the nodes of --local in the usual place.
  const isDefaultName = cluster === DEFAULT_CLUSTER || cluster === LOCAL_CLUSTER;
  const hasCustomDataDir = cluster === LOCAL_CLUSTER && args.text("data-dir") !== null;
  const isImplied =
    cluster === keyFileCluster || (specifiedCluster === null && isDefaultName && !hasCustomDataDir);
  const keyFile = found === null ? "raft.key" : shellQuote(found.path);
  const flags = [
    isImplied ? "" : ` --cluster ${cluster}`,
    args.isSpecified("key-file") ? ` --key-file ${keyFile}` : "",
  ];
  const reloadKey = (): ClusterKey | null => {
    // A file that is missing or half written must not downgrade a client to an open cluster.
    const latest = orNull(() => findClusterKey({ ...search, specifiedCluster: cluster }, machine))
      ?.found?.key;
    return latest === undefined ? null : { ...latest, cluster };
  };
  const hints = new Hints(executable, flags.join("")).with({ keyFile });
  return { cluster, key, keyPath: found?.path ?? null, reloadKey, hints };
}

/** The cluster that was typed, or the key file's; null when nothing was said. For commands about
 *  data. */
export function readSpecifiedCluster(args: ArgumentReader, context: CommandContext): string | null {
  const specifiedCluster = args.read("cluster", parseClusterName, null);
  args.throwIfInvalid();
  return specifiedCluster ?? findKey(args.text("key-file"), context.machine)?.key.cluster ?? null;
}

function listRunningClusters(machine: HostEnvironment): readonly string[] {
  return listDefaultNodes(machine).flatMap(({ lock, cluster }) => (lock === null ? [] : cluster));
}

/** What is meant where neither a flag nor a key file names a cluster: the only one of which nodes
 *  are here, else `raft`. Two: a UsageError with both names. */
export function chooseOnlyCluster(running: readonly string[]): string {
  const names = [...new Set(running)].toSorted();
  if (names.length < 2) return names[0] ?? DEFAULT_CLUSTER;
  throw new UsageError(
    `more than one cluster has nodes on this machine\nChoose one with ${formatList(
      names.map((name) => `--cluster ${name}`),
      "or",
    )}.`,
    false,
  );
}

/** What a command knows before it looks for its cluster and key. */
export interface KeySearch {
  /** The value of --cluster, or null. */
  readonly specifiedCluster: string | null;
  /** The value of --key-file, or null. */
  readonly specifiedPath: string | null;
  /** The clusters to choose from if nothing names one. Default: those with a running node here. */
  readonly candidates?: readonly string[] | undefined;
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
  { specifiedCluster, specifiedPath, candidates: running, isKeyOptional = false }: KeySearch,
  machine: HostEnvironment,
): { readonly cluster: string; readonly found: FoundKey | null } {
  const readServiceKey = (cluster: string): FoundKey | null => {
    const path = specifiedPath === null ? serviceKeyPath(machine, cluster) : null;
    return path !== null && isReadable(path) ? findKey(path, machine) : null;
  };
  const initialKey =
    (specifiedCluster === null ? null : readServiceKey(specifiedCluster)) ??
    findKey(specifiedPath, machine);
  const cluster =
    specifiedCluster ??
    initialKey?.key.cluster ??
    defaultCluster(running ?? listRunningClusters(machine), machine);
  const found = (specifiedCluster === null ? readServiceKey(cluster) : null) ?? initialKey;
  const unreadablePath = found === null && !isKeyOptional ? serviceKeyPath(machine, cluster) : null;
  // The error names the file's owner, and advises sudo.
  if (unreadablePath !== null) checkAccess(unreadablePath, false);
  return { cluster, found };
}

/** Returns the only cluster that runs here or, if none runs, the only one with a service. */
export function defaultCluster(running: readonly string[], machine: HostEnvironment): string {
  if (running.length > 0) return chooseOnlyCluster(running);
  const installed = installedClusters(machine);
  return chooseOnlyCluster(installed.length === 1 ? installed : []);
}
