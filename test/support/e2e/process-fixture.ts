/**
 * Starts, stops and queries real processes of the compiled executable, for the end-to-end tests,
 * the chaos campaigns and the benchmarks. This file does not depend on a test runner;
 * `cluster-fixture.ts` ties a fixture to the lifetime of a test.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { threadId } from "node:worker_threads";
import {
  type ClientOptions,
  type NodeId,
  unauthenticatedKey,
  RaftClient,
  type Term,
} from "../../../src/index.ts";
import { BUILT_EXECUTABLE } from "../../runner/isolate-executable.ts";
import { findCrashes, throwIfCrashed } from "./crashes.ts";
import { POLL_INTERVAL_MS, READY_TIMEOUT_MS, RunningProcess } from "./running-process.ts";
import { DEFAULT_TIMEOUT_MS, until } from "./wait.ts";

/** The path of the executable under test. `npm test` builds it before it runs the tests. */
export const executable = process.env["RAFT_EXECUTABLE"] ?? BUILT_EXECUTABLE;

/** The log message in which a node reports the leader and its term. */
const LEADER_LINE = /node (\d+) is the leader in term (\d+)/;
/**
 * The prefix of each line of a text log: the time, the level, the event and an optional node ID.
 */
const LOG_PREFIX = /^\d{4}-\d\d-\d\dT\S+ [A-Z]+ +\[[\w.]+\] (node \d+ \| )?/gm;

/** The commands that run a node or a server. */
const SERVER_COMMANDS = new Set(["up", "http", "ui"]);
/** The commands with which tests read and write, and whose timeout only limits the wait. */
const PATIENT_COMMANDS = new Set(["send", "log", "kv", "status"]);
/** Matches the crash of a node that `raft stop --kill` causes. */
const KILLED_NODE = /ended with SIGKILL|the process of node \d+ was killed by SIGKILL/;

/** Removes the prefix from each line of a text log. Other lines are unchanged. */
export function withoutLogPrefix(text: string): string {
  return text.replace(LOG_PREFIX, "");
}

/** The exit code, output and duration of a command that has finished. */
export interface CommandResult {
  /** The exit code, or null if a signal or the timeout ended the command. */
  code: number | null;
  /**
   * The output, without the notice of a lengthened timeout that a busy machine can always cause.
   */
  stdout: string;
  stderr: string;
  timedOut: boolean;
  elapsedMs: number;
}

/** Options for running one command. */
export interface RunOptions {
  /** The time after which `ProcessFixture.run` kills the command. The default is 30 seconds. */
  timeoutMs?: number;
  /** Environment variables that override those of the fixture. */
  env?: Record<string, string>;
  /**
   * The complete standard input of the command. By default, `ProcessFixture.run` closes the input
   * immediately and `ProcessFixture.start` leaves it open.
   */
  stdin?: string | Uint8Array;
  /** The working directory. The default is `work` in the fixture's directory. */
  cwd?: string;
  /**
   * A command that launches the executable, such as `ip netns exec NAME`. The wrapper must keep the
   * process ID, so that signals reach the executable.
   */
  wrapper?: readonly string[];
  /** Another program to run on the fixture's machine. The default is the executable under test. */
  program?: string;
}

/** Options for the constructor of `ProcessFixture`. */
export interface ProcessFixtureOptions {
  /** The cluster name. The default is a name that no other fixture uses. */
  cluster?: string;
  /** Environment variables for every process of the fixture. They override the defaults. */
  env?: Record<string, string>;
  /** The path of the executable to run. The default is the build for this machine. */
  executable?: string | undefined;
  /**
   * Another fixture whose multicast port this fixture shares, so that their nodes and clients
   * discover each other. By default, each fixture has a separate port.
   */
  sameNetworkAs?: ProcessFixture;
  /** A command that launches every process of the fixture. See `RunOptions.wrapper`. */
  wrapper?: readonly string[];
}

/**
 * A string that is unique to this process and thread. It goes into the names of machine-wide
 * resources, because test files run in parallel.
 */
export const runId = (process.pid * 1_000 + threadId).toString(36);
const FIRST_PORT = 20_000;
const PORT_COUNT = 10_000;

let fixtureCount = 0;

