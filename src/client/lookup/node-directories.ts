/** Finds the data directories in the default locations, and reads what a client can use in them. */

import { join } from "node:path";
import { type Address, parseAddress } from "../../base/hosts.ts";
import { isClusterName, MAX_NODE_ID } from "../../base/limits.ts";
import { parseInteger } from "../../base/parse.ts";
import type { NodeId } from "../../base/types.ts";
import { orNull, toDiskError } from "../../base/os/disk.ts";
import { listDirectories, readSmallFile } from "../../base/os/file-system.ts";
import { IDENTITY_FILE } from "../../storage/directory/files.ts";
import {
  decodeIdentityFile,
  type Identity,
  MAX_IDENTITY_BYTES,
} from "../../storage/directory/identity-file.ts";
import { hasLocalPid, readStoredHolder } from "../../storage/directory/lock-holder.ts";
import {
  findStateDirectory,
  type HostEnvironment,
  platformPath,
  serviceDataDirectory,
} from "./paths.ts";

/** The data directory of a node, which may or may not be running. */
export interface NodeDirectory {
  readonly cluster: string;
  readonly id: NodeId;
  readonly directory: string;
}

/**
 * Returns each directory `parent/CLUSTER/ID`.
 *
 * @param includesLinks - True to include symbolic links, which services use for data elsewhere.
 */
export function listNodeDirectories(
  parent: string,
  machine: HostEnvironment,
  includesLinks: boolean,
): readonly NodeDirectory[] {
  const path = platformPath(machine);
  return listDirectories(parent)
    .filter(isClusterName)
    .flatMap((cluster) =>
      listDirectories(path.join(parent, cluster), includesLinks)
        .flatMap((name) => {
          const id = parseInteger(name, "a node ID", 1, MAX_NODE_ID);
          return id.ok ? [id.value] : [];
        })
        .toSorted((a, b) => a - b)
        .map((id) => ({ cluster, id, directory: path.join(parent, cluster, String(id)) })),
    );
}

/** Returns the data directories of this user's nodes and of the installed services. */
export function listDefaultDirectories(machine: HostEnvironment): readonly NodeDirectory[] {
  const state = findStateDirectory(machine);
  return [
    ...(state === null ? [] : listNodeDirectories(state, machine, false)),
    ...(machine.serviceRoot === undefined
      ? []
      : listNodeDirectories(serviceDataDirectory(machine), machine, true)),
  ];
}

/**
 * Reports whether the process that last locked a data directory still exists on this machine.
 *
 * The commands test the lock itself, which Node.js cannot do. The result differs from theirs if the
 * holder runs on another machine or in a container, or if it crashed and its PID has been reused.
 */
export function hasLiveHolder({ directory }: NodeDirectory): boolean {
  const holder = readStoredHolder(directory);
  if (holder === null || holder.pid === null || !hasLocalPid(holder)) return false;
  try {
    return process.kill(holder.pid, 0);
  } catch (error) {
    return toDiskError(error, directory).code === "EPERM";
  }
}

/**
 * Returns the last known peer addresses from the identity files of `nodes`.
 *
 * @param cluster - The cluster whose addresses to return, or null for all clusters.
 */
export function savedPeerAddresses(
  nodes: readonly NodeDirectory[],
  cluster: string | null,
): readonly Address[] {
  const texts = nodes
    .filter((node) => (cluster ?? node.cluster) === node.cluster)
    .flatMap(({ directory }) => Object.values(readStoredIdentity(directory)?.addresses ?? {}));
  return [...new Set(texts)].flatMap((text) => parseAddress(text) ?? []);
}

/** Reads the identity file of a data directory. Returns null if it is missing or invalid. */
export function readStoredIdentity(directory: string): Identity | null {
  const file = orNull(() => readSmallFile(join(directory, IDENTITY_FILE), MAX_IDENTITY_BYTES));
  if (file === null) return null;
  const decoded = decodeIdentityFile(file.bytes);
  const isValid = typeof decoded !== "string" && "identity" in decoded;
  return isValid ? decoded.identity : null;
}
