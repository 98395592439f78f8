/** Chooses the cluster and its key, from what the user specified and the files on this machine. */

import { DEFAULT_CLUSTER } from "../../base/access.ts";
import { orNull } from "../../base/os/disk.ts";
import { checkAccess, isReadable } from "../../base/os/file-system.ts";
import { type ClusterKey, unauthenticatedKey } from "../../network/transport/key.ts";
import {
  findKey,
  findKeyAt,
  type FoundKey,
  installedClusters,
  serviceKeyPath,
} from "./key-file.ts";
import { LookupError } from "./lookup-error.ts";
import type { HostEnvironment } from "./paths.ts";

/** The default name of a demo, which is a cluster that `up --local N` starts. */
export const DEFAULT_DEMO_CLUSTER = "local";

/** A cluster and the key with which a client connects to it. */
export interface ChosenCluster {
  readonly cluster: string;
  readonly key: ClusterKey;
  /** The key file, or null if the cluster is unauthenticated. */
  readonly found: FoundKey | null;
  /** Reads the key file again, so that a running client can follow a key rotation. */
  readonly reloadKey: () => ClusterKey | null;
}

/**
 * Determines the cluster and the key for a client. If there is no key file, the cluster is
 * unauthenticated.
 *
 * @param parentKey - Returns the current key of the process that has started this one, or null if
 *   it has none. If it is given together with a cluster name, no file is read.
 * @throws In the same cases as {@link findClusterKey}.
 */
export function chooseCluster(
  search: KeySearch,
  machine: HostEnvironment,
  parentKey?: () => ClusterKey | null,
): ChosenCluster {
  if (parentKey !== undefined && search.specifiedCluster !== null)
    return followParent(search.specifiedCluster, search.specifiedPath, parentKey);
  const { cluster, found } = findClusterKey(search, machine);
  const key = found === null ? unauthenticatedKey(cluster) : { ...found.key, cluster };
  const reloadKey = (): ClusterKey | null => {
    // A missing or half-written key file must not downgrade a client to no authentication.
    const latest = orNull(() => findClusterKey({ ...search, specifiedCluster: cluster }, machine))
      ?.found?.key;
    return latest === undefined ? null : { ...latest, cluster };
  };
  return { cluster, key, found, reloadKey };
}

/**
 * Returns the cluster of a child process, whose key follows that of its parent.
 *
 * @param path - The key file with which the parent has started, or null if it had none then.
 */
function followParent(
  cluster: string,
  path: string | null,
  parentKey: () => ClusterKey | null,
): ChosenCluster {
  const unauthenticated = unauthenticatedKey(cluster);
  const reloadKey = (): ClusterKey => ({ ...(parentKey() ?? unauthenticated), cluster });
  const key = reloadKey();
  return { cluster, key, found: path === null ? null : { key, path }, reloadKey };
}

/** The inputs from which {@link findClusterKey} determines the cluster and key. */
export interface KeySearch {
  /** The cluster name that the user specified, or null. */
  readonly specifiedCluster: string | null;
  /** The key file that the user specified, or null. */
  readonly specifiedPath: string | null;
  /** Lists the clusters to choose from if none is named, usually those of the local nodes. */
  readonly listCandidates: () => readonly string[];
  /** True to continue without a key if this user may not read the service's key file. */
  readonly isKeyOptional?: boolean;
}

/**
 * Determines the cluster and key file.
 *
 * The key of an installed service takes precedence over the user's own key for the same cluster.
 * The user's file is usually the original from which the service's was copied, and is outdated
 * after a key rotation.
 *
 * @throws {LookupError} In the same cases as `findKey` and `defaultCluster`.
 * @throws {DiskFailure} If the only key belongs to a service and this user may not read it.
 */
export function findClusterKey(
  { specifiedCluster, specifiedPath, listCandidates, isKeyOptional = false }: KeySearch,
  machine: HostEnvironment,
): { readonly cluster: string; readonly found: FoundKey | null } {
  const readServiceKey = (cluster: string): FoundKey | null => {
    const path = specifiedPath === null ? serviceKeyPath(machine, cluster) : null;
    return path !== null && isReadable(path) ? findKeyAt(path, machine) : null;
  };
  const initialKey =
    (specifiedCluster === null ? null : readServiceKey(specifiedCluster)) ??
    findKey(specifiedPath, machine);
  const cluster =
    specifiedCluster ?? initialKey?.key.cluster ?? defaultCluster(listCandidates(), machine);
  const found = (specifiedCluster === null ? readServiceKey(cluster) : null) ?? initialKey;
  const unreadablePath = found === null && !isKeyOptional ? serviceKeyPath(machine, cluster) : null;
  // This check throws an error that names the key file's owner.
  if (unreadablePath !== null) checkAccess(unreadablePath, false);
  return { cluster, found };
}

/**
 * Returns the only one of `candidates` or, if there is none, the only cluster with an installed
 * service. Otherwise returns the default name.
 *
 * @throws {LookupError} If there are several candidates.
 */
export function defaultCluster(candidates: readonly string[], machine: HostEnvironment): string {
  return chooseOnlyCluster(candidates.length > 0 ? candidates : onlyInstalledCluster(machine));
}

/** Returns a list with the only cluster that has an installed service, or else an empty list. */
export function onlyInstalledCluster(machine: HostEnvironment): readonly string[] {
  const installed = installedClusters(machine);
  return installed.length === 1 ? installed : [];
}

/**
 * Returns the only cluster name in `candidates`, or the default name if `candidates` is empty.
 *
 * @throws {LookupError} If there are several names.
 */
export function chooseOnlyCluster(candidates: readonly string[]): string {
  const names = [...new Set(candidates)].toSorted();
  if (names.length < 2) return names[0] ?? DEFAULT_CLUSTER;
  throw new LookupError("more than one cluster has nodes on this machine", {
    type: "several clusters",
    names,
  });
}
