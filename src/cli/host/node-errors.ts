/** Refuses a data directory that a node is using, or whose format this version cannot read. */

import { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatUnsupportedData, type NodeOfCluster } from "../../diagnostics/directory-errors.ts";
import { formatDirectoryLocked } from "../../diagnostics/lock-errors.ts";
import type { LocalNode } from "../../client/lookup/node-scan.ts";
import { unsupportedReasonOf } from "../../storage/offline/real-directory.ts";
import { CommandError, EXIT } from "../exit-codes.ts";

/**
 * Refuses a data directory or backup whose format this version cannot read. Call it before a
 * command locks or changes the directory.
 *
 * @param action - Completes "cannot ...", for example "read /mnt/backup".
 * @throws {CommandError} With exit code 8.
 */
export function checkDataFormat(directory: string, action: string, executable: string): void {
  const reason = unsupportedReasonOf(directory);
  if (reason === null) return;
  throw new CommandError(formatUnsupportedData(action, reason, executable), EXIT.rejected);
}

/**
 * Returns the error (exit code 8) with which `raft up` reports that `node` already uses a data
 * directory. The last parameter is the node that the user tried to start, if that is another node.
 */
export function directoryInUseError(
  node: Omit<LocalNode, "origin" | "identity">,
  executable: string,
  { cluster, id }: NodeOfCluster = node,
): CommandError {
  const { directory: path, holder } = node;
  const suggestions = new CommandSuggestions(executable, cluster);
  return new CommandError(
    formatDirectoryLocked(holder, { path, cluster, id, suggestions }, node),
    EXIT.rejected,
  );
}

/**
 * Returns the error (exit code 8) for a command that needs the data of a stopped node.
 *
 * @param action - Completes "cannot ...", for example "recover".
 */
export function nodeRunningError(
  action: string,
  node: LocalNode,
  executable: string,
): CommandError {
  const { directory: path, holder, cluster, id } = node;
  const subject = {
    path,
    cluster,
    id,
    suggestions: new CommandSuggestions(executable, cluster),
  };
  return new CommandError(formatDirectoryLocked(holder, subject, node, action), EXIT.rejected);
}
