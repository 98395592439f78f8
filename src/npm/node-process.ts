/** Supervises the process in which a node of `startNode` runs. */

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { Histogram } from "../base/histogram.ts";
import type { Address } from "../base/hosts.ts";
import { RaftError } from "../client/errors.ts";
import { PROGRAM_VARIABLE } from "../client/lookup/variables.ts";
import type { NodeEnd, NodeEventListener } from "../node/events.ts";
import { StartError } from "../node/start-error.ts";
import type { NodeMetrics, NodeStats } from "../node/types.ts";
import type { NodeReport } from "../formats/status-report.ts";
import { Pipe } from "../service/pipe.ts";
import { spawnError } from "./executable.ts";
import { JSON_CODEC } from "./node-pipe.ts";
import type { NodeMethods, ProgramMethods, ProgramSettings } from "./node-pipe.ts";

/** The amount of a crashed process's last output that an error quotes. */
const MAX_OUTPUT_LENGTH = 4_096;

/**
 * The signals by which a user stops a node immediately. All but SIGKILL do so only at the start, or
 * if an earlier signal has begun a graceful shutdown. Any other signal indicates a crash.
 */
const KILL_SIGNALS: readonly NodeJS.Signals[] = ["SIGKILL", "SIGTERM", "SIGINT", "SIGHUP"];

/**
 * The environment variables that the node does not inherit. Only the options configure it, and the
 * settings of the program's Bun, such as `BUN_OPTIONS`, would also affect the executable's.
 */
const WITHHELD_VARIABLE = /^(RAFT_|BUN_(?!JSC_))/;

/**
 * A node that `startNode` has started. It keeps the program running until it has ended.
 *
 * @example
 * console.log((await node.report()).role);
 * await node.stop();
 */
export interface RunningNode {
  /** The address at which other nodes and clients could reach this node when it started. */
  readonly address: Address;
  /** The ID of the node's process. */
  readonly pid: number;
  /**
   * Shuts the node down gracefully, and resolves when its process has exited. A leader first
   * transfers its leadership. If `beforeStop` throws, the node stops anyway, and this call rejects.
   *
   * @example
   * process.once("SIGTERM", () => void node.stop());
   */
  stop(): Promise<void>;
  /**
   * Stops the node immediately, as a crash would, without a leadership transfer or a notice to
   * peers. Await `ended` before you use the data directory again.
   *
   * @example
   * node.kill();
   * await node.ended;
   */
  kill(): void;
  /**
   * Fetches the status that `raft status` shows for this node.
   *
   * @throws {RaftError} `CLOSED` if the node has ended.
   *
   * @example
   * const { role, term } = await node.report();
   */
  report(): Promise<NodeReport>;
  /**
   * Fetches the counters and latency histograms that the node has collected.
   *
   * @throws {RaftError} `CLOSED` if the node has ended.
   *
   * @example
   * const { leaderChanges, longestSilenceMs } = await node.stats();
   */
  stats(): Promise<NodeStats>;
  /**
   * Collects further values for monitoring. Takes up to 1 s if a voter does not respond.
   *
   * @throws {RaftError} `CLOSED` if the node has ended.
   *
   * @example
   * const { reachableVoters } = await node.metrics();
   */
  metrics(): Promise<NodeMetrics>;
  /** A promise that resolves with the reason when the process has exited. It never rejects. */
  readonly ended: Promise<NodeEnd>;
}

/** The program's callbacks. `StartOptions` describes them. */
interface ProgramCallbacks {
  readonly onEvent?: NodeEventListener | undefined;
  readonly beforeStop?: (() => Promise<void>) | undefined;
}

/** The program's side of a node. npm/commands/program-node.ts is the other side. */
export class NodeProcess implements RunningNode {
  readonly ended: Promise<NodeEnd>;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #pipe: Pipe<ProgramMethods, NodeMethods>;
  readonly #started: Promise<null>;
  #address: Address | null = null;
  #startError: StartError | null = null;
  #end: NodeEnd | null = null;
  #output = "";
  /** The errors of `beforeStop` that `stop` must throw, or null until `stop` is called. */
  #stopErrors: unknown[] | null = null;

