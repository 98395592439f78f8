/**
 * Finds all processes of a command, including those whose parents have exited.
 *
 * On Linux, such orphans become children of this process (see `adoptOrphans`). Other systems give
 * them to init, so the tracker asks ps(1) there. A process then belongs to the command if
 *
 * - its environment has the marker, a variable that it has inherited from the command,
 * - it belonged to the command in the previous listing, or
 * - its parent belongs to the command.
 *
 * A process group of the command's own would be simpler. However, only one group can read the
 * terminal, and a SIGKILL to the caller's group would no longer reach the command.
 */

import { spawnSync } from "node:child_process";
import { constants } from "node:os";
import { IS_LINUX } from "./libc.ts";
import { listChildren, listDescendants, type ProcessTree } from "./process-tree.ts";
import { sendSignal } from "./signals.ts";

/** The longest wait for ps(1). */
const PS_TIMEOUT_MS = 1_000;
const MAX_PS_OUTPUT_BYTES = 256 << 20;
/** The options for all processes, with their environments and without a limit on the width. */
const PS_ARGUMENTS = ["axeww", "-o", "pid,ppid,state,lstart,command"];
/** A line of that output. The start time has five words, as in "Tue Jan  5 09:42:30 2027". */
const PS_LINE = /^ *(\d+) +(\d+) +(\S+) +((?:\S+ +){4}\d+) (.*)$/gm;

/** A process of a command. */
export interface TrackedProcess {
  readonly pid: number;
  readonly parentPid: number;
  /** The start time, which tells the process from a later one with its ID. Null until listed. */
  readonly startTime: string | null;
}

/** Lists the processes of one run of a command. */
export class ProcessTracker {
  /** The processes of the latest listing. Linux does not need them. */
  known: readonly TrackedProcess[] = [];
  readonly #marker: string;
  readonly #timeLeftMs: () => number;
  /** The processes that {@link suspendKnown} has suspended since the latest listing. */
  #suspendedPids: readonly number[] = [];

  /**
   * @param marker - An entry of the command's environment that no other process has.
   * @param timeLeftMs - Returns the time for which a listing may block the caller.
   */
  constructor(marker: string, timeLeftMs = (): number => Infinity) {
    this.#marker = marker;
    this.#timeLeftMs = timeLeftMs;
  }

  /**
   * Suspends the known processes, so that they do no work during the listing before a kill. SIGKILL
   * would hide their new children from that listing, and could hit a process that has reused an ID.
   * The next listing resumes such a process. Does nothing on Linux, which needs no ps(1).
   */
  suspendKnown(): void {
    if (IS_LINUX) return;
    this.#suspendedPids = this.known.map(({ pid }) => pid);
    for (const pid of this.#suspendedPids) sendSignal(pid, constants.signals.SIGSTOP);
  }

  /** Records the command's own process, which this process has just started. */
  addCommand(pid: number): void {
    this.known = [{ pid, parentPid: process.pid, startTime: null }];
  }

  /** Lists the command, if it still runs, and the processes whose parents have exited. */
  listRoots(): readonly number[] {
    return IS_LINUX ? listChildren() : listChildren(this.#readTree());
  }

  /** Lists all processes, omitting the subtrees of those in `except`. */
  listAll(except: readonly number[] = []): readonly number[] {
    return IS_LINUX ? listDescendants(except) : listDescendants(except, this.#readTree());
  }

  /** Returns the tree that Linux would have. If ps(1) fails, the previous listing stands. */
  #readTree(): ProcessTree {
    const timeoutMs = Math.floor(Math.min(PS_TIMEOUT_MS, this.#timeLeftMs()));
    const rows = timeoutMs > 0 ? runPs(timeoutMs) : null;
    if (rows !== null) {
      const wasKnown = ({ pid, startTime }: TrackedProcess): boolean =>
        this.known.some((old) => old.pid === pid && (old.startTime ?? startTime) === startTime);
      const members = new Set(
        rows.filter((row) => wasKnown(row) || row.text.includes(this.#marker)),
      );
      const children = Map.groupBy(rows, ({ parentPid }) => parentPid);
      // The loop also visits the members that it adds.
      for (const { pid } of members)
        for (const child of children.get(pid) ?? []) members.add(child);
      this.known = [...members].map(({ pid, parentPid, startTime }) => ({
        pid,
        parentPid,
        startTime,
      }));
      for (const pid of this.#suspendedPids)
        if (!this.known.some((member) => member.pid === pid))
          sendSignal(pid, constants.signals.SIGCONT);
      this.#suspendedPids = [];
    }
    const parents = new Map(this.known.map(({ pid, parentPid }) => [pid, parentPid]));
    return Map.groupBy(parents.keys(), (pid) => {
      const parentPid = parents.get(pid)!;
      return parents.has(parentPid) ? parentPid : process.pid;
    });
  }
}

/** Returns each live process with its arguments and environment, or null if ps(1) fails. */
function runPs(timeoutMs: number): readonly (TrackedProcess & { readonly text: string })[] | null {
  const { status, stdout } = spawnSync("/bin/ps", PS_ARGUMENTS, {
    env: { LC_ALL: "C", TZ: "UTC" },
    stdio: ["ignore", "pipe", "ignore"],
    encoding: "latin1",
    timeout: timeoutMs,
    killSignal: "SIGKILL",
    maxBuffer: MAX_PS_OUTPUT_BYTES,
  });
  if (status !== 0) return null;
  return [...stdout.matchAll(PS_LINE)].flatMap(([, pid, parent, state, startTime, text]) =>
    state!.startsWith("Z")
      ? []
      : [{ pid: Number(pid), parentPid: Number(parent), startTime: startTime!, text: text! }],
  );
}
