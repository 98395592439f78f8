/** A program that must never run twice at once: it writes the token of its lock into a file, again
 *  and again. Where those never fall no two ever wrote beside each other. */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Running, World } from "./process-fixture.ts";

export const WRITER = 'while :; do echo "$RAFT_LOCK_TOKEN"; sleep 0.05; done >>"$0"';

/** `raft lock NAME` around that program. SIGTERM does not end it, where its name says so. */
export function startWriter(world: World, name: string): Running {
  const script = name.includes("ignores SIGTERM") ? `trap "" TERM; ${WRITER}` : WRITER;
  return world.start(["lock", name, "--", "sh", "-c", script, join(world.directory, name)]);
}

/** What was written under that lock, in this order. */
export function tokensOf(world: World, name: string): number[] {
  return linesOf(join(world.directory, name)).map(Number);
}

export function linesOf(file: string): string[] {
  return existsSync(file) ? readFileSync(file, "utf8").split("\n").filter(Boolean) : [];
}

/** That process, the one that it has started first, and so on: `raft lock`, the one that keeps its
 *  deadlines, the command. */
function chainOf(pid: number): readonly number[] {
  try {
    const [child = ""] = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ");
    return child === "" ? [pid] : [pid, ...chainOf(Number(child))];
  } catch {
    // It has ended meanwhile.
    return [pid];
  }
}

/** Signals those at these places in the chain of `first`. */
export function signalAt(first: number, places: readonly number[], name: NodeJS.Signals): void {
  const chain = chainOf(first);
  for (const pid of places.flatMap((place) => chain[place] ?? [])) {
    try {
      process.kill(pid, name);
    } catch {
      // It has ended meanwhile.
    }
  }
}
