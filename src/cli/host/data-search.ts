/** Finds the data directories and backups that a directory argument refers to. */

import { join } from "node:path";
import { DEFAULT_CLUSTER } from "../../base/access.ts";
import { formatUnsupportedData } from "../../diagnostics/directory-errors.ts";
import {
  absolutePath,
  type HostEnvironment,
  findStateDirectory,
} from "../../client/lookup/paths.ts";
import { isDirectory, isRegularFile, listDirectories } from "../../base/os/file-system.ts";
import { inspect } from "../../storage/offline/real-directory.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT } from "../exit-codes.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { listDefaultNodesChecked, checkTreeAccess } from "./local-nodes.ts";
import { tryInspect, readLocalNode } from "./node-data.ts";

/**
 * Returns the data directories and backups in or below `path`. If `path` is null, returns the nodes
 * in the default locations.
 *
 * @param cluster - The cluster whose data to return, or null for all clusters.
 * @throws {CommandError} With exit code 2 if no data is found, or 8 if the data has a format that
 *   this version cannot read.
 * @throws {DiskFailure} If the directory, or one of its files, cannot be opened.
 */
export function findNodesWithData(
  path: string | null,
  cluster: string | null,
  { machine, executable }: CommandContext,
): readonly LocalNode[] {
  const absolute = path === null ? null : absolutePath(machine, path);
  const found =
    absolute === null
      ? listDefaultNodesChecked(machine, cluster)
      : findNodesUnder(absolute, cluster);
  const nodes = found.filter((node) => (cluster ?? node.cluster) === node.cluster);
  for (const { directory } of nodes) {
    const need = tryInspect(directory)?.unsupportedReason ?? null;
    if (need !== null)
      throw new CommandError(
        formatUnsupportedData(`read ${directory}`, need, executable),
        EXIT.rejected,
      );
  }
  if (nodes.length > 0) return nodes;
  const searchedDirectory = absolute ?? defaultSearchDirectory(machine, cluster);
  if (searchedDirectory !== null) checkTreeAccess(searchedDirectory, 2);
  // The search has skipped a directory with a file that cannot be opened. This throws the reason.
  if (absolute !== null && found.length === 0) inspect(absolute);
  if (absolute !== null && isRegularFile(absolute))
    throw new CommandError(
      `"${path}" is a file, but a data directory or a backup is a directory`,
      EXIT.usage,
    );
  if (absolute !== null && !isDirectory(absolute))
    throw new CommandError(`directory "${path}" does not exist`, EXIT.usage);
  const ofCluster = cluster === null ? "" : ` of cluster "${cluster}"`;
  const location =
    path === null
      ? "on this machine\nIf the data is not in the default location, specify its directory."
      : `in ${path}`;
  throw new CommandError(`no node data or backup${ofCluster} was found ${location}`, EXIT.usage);
}

/**
 * Returns the default directory for the data of `cluster`, or of all clusters if `cluster` is null.
 * Returns null if the user has no home directory.
 */
function defaultSearchDirectory(machine: HostEnvironment, cluster: string | null): string | null {
  const state = findStateDirectory(machine);
  return state === null || cluster === null ? state : join(state, cluster);
}

/**
 * Returns the node whose data is in `directory`. If there is none, searches up to `levels` levels
 * of subdirectories, which covers the layout CLUSTER/ID.
 */
export function findNodesUnder(directory: string, cluster: string | null, levels = 2): LocalNode[] {
  const node = readLocalNode(directory, { cluster: cluster ?? DEFAULT_CLUSTER, id: 1 });
  if (node !== null) return [node];
  if (levels === 0) return [];
  return listDirectories(directory).flatMap((name) =>
    findNodesUnder(join(directory, name), cluster, levels - 1),
  );
}
