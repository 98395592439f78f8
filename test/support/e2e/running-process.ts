/** Controls one child process and collects its output. */
import type { ChildProcess } from "node:child_process";
import { readFileSync } from "node:fs";
import { constants } from "node:os";
import { findCrashes } from "./crashes.ts";
import { DEFAULT_TIMEOUT_MS, until } from "./wait.ts";

/** The time that a process has to exit after `stop` signals it, before it is killed. */
const STOP_TIMEOUT_MS = 10_000;

/** The time that the bootstrap and the first election may take on a busy machine. */
export const READY_TIMEOUT_MS = 60_000;

/** The interval at which the output of a process is searched for an expected line. */
export const POLL_INTERVAL_MS = 4;

/** The log message in which a node reports that it is ready, in the text and JSON formats. */
const READY_LINE = /\bready:/;

/** The signals with which the kernel or the runtime ends a faulty program. */
const FAULT_SIGNAL = /^SIG(ABRT|BUS|FPE|ILL|SEGV|SYS|TRAP)$/;

interface ExitStatus {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** A child process, such as `raft up`, together with the lines that it has printed so far. */
export class RunningProcess {
  readonly stdoutLines: string[] = [];
  readonly stderrLines: string[] = [];
  /** The lines of stdout and stderr together, in the order in which they arrived. */
  readonly lines: string[] = [];
  /** Resolves when the process has exited and all of its output has been read. */
  readonly exited: Promise<ExitStatus>;
  private readonly child: ChildProcess;
  private exitStatus: ExitStatus | null = null;
  /** The signals that `stop` and `kill` have sent to the process. */
  private readonly sentSignals = new Set<NodeJS.Signals>();
  private readonly isServer: boolean;
  private readonly expectedCrashes: RegExp[] = [];

  /** @param isServer - True for a node or a server of raft. See `crashes`. */
  constructor(child: ChildProcess, isServer = false) {
    this.isServer = isServer;
    this.child = child;
    this.collect(child.stdout, this.stdoutLines);
    this.collect(child.stderr, this.stderrLines);
    this.exited = new Promise((resolve) => {
      child.once("error", (error) => this.lines.push(`could not be started: ${error.message}`));
      child.once("close", (code, signal) => resolve((this.exitStatus = { code, signal })));
    });
  }

  /** The process ID. Throws if the process could not be started. */
  get pid(): number {
    if (this.child.pid === undefined) throw new Error(`not started: ${this.lines.join("\n")}`);
    return this.child.pid;
  }

  /** True until the process has exited. A paused process counts as running. */
  get isRunning(): boolean {
    return this.exitStatus === null;
  }

  /** True if the process is running and is not paused. */
  get isUp(): boolean {
    return this.isRunning && !this.isPaused;
  }

  /**
   * Waits for a line of output that matches `pattern`, and returns the match. Lines that were
   * printed before the call count too.
   *
   * @param from - The index in `lines` at which the search starts.
   * @throws If the timeout expires or the process exits first. The message contains all output.
   */
  waitForLine(pattern: RegExp, timeoutMs = DEFAULT_TIMEOUT_MS, from = 0): Promise<RegExpExecArray> {
    let next = from;
    const formatFailure = () => `no line matches ${pattern}. It printed:\n${this.lines.join("\n")}`;
    const find = (): RegExpExecArray | null => {
      while (next < this.lines.length) {
        const match = pattern.exec(this.lines[next++] ?? "");
        if (match !== null) return match;
      }
      if (!this.isRunning) throw new Error(`the process ended: ${formatFailure()}`);
      return null;
    };
    return until(formatFailure, find, timeoutMs, POLL_INTERVAL_MS);
  }

  /** Waits until the node logs that it is ready. */
  async ready(): Promise<void> {
    await this.waitForLine(READY_LINE, READY_TIMEOUT_MS);
  }

  /**
   * Sends `signal` and waits for the process to exit. Kills the process if the timeout expires.
   *
   * @returns The exit code as a shell reports it (130 for death by SIGINT), or null if the process
   *   had to be killed.
   */
  async stop(
    signal: NodeJS.Signals = "SIGTERM",
    timeoutMs = STOP_TIMEOUT_MS,
  ): Promise<number | null> {
    if (this.isRunning) this.sendStopSignal(signal);
    const timer = setTimeout(() => this.signal("SIGKILL"), timeoutMs);
    const { code, signal: exitSignal } = await this.exited;
    clearTimeout(timer);
    return exitSignal === null || exitSignal === "SIGKILL"
      ? code
      : 128 + constants.signals[exitSignal];
  }

