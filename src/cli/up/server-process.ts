/**
 * Runs the servers of `raft up --http`, `--etcd` and `--ui` as child processes, so that no request
 * of their clients reaches the node's event loop. A child is an ordinary `raft http`, `raft etcd`
 * or `raft ui`, connected to its parent by three pipes:
 *
 *     stdout   "listening" once, "snapshot" or "metrics" to request the node's state, and
 *              "finished" before an exit after which it must not be restarted
 *     stdin    one line of JSON for each request; end of file tells the child to drain and exit
 *     stderr   its log in JSON, which the parent adds to its own log
 *
 * The child sends no further request of the same kind until it has the response, so the parent
 * never has more than two snapshots to write, even if the child is stopped.
 */

import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { ClusterId, NodeId } from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { advice } from "../../diagnostics/format.ts";
import type { ParentStatus, SnapshotKind } from "../../http/parent-node.ts";
import { LOOPBACK_VARIABLE } from "../../lookup/variables.ts";
import type { RunningNode } from "../../node/types.ts";
import { sleep } from "../../os/clock.ts";
import { dieWithParent } from "../../os/posix/process-tree.ts";
import type { CommandContext } from "../command.ts";
import type { LogLevel } from "../output/log-events.ts";
import { type Logger, type LogMessage, parseChildLine } from "../output/logger.ts";
import { decodeSnapshot, encodeSnapshot } from "./snapshot-json.ts";

/**
 * The environment variable in which a child process receives its `ParentInfo` as JSON. Its name
 * must not change, because the parent and the child can be of different releases.
 */
const PARENT_VARIABLE = "RAFT_GATEWAY_OF";

/** The servers by their command, which is also the prefix of their log events. */
const SERVERS = {
  http: { title: "the HTTP gateway", maxRestartDelayMs: 10_000 },
  // Leases expire while their holders cannot reach the server.
  etcd: { title: "the etcd server", maxRestartDelayMs: 2_000 },
  ui: { title: "the server of the page", maxRestartDelayMs: 10_000 },
} as const;

/** The delay before restarting a server starts at this minimum and doubles after each exit. */
const MIN_RESTART_DELAY_MS = 100;
/**
 * The time after which a stopping server is killed. A server needs up to 1.25 s to finish its
 * requests, and `raft stop` waits 2 s for the node to exit.
 */
const STOP_TIMEOUT_MS = 1_750;
/** The maximum time for which the node delays its "ready" message while a server starts. */
const START_TIMEOUT_MS = 5_000;

/**
 * What a child process knows about the node in its parent process. Both IDs are null for
 * `up --local`, whose parent process runs no node.
 */
interface ParentInfo {
  readonly nodeId: NodeId | null;
  /** The cluster that the child must serve. Null if the parent has no bootstrapped node. */
  readonly clusterId: ClusterId | null;
  /**
   * True if the parent process responds to "metrics" requests. An older parent may not, and the
   * gateway can be newer than its parent if the executable was replaced while the node was running.
   */
  readonly hasMetrics?: boolean;
  /** See {@link ServerSettings.isOnDemand}. */
  readonly isOnDemand?: boolean;
}

/** One server that `raft up` runs beside its nodes. */
export interface ServerSettings {
  readonly command: keyof typeof SERVERS;
  /** The arguments of the command. */
  readonly args: readonly string[];
  /** True if the user has not asked for the server, which must then change nothing until used. */
  readonly isOnDemand: boolean;
}

/** The settings that `raft up` passes on to each of its servers. */
interface InheritedSettings {
  /** The nodes to contact directly. If there are none, the server's environment decides. */
  readonly peers: readonly string[];
  readonly loopbackOnly: boolean;
  readonly logLevel: LogLevel;
}

/** The running servers of one `raft up`. */
export interface Servers {
  /** A promise that resolves when each server is listening or has failed, or after 5 s. */
  readonly started: Promise<unknown>;
  /** Lets the servers respond to their pending requests, and resolves when they have exited. */
  stop(): Promise<void>;
}

type MonitoredNode = Pick<RunningNode, "report" | "stats" | "metrics">;

/**
 * Starts each server as a child process, and restarts it after each exit until `stop`.
 *
 * @param node - The node that runs in this process, or null for `up --local`.
 */
export function startServers(
  servers: readonly ServerSettings[],
  inherited: InheritedSettings,
  node: MonitoredNode | null,
  context: CommandContext,
  log: Logger,
): Servers {
  const children = servers.map(
    (server) => new ServerProcess({ ...server, ...inherited }, node, context, log),
  );
  return {
    started: Promise.all(children.map(({ started }) => started)),
    stop: async () => void (await Promise.all(children.map((child) => child.stop()))),
  };
}

