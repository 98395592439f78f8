/** Runs a student's program as one process for each node, and bounds its time and memory. */

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import type { NodeId } from "../../base/types.ts";
import { afterPendingIo, type Clock, sleep } from "../../base/os/clock.ts";
import { libcProblem } from "../../base/os/posix/libc.ts";
import { adoptOrphans, listChildren, listDescendants } from "../../base/os/posix/process-tree.ts";
import { processActivity } from "../../base/os/process.ts";
import { type Input, type ProgramError, strayOutput } from "./protocol.ts";

/** The nodes of the program under test. */
export interface TestedProgram {
  /**
   * Gives a node one input, and waits for its answer. Only one call may be pending at a time.
   *
   * @param isExact - True to wait briefly for output that follows the answer. Without that, such
   *   output can count toward the node's next input.
   */
  ask(node: NodeId, input: Input, isExact: boolean): Promise<Output>;
  /** Ends the processes, so that the next inputs go to new ones. */
  reset(): void;
}

/** What a node has printed for one input. */
export interface Output {
  /** The line on standard output, or the reason why there is not exactly one. */
  readonly line: string | ProgramError;
  readonly stderr: string;
}

/** The time that a program may take to start for the first time, which may include compiling. */
const START_TIMEOUT_MS = 30_000;
/** The time that a running program may take for one answer. */
const ANSWER_TIMEOUT_MS = 5_000;
/**
 * The number of times that one kind of input may go unanswered before it gets less time. The second
 * time confirms that the cause was not a busy machine.
 */
const FULL_TIMEOUTS = 2;
/** The shortest time for such an input afterward. Shrinking repeats it many times. */
const MIN_REPEATED_TIMEOUT_MS = 200;
/** The shortest such time for an exact step, whose result the story shows. */
const MIN_EXACT_TIMEOUT_MS = 1_000;
/** The interval at which the time and the memory of the processes are checked. */
const WATCH_INTERVAL_MS = 100;
/** The time for which an exact step waits for further output. */
const LATE_OUTPUT_MS = 2;
/** The longest answer, in characters. That of a correct program has a few thousand. */
const MAX_ANSWER_LENGTH = 64_000;
/** The number of characters that a step retains from the end of its standard error. */
const MAX_STDERR_LENGTH = 4_000;
/** The resident memory that one process may use. Only Linux enforces this limit. */
const MAX_MEMORY_BYTES = 1e9;

const HAS_PROCESS_GROUPS = process.platform !== "win32";

/**
 * A shell script that reads lists of process groups, and kills those of the last list when its
 * input ends. That happens when this process exits, even by SIGKILL.
 */
const REAPER_SCRIPT = "while read -r line; do groups=$line; done; kill -s KILL -- $groups";

/** The processes of a program. The caller must `close` them. */
export class Processes implements TestedProgram {
  readonly #command: readonly string[];
  readonly #clock: Clock;
  readonly #signal: AbortSignal;
  readonly #nodes = new Map<NodeId, NodeProcess>();
  /**
   * The IDs of the child processes that existed before the test, which `close` must not kill. For
   * example, Bash makes `tee` a child of this process in `raft test ... > >(tee file)`.
   */
  readonly #inherited = listChildren();
  readonly #reaper = HAS_PROCESS_GROUPS
    ? spawn("/bin/sh", ["-c", REAPER_SCRIPT], {
        detached: true,
        stdio: ["pipe", "ignore", "ignore"],
      })
    : null;
  #cancelWatch: () => void = () => {};
  /** The time that the program took for its very first answer. */
  #startMs = START_TIMEOUT_MS;
  /** The longest time for which a new process has left its first input unanswered. */
  #longestSilentStartMs = 0;
  #hasAnswered = false;
  /** The number of unanswered inputs of each kind. */
  readonly #silences = new Map<string, number>();
  #slowestAnswerMs = 0;
  #askedAtMs = 0;
  #memoryCheckedAtMs = 0;
  #isOutOfMemory = false;

  /** @param signal - Makes `ask` reject with the signal's reason. */
  constructor(command: readonly string[], clock: Clock, signal: AbortSignal) {
    this.#command = command;
    this.#clock = clock;
    this.#signal = signal;
    // A child that leaves its process group then still is a descendant when `close` looks for it.
    if (libcProblem() === null) adoptOrphans();
    this.#reaper?.on("error", () => {}).stdin.on("error", () => {});
    this.#watch();
  }

