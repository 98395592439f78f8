/** Finds the data directories and backups that a directory argument refers to. */

import { join } from "node:path";
import { UNSUPPORTED_FORMAT_ADVICE } from "../../diagnostics/directory-errors.ts";
import { isDirectory, listDirectories } from "../../os/file-system.ts";
import { DEFAULT_CLUSTER } from "../args/options.ts";
import { CommandError } from "../exit-codes.ts";
import { dataOf, nodeSeenIn, nodesHere, refuseHidden, type NodeHere } from "./local-nodes.ts";
import { absolutePath, type Machine, maybeStateDirectory } from "./paths.ts";

/** The node or the backup in a directory, or those below it; null: the nodes in the usual places.
 *  Throws a CommandError: 2 when there is none, 8 where another release wrote one. */
export function nodesWithData(
  typed: string | null,
  cluster: string | null,
  machine: Machine,
): readonly NodeHere[] {
  const place = typed === null ? null : absolutePath(machine, typed);
  const found = place === null ? nodesHere(machine, cluster) : nodesUnder(place, cluster);
  const nodes = found.filter((node) => (cluster ?? node.cluster) === node.cluster);
  for (const { directory } of nodes) {
    const need = dataOf(directory)?.unsupportedReason ?? null;
    if (need !== null)
      throw new CommandError(`cannot read ${directory}: ${need}\n${UNSUPPORTED_FORMAT_ADVICE}`, 8);
  }
  if (nodes.length > 0) return nodes;
  const looked = place ?? usualPlace(machine, cluster);
  if (looked !== null) refuseHidden(looked, 2);
  if (place !== null && !isDirectory(place))
    throw new CommandError(`directory "${typed}" does not exist`, 2);
  const what = cluster === null ? "" : ` of cluster "${cluster}"`;
  const where =
    typed === null
      ? "on this machine\nIf the data is not in the default location, specify its directory."
      : `in ${typed}`;
  throw new CommandError(`no node data or backup${what} was found ${where}`, 2);
}

/** Where the data of a cluster, or of all, lies unless another place is named; null: this account
 *  has none. */
function usualPlace(machine: Machine, cluster: string | null): string | null {
  const state = maybeStateDirectory(machine);
  return state === null || cluster === null ? state : join(state, cluster);
}

/** The node in a directory, or those in the directories of a cluster or of all clusters. */
export function nodesUnder(directory: string, cluster: string | null, levels = 2): NodeHere[] {
  const node = nodeSeenIn(directory, { cluster: cluster ?? DEFAULT_CLUSTER, id: 1 });
  if (node !== null) return [node];
  if (levels === 0) return [];
  return listDirectories(directory).flatMap((name) =>
    nodesUnder(join(directory, name), cluster, levels - 1),
  );
}