  /**
   * Starts the process, and resolves when its node is listening.
   *
   * @throws {StartError} If the node cannot start. The process has then exited.
   */
  static async start(
    executable: string,
    settings: ProgramSettings,
    callbacks: ProgramCallbacks,
  ): Promise<RunningNode> {
    const node = new NodeProcess(await spawnNode(executable, settings), settings, callbacks);
    const end = await Promise.race([node.#started, node.ended]);
    if (end === null) return node;
    const reason = "text" in end ? end.text : "its process was killed";
    const summary = `cannot start node ${settings.id} with ${executable}: ${reason}`;
    throw node.#startError ?? new StartError("EXECUTABLE_UNAVAILABLE", summary);
  }

  private constructor(
    child: ChildProcessWithoutNullStreams,
    settings: ProgramSettings,
    { onEvent, beforeStop }: ProgramCallbacks,
  ) {
    this.#child = child;
    const started = Promise.withResolvers<null>();
    this.#started = started.promise;
    const methods: ProgramMethods = {
      settings: () => settings,
      started: (address) => {
        this.#address = address;
        started.resolve(null);
      },
      failed: (code, summary) => void (this.#startError = new StartError(code, summary)),
      // In a task of its own, an error of the listener is an uncaught exception of the program.
      event: (event, wallMs) => queueMicrotask(() => onEvent?.(event, wallMs)),
      beforeStop: async () => {
        try {
          await beforeStop?.();
        } catch (error) {
          if (this.#stopErrors === null) void Promise.reject(error);
          else this.#stopErrors.push(error);
        }
      },
      ended: (end) => void (this.#end = end),
    };
    const onInvalid = (reason: string): void => {
      this.#end ??= { type: "bug", text: `its process sent an invalid message (${reason})` };
      this.kill();
    };
    this.#pipe = new Pipe(child.stdout, child.stdin, methods, onInvalid, JSON_CODEC);
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#output = (this.#output + text).slice(-MAX_OUTPUT_LENGTH);
    });
    this.ended = new Promise((resolve) => {
      child.on("close", (code, signal) => resolve(this.#end ?? this.#explainExit(code, signal)));
    });
  }

  get address(): Address {
    return this.#address!;
  }

  get pid(): number {
    return this.#child.pid!;
  }

  async stop(): Promise<void> {
    const errors = (this.#stopErrors ??= []);
    void this.#pipe.request("stop");
    await this.ended;
    if (errors.length > 0) throw errors.pop();
  }

  kill(): void {
    this.#child.kill("SIGKILL");
  }

  async report(): Promise<NodeReport> {
    return requireResponse(await this.#pipe.request("report"));
  }

  async stats(): Promise<NodeStats> {
    const stats = requireResponse(await this.#pipe.request("stats"));
    const revive = (fields: Histogram) => Object.assign(new Histogram(fields.bounds), fields);
    return { ...stats, syncs: revive(stats.syncs), appends: revive(stats.appends) };
  }

  async metrics(): Promise<NodeMetrics> {
    return requireResponse(await this.#pipe.request("metrics"));
  }

  /** Describes an exit that the process has not announced. */
  #explainExit(code: number | null, signal: NodeJS.Signals | null): NodeEnd {
    if (signal !== null && KILL_SIGNALS.includes(signal)) return { type: "killed" };
    const outcome = signal === null ? `exited with code ${code}` : `was killed by ${signal}`;
    return { type: "bug", text: `its process ${outcome}\n${this.#output}`.trimEnd() };
  }
}

async function spawnNode(
  executable: string,
  { id }: ProgramSettings,
): Promise<ChildProcessWithoutNullStreams> {
  const inherited = Object.entries(process.env).filter(([name]) => !WITHHELD_VARIABLE.test(name));
  try {
    // The ID only tells the nodes apart in a list of processes.
    const child = spawn(executable, ["up", "--id", String(id)], {
      env: { ...Object.fromEntries(inherited), [PROGRAM_VARIABLE]: "1" },
      // The runtime refuses to start in a deleted directory.
      cwd: "/",
      // Ctrl-C reaches only the program, which may still need its node while it shuts down.
      detached: true,
      windowsHide: true,
    });
    await new Promise((resolve, reject) => void child.on("spawn", resolve).on("error", reject));
    return child;
  } catch (error) {
    throw spawnError(executable, error);
  }
}

function requireResponse<T>(response: T | null): T {
  if (response !== null) return response;
  throw new RaftError("CLOSED", "cannot query the node, because it has ended", {
    advice: "The promise `ended` has the reason.",
  });
}
