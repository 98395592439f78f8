/** Why a data directory cannot be used, in the words that a person reads. */

import type { NodeId } from "../base/types.ts";
import { DiskFailure, type IdentityProblem } from "../storage/types.ts";
import type { LockHolder } from "../storage/lock.ts";
import { isSuspended, machineBootId } from "../storage/real-disk.ts";
import { hourAndMinute } from "../transport/clock.ts";
import { clusterFlag, Hints } from "./hints.ts";
import { shellQuote } from "./wording.ts";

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

/** Somebody else holds the lock: here, suspended here, or on another machine that shares the
 *  directory. `owner`: whose it is, which may be another node than the one that was to start. */
export function heldSentence(
  holder: LockHolder | null,
  { path, cluster, id, hints }: Refused,
  owner: NodeOfCluster,
): string {
  if (holder === null) return `${path} is in use by another process, which left no name`;
  const { host, address, pid, sinceMs } = holder;
  if (isElsewhere(holder)) {
    const at = address === "" ? host : `${host} (${address.split(":")[0] ?? ""})`;
    return (
      `this directory is in use on another machine, ${at}: your home is shared. ` +
      `Give this machine its own id: ${hints.up(id + 1)}`
    );
  }
  const isWanted = owner.id === id && owner.cluster === cluster;
  const node = `node ${owner.id} of cluster ${owner.cluster}`;
  const who = isWanted ? node : `${path} belongs to ${node}, which`;
  const suspended = suspendedText(holder);
  if (suspended !== null) return `${who} is ${suspended}`;
  const flag = clusterFlag(owner.cluster);
  const where = pid === null ? "in another PID namespace, such as a container" : `pid ${pid}`;
  return (
    `${who} already runs here: ${where}, since ${hourAndMinute(sinceMs)}.    ` +
    `See it: ${hints.executable} status${flag}    Stop it: ${hints.executable} stop ${owner.id}${flag}`
  );
}

/** True when the holder runs on another machine, which shares the directory. */
export function isElsewhere({ machineBootId: theirs }: LockHolder): boolean {
  return theirs !== null && theirs !== machineBootId();
}

/** What a process is that was suspended here, and how it is woken; null: it was not, or nobody can
 *  tell. */
export function suspendedText(holder: LockHolder | null): string | null {
  const pid = holder?.pid ?? null;
  if (pid === null || !isSuspended(pid)) return null;
  return `suspended (Ctrl-Z), pid ${pid}: type fg in its terminal, or kill -9 ${pid}`;
}

/** The directory is somebody else's, or cannot be read. */
export function identitySentence(
  { problem, found, reason }: IdentityProblem,
  { path, cluster, id, hints }: Refused,
): string {
  if (problem === "unreadable")
    return `storage damaged: ${path}: ${reason}. Nothing was changed. To start this node empty: ${hints.wipe(id)}`;
  const another = "name another directory: --data-dir DIR";
  if (problem === "other files") return `${path}: ${reason}; ${another}`;
  const owner = found ?? { cluster, id };
  const flag = owner.cluster === cluster ? hints.clusterFlag : ` --cluster ${owner.cluster}`;
  const start = new Hints(hints.executable, flag).up({ id: owner.id, dataDir: path });
  return `${path}: ${reason}. Start that one: ${start}; or ${another}`;
}

/** A file that a running node writes to is no longer the one under its name. */
export function goneSentence(file: string, { path, cluster, id, hints }: Refused): string {
  return (
    `storage damaged: ${path}/${file} was removed or replaced while this node ran, so it acknowledges nothing more. ` +
    `Start it again: ${hints.up(id)}, then on any other node of cluster ${cluster} ${hints.command(`members replace ${id}`)}`
  );
}

/** The operating system does not let the directory be used. Another one is named only where none of
 *  this node's data can be: else the node would begin anew there, with another memory. */
export function unusableSentence(path: string, error: unknown): string {
  const isInTheWay = error instanceof DiskFailure && error.code === "ENOTDIR";
  const another = isInTheWay ? ". Name another: --data-dir DIR" : "";
  return `cannot use the data directory ${path}: ${reasonAt(path, error)}${another}`;
}

/** The same of a full disk with a log on it, whose files are the first that a person finds. */
export function noRoomSentence(error: DiskFailure, { path, hints }: Refused): string {
  const read = `${hints.executable} log --offline ${shellQuote(path)}`;
  return `${unusableSentence(path, error)}. Delete none of the files in that directory. To read the log meanwhile: ${read}`;
}

/** What an error says of a path that was named already, or of a file below it. */
export function reasonAt(path: string, error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return text.startsWith(path) ? text.slice(path.length).replace(/^[^:]*: /, "") : text;
}
