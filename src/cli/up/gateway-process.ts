/**
 * Runs the gateway of `raft up --http` as a child process, so that no HTTP request reaches the
 * node's event loop. The child is an ordinary `raft http`, connected to its parent by three pipes:
 *
 *     stdout   "listening" once, and "snapshot" or "metrics" to request the node's state
 *     stdin    one line of JSON for each request; end of file tells the child to drain and exit
 *     stderr   its log in JSON, which the parent adds to its own log
 *
 * The child sends no further request of the same kind until it has the response, so the parent
 * never has more than two snapshots to write, even if the child is stopped.
 */

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { ClusterId, NodeId } from "../../base/types.ts";
import type { ParentStatus, SnapshotKind } from "../../http/parent-node.ts";
import { LOOPBACK_VARIABLE } from "../../lookup/variables.ts";
import type { RunningNode } from "../../node/types.ts";
import { sleep } from "../../os/clock.ts";
import { dieWithParent } from "../../os/posix/process-tree.ts";
import type { CommandContext } from "../command.ts";
import type { LogLevel } from "../output/log-events.ts";
import { type Logger, type LogMessage, parseChildLine } from "../output/logger.ts";
import { decodeSnapshot, encodeSnapshot } from "./snapshot-json.ts";

/** The environment variable in which the gateway process receives its `ParentInfo` as JSON. */
const PARENT_VARIABLE = "RAFT_GATEWAY_OF";

/** The delay before restarting the gateway starts at this minimum and doubles after each exit. */
const MIN_RESTART_DELAY_MS = 100;
const MAX_RESTART_DELAY_MS = 10_000;
/**
 * The time after which a stopping gateway is killed. The gateway needs up to 1.25 s to finish its
 * requests, and `raft stop` waits 2 s for the node to exit.
 */
const STOP_TIMEOUT_MS = 1_750;
/** The maximum time for which the node delays its "ready" message while the gateway starts. */
const START_TIMEOUT_MS = 5_000;

/**
 * What the gateway process knows about the node in its parent process. Both IDs are null for
 * `up --local`, whose parent process runs no node.
 */
interface ParentInfo {
  readonly nodeId: NodeId | null;
  /** The only cluster that the gateway may serve. Null if the parent has no bootstrapped node. */
  readonly clusterId: ClusterId | null;
  /**
   * True if the parent process responds to "metrics" requests. An older parent may not, and the
   * gateway can be newer than its parent if the executable was replaced while the node was running.
   */
  readonly hasMetrics?: boolean;
}

/** The settings with which `raft up --http` starts its gateway process. */
export interface GatewaySettings {
  /** The arguments of `raft http`. */
  readonly args: readonly string[];
  readonly loopbackOnly: boolean;
  readonly logLevel: LogLevel;
}

type MonitoredNode = Pick<RunningNode, "report" | "stats" | "metrics">;

/** Starts the HTTP gateway as a child process, and restarts it after each exit until `stop`. */
export class GatewayProcess {
  /**
   * A promise that resolves when the first gateway process is listening or has failed, or after 5
   * s.
   */
  readonly started: Promise<void>;
  readonly #settings: GatewaySettings;
  readonly #node: MonitoredNode | null;
  readonly #context: CommandContext;
  readonly #log: Logger;
  readonly #firstAttempt = Promise.withResolvers<void>();
  readonly #stopping = new AbortController();
  readonly #supervising: Promise<void>;
  #child: ChildProcessWithoutNullStreams | null = null;
  /**
   * The messages logged since a gateway process was last listening. They are remembered so that a
   * start that keeps failing is logged only once.
   */
  readonly #logged = new Set<string>();

