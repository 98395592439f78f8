/**
 * Lists, adopts and reaps the descendants of this process. Only Linux can adopt orphans and list
 * descendants. On other systems, those functions do nothing or return an empty list.
 */

import { ptr } from "bun:ffi";
import { readdirSync } from "node:fs";
import { constants } from "node:os";
import { processStat } from "../process.ts";
import { IS_LINUX, libc, libcProblem, prctl } from "./libc.ts";

const [PR_SET_PDEATHSIG, PR_SET_NAME, PR_SET_CHILD_SUBREAPER] = [1, 15, 36];
const WNOHANG = 1;

/** The IDs of each process's children, by its own ID. */
export type ProcessTree = ReadonlyMap<number, readonly number[]>;

/** Makes this process the parent of every descendant whose own parent exits. */
export function adoptOrphans(): void {
  prctl(PR_SET_CHILD_SUBREAPER, 1);
}

/**
 * Asks Linux to kill this process when its parent exits. Does nothing on other systems, or if the C
 * library cannot be called.
 */
export function dieWithParent(): void {
  if (IS_LINUX && libcProblem() === null) prctl(PR_SET_PDEATHSIG, constants.signals.SIGKILL);
}

/** Sets the process name that ps(1), pkill(1) and killall(1) see. The limit is 15 bytes. */
export function setProcessName(name: string): void {
  prctl(PR_SET_NAME, ptr(Buffer.from(`${name}\0`)));
}

/**
 * Reaps all children that have exited, without waiting. Do not call it while a child that the
 * runtime has spawned is alive.
 *
 * @returns The exit codes by process ID (128 + N for signal N), and whether any children remain.
 */
export function reapChildren(): {
  readonly exits: ReadonlyMap<number, number>;
  readonly hasChildren: boolean;
} {
  const exits = new Map<number, number>();
  const status = new Int32Array(1);
  for (;;) {
    const pid = libc().waitpid(-1, status, WNOHANG);
    if (pid <= 0) return { exits, hasChildren: pid === 0 };
    const [bits = 0] = status;
    exits.set(pid, (bits & 0x7f) === 0 ? (bits >> 8) & 0xff : 128 + (bits & 0x7f));
  }
}

/** Lists the children of this process. */
export function listChildren(tree = childrenByParent()): readonly number[] {
  return tree.get(process.pid) ?? [];
}

/** Lists the descendants of this process, omitting the subtrees of the processes in `except`. */
export function listDescendants(
  except: readonly number[] = [],
  tree = childrenByParent(),
): readonly number[] {
  const descendantsOf = (parent: number): number[] =>
    (tree.get(parent) ?? []).flatMap((pid) =>
      except.includes(pid) ? [] : [pid, ...descendantsOf(pid)],
    );
  return descendantsOf(process.pid);
}

function childrenByParent(): ProcessTree {
  const pids = IS_LINUX ? readdirSync("/proc").map(Number).filter(Number.isInteger) : [];
  return Map.groupBy(pids, (pid) => Number(processStat(pid)?.[1]));
}