/** The ID of a leader and the term in which it was elected. */
export interface Leader {
  readonly id: NodeId;
  readonly term: Term;
}

/** One `raft up` process, with the arguments and options that started it. */
interface NodeStart {
  readonly id: NodeId;
  readonly running: RunningProcess;
  readonly args: readonly string[];
  readonly options: RunOptions;
}

/**
 * A simulated machine on which to run the executable.
 *
 * Each fixture has a temporary directory that serves as HOME and contains the state and working
 * directories. It also has its own cluster name and multicast port, so that a test cannot reach the
 * nodes of another test or a developer's real cluster. Call `end` to kill its processes.
 */
export class ProcessFixture {
  /** The temporary directory, which is HOME for every process of the fixture. */
  readonly directory = realpathSync(mkdtempSync(join(tmpdir(), "raft-e2e-")));
  /** The cluster name. */
  readonly cluster: string;
  readonly env: Record<string, string>;
  /** Every node process that the fixture has started, oldest first. */
  readonly starts: NodeStart[] = [];
  readonly executable: string;
  /** The command that launches every process of the fixture. It may be empty. */
  readonly wrapper: readonly string[];
  /** The processes, each with its name for error messages. */
  readonly #processes = new Map<RunningProcess, string>();
  readonly #clients: RaftClient[] = [];
  readonly #reportedCrashes = new Set<string>();
  #hasRunStopKill = false;

