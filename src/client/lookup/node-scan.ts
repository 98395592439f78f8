/**
 * Finds the data directories of this machine's nodes. The library and all commands use this scan,
 * and differ in the places that they search and in how they filter the result.
 */

import { join } from "node:path";
import { isClusterName, MAX_NODE_ID } from "../../base/limits.ts";
import { parseInteger } from "../../base/parse.ts";
import { isSameFile, listDirectories } from "../../base/os/file-system.ts";
import type { Identity } from "../../storage/directory/identity-file.ts";
import { LOCK_FILE } from "../../storage/directory/lock-holder.ts";
import { listRecords } from "./custom-directories.ts";
import {
  type LockState,
  type NodeDirectory,
  readStoredIdentity,
  type DirectoryUse,
  useOf,
} from "./node-directories.ts";
import {
  findStateDirectory,
  type HostEnvironment,
  platformPath,
  serviceDataDirectory,
} from "./paths.ts";

/**
 * How a data directory was found.
 *
 * - `user`: in the user's default location. A link in place of the directory is not followed.
 * - `service`: in the default location of the services, or behind a link there.
 * - `record`: through a record of a `--data-dir`. A command that changes data must never select
 *   such a directory, because the record may be outdated or lead through a link to unrelated data.
 * - `path`: at a path that the caller has named.
 */
export type Origin = "user" | "service" | "record" | "path";

/** A place to search: all directories of one origin, or a single directory. */
export type ScanSource = Exclude<Origin, "path"> | { readonly path: string };

/** A node whose data directory is on this machine, as it was when it was found. */
export interface LocalNode extends NodeDirectory, DirectoryUse {
  readonly origin: Origin;
  /** The value of `--data-dir` that selects the node, or null if the node needs none. */
  readonly dataDir: string | null;
  /** The content of the identity file, or null if it is unreadable or has not been written yet. */
  readonly identity: Identity | null;
}

/** The functions that read a directory for a scan. Those of the commands do not run on Node.js. */
export interface DirectoryReader {
  readonly readIdentity: (directory: string) => Identity | null;
  readonly readLock: (directory: string) => LockState | null;
}

/**
 * Returns the nodes of `sources`, in that order. A directory that several sources lead to appears
 * several times. In a default location, the path gives the cluster and the ID, and the directory
 * may be empty or unreadable. Any other directory counts only if it has an identity.
 */
export function scanNodes(
  machine: HostEnvironment,
  sources: readonly ScanSource[],
  { readIdentity, readLock }: DirectoryReader,
): readonly LocalNode[] {
  const nodeAt = (
    { cluster, id, directory }: NodeDirectory,
    origin: Origin,
    identity: Identity | null,
  ): LocalNode => {
    const dataDir = origin === "user" ? null : directory;
    return { cluster, id, directory, origin, dataDir, identity, ...useOf(readLock(directory)) };
  };
  const nodes = sources.flatMap((source) => {
    if (typeof source === "string")
      return listNodeDirectories(machine, source).map((node) =>
        nodeAt(node, source, readIdentity(node.directory)),
      );
    const directory = source.path;
    const identity = readIdentity(directory);
    return identity === null ? [] : nodeAt({ ...identity, directory }, "path", identity);
  });
  return withoutLinkedCopies(nodes);
}

/**
 * Omits the directories that only seem to have a running node, because their lock file is a hard
 * link to that of another directory, as after `cp -al`.
 */
export function withoutLinkedCopies(nodes: readonly LocalNode[]): readonly LocalNode[] {
  const lockFile = ({ directory }: LocalNode): string => join(directory, LOCK_FILE);
  const isInOwnPlace = ({ origin, cluster, id, identity }: LocalNode): boolean =>
    origin !== "path" && identity?.cluster === cluster && identity.id === id;
  // The original comes first. After a restart of the node, a copy names the earlier process.
  const running = nodes
    .filter(({ state }) => state !== "stopped")
    .toSorted(
      (a, b) =>
        (b.holder?.sinceMs ?? 0) - (a.holder?.sinceMs ?? 0) ||
        Number(isInOwnPlace(b)) - Number(isInOwnPlace(a)),
    );
  return nodes.filter((node) => {
    const original = running.find((other) => isSameFile(lockFile(other), lockFile(node)));
    return original === undefined || isSameFile(original.directory, node.directory);
  });
}

/** Returns the directories of one origin, for a caller that needs neither identity nor lock. */
export function listNodeDirectories(
  machine: HostEnvironment,
  origin: Exclude<Origin, "path">,
): readonly NodeDirectory[] {
  if (origin === "record")
    return listRecords(machine).flatMap(({ directory }) => {
      const identity = readStoredIdentity(directory);
      return identity === null ? [] : { cluster: identity.cluster, id: identity.id, directory };
    });
  const isService = origin === "service";
  if (isService && machine.serviceRoot === undefined) return [];
  const parent = isService ? serviceDataDirectory(machine) : findStateDirectory(machine);
  if (parent === null) return [];
  const path = platformPath(machine);
  return listDirectories(parent)
    .filter(isClusterName)
    .flatMap((cluster) =>
      listDirectories(path.join(parent, cluster), isService)
        .flatMap((name) => {
          const id = parseInteger(name, "a node ID", 1, MAX_NODE_ID);
          // A copy named "01" is not the directory of node 1.
          return id.ok && name === String(id.value) ? [id.value] : [];
        })
        .toSorted((a, b) => a - b)
        .map((id) => ({ cluster, id, directory: path.join(parent, cluster, String(id)) })),
    );
}

/** Omits each node whose directory is in `known` or earlier in the list, under any path. */
export function withDistinctDirectories<Node extends NodeDirectory>(
  nodes: readonly Node[],
  known: readonly string[],
): readonly Node[] {
  const seen = [...known];
  return nodes.filter(({ directory }) => {
    if (seen.some((other) => isSameFile(other, directory))) return false;
    seen.push(directory);
    return true;
  });
}
