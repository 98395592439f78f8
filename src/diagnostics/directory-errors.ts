/** Why a data directory cannot be used, in the words that a person reads. */

import type { NodeId } from "../base/types.ts";
import { formatHourAndMinute } from "../os/clock.ts";
import { DiskFailure } from "../os/disk.ts";
import { isSuspended, machineBootId } from "../os/process.ts";
import type { IdentityProblem } from "../storage/directory/identity.ts";
import type { LockHolder } from "../storage/directory/lock.ts";
import { clusterFlag, Hints } from "./command-suggestions.ts";
import { advice, shellQuote } from "./format.ts";

/** A node and its cluster. */
export interface NodeOfCluster {
  readonly cluster: string;
  readonly id: NodeId;
}

/** What was asked for. */
export interface Refused extends NodeOfCluster {
  readonly path: string;
  readonly hints: Hints;
}

/**
 * Explains that another process has locked a data directory. That process may be running or
 * suspended on this machine, or running on another machine that shares the directory.
 *
 * @param owner - The node that the directory belongs to, which may not be the requested one.
 * @param action - What the user tried to do, such as "recover". Omit it for starting the node.
 */
export function heldSentence(
  holder: LockHolder | null,
  { path, cluster, id, hints }: Refused,
  owner: NodeOfCluster,
  action?: string,
): string {
  const failed = action === undefined ? "" : `cannot ${action}: `;
  const inUse = `${failed}data directory ${path} is in use`;
  if (holder === null)
    return `${inUse} by another process\nThe process cannot be identified. Try again after it has exited.`;
  const { host, address, pid, sinceMs } = holder;
  if (isElsewhere(holder)) {
    const at = address === "" ? host : `${host} (${address.split(":")[0] ?? ""})`;
    const shared = `${inUse} on another machine, ${at}\nThe two machines share this directory, for example as part of a network home directory.`;
    return action === undefined
      ? `${shared}\n${advice("Each machine needs its own node ID. To start a different node on this machine:", hints.up(id + 1))}`
      : `${shared}\nStop the node on that machine first.`;
  }
  const isWanted = owner.id === id && owner.cluster === cluster;
  const node = `node ${owner.id} of cluster "${owner.cluster}"`;
  const subject = isWanted ? `${failed}${node}` : `${inUse} by ${node}, which`;
  const suspended = suspendedText(holder);
  if (suspended !== null) return `${subject} is ${suspended}`;
  const flag = clusterFlag(owner.cluster);
  const state = isWanted && action === undefined ? "already running" : "running";
  const where = pid === null ? "in another PID namespace, such as a container" : `PID ${pid}`;
  return [
    `${subject} is ${state} on this machine (${where}, since ${formatHourAndMinute(sinceMs)})`,
    advice("To see its status:", `${hints.executable} status${flag}`),
    advice("To stop it:", `${hints.executable} stop ${owner.id}${flag}`),
  ].join("\n");
}

/** True when the holder runs on another machine, which shares the directory. */
export function isElsewhere({ machineBootId: theirs }: LockHolder): boolean {
  return theirs !== null && theirs !== machineBootId();
}

/** Returns the rest of a message that begins with "node 1 is", if the holder is a suspended process
 *  on this machine, and null otherwise. */
export function suspendedText(holder: LockHolder | null): string | null {
  const pid = holder?.pid ?? null;
  if (pid === null || !isSuspended(pid)) return null;
  const next = advice('To resume it, run "fg" in its terminal. To kill it:', `kill -9 ${pid}`);
  return `suspended (Ctrl-Z, PID ${pid})\n${next}`;
}

/** Explains that a directory belongs to another node or program, or has a corrupt identity. */
export function identitySentence(
  { problem, found, reason }: IdentityProblem,
  { path, cluster, id, hints }: Refused,
): string {
  if (problem === "unreadable")
    return `corrupt data in ${path}: ${reason}\nThe node cannot start. Nothing was changed.\n${rejoinAdvice(hints.wipe(id), hints.up(id), hints.command(`members replace ${id}`))}`;
  const failed = unusableSentence(path, reason);
  if (problem === "other files") return `${failed}\nChoose an empty directory with --data-dir DIR.`;
  const owner = found ?? { cluster, id };
  const flag = owner.cluster === cluster ? hints.clusterFlag : ` --cluster ${owner.cluster}`;
  const start = new Hints(hints.executable, flag).up({ id: owner.id, dataDir: path });
  return [
    failed,
    advice("To start the node that the directory belongs to:", start),
    `To start node ${id} of cluster "${cluster}" instead, choose another directory with --data-dir DIR.`,
  ].join("\n");
}

/** Returns the first line of a corruption report. `file` is "." if no single file is at fault. */
export function corruptionText(
  directory: string,
  { file, offset }: { readonly file: string; readonly offset: number },
  reason: string,
): string {
  const place = file === "." ? directory : `${directory}/${file} at byte ${offset}`;
  return `corrupt data in ${place}: ${reason}`;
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

/** What to do about data in a format that this version does not support. */
export const UNSUPPORTED_FORMAT_ADVICE =
  "Nothing was changed. Use a version of raft that supports this data format.";

/** Explains that a file of a running node was deleted or replaced. */
export function goneSentence(file: string, { path, cluster, id, hints }: Refused): string {
  return [
    `${path}/${file} was deleted or replaced while the node was running`,
    advice(
      "The node has stopped, because it can no longer store entries safely. Start it again:",
      hints.up(id),
    ),
    advice(
      `Then, to add it to cluster "${cluster}" again, run this on the machine of any other member:`,
      hints.command(`members replace ${id}`),
    ),
  ].join("\n");
}

/** Explains why a data directory cannot be used. Suggests another directory only if this one cannot
 *  contain the node's data, because the node would otherwise start empty and forget its votes. */
export function unusableSentence(path: string, error: unknown): string {
  const isInTheWay = error instanceof DiskFailure && error.code === "ENOTDIR";
  const another = isInTheWay ? "\nChoose another directory with --data-dir DIR." : "";
  return `${formatUnusable(path, reasonAt(path, error))}${another}`;
}

/** Says why a data directory cannot be used, without advice. */
export function formatUnusable(path: string, reason: string): string {
  return `cannot use the data directory ${path}: ${reason}`;
}

/** Explains that the disk is full, and warns against deleting the log to free some space. */
export function noRoomSentence(error: DiskFailure, { path, hints }: Refused): string {
  const read = `${hints.executable} log --offline ${shellQuote(path)}`;
  return `${unusableSentence(path, error)}\n${advice("Do not delete any files in the data directory. To read the log in the meantime:", read)}`;
}

/** Returns the message of an error for a text that already names `path`. The path in the error is
 *  omitted if it is `path` or lies below it. */
export function reasonAt(path: string, error: unknown): string {
  if (error instanceof DiskFailure && error.path.startsWith(path)) return error.reason;
  return error instanceof Error ? error.message : String(error);
}
