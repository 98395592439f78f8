/**
 * Formats the messages that explain why a data directory cannot be used, and what to do about it.
 */

import { messageOf } from "../base/text.ts";
import type { NodeId } from "../base/types.ts";
import { formatHourAndMinute } from "../os/clock.ts";
import { DiskFailure } from "../os/disk.ts";
import { machineBootId } from "../os/host.ts";
import { isSuspended } from "../os/process.ts";
import type { IdentityProblem } from "../storage/directory/identity.ts";
import type { LockHolder } from "../storage/directory/lock-holder.ts";
import { clusterFlag, CommandSuggestions } from "./command-suggestions.ts";
import { advice, shellQuote } from "./format.ts";

/** A node ID together with the name of the node's cluster. */
export interface NodeOfCluster {
  readonly cluster: string;
  readonly id: NodeId;
}

/** The data directory that the user tried to open, and the node for which it was requested. */
export interface DirectoryRequest extends NodeOfCluster {
  readonly path: string;
  readonly suggestions: CommandSuggestions;
}

/**
 * Explains that another process has locked a data directory. That process may be running or
 * suspended on this machine, or running on another machine that shares the directory.
 *
 * @param owner - The node that the directory belongs to, which may not be the requested one.
 * @param action - What the user tried to do, such as "recover". Omit it for starting the node.
 */
export function formatDirectoryLocked(
  holder: LockHolder | null,
  { path, cluster, id, suggestions }: DirectoryRequest,
  owner: NodeOfCluster,
  action?: string,
): string {
  const failed = action === undefined ? "" : `cannot ${action}: `;
  const inUse = `${failed}data directory ${path} is in use`;
  if (holder === null)
    return `${inUse} by another process\nThe process cannot be identified. Try again after it has exited.`;
  const { host, address, pid, sinceMs } = holder;
  if (isOnAnotherMachine(holder)) {
    const holderMachine = address === "" ? host : `${host} (${address.split(":")[0] ?? ""})`;
    const shared = `${inUse} on another machine, ${holderMachine}\nThe two machines share this directory, for example as part of a network home directory.`;
    return action === undefined
      ? `${shared}\n${advice("Each machine needs its own node ID. To start a different node on this machine:", suggestions.up(id + 1))}`
      : `${shared}\nStop the node on that machine first.`;
  }
  const isRequestedNode = owner.id === id && owner.cluster === cluster;
  const node = `node ${owner.id} of cluster "${owner.cluster}"`;
  const subject = isRequestedNode ? `${failed}${node}` : `${inUse} by ${node}, which`;
  const suspended = formatSuspended(holder);
  if (suspended !== null) return `${subject} is ${suspended}`;
  const flag = clusterFlag(owner.cluster);
  const state = isRequestedNode && action === undefined ? "already running" : "running";
  const processText = pid === null ? "in another PID namespace, such as a container" : `PID ${pid}`;
  return [
    `${subject} is ${state} on this machine (${processText}, since ${formatHourAndMinute(sinceMs)})`,
    advice("To see its status:", `${suggestions.executable} status${flag}`),
    advice("To stop it:", `${suggestions.executable} stop ${owner.id}${flag}`),
  ].join("\n");
}

/**
 * Reports whether the process that locked a data directory runs on another machine that shares the
 * directory.
 */
export function isOnAnotherMachine({ machineBootId: holderBootId }: LockHolder): boolean {
  return holderBootId !== null && holderBootId !== machineBootId();
}

/**
 * Explains how to resume the process that locked a data directory, if it is suspended on this
 * machine. The text continues a message that begins with "node 1 is". Returns null if the process
 * is not suspended.
 */
export function formatSuspended(holder: LockHolder | null): string | null {
  const pid = holder?.pid ?? null;
  if (pid === null || !isSuspended(pid)) return null;
  const next = advice('To resume it, run "fg" in its terminal. To kill it:', `kill -9 ${pid}`);
  return `suspended (Ctrl-Z, PID ${pid})\n${next}`;
}

/** Explains that a directory belongs to another node or program, or has a corrupt identity. */
export function formatIdentityProblem(
  { problem, found, reason }: IdentityProblem,
  { path, cluster, id, suggestions }: DirectoryRequest,
): string {
  if (problem === "unreadable")
    return `corrupt data in ${path}: ${reason}\nThe node cannot start. Nothing was changed.\n${rejoinAdvice(suggestions.wipe(id), suggestions.up(id), suggestions.command(`members replace ${id}`))}`;
  const failed = explainUnusable(path, reason);
  if (problem === "other files") return `${failed}\nChoose an empty directory with --data-dir DIR.`;
  const owner = found ?? { cluster, id };
  const flag = owner.cluster === cluster ? suggestions.clusterFlag : ` --cluster ${owner.cluster}`;
  const start = new CommandSuggestions(suggestions.executable, flag).up({
    id: owner.id,
    dataDir: path,
  });
  return [
    failed,
    advice("To start the node that the directory belongs to:", start),
    `To start node ${id} of cluster "${cluster}" instead, choose another directory with --data-dir DIR.`,
  ].join("\n");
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

/** Explains how to bring back a node whose data cannot be repaired, given the three commands. */
export function rejoinAdvice(wipe: string, up: string, replace: string): string {
  return [
    advice(
      "If the other voters do not form a quorum, do not delete this data, because it may be the only copy of some entries.\nIf they do form a quorum, wipe this node and start it again, so that it can copy the log from them:",
      wipe,
      up,
    ),
    advice(
      "Then, to add the node to the cluster again, run this on the machine of any other member:",
      replace,
    ),
  ].join("\n");
}

/** The advice for stored data whose format this version of raft does not support. */
export const UNSUPPORTED_FORMAT_ADVICE =
  "Nothing was changed. Use a version of raft that supports this data format.";

/** Explains that a file of a running node was deleted or replaced. */
export function formatFileRemoved(
  file: string,
  { path, cluster, id, suggestions }: DirectoryRequest,
): string {
  return [
    `${path}/${file} was deleted or replaced while the node was running`,
    advice(
      "The node has stopped, because it can no longer store entries safely. Start it again:",
      suggestions.up(id),
    ),
    advice(
      `Then, to add it to cluster "${cluster}" again, run this on the machine of any other member:`,
      suggestions.command(`members replace ${id}`),
    ),
  ].join("\n");
}

/** Explains why a data directory cannot be used. Suggests another directory only if this one cannot
 *  contain the node's data, because the node would otherwise start empty and forget its votes. */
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
