/** A program that must never run twice at once: it writes the token of its lock into a file, again
 *  and again. Where those never fall no two ever wrote beside each other. */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { RunningProcess, ProcessFixture } from "./process-fixture.ts";

export const WRITER_SCRIPT = 'while :; do echo "$RAFT_LOCK_TOKEN"; sleep 0.05; done >>"$0"';

/** `raft lock NAME` around that program. SIGTERM does not end it, where its name says so. */
export function startWriter(fixture: ProcessFixture, name: string): RunningProcess {
  const script = name.includes("ignores SIGTERM")
    ? `trap "" TERM; ${WRITER_SCRIPT}`
    : WRITER_SCRIPT;
  return fixture.start(["lock", name, "--", "sh", "-c", script, join(fixture.directory, name)]);
}

/** What was written under that lock, in this order. */
export function readTokens(fixture: ProcessFixture, name: string): number[] {
  return readLines(join(fixture.directory, name)).map(Number);
}

export function readLines(file: string): string[] {
  return existsSync(file) ? readFileSync(file, "utf8").split("\n").filter(Boolean) : [];
}

/** That process, the one that it has started first, and so on: `raft lock`, the one that keeps its
 *  deadlines, the command. */
function processChain(pid: number): readonly number[] {
  try {
    const [child = ""] = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ");
    return child === "" ? [pid] : [pid, ...processChain(Number(child))];
  } catch {
    // It has ended meanwhile.
    return [pid];
  }
}

/** Signals those at these places in the chain of `rootPid`. */
export function signalProcessChain(
  rootPid: number,
  depths: readonly number[],
  name: NodeJS.Signals,
): void {
  const chain = processChain(rootPid);
  for (const pid of depths.flatMap((depth) => chain[depth] ?? [])) {
    try {
      process.kill(pid, name);
    } catch {
      // It has ended meanwhile.
    }
  }
}
