/** Real processes of the compiled executable, for tests, campaigns and the benchmark: how they are
 *  started, stopped, harmed and asked. It knows no test runner; `cluster-fixture.ts` ties a world to a
 *  test.
 *
 *  Every `ProcessFixture` has a temporary directory that is HOME, state directory and working directory, and
 *  a cluster name and a network of its own, so that tests neither meet each other nor a person's
 *  real cluster. Whatever a world started is ended by its process id when the world ends. */
import { spawn, spawnSync, type ChildProcess } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { threadId } from "node:worker_threads";
import {
  type ClientOptions,
  type NodeId,
  unauthenticatedKey,
  RaftClient,
  type Term,
} from "../../../src/index.ts";

/** The executable under test; `npm test` has just built it. */
export const executable =
  process.env["RAFT_EXECUTABLE"] ??
  fileURLToPath(
    new URL(
      `../../../build/out/raft${process.platform === "win32" ? ".exe" : ""}`,
      import.meta.url,
    ),
  );

/** How long a command may take unless a test says otherwise, in milliseconds. */
const DEFAULT_TIMEOUT_MS = 30_000;
/** How long a node has to end after SIGTERM before it is killed, in milliseconds. */
const STOP_TIMEOUT_MS = 10_000;
/** How long founding and the first election may take on a busy machine, in milliseconds. */
const READY_TIMEOUT_MS = 60_000;
/** How often lines and leaders are looked for, in milliseconds. */
const POLL_INTERVAL_MS = 4;
/** What nodes say of elections. */
const LEADER_LINE = /node (\d+) is the leader in term (\d+)/;
/** What a node logs when it is ready, in the text and the JSON format. */
const READY_LINE = /\bready:/;
/** What precedes the message on each line of a text log: time, level, event and perhaps a node. */
const LOG_PREFIX = /^\d{4}-\d\d-\d\dT\S+ [A-Z]+ +\[[\w.]+\] (node \d+ \| )?/gm;

/** Removes the prefix from each line of a text log. Other lines are unchanged. */
export function withoutLogPrefix(text: string): string {
  return text.replace(LOG_PREFIX, "");
}

/** What a finished command left behind. `code` is null if a signal or the timeout ended it. */
export interface CommandResult {
  code: number | null;
  stdout: string;
  stderr: string;
  timedOut: boolean;
  elapsedMs: number;
}

export interface RunOptions {
  timeoutMs?: number;
  env?: Record<string, string>;
  /** What the command reads from its standard input; without it the input is closed at once. */
  stdin?: string | Uint8Array;
  cwd?: string;
  /** What the executable is started by, such as `ip netns exec NAME`; it must keep the process
   *  id. */
  wrapper?: readonly string[];
}

interface ExitStatus {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** A running `raft up`, or any other command that goes on until it is stopped. */
export class RunningProcess {
  readonly stdoutLines: string[] = [];
  readonly stderrLines: string[] = [];
  /** Both streams in the order in which they arrived. */
  readonly lines: string[] = [];
  readonly exited: Promise<ExitStatus>;
  private readonly child: ChildProcess;
  private ended: ExitStatus | null = null;
  /** What `stop` and `kill` sent. */
  private readonly sentSignals = new Set<NodeJS.Signals>();

  constructor(child: ChildProcess) {
    this.child = child;
    this.collect(child.stdout, this.stdoutLines);
    this.collect(child.stderr, this.stderrLines);
    this.exited = new Promise((resolve) => {
      child.once("error", (error) => this.lines.push(`could not be started: ${error.message}`));
      child.once("close", (code, signal) => resolve((this.ended = { code, signal })));
    });
  }

  get pid(): number {
    if (this.child.pid === undefined) throw new Error(`not started: ${this.lines.join("\n")}`);
    return this.child.pid;
  }

  get isRunning(): boolean {
    return this.ended === null;
  }

  /** Whether it runs and was not stopped by the kernel. */
  get isUp(): boolean {
    return this.isRunning && !this.isPaused;
  }

  /** Resolves to the match of the first line, past or future, from number `from` on. Fails with
   *  everything that was printed when the time is over or the process has ended without it. */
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

  /** Until a node takes part in its cluster. */
  async ready(): Promise<void> {
    await this.waitForLine(READY_LINE, READY_TIMEOUT_MS);
  }

  /** Asks it to end as Ctrl-C or `kill` would, and kills it if it does not. Returns its exit code
   *  as a shell has it (130: it died by SIGINT), null if it had to be killed. */
  async stop(
    signal: NodeJS.Signals = "SIGTERM",
    timeoutMs = STOP_TIMEOUT_MS,
  ): Promise<number | null> {
    if (this.isRunning) this.sendStopSignal(signal);
    const timer = setTimeout(() => this.child.kill("SIGKILL"), timeoutMs);
    const { code, signal: exitSignal } = await this.exited;
    clearTimeout(timer);
    return exitSignal === null || exitSignal === "SIGKILL"
      ? code
      : 128 + constants.signals[exitSignal];
  }