  /**
   * Runs the program once with a single input, to learn how long it takes to start. The input ends
   * immediately, so that even a program that does not flush its output answers.
   *
   * @throws {Error} With a `code` such as ENOENT, if the program cannot be started.
   */
  async measureStart(): Promise<void> {
    const startedMs = this.#clock.monotonicMs();
    const node = this.#spawn(1);
    await once(node.child, "spawn");
    node.child.stdin.end(
      `${JSON.stringify({ type: "start", id: 1, nodes: [1, 2, 3], disk: null })}\n`,
    );
    const hasEnded = await this.#waitFor(node, startedMs + START_TIMEOUT_MS);
    this.#startMs = hasEnded ? this.#clock.monotonicMs() - startedMs : 0;
    if (!hasEnded) this.#longestSilentStartMs = START_TIMEOUT_MS;
    this.reset();
  }

  async ask(id: NodeId, input: Input, isExact: boolean): Promise<Output> {
    const running = this.#nodes.get(id);
    const node = running ?? this.#spawn(id);
    const startedMs = this.#clock.monotonicMs();
    this.#askedAtMs = startedMs;
    const kind = input.type === "message" ? input.message.type : input.type;
    const key = running === undefined ? "new process" : `input ${kind}`;
    const silences = this.#silences.get(key) ?? 0;
    const timeoutMs = this.#timeoutMs(silences >= FULL_TIMEOUTS, running === undefined, isExact);
    node.child.stdin.write(`${JSON.stringify(input)}\n`);
    const isInTime = await this.#waitFor(node, startedMs + timeoutMs);
    if (isInTime) this.#hasAnswered = true;
    else this.#silences.set(key, silences + 1);
    if (!isInTime && running === undefined)
      this.#longestSilentStartMs = Math.max(this.#longestSilentStartMs, timeoutMs);
    if (isInTime && running !== undefined && !this.#isOutOfMemory) {
      const tookMs = this.#clock.monotonicMs() - startedMs;
      this.#slowestAnswerMs = Math.max(this.#slowestAnswerMs, tookMs);
    }
    if (isExact) await sleep(this.#clock, LATE_OUTPUT_MS);
    const line = isInTime
      ? this.#takeLine(id, node)
      : await this.#explainSilence(id, node, running === undefined);
    const { stderr } = node;
    node.stderr = "";
    if (typeof line !== "string") this.#end(id);
    return { line, stderr };
  }

  reset(): void {
    for (const id of this.#nodes.keys()) this.#end(id);
  }

  /** Ends every process that this process has started since the constructor, and their children. */
  close(): void {
    this.#cancelWatch();
    this.reset();
    for (const pid of listDescendants(this.#inherited)) killQuietly(pid);
    this.#reaper?.kill();
  }

  /**
   * Returns the time for an answer. A new process gets all that the guide allows for starting,
   * because the machine may have become busy. The exception is a program that has never answered,
   * which more likely does not flush its output. A beginner should learn that soon.
   */
  #timeoutMs(isKnownToHang: boolean, isNewProcess: boolean, isExact: boolean): number {
    const shortMs = Math.max(this.#shortTimeoutMs, isExact ? MIN_EXACT_TIMEOUT_MS : 0);
    const answerMs = isKnownToHang ? shortMs : ANSWER_TIMEOUT_MS;
    if (!isNewProcess) return answerMs;
    return answerMs + (this.#hasAnswered && !isKnownToHang ? START_TIMEOUT_MS : 3 * this.#startMs);
  }

  get #shortTimeoutMs(): number {
    const repeatedMs = Math.max(MIN_REPEATED_TIMEOUT_MS, 10 * this.#slowestAnswerMs);
    return Math.min(ANSWER_TIMEOUT_MS, repeatedMs);
  }

  #takeLine(id: NodeId, node: NodeProcess): string | ProgramError {
    const { stdout } = node;
    const end = stdout.indexOf("\n");
    node.stdout = "";
    if (this.#isOutOfMemory) {
      const text = `Node ${id} uses more than 1 GB of memory.\nLook for an endless loop in the code that handles this step.`;
      return { kind: "error", name: "memory", text };
    }
    if ((end < 0 ? stdout.length : end) > MAX_ANSWER_LENGTH) {
      const text = `Node ${id} floods its output with a line of more than 64 kB.\nLook for a loop that keeps adding messages or log entries.`;
      return { kind: "error", name: "flood", text };
    }
    if (end < 0) {
      const text = `The process of node ${id} has ${node.exit} instead of answering.\n${node.stderr === "" ? "It must keep reading lines until its standard input ends." : "Its standard error is shown above."}`;
      return { kind: "error", name: "exit", text };
    }
    const [line, rest] = [stdout.slice(0, end), stdout.slice(end + 1)];
    // If the first line is not the answer, the caller reports that line, and not the answer.
    if (rest === "" || !line.includes('"role"')) return line;
    return strayOutput(`Node ${id} has printed more after its answer:`, rest);
  }

  /** Ends the input of a node that has not answered, because its reaction shows the cause. */
  async #explainSilence(id: NodeId, node: NodeProcess, isNew: boolean): Promise<ProgramError> {
    const hasPartialLine = node.stdout !== "";
    node.child.stdin.end();
    await this.#waitFor(node, this.#clock.monotonicMs() + this.#shortTimeoutMs);
    let cause = `It is still running.\nLook for an endless loop in the code that handles this step.`;
    if (hasPartialLine)
      cause = "Its output does not end with a newline.\nEnd each answer with one.";
    else if (node.stdout !== "")
      cause = `The answer appeared only when its input was closed.\nRead one line at a time, and flush standard output after each answer. In Python: print(..., flush=True)`;
    else if (node.exit !== null)
      cause =
        "It was waiting for the next input.\nAnswer every input, even one that changes nothing.";
    // Report the longest wait, because the repetitions of an unanswered input get less time.
    const waitedMs = isNew ? this.#longestSilentStartMs : ANSWER_TIMEOUT_MS;
    const text = `Node ${id} has not answered within ${Math.floor(waitedMs / 1_000)} seconds. ${cause}`;
    return { kind: "error", name: "silence", text };
  }

  /** Waits until a node has printed a line or has exited. Returns false at `deadlineMs`. */
  async #waitFor(node: NodeProcess, deadlineMs: number): Promise<boolean> {
    for (;;) {
      this.#signal.throwIfAborted();
      if (node.hasResult || this.#isOutOfMemory) return true;
      if (node.watchedAtMs >= deadlineMs) return false;
      await new Promise<void>((resolve) => (node.wake = resolve));
    }
  }

  /** Checks the memory and wakes `#waitFor`. One timer is cheaper than one for each input. */
  #watch(): void {
    const nowMs = this.#clock.monotonicMs();
    // Listing all processes is slow, so do it often only while an answer is overdue.
    const isOverdue = nowMs - this.#askedAtMs >= WATCH_INTERVAL_MS;
    if (this.#nodes.size > 0 && (isOverdue || nowMs - this.#memoryCheckedAtMs >= 1_000)) {
      const isLarge = (pid: number) => (processActivity(pid)?.memoryBytes ?? 0) > MAX_MEMORY_BYTES;
      this.#isOutOfMemory ||= listDescendants(this.#inherited).some(isLarge);
      this.#memoryCheckedAtMs = nowMs;
    }
    for (const node of this.#nodes.values()) {
      node.watchedAtMs = nowMs;
      node.wake();
    }
    this.#cancelWatch = afterPendingIo(this.#clock, WATCH_INTERVAL_MS, () => this.#watch());
  }

  #spawn(id: NodeId): NodeProcess {
    const node = new NodeProcess(this.#command);
    this.#nodes.set(id, node);
    this.#updateReaper();
    return node;
  }

  #end(id: NodeId): void {
    this.#nodes.get(id)?.kill();
    this.#nodes.delete(id);
    this.#isOutOfMemory = false;
    this.#updateReaper();
  }

  #updateReaper(): void {
    const pids = [...this.#nodes.values()].flatMap(({ child }) => child.pid ?? []);
    this.#reaper?.stdin.write(`${pids.map((pid) => -pid).join(" ")}\n`);
  }
}

/** One process, in a process group of its own, and the output that has not been taken yet. */
class NodeProcess {
  readonly child: ChildProcessWithoutNullStreams;
  stdout = "";
  stderr = "";
  /** How the process has ended, such as "exited with code 1". Null while its output is open. */
  exit: string | null = null;
  /** The time of the last periodic check, before which all pending output had been read. */
  watchedAtMs = 0;
  wake: () => void = () => {};
  #isKilled = false;

