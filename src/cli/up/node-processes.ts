/** Starts, restarts and stops the node processes of `raft up --local`, and merges their logs. */

import type { ChildProcess } from "node:child_process";
import { createInterface } from "node:readline";
import { messageOf } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import { ENV_FILE_VARIABLE, OFF } from "../../client/lookup/variables.ts";
import { spawnSameBuild } from "../../base/os/same-build.ts";
import type { DemoControl } from "../../service/pipe.ts";
import type { CommandContext } from "../command.ts";
import type { ExitCode } from "../exit-codes.ts";
import { readLockState } from "../host/node-data.ts";
import { type Logger, parseChildLine } from "../output/logger.ts";
import { CHILD_VARIABLE, type NodeSettings } from "./node-options.ts";

/** The time that stopping nodes get to transfer leadership and sync, before they are killed. */
const STOP_TIMEOUT_MS = 5_000;

interface NodeChild {
  readonly process: ChildProcess;
  /** Resolves with "" when the node has opened its data, or with the reason why it has exited. */
  readonly started: Promise<string>;
  readonly exit: Promise<ExitCode>;
}

/** The nodes of a demo. Other commands may have started some of them. */
export class NodeProcesses implements DemoControl {
  /** The nodes that were killed, or that the page has stopped, since they last started. */
  readonly awaitingRestart = new Set<NodeId>();
  readonly #nodes: readonly NodeSettings[];
  readonly #context: CommandContext;
  readonly #log: Logger;
  /** The running children of this process, oldest first. */
  readonly #children = new Map<NodeId, NodeChild>();
  #isClosed = false;

  constructor(nodes: readonly NodeSettings[], context: CommandContext, log: Logger) {
    this.#nodes = nodes;
    this.#context = context;
    this.#log = log;
  }

  /** The child that has run for the longest time, or undefined if none is running. */
  get oldest(): ChildProcess | undefined {
    return this.#children.values().next().value?.process;
  }

  /** True once `close` has been called. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Reports whether node `id` is running as a child of this process. */
  isChild(id: NodeId): boolean {
    return this.#children.has(id);
  }

  listNodes(): ReturnType<DemoControl["listNodes"]> {
    return this.#nodes.map(({ id, dataDir }) => ({
      id,
      isRunning: this.isChild(id) || readLockState(dataDir) !== null,
    }));
  }

  announceStop(id: NodeId): void {
    this.awaitingRestart.add(id);
  }

  async restartNode(id: NodeId): Promise<string> {
    const node = this.listNodes().find((candidate) => candidate.id === id);
    if (node === undefined) return "it is not a node of this demo";
    if (node.isRunning) return "it is already running";
    if (this.#isClosed) return "the demo is stopping";
    try {
      return await this.start(id).started;
    } catch (error) {
      return messageOf(error);
    }
  }

  /** Starts node `id` as a child process that runs this same command line with `--id` added. */
  start(id: NodeId): NodeChild {
    const context = this.#context;
    const child = spawnSameBuild(context, context.argv.toSpliced(1, 0, `--id=${id}`), {
      // The node inherits standard output, on which it tells `raft up -d` that it has started.
      stdio: ["pipe", "inherit", "pipe"],
      // The node gets this process's defaults, even if `raft.env` has changed since its start.
      env: {
        ...context.machine.environment,
        [ENV_FILE_VARIABLE]: OFF,
        [CHILD_VARIABLE]: String(process.pid),
      },
      // Ctrl-C reaches only the parent process, which then stops its children in the right order.
      detached: true,
    });
    const started = Promise.withResolvers<string>();
    let failure = "its process has exited";
    const log: Logger = (record) => {
      const { event, message, fields } = record;
      if (event === "node.started") {
        this.awaitingRestart.delete(id);
        started.resolve("");
      }
      if (event === "process.failed") failure = message || failure;
      const isKill = event === "node.stop_requested" && fields?.["kill"] === true;
      if (isKill || event === "process.failed") this.awaitingRestart.add(id);
      this.#log({ ...record, fields: { ...fields, node: id } });
    };
    child.stdin!.on("error", () => undefined);
    createInterface({ input: child.stderr! }).on("line", (line) => log(parseChildLine(line)));
    const exit = new Promise<ExitCode>((resolve) => {
      child.on("error", (error) => {
        const message = `cannot start the process of node ${id}: ${error.message}`;
        log({ event: "process.failed", message });
        resolve(1);
      });
      child.on("close", (code, signal) => {
        if (signal !== null && !context.signal.aborted) {
          const message = `the process of node ${id} was killed by ${signal}`;
          log({ event: "process.failed", message, fields: { node: id, signal } });
        }
        resolve(code === null ? 0 : (code as ExitCode));
      });
    }).finally(() => {
      this.#children.delete(id);
      started.resolve(failure);
    });
    const node = { process: child, started: started.promise, exit };
    this.#children.set(id, node);
    return node;
  }

  /** Stops the children, refuses further restarts, and resolves when all have exited. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const children = [...this.#children.values()];
    for (const { process: child } of children) {
      child.stdin?.end();
      this.#context.clock.after(STOP_TIMEOUT_MS, () => child.kill("SIGKILL"));
    }
    await Promise.all(children.map(({ exit }) => exit));
  }
}