  /** Ends it at once, as a crash would. */
  async kill(): Promise<void> {
    if (this.isRunning) this.sendStopSignal("SIGKILL");
    await this.exited;
  }

  /** How it ended, where neither `stop` nor `kill` told it so: whatever the exit code, and a
   *  SIGKILL of somebody else's (the kernel's, when memory runs out) as well. */
  get unexpectedExit(): string | null {
    if (this.ended === null) return null;
    const { code, signal } = this.ended;
    // A signal as such ends a process that has not come to its first line yet.
    const wasRequested =
      signal === null ? code === 0 && this.sentSignals.size > 0 : this.sentSignals.has(signal);
    return wasRequested
      ? null
      : `ended with ${signal ?? code}: ${this.lines.slice(-6).join(" / ")}`;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** It hears and says nothing, and does not notice the time. Resolves when the kernel has stopped
   *  it. */
  async pause(): Promise<void> {
    this.signal("SIGSTOP");
    if (process.platform === "linux") await until("it is stopped", () => !this.isUp, 5_000, 1);
  }

  resume(): void {
    this.signal("SIGCONT");
  }

  /** Whether the kernel has stopped it, traced or not. */
  private get isPaused(): boolean {
    try {
      const stat = readFileSync(`/proc/${this.pid}/stat`, "utf8");
      return /^[tT]/.test(stat.slice(stat.lastIndexOf(")") + 2));
    } catch {
      return false;
    }
  }

  write(text: string | Uint8Array): void {
    this.child.stdin?.write(text);
  }

  /** Nothing more comes on its standard input. */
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

export interface ProcessFixtureOptions {
  /** The name of the cluster; a free one unless given. */
  cluster?: string;
  env?: Record<string, string>;
  /** Another build than the one for this machine. */
  executable?: string | undefined;
  /** Its nodes and clients hear those of that world, which has a network of its own otherwise. */
  sameNetworkAs?: ProcessFixture;
  /** What everything here is started by, as `RunOptions.within`. */
  wrapper?: readonly string[];
}

/** Names what there may be once on a machine: test files may run side by side. */
export const runId = (process.pid * 1_000 + threadId).toString(36);
const FIRST_PORT = 20_000;
const PORT_COUNT = 10_000;

let fixtureCount = 0;

/** Whoever leads, and since which election. */
export interface Leader {
  readonly id: NodeId;
  readonly term: Term;
}

/** One start of a node. */
interface NodeStart {
  readonly id: NodeId;
  readonly running: RunningProcess;
  readonly args: readonly string[];
  readonly options: RunOptions;
}

/** One machine: directories, environment and processes of its own. */
export class ProcessFixture {
  readonly directory = mkdtempSync(join(tmpdir(), "raft-e2e-"));
  readonly cluster: string;
  readonly env: Record<string, string>;
  /** Every start of a node, in order. */
  readonly starts: NodeStart[] = [];
  readonly executable: string;
  readonly #wrapper: readonly string[];
  readonly #processes = new Set<RunningProcess>();
  readonly #clients: RaftClient[] = [];

  constructor(options: ProcessFixtureOptions = {}) {
    this.executable = options.executable ?? executable;
    this.#wrapper = options.wrapper ?? [];
    if (!existsSync(this.executable))
      throw new Error(`${this.executable} is missing: npm run build`);
    fixtureCount++;
    this.cluster = options.cluster ?? `t${runId}-${fixtureCount.toString(36)}`;
    const port = FIRST_PORT + ((process.pid + threadId * 7_919 + fixtureCount) % PORT_COUNT);
    mkdirSync(join(this.directory, "state"));
    mkdirSync(join(this.directory, "work"));
    this.env = {
      PATH: process.env["PATH"] ?? "/usr/bin:/bin",
      HOME: this.directory,
      XDG_STATE_HOME: join(this.directory, "state"),
      XDG_CONFIG_HOME: join(this.directory, "config"),
      RAFT_SERVICE_ROOT: this.directory,
      USER: "ana",
      NO_COLOR: "1",
      RAFT_CLUSTER: this.cluster,
      // Nothing of a test leaves this machine; networks are made of namespaces where a test needs
      // one.
      RAFT_LOOPBACK: "1",
      RAFT_MULTICAST_PORT: String(options.sameNetworkAs?.multicastPort ?? port),
      ...options.env,
    };
  }

  get multicastPort(): number {
    return Number(this.env["RAFT_MULTICAST_PORT"]);
  }

  /** Where a node has its data. */
  dataDirOf(id: NodeId): string {
    const args = this.starts.findLast((start) => start.id === id)?.args ?? [];
    const valueIndex = args.indexOf("--data-dir") + 1;
    if (valueIndex > 0) return resolve(this.directory, "work", args[valueIndex] ?? "");
    return join(this.directory, "state", "raft", this.cluster, String(id));
  }

  /** Starts a command that goes on, such as `up --id 1`. */
  start(args: readonly string[], options: RunOptions = {}): RunningProcess {
    const running = this.#spawn(args, options);
    const id = args[0] === "up" ? Number(args[args.indexOf("--id") + 1]) : 0;
    if (id > 0) this.starts.push({ id, running, args, options });
    return running;
  }

  /** Starts `raft up --id ID` with whatever flags follow. */
  up(id: NodeId, ...flags: string[]): RunningProcess {
    return this.start(["up", "--id", String(id), ...flags]);
  }

  /** Starts a node as it was started last. */
  restart(id: NodeId): RunningProcess {
    const { args, options } = this.#lastStart(id);
    return this.start(args, options);
  }

  /** The process that was started last as that node. */
  node(id: NodeId): RunningProcess {
    return this.#lastStart(id).running;
  }

  get ids(): readonly NodeId[] {
    return [...new Set(this.starts.map(({ id }) => id))].toSorted((a, b) => a - b);
  }

  idsExcept(excluded: NodeId): readonly NodeId[] {
    return this.ids.filter((id) => id !== excluded);
  }

  get nodes(): readonly RunningProcess[] {
    return this.ids.map((id) => this.node(id));
  }

  /** Until each of these nodes takes part. */
  async ready(ids = this.ids): Promise<void> {
    await Promise.all(ids.map((id) => this.node(id).ready()));
  }

  /** Starts nodes 1..n, found by multicast alone, and waits until each says that it is ready. */
  async bootstrap(n: number, ...flags: string[]): Promise<void> {
    const size = n === 3 ? [] : ["--size", String(n)];
    const ids = Array.from({ length: n }, (_, at) => at + 1);
    for (const id of ids) this.up(id, ...size, ...flags);
    await this.ready(ids);
  }

  /** The leader of a term above `after`, whose process runs. */
  leader(after: Term = 0): Promise<Leader> {
    return waitForLeader([this], after);
  }

  /** The leader, then all others. */
  async roles(): Promise<[leader: NodeId, ...followers: NodeId[]]> {
    const { id } = await this.leader();
    return [id, ...this.idsExcept(id)];
  }

  /** Until `raft status` finds nothing wrong. */
  async waitUntilHealthy(): Promise<void> {
    await this.runUntil(["status", "--check"], 0, READY_TIMEOUT_MS);
  }

  /** A client of the cluster in this process; it ends with the world. */
  async client(options: Partial<ClientOptions> = {}): Promise<RaftClient> {
    const { cluster, multicastPort } = this;
    const defaults = { key: unauthenticatedKey(cluster), loopbackOnly: true, multicastPort };
    const client = await RaftClient.connect({ ...defaults, ...options });
    this.#clients.push(client);
    return client;
  }

  /** Runs a command to its end. */
  async run(args: readonly string[], options: RunOptions = {}): Promise<CommandResult> {
    const startedMs = performance.now();
    const running = this.#spawn(args, { ...options, stdin: options.stdin ?? "" });
    let timedOut = false;
    const timer = setTimeout(() => {
      timedOut = true;
      void running.kill();
    }, options.timeoutMs ?? DEFAULT_TIMEOUT_MS);
    const { code } = await running.exited;
    clearTimeout(timer);
    this.#processes.delete(running);
    const text = (lines: string[]) => lines.map((line) => `${line}\n`).join("");
    const [stdout, stderr] = [text(running.stdoutLines), text(running.stderrLines)];
    return { code, stdout, stderr, timedOut, elapsedMs: performance.now() - startedMs };
  }

  /** Like `run`, for a command that must succeed. Returns its stdout. */
  async mustRun(args: readonly string[], options: RunOptions = {}): Promise<string> {
    const result = await this.run(args, options);
    if (result.code === 0) return result.stdout;
    const ended = result.timedOut ? "ran out of time" : `ended with ${result.code}`;
    throw new Error(`raft ${args.join(" ")} ${ended}:\n${result.stdout}${result.stderr}`);
  }

  /** Runs a command until it ends with that code, or its stdout matches. Returns that stdout. */
  runUntil(
    args: readonly string[],
    expected: number | RegExp,
    timeoutMs?: number,
  ): Promise<string> {
    const attempt = async () => {
      const { code, stdout } = await this.run(args);
      return (typeof expected === "number" ? code === expected : expected.test(stdout)) && stdout;
    };
    return until(`raft ${args.join(" ")} gives ${expected}`, attempt, timeoutMs);
  }

  /** What all nodes printed, process by process in the order of their starts. */
  formatNodeOutput(): string {
    const text = ({ id, running }: NodeStart) =>
      `--- node ${id}, process ${running.pid}\n${running.lines.join("\n")}\n`;
    return this.starts.map(text).join("");
  }

  /** Ends every process of this world and removes its directory. */
  async end(): Promise<void> {
    await Promise.all(this.#clients.splice(0).map((client) => client.close()));
    await Promise.all([...this.#processes].map((running) => running.kill()));
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }

  #lastStart(id: NodeId): NodeStart {
    const found = this.starts.findLast((start) => start.id === id);
    if (found === undefined) throw new Error(`there is no node ${id}`);
    return found;
  }

  #spawn(args: readonly string[], options: RunOptions): RunningProcess {
    const wrapper = [...this.#wrapper, ...(options.wrapper ?? [])];
    const [command = "", ...commandArgs] = [...wrapper, this.executable, ...args];
    const child = spawn(command, commandArgs, {
      cwd: options.cwd ?? join(this.directory, "work"),
      env: { ...this.env, ...options.env },
      stdio: "pipe",
    });
    child.stdin.on("error", () => {
      // A command may end before it has read its input: that is its right.
    });
    if (options.stdin !== undefined) child.stdin.end(options.stdin);
    const running = new RunningProcess(child);
    this.#processes.add(running);
    return running;
  }
}

/** Whoever took over last, as the nodes of these machines say; null: nobody yet. It may be gone. */
export function lastReportedLeader(fixtures: readonly ProcessFixture[]): Leader | null {
  const nodes = fixtures.flatMap((fixture) => fixture.nodes);
  const reports = nodes.flatMap((node) => {
    const leaderLine = node.lines.findLast((line) => LEADER_LINE.test(line)) ?? "";
    const [, id, term] = LEADER_LINE.exec(leaderLine) ?? [];
    return term === undefined ? [] : [{ id: Number(id), term: Number(term) }];
  });
  return reports.toSorted((a, b) => b.term - a.term)[0] ?? null;
}

/** The leader of a term above `after`, once its process runs. */
export function waitForLeader(
  fixtures: readonly ProcessFixture[],
  after: Term = 0,
): Promise<Leader> {
  const isUp = ({ id }: Leader) =>
    fixtures.some((fixture) => fixture.ids.includes(id) && fixture.node(id).isUp);
  const find = (): Leader | null => {
    const last = lastReportedLeader(fixtures);
    return last !== null && last.term > after && isUp(last) ? last : null;
  };
  return until(`a leader after term ${after}`, find, READY_TIMEOUT_MS, POLL_INTERVAL_MS);
}

/** Waits until `condition` holds (anything but false, null and undefined) and returns it. Fails
 *  with `description` when the time is over. */
export async function until<T>(
  description: string | (() => string),
  condition: () => T | Promise<T>,
  timeoutMs = DEFAULT_TIMEOUT_MS,
  intervalMs = 50,
): Promise<NonNullable<Exclude<T, false>>> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    const value = await condition();
    if (value !== false && value !== null && value !== undefined) {
      return value as NonNullable<Exclude<T, false>>;
    }
    if (performance.now() > deadlineMs) {
      const text = typeof description === "string" ? description : description();
      throw new Error(`not within ${timeoutMs} ms: ${text}`);
    }
    await sleep(intervalMs);
  }
}

/** Resolves after so many milliseconds. To wait for something there is `until`. */
export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => void setTimeout(resolve, ms));
}

/** Runs a tool of this machine to its end. Throws with what it said unless that went well. */
export function mustRun(command: string, commandArgs: readonly string[], input = ""): void {
  const { status, stderr, error } = spawnSync(command, commandArgs, { encoding: "utf8", input });
  if (status !== 0)
    throw new Error(`${command} ${commandArgs.join(" ")}: ${error?.message ?? stderr}`);
}

const exitHandlers = new Set<() => void>();

/** Clears up when this process ends, by itself or by a signal. */
export function onProcessExit(handler: () => void): void {
  if (exitHandlers.size === 0) {
    const runHandlers = () => exitHandlers.forEach((each) => each());
    process.on("exit", runHandlers);
    for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
      process.once(signal, () => {
        runHandlers();
        process.kill(process.pid, signal);
      });
    }
  }
  exitHandlers.add(handler);
}