/**
 * Returns a logger that repeats the address of the page in the "ready" message, which is where the
 * user looks for what to do next. The nodes do not know that address.
 */
export function withPageAddress(log: Logger): Logger {
  let url: unknown = null;
  return (record) => {
    if (record.event === "ui.listening") url = record.fields?.["url"];
    if (record.event !== "node.ready" || typeof url !== "string") return log(record);
    const message = `${record.message}\n${advice("Watch the cluster in your browser:", url)}`;
    log({ ...record, message });
  };
}

/** Logs that the page ends together with the nodes, and names the command that outlives them. */
export function logPageEnd(log: Logger, suggestions: CommandSuggestions): void {
  const message = advice(
    "no longer serving the page, because this command is exiting\nFor a page that does not depend on any node, run:",
    suggestions.command("ui"),
  );
  log({ event: "ui.stopped", message });
}

/** Supervises the child process of one server. */
class ServerProcess {
  readonly started: Promise<void>;
  readonly #settings: ServerSettings & InheritedSettings;
  readonly #node: MonitoredNode | null;
  readonly #context: CommandContext;
  readonly #log: Logger;
  readonly #firstAttempt = Promise.withResolvers<void>();
  readonly #stopping = new AbortController();
  readonly #supervising: Promise<void>;
  #child: ChildProcessWithoutNullStreams | null = null;
  /** True if the child has reported that it must not be restarted. */
  #isFinished = false;
  /**
   * The messages logged since a child process was last listening. They are remembered so that a
   * start that keeps failing is logged only once.
   */
  readonly #logged = new Set<string>();

  constructor(
    settings: ServerSettings & InheritedSettings,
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
    const { command } = this.#settings;
    const { title, maxRestartDelayMs } = SERVERS[command];
    for (let delayMs = MIN_RESTART_DELAY_MS; !signal.aborted; delayMs *= 2) {
      const startedMs = clock.monotonicMs();
      const outcome = await this.#runChild().catch((error: unknown) => `failed to start: ${error}`);
      this.#child = null;
      if (signal.aborted || this.#isFinished) return;
      const message = `${title} ${outcome}; it will be restarted automatically`;
      this.#logOnce({ event: `${command}.restarting`, message });
      this.#firstAttempt.resolve();
      const wasStable = clock.monotonicMs() - startedMs > maxRestartDelayMs;
      delayMs = wasStable ? MIN_RESTART_DELAY_MS : Math.min(delayMs, maxRestartDelayMs);
      await sleep(clock, delayMs, signal);
    }
  }

  /**
   * Runs one child process and resolves to a description of how it exited. Rejects if the process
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
        // Log the child's `process.failed` event under the server's name, because only the server
        // has failed and the parent process keeps running.
        const event = `${this.#settings.command}.failed` as const;
        const record: LogMessage =
          parsed.event === "process.failed" ? { ...parsed, event } : parsed;
        if (isListening) this.#log(record);
        else this.#logOnce(record);
      });
      createInterface({ input: child.stdout }).on("line", (line) => {
        if (line === "listening") {
          isListening = true;
          this.#firstAttempt.resolve();
        } else if (line === "finished") {
          this.#isFinished = true;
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
    const { command, args, isOnDemand, peers, loopbackOnly, logLevel } = this.#settings;
    const peerArgs = peers.length === 0 ? [] : [`--peers=${peers.join(",")}`];
    const [program = "", ...selfArgs] = selfCommand;
    const report = this.#node?.report();
    const parent: ParentInfo = {
      nodeId: report?.id ?? null,
      clusterId: report?.clusterId ?? null,
      hasMetrics: true,
      isOnDemand,
    };
    return spawn(program, [...selfArgs, command, ...args, ...peerArgs], {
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
      // Ctrl-C reaches only the parent, which stops the servers first and the node second.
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

/** A server's connection to its parent process, `raft up`. */
export interface ParentLink extends ParentInfo {
  /** A promise that resolves when the parent tells the server to stop, or exits. */
  readonly closed: Promise<void>;
  /** Tells the parent that the server accepts connections. */
  readonly reportListening: () => void;
  /** Tells the parent not to restart the server after it exits. */
  readonly reportFinished: () => void;
  /** Requests the state of the parent's node. Stays pending while the node is frozen. */
  readonly requestSnapshot: (kind: SnapshotKind) => Promise<ParentStatus>;
}

/** Connects to the parent. Returns null unless `startServers` started this process. */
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
    reportFinished: () => void terminal.writeOutput("finished\n"),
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