  constructor(
    settings: GatewaySettings,
    node: MonitoredNode | null,
    context: CommandContext,
    log: Logger,
  ) {
    this.#settings = settings;
    this.#node = node;
    this.#context = context;
    this.#log = log;
    const timeout = sleep(context.clock, START_TIMEOUT_MS, this.#stopping.signal);
    this.started = Promise.race([this.#firstAttempt.promise, timeout]);
    this.#supervising = this.#supervise();
  }

  /** Lets the gateway respond to its pending requests, and resolves when it has exited. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#child?.stdin.end();
    const cancel = this.#context.clock.after(STOP_TIMEOUT_MS, () => this.#child?.kill("SIGKILL"));
    await this.#supervising;
    cancel();
  }

  async #supervise(): Promise<void> {
    const { clock } = this.#context;
    const { signal } = this.#stopping;
    for (let delayMs = MIN_RESTART_DELAY_MS; !signal.aborted; delayMs *= 2) {
      const startedMs = clock.monotonicMs();
      const outcome = await this.#runChild().catch((error: unknown) => `failed to start: ${error}`);
      this.#child = null;
      if (signal.aborted) return;
      const message = `the HTTP gateway ${outcome}; it will be restarted automatically`;
      this.#logOnce({ event: "http.restarting", message });
      this.#firstAttempt.resolve();
      const wasStable = clock.monotonicMs() - startedMs > MAX_RESTART_DELAY_MS;
      delayMs = wasStable ? MIN_RESTART_DELAY_MS : Math.min(delayMs, MAX_RESTART_DELAY_MS);
      await sleep(clock, delayMs, signal);
    }
  }

  /**
   * Runs one gateway process and resolves to a description of how it exited. Rejects if the process
   * cannot be started.
   */
  #runChild(): Promise<string> {
    return new Promise((resolve, reject) => {
      const child = this.#spawn();
      child.on("error", reject);
      child.stdin.on("error", () => undefined);
      this.#child = child;
      let isListening = false;
      createInterface({ input: child.stderr }).on("line", (line) => {
        const parsed = parseChildLine(line);
        // Log the child's `process.failed` event as `http.failed`, because only the gateway has
        // failed and the parent process keeps running.
        const record: LogMessage =
          parsed.event === "process.failed" ? { ...parsed, event: "http.failed" } : parsed;
        if (isListening) this.#log(record);
        else this.#logOnce(record);
      });
      createInterface({ input: child.stdout }).on("line", (line) => {
        if (line === "listening") {
          isListening = true;
          this.#firstAttempt.resolve();
        } else if ((line === "snapshot" || line === "metrics") && this.#node !== null) {
          void createSnapshot(this.#node, line).then((snapshot) =>
            child.stdin.write(`${encodeSnapshot(snapshot)}\n`),
          );
        }
      });
      child.on("close", (code, signal) => {
        if (isListening) this.#logged.clear();
        resolve(signal === null ? `exited with code ${code}` : `was killed by ${signal}`);
      });
    });
  }

  #spawn(): ChildProcessWithoutNullStreams {
    const { selfCommand, machine } = this.#context;
    const { args, loopbackOnly, logLevel } = this.#settings;
    const [command = "", ...selfArgs] = selfCommand;
    const report = this.#node?.report();
    const parent: ParentInfo = {
      nodeId: report?.id ?? null,
      clusterId: report?.clusterId ?? null,
      hasMetrics: true,
    };
    return spawn(command, [...selfArgs, "http", ...args], {
      argv0: process.argv0,
      windowsHide: true,
      env: {
        ...machine.environment,
        [PARENT_VARIABLE]: JSON.stringify(parent),
        // Pass the log settings as variables instead of options, because the executable may have
        // been replaced by an older release that lacks those options.
        RAFT_LOG_FORMAT: "json",
        RAFT_LOG_LEVEL: logLevel,
        ...(loopbackOnly && { [LOOPBACK_VARIABLE]: "1" }),
      },
      // Ctrl-C reaches only the parent, which stops the gateway first and the node second.
      detached: true,
    });
  }

  #logOnce(record: LogMessage): void {
    if (!this.#logged.has(record.message)) this.#log(record);
    this.#logged.add(record.message);
  }
}

async function createSnapshot(node: MonitoredNode, kind: SnapshotKind): Promise<ParentStatus> {
  if (kind === "snapshot") return { report: node.report(), measures: node.stats() };
  // Import lazily, so that a node whose metrics are never requested does not load prom-client.
  const { formatProcessMetrics } = await import("./process-metrics.ts");
  const processMetrics = await formatProcessMetrics();
  const metrics = await node.metrics();
  return { report: node.report(), measures: node.stats(), metrics, processMetrics };
}

/** The gateway process's connection to its parent, `raft up --http`. */
export interface ParentLink extends ParentInfo {
  /** A promise that resolves when the parent tells the gateway to stop, or exits. */
  readonly closed: Promise<void>;
  /** Tells the parent that the gateway accepts connections. */
  readonly reportListening: () => void;
  /** Requests the state of the parent's node. Stays pending while the node is frozen. */
  readonly requestSnapshot: (kind: SnapshotKind) => Promise<ParentStatus>;
}

/** Connects to the parent. Returns null unless a `GatewayProcess` started this process. */
export function connectToParent({ machine, terminal }: CommandContext): ParentLink | null {
  const info = machine.environment[PARENT_VARIABLE];
  if (info === undefined) return null;
  // Have the kernel kill this process when the parent exits, because a suspended process would not
  // notice that its pipe was closed.
  dieWithParent();
  const parent = JSON.parse(info) as ParentInfo;
  const pending = new Map<SnapshotKind, PromiseWithResolvers<ParentStatus>>();
  const lines = createInterface({ input: process.stdin }).on("line", (line) => {
    const snapshot = decodeSnapshot(line);
    if (snapshot === null) return;
    const kind = snapshot.metrics === undefined ? "snapshot" : "metrics";
    pending.get(kind)?.resolve(snapshot);
    pending.delete(kind);
  });
  return {
    ...parent,
    closed: new Promise((resolve) => void lines.on("close", resolve).on("error", resolve)),
    reportListening: () => void terminal.writeOutput("listening\n"),
    requestSnapshot(requestedKind) {
      const kind = parent.hasMetrics === true ? requestedKind : "snapshot";
      if (!pending.has(kind)) {
        pending.set(kind, Promise.withResolvers());
        void terminal.writeOutput(`${kind}\n`);
      }
      return pending.get(kind)!.promise;
    },
  };
}