  constructor(options: ProcessFixtureOptions = {}) {
    this.executable = options.executable ?? executable;
    this.wrapper = options.wrapper ?? [];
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
      // Keep all traffic on this machine. Tests that need a real network use network namespaces.
      RAFT_LOOPBACK: "1",
      RAFT_MULTICAST_PORT: String(options.sameNetworkAs?.multicastPort ?? port),
      ...options.env,
    };
  }

  /** The UDP port on which the fixture's nodes and clients discover each other. */
  get multicastPort(): number {
    return Number(this.env["RAFT_MULTICAST_PORT"]);
  }

  /** Returns the path of the data directory of a node. */
  dataDirOf(id: NodeId): string {
    const args = this.starts.findLast((start) => start.id === id)?.args ?? [];
    const valueIndex = args.indexOf("--data-dir") + 1;
    if (valueIndex > 0) return resolve(this.directory, "work", args[valueIndex] ?? "");
    return join(this.directory, "state", "raft", this.cluster, String(id));
  }

  /** Starts a command, such as `up --id 1`, without waiting for it to finish. */
  start(args: readonly string[], options: RunOptions = {}): RunningProcess {
    const running = this.#spawn(args, options);
    const id = args[0] === "up" ? Number(args[args.indexOf("--id") + 1]) : 0;
    if (id > 0) this.starts.push({ id, running, args, options });
    return running;
  }

  /**
   * Adds the name in RAFT_CLUSTER to `up --local N`, which takes it only from the command line. To
   * run that command unchanged, write `--local=N`.
   */
  withDemoName(args: readonly string[], env: RunOptions["env"] = {}): readonly string[] {
    const name = { ...this.env, ...env }["RAFT_CLUSTER"] ?? "";
    const lacksName = args[0] === "up" && args.includes("--local") && !args.includes("--cluster");
    return lacksName && name !== "" ? [...args, "--cluster", name] : args;
  }

  /** Starts `raft up --id ID` with the given additional flags. */
  up(id: NodeId, ...flags: string[]): RunningProcess {
    return this.start(["up", "--id", String(id), ...flags]);
  }

  /** Starts a stopped node again, with the arguments and options of its previous start. */
  restart(id: NodeId): RunningProcess {
    const { args, options } = this.#lastStart(id);
    return this.start(args, options);
  }

  /** Returns the most recently started process of a node. */
  node(id: NodeId): RunningProcess {
    return this.#lastStart(id).running;
  }

  /** The IDs of all nodes that the fixture has started, in ascending order. */
  get ids(): readonly NodeId[] {
    return [...new Set(this.starts.map(({ id }) => id))].toSorted((a, b) => a - b);
  }

  /** Returns the IDs of all nodes except `excluded`, in ascending order. */
  idsExcept(excluded: NodeId): readonly NodeId[] {
    return this.ids.filter((id) => id !== excluded);
  }

  /** The most recently started process of each node, in the order of the node IDs. */
  get nodes(): readonly RunningProcess[] {
    return this.ids.map((id) => this.node(id));
  }

  /** Waits until each of the given nodes logs that it is ready. */
  async ready(ids = this.ids): Promise<void> {
    await Promise.all(ids.map((id) => this.node(id).ready()));
  }

  /**
   * Starts nodes 1 to `n`, which discover each other by multicast, and waits until all are ready.
   */
  async bootstrap(n: number, ...flags: string[]): Promise<void> {
    const size = n === 3 ? [] : ["--size", String(n)];
    const ids = Array.from({ length: n }, (_, i) => i + 1);
    for (const id of ids) this.up(id, ...size, ...flags);
    await this.ready(ids);
  }

  /** Waits for a running leader whose term is greater than `after`, and returns it. */
  leader(after: Term = 0): Promise<Leader> {
    return waitForLeader([this], after);
  }

  /** Waits for a leader. Returns its ID followed by the IDs of all other nodes. */
  async roles(): Promise<[leader: NodeId, ...followers: NodeId[]]> {
    const { id } = await this.leader();
    return [id, ...this.idsExcept(id)];
  }

  /** Waits until `raft status --check` reports a healthy cluster. */
  async waitUntilHealthy(): Promise<void> {
    await this.runUntil(["status", "--check"], 0, READY_TIMEOUT_MS);
  }

  /** Connects a library client in this process to the cluster. `end` closes the client. */
  async client(options: Partial<ClientOptions> = {}): Promise<RaftClient> {
    const { cluster, multicastPort } = this;
    const defaults = { key: unauthenticatedKey(cluster), loopbackOnly: true, multicastPort };
    const client = await RaftClient.connect({ ...defaults, ...options });
    this.#clients.push(client);
    return client;
  }

  /** Runs a command and waits until it exits. Kills the command if its timeout expires. */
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
    if (running.crashes.length === 0) this.#processes.delete(running);
    const text = (lines: string[]) => lines.map((line) => `${line}\n`).join("");
    const stdout = text(running.stdoutLines);
    const stderr = text(running.stderrLines);
    return { code, stdout, stderr, timedOut, elapsedMs: performance.now() - startedMs };
  }

  /**
   * Runs a command that must succeed, and returns its stdout. Unless the test has set a timeout,
   * the `PATIENT_COMMANDS` get a long one, because their default is too short on a busy machine.
   *
   * @throws If the command fails or times out.
   */
  async mustRun(args: readonly string[], options: RunOptions = {}): Promise<string> {
    const isPatient = PATIENT_COMMANDS.has(args[0] ?? "");
    const env = { ...(isPatient && { RAFT_TIMEOUT: "20s" }), ...this.env, ...options.env };
    const result = await this.run(args, { ...options, env });
    if (result.code === 0) return result.stdout;
    const outcome = result.timedOut ? "timed out" : `exited with ${result.code}`;
    const command = [options.program ?? "raft", ...args].join(" ");
    throw new Error(`${command} ${outcome}:\n${result.stdout}${result.stderr}`);
  }

  /**
   * Runs a command repeatedly until its exit code equals `expected` or its stdout matches
   * `expected`. Returns the stdout of the last run.
   */
  runUntil(
    args: readonly string[],
    expected: number | RegExp,
    timeoutMs?: number,
  ): Promise<string> {
    let lastOutput = "";
    const attempt = async () => {
      const { code, stdout, stderr } = await this.run(args);
      lastOutput = (stdout + stderr).slice(-4_000);
      return (typeof expected === "number" ? code === expected : expected.test(stdout)) && stdout;
    };
    const describe = () =>
      `raft ${args.join(" ")} produces ${expected}. It printed:\n${lastOutput}`;
    return until(describe, attempt, timeoutMs);
  }

  /** Returns the output of all node processes, in the order in which they were started. */
  formatNodeOutput(): string {
    const text = ({ id, running }: NodeStart) =>
      `--- node ${id}, process ${running.pid}\n${running.lines.join("\n")}\n`;
    return this.starts.map(text).join("");
  }

  /** Describes the unexpected crashes that no earlier call has returned. */
  takeCrashes(): string[] {
    const ofProcesses = [...this.#processes].flatMap(([running, name]) => {
      const id = this.starts.find((start) => start.running === running)?.id;
      return running.crashes.map((crash) => `${id === undefined ? name : `node ${id}`} ${crash}`);
    });
    const crashes = [...ofProcesses, ...this.#findBackgroundCrashes()]
      .filter((crash) => !this.#reportedCrashes.has(crash))
      .filter((crash) => !(this.#hasRunStopKill && KILLED_NODE.test(crash)));
    for (const crash of crashes) this.#reportedCrashes.add(crash);
    return crashes;
  }

  /**
   * Closes the fixture's clients, kills its processes and deletes its directory.
   *
   * @throws If a process has crashed, even if it was restarted. See `RunningProcess.expectCrash`.
   */
  async end(): Promise<void> {
    await Promise.all(this.#clients.splice(0).map((client) => client.close()));
    await Promise.all([...this.#processes.keys()].map((running) => running.kill()));
    const crashes = this.takeCrashes();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
    throwIfCrashed(crashes);
  }

  /** Searches the log files that `raft up --detach` writes beside the default data directories. */
  #findBackgroundCrashes(): string[] {
    const cwd = join(this.directory, "state");
    if (!existsSync(cwd)) return [];
    return [...new Bun.Glob("raft/*/*.log").scanSync({ cwd })].flatMap((file) =>
      findCrashes(readFileSync(join(cwd, file), "utf8").split("\n")).map(
        (crash) => `${file}: ${crash}`,
      ),
    );
  }

  #lastStart(id: NodeId): NodeStart {
    const found = this.starts.findLast((start) => start.id === id);
    if (found === undefined) throw new Error(`there is no node ${id}`);
    return found;
  }

  #spawn(args: readonly string[], options: RunOptions): RunningProcess {
    const wrapper = [...this.wrapper, ...(options.wrapper ?? [])];
    const [command = "", ...commandArgs] = [
      ...wrapper,
      options.program ?? this.executable,
      ...(options.program === undefined ? this.withDemoName(args, options.env) : args),
    ];
    const child = spawn(command, commandArgs, {
      cwd: options.cwd ?? join(this.directory, "work"),
      env: { ...this.env, ...options.env },
      stdio: "pipe",
    });
    child.stdin.on("error", () => {
      // Ignore EPIPE, because a command may exit before it has read all of its input.
    });
    if (options.stdin !== undefined) child.stdin.end(options.stdin);
    const running = new RunningProcess(child, SERVER_COMMANDS.has(args[0] ?? ""));
    this.#processes.set(running, `${options.program ?? "raft"} ${args[0] ?? ""}`);
    this.#hasRunStopKill ||= args.some((argument) => /(^| )--kill(?![\w-])/.test(argument));
    return running;
  }
}

/**
 * Returns the leader with the highest term that any node of `fixtures` has logged, or null if no
 * node has logged a leader. The returned leader may have stopped since.
 */
export function lastReportedLeader(fixtures: readonly ProcessFixture[]): Leader | null {
  const nodes = fixtures.flatMap((fixture) => fixture.nodes);
  const reports = nodes.flatMap((node) => {
    const leaderLine = node.lines.findLast((line) => LEADER_LINE.test(line)) ?? "";
    const [, id, term] = LEADER_LINE.exec(leaderLine) ?? [];
    return term === undefined ? [] : [{ id: Number(id), term: Number(term) }];
  });
  return reports.toSorted((a, b) => b.term - a.term)[0] ?? null;
}

/** Waits until the nodes of `fixtures` report a running leader with a term greater than `after`. */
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

/**
 * Runs a system tool, such as `ip`, and blocks until it exits.
 *
 * @throws If the tool fails. The message contains its stderr.
 */
export function mustRun(command: string, commandArgs: readonly string[], input = ""): void {
  const { status, stderr, error } = spawnSync(command, commandArgs, { encoding: "utf8", input });
  if (status !== 0)
    throw new Error(`${command} ${commandArgs.join(" ")}: ${error?.message ?? stderr}`);
}

const exitHandlers = new Set<() => void>();

/** Registers a cleanup function that runs when this process exits or is terminated by a signal. */
export function onProcessExit(handler: () => void): void {
  if (exitHandlers.size === 0) {
    const runHandlers = () => exitHandlers.forEach((run) => run());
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