  constructor([file = "", ...args]: readonly string[]) {
    const child = spawn(file, args, { detached: HAS_PROCESS_GROUPS });
    this.child = child;
    const handleEnd = (exit: string): void => {
      this.exit ??= exit;
      this.wake();
    };
    child.stdin.on("error", () => {});
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      if (this.stdout.length <= MAX_ANSWER_LENGTH) this.stdout += text;
      this.wake();
    });
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.stderr = (this.stderr + text).slice(-MAX_STDERR_LENGTH);
    });
    child.on("error", (error) => handleEnd(`failed to start (${error.message})`));
    // The program's own children could otherwise hold its output open.
    child.on("exit", () => this.kill());
    child.on("close", (code, signal) =>
      handleEnd(signal === null ? `exited with code ${code}` : `been ended by ${signal}`),
    );
  }

  /** True if more output would not change the result of the present input. */
  get hasResult(): boolean {
    const { stdout } = this;
    return this.exit !== null || stdout.length > MAX_ANSWER_LENGTH || stdout.includes("\n");
  }

  kill(): void {
    const { pid } = this.child;
    if (pid === undefined || this.#isKilled) return;
    this.#isKilled = true;
    killQuietly(HAS_PROCESS_GROUPS ? -pid : pid);
  }
}

/** Kills a process, or the process group whose ID is `-pid`, if it still exists. */
function killQuietly(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // The process has exited.
  }
}