  /** Kills the process with SIGKILL to simulate a crash, and waits until it has exited. */
  async kill(): Promise<void> {
    if (this.isRunning) this.sendStopSignal("SIGKILL");
    await this.exited;
  }

  /**
   * A description of the exit, if `stop` or `kill` did not cause it; otherwise null. This includes
   * a spontaneous exit with code 0 and a SIGKILL from the kernel's out-of-memory killer.
   */
  get unexpectedExit(): string | null {
    if (this.exitStatus === null) return null;
    const { code, signal } = this.exitStatus;
    // A process that has not installed its signal handlers yet dies from the signal itself.
    const wasRequested =
      signal === null ? code === 0 && this.sentSignals.size > 0 : this.sentSignals.has(signal);
    return wasRequested
      ? null
      : `ended with ${signal ?? code}: ${this.lines.slice(-6).join(" / ")}`;
  }

  /**
   * A description of each unexpected crash of the process or its children. A node or server has
   * also crashed if it exits with code 1, or from a SIGKILL that this object did not send.
   */
  get crashes(): string[] {
    const { code, signal } = this.exitStatus ?? {};
    const hasDied =
      FAULT_SIGNAL.test(signal ?? "") || (this.isServer && (code === 1 || signal === "SIGKILL"));
    const exit = hasDied ? this.unexpectedExit : null;
    // A process that ended itself has also logged that crash, which must not count twice.
    const crashes = exit === null || signal === "SIGKILL" ? findCrashes(this.lines) : [];
    if (exit !== null) crashes.push(exit);
    for (const pattern of this.expectedCrashes) {
      const index = crashes.findIndex((crash) => pattern.test(crash));
      if (index >= 0) crashes.splice(index, 1);
    }
    return crashes;
  }

  /** Allows one crash whose description matches `pattern`, because the test causes it. */
  expectCrash(pattern: RegExp): void {
    this.expectedCrashes.push(pattern);
  }

  /** Sends a signal to the process, without waiting for its effect. */
  signal(signal: NodeJS.Signals): void {
    if (signal === "SIGKILL") this.expectCrash(/^ended with SIGKILL/);
    this.child.kill(signal);
  }

  /** Freezes the process with SIGSTOP. On Linux, resolves once the kernel has stopped it. */
  async pause(): Promise<void> {
    this.signal("SIGSTOP");
    if (process.platform === "linux")
      await until("the process is paused", () => !this.isUp, 5_000, 1);
  }

  /** Continues a paused process with SIGCONT. */
  resume(): void {
    this.signal("SIGCONT");
  }

  /** True if the kernel has stopped the process, because of a signal or for a tracer. */
  private get isPaused(): boolean {
    try {
      const stat = readFileSync(`/proc/${this.pid}/stat`, "utf8");
      return /^[tT]/.test(stat.slice(stat.lastIndexOf(")") + 2));
    } catch {
      return false;
    }
  }

  /** Writes to the standard input of the process. */
  write(text: string | Uint8Array): void {
    this.child.stdin?.write(text);
  }

  /** Closes the standard input of the process. */
  end(): void {
    this.child.stdin?.end();
  }

  private sendStopSignal(signal: NodeJS.Signals): void {
    this.sentSignals.add(signal);
    this.child.kill(signal);
  }

  private collect(stream: NodeJS.ReadableStream | null, streamLines: string[]): void {
    let rest = "";
    stream?.setEncoding("utf8");
    stream?.on("data", (chunk: string) => {
      // Searching the whole line again for each chunk would take seconds for a large list.
      if (!chunk.includes("\n")) return void (rest += chunk);
      const parts = (rest + chunk).split(/\r?\n/);
      rest = parts.pop() ?? "";
      streamLines.push(...parts);
      this.lines.push(...parts);
    });
    stream?.on("end", () => {
      if (rest === "") return;
      streamLines.push(rest);
      this.lines.push(rest);
    });
  }
}
