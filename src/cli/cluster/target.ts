/**
 * Determines the cluster that a command addresses and the key that it uses, from the options, the
 * environment and the files on this machine.
 */

import { formatList } from "../../base/lists.ts";
import { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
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

/** The options with which every command selects a cluster and its key. */
export const TARGET_FLAGS = pickFlags("cluster", "key-file", "verbose");

/** The cluster that a command addresses, and the key with which it connects. */
export interface ClusterTarget {
  readonly cluster: string;
  readonly key: ClusterKey;
  /** The path of the key file, or null if the cluster is unauthenticated. */
  readonly keyPath: string | null;
  /** Reads the key file again, so that a running client can follow a key rotation. */
  readonly reloadKey: () => ClusterKey | null;
  /** The builder for suggested commands, which adds the options that select this cluster. */
  readonly suggestions: CommandSuggestions;
}

/**
 * Determines the cluster and key from --cluster and --key-file. If neither the options nor a key
 * file name a cluster, chooses the cluster whose nodes run on this machine.
 *
 * @param candidates - The clusters to choose from instead of those with running nodes.
 * @param isKeyOptional - True to continue without a key if this user may not read the service's
 *   key. Commands that cover all clusters set it.
 * @throws {CommandError} If an option is invalid, the cluster is ambiguous, or the key file is
 *   unusable.
 */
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
  // Suggested commands need no --cluster if they would choose this cluster by themselves. They find
  // the nodes of `raft up --local` only in the default location.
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
    // A missing or half-written key file must not downgrade a client to no authentication.
    const latest = orNull(() => findClusterKey({ ...search, specifiedCluster: cluster }, machine))
      ?.found?.key;
    return latest === undefined ? null : { ...latest, cluster };
  };
  const suggestions = new CommandSuggestions(executable, flags.join("")).with({ keyFile });
  return { cluster, key, keyPath: found?.path ?? null, reloadKey, suggestions };
}

/**
 * Returns the cluster that --cluster or the key file names, or null if neither does. Used by
 * commands that work on data directories and need no running cluster.
 */
export function readSpecifiedCluster(args: ArgumentReader, context: CommandContext): string | null {
  const specifiedCluster = args.read("cluster", parseClusterName, null);
  args.throwIfInvalid();
  return specifiedCluster ?? findKey(args.text("key-file"), context.machine)?.key.cluster ?? null;
}

function listRunningClusters(machine: HostEnvironment): readonly string[] {
  return listDefaultNodes(machine).flatMap(({ lock, cluster }) => (lock === null ? [] : cluster));
}

/**
 * Returns the only cluster name in `running`, or the default name if `running` is empty.
 *
 * @throws {UsageError} If there are several names. The message lists them.
 */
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

/** The inputs from which {@link findClusterKey} determines a command's cluster and key. */
export interface KeySearch {
  /** The value of --cluster, or null. */
  readonly specifiedCluster: string | null;
  /** The value of --key-file, or null. */
  readonly specifiedPath: string | null;
  /** The clusters to choose from if none is named. By default, those with a running local node. */
  readonly candidates?: readonly string[] | undefined;
  /** True to continue without a key if this user may not read the service's key file. */
  readonly isKeyOptional?: boolean;
}

/**
 * Determines a command's cluster and key file.
 *
 * The key of an installed service takes precedence over the user's own key for the same cluster.
 * The user's file is usually the original from which the service's was copied, and is outdated
 * after a key rotation.
 *
 * @throws {CommandError} In the same cases as `findKey`.
 * @throws {DiskFailure} If the only key belongs to a service and this user may not read it.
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
  // This check throws an error that names the key file's owner and suggests sudo.
  if (unreadablePath !== null) checkAccess(unreadablePath, false);
  return { cluster, found };
}

/**
 * Returns the only cluster that runs on this machine or, if none runs, the only cluster with an
 * installed service. Otherwise returns the default name.
 *
 * @throws {UsageError} If several clusters are running.
 */
export function defaultCluster(running: readonly string[], machine: HostEnvironment): string {
  if (running.length > 0) return chooseOnlyCluster(running);
  const installed = installedClusters(machine);
  return chooseOnlyCluster(installed.length === 1 ? installed : []);
}
