/**
 * Formats the messages that explain why a data directory cannot be used, and what to do about it.
 */

import { messageOf } from "../base/text.ts";
import type { NodeId } from "../base/types.ts";
import { DiskFailure } from "../base/os/disk.ts";
import type { IdentityProblem } from "../storage/directory/identity.ts";
import type { CommandSuggestions } from "./command-suggestions.ts";
import { advice, shellQuote } from "./format.ts";

/** A node ID together with the name of the node's cluster. */
export interface NodeOfCluster {
  readonly cluster: string;
  readonly id: NodeId;
}

/** A node whose data is on this machine. */
export interface NodeData extends NodeOfCluster {
  /**
   * The value of --data-dir that selects this node, or null if the node is in the default location.
   */
  readonly dataDir: string | null;
}

/** The data directory that the user tried to open, and the node for which it was requested. */
export interface DirectoryRequest extends NodeOfCluster {
  readonly path: string;
  readonly suggestions: CommandSuggestions;
}

/** Explains that a directory belongs to another node or program, or has a corrupt identity. */
export function formatIdentityProblem(
  { problem, found, reason }: IdentityProblem,
  { path, suggestions }: DirectoryRequest,
): string {
  if (problem === "unreadable")
    return `corrupt data in ${path}: ${reason}\nThe node cannot start. Nothing was changed.\n${rejoinAdvice(suggestions.executable)}`;
  const failed = explainUnusable(path, reason);
  if (found === null) return `${failed}\nChoose an empty directory with --data-dir DIR.`;
  return `${failed}\n${formatOnlyOwner(found)}`;
}

/** Explains that only `owner` can use a data directory, which the preceding sentence must name. */
export function formatOnlyOwner(owner: NodeOfCluster): string {
  return `Only the node with ${formatNodeFlags({ ...owner, dataDir: null })} can use it. Any other node needs a directory of its own.`;
}

/** Returns the options of `raft up` that select a node's data. Its other options are not known. */
export function formatNodeFlags(node: NodeData): string {
  return `--id ${node.id}${formatDataFlags(node)}`;
}

/** Returns the command that deletes the data of a stopped node that was found on this machine. */
export function formatWipeCommand(node: NodeData, executable: string): string {
  return `${executable} wipe ${node.id}${formatDataFlags(node)}`;
}

function formatDataFlags({ cluster, dataDir }: NodeData): string {
  return ` --cluster ${cluster}${dataDir === null ? "" : ` --data-dir ${shellQuote(dataDir)}`}`;
}

/** Returns the first line of a corruption report. `file` is "." if no single file is at fault. */
export function formatCorruption(
  directory: string,
  { file, offset }: { readonly file: string; readonly offset: number },
  reason: string,
): string {
  const location = file === "." ? directory : `${directory}/${file} at byte ${offset}`;
  return `corrupt data in ${location}: ${reason}`;
}

/** Explains how to bring back a node whose data cannot be repaired. */
export function rejoinAdvice(executable: string): string {
  return advice(
    "Keep this data, because it may be the only copy of some entries. If the other voters form a quorum, wipe the node with --save-old and replace the member, as described in:",
    `${executable} help operations replace-a-machine`,
  );
}

/**
 * Explains that another version of raft wrote the data in a directory.
 *
 * @param action - What has failed. It completes "cannot ...", for example "read /mnt/backup".
 */
export function formatUnsupportedData(action: string, reason: string, executable: string): string {
  return advice(
    `cannot ${action}: ${reason} (UNSUPPORTED_FORMAT)\nNothing was changed. Keep the data, and use it with a version of raft that supports its format. This version needs a directory of its own. See:`,
    `${executable} help troubleshooting the-data-was-written-by-another-version`,
  );
}

/** Explains that a file of a running node was deleted or replaced. */
export function formatFileRemoved(
  file: string,
  { path, cluster, id, suggestions }: DirectoryRequest,
): string {
  return advice(
    `${path}/${file} was deleted or replaced while the node was running\n` +
      `The node has stopped, because it can no longer store entries safely. Start it again as you did before. Then, to add it to cluster "${cluster}" again, run this on the machine of any other member:`,
    suggestions.command(`members replace ${id}`),
  );
}

/**
 * Explains why a data directory cannot be used. Suggests another directory only if this one cannot
 * contain the node's data, because the node would otherwise start empty and forget its votes.
 */
export function explainUnusable(path: string, error: unknown): string {
  const isNotDirectory = error instanceof DiskFailure && error.code === "ENOTDIR";
  const remedy = isNotDirectory ? "\nChoose another directory with --data-dir DIR." : "";
  return `${formatUnusable(path, errorReason(path, error))}${remedy}`;
}

/** Formats the line that says why a data directory cannot be used, without any advice. */
export function formatUnusable(path: string, reason: string): string {
  return `cannot use the data directory ${path}: ${reason}`;
}

/** Explains that the disk is full, and warns against deleting the log to free some space. */
export function formatNoFreeSpace(
  error: DiskFailure,
  { path, suggestions }: DirectoryRequest,
): string {
  const read = `${suggestions.executable} log --offline ${shellQuote(path)}`;
  return `${explainUnusable(path, error)}\n${advice("Do not delete any files in the data directory. To read the log in the meantime:", read)}`;
}

/**
 * Returns the message of an error, for use in a sentence that already names `path`. If the error
 * concerns that path or a file below it, returns only the reason, so that the path is not printed
 * twice.
 */
export function errorReason(path: string, error: unknown): string {
  if (error instanceof DiskFailure && error.path.startsWith(path)) return error.reason;
  return messageOf(error);
}
