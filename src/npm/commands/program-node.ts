/**
 * Runs the node of a program that has called `startNode`. Unlike an ordinary `raft up`, this
 * process gets its settings and its key through a pipe, and logs nothing.
 */

import { assert } from "../../base/assert.ts";
import type { WallMs } from "../../base/types.ts";
import { JSON_CODEC } from "../node-pipe.ts";
import type { NodeMethods, ProgramMethods, ProgramSettings } from "../node-pipe.ts";
import type { NodeEvent, NodeEventListener } from "../../node/events.ts";
import { StartError } from "../../node/start-error.ts";
import { startSystemNode } from "../../node/system.ts";
import type { NodeHandle } from "../../node/types.ts";
import { dieWithParent } from "../../base/os/posix/process-tree.ts";
import { Pipe } from "../../service/pipe.ts";
import { parseKeyFile } from "../../network/transport/key-file.ts";
import { type ClusterKey, unauthenticatedKey } from "../../network/transport/key.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode, exitCodeOf } from "../../cli/exit-codes.ts";
import type { Logger } from "../../cli/output/logger.ts";
import { Services } from "../../cli/up/services.ts";

/** The number of events that wait for a busy or suspended program. Older ones are dropped. */
const MAX_QUEUED_EVENTS = 1_000;

type ProgramPipe = Pipe<NodeMethods, ProgramMethods>;

/** Runs the node until it ends or the program exits. */
export async function runProgramNode(context: CommandContext): Promise<ExitCode> {
  // A suspended or blocked process would not notice that its pipe was closed.
  dieWithParent();
  let node: NodeHandle;
  const stop = (): void => void node.stop();
  const pipe: ProgramPipe = new Pipe<NodeMethods, ProgramMethods>(
    process.stdin,
    process.stdout,
    { stop, report: () => node.report(), stats: () => node.stats(), metrics: () => node.metrics() },
    (reason) => assert(false, `the program has sent an invalid message: ${reason}`),
    JSON_CODEC,
  );
  const settings = await pipe.request("settings");
  if (settings === null) return EXIT.success;
  const key = readKey(settings);
  const events = new EventQueue(pipe);
  const log: Logger = ({ message: text }) =>
    events.add({ type: "notice", topic: "store service", text }, context.clock.wallMs());
  const services = new Services(context, log);
  let stopping: Promise<void> | null = null;
  try {
    node = await startSystemNode({
      ...settings,
      key: key ?? unauthenticatedKey(settings.cluster),
      version: context.version,
      services,
      onEvent: events.add,
      onKeyChange: () => services.handleKeyChange(),
      beforeStop: () => (stopping ??= pipe.request("beforeStop").then(() => services.stop())),
      // The remaining options describe the command line of an ordinary `raft up`.
      hasExplicitVoters: false,
      hasCustomDataDir: false,
      verbose: false,
      executable: "raft",
    });
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    await events.delivered;
    // The summary lacks the advice for operators, whose commands do not apply to a program.
    await pipe.request("failed", error.code, error.summary);
    return exitCodeOf(error);
  }
  const { cluster, loopbackOnly } = settings;
  const keys = {
    get key(): ClusterKey | null {
      return key && node.key;
    },
  };
  void services.start(
    [{ kind: "store", address: null, args: [`--cluster=${cluster}`] }],
    { keys, peers: [], loopbackOnly, logLevel: "warn", access: settings },
    node,
  );
  // A graceful shutdown would keep the data directory locked while the program restarts.
  void pipe.closed.then(() => node.kill());
  await events.delivered;
  await pipe.request("started", node.address);
  if (context.signal.aborted) stop();
  context.signal.addEventListener("abort", stop, { once: true });
  const end = await node.ended;
  if (end.type !== "killed") await services.stop();
  await events.delivered;
  await pipe.request("ended", end);
  return EXIT.success;
}

function readKey({ keyText }: ProgramSettings): ClusterKey | null {
  if (keyText === null) return null;
  const parsed = parseKeyFile(keyText);
  assert(parsed.ok, "the program has sent an invalid key");
  return parsed.key;
}

/** Sends one event at a time, so that a program that does not read cannot fill the pipe. */
class EventQueue {
  /** A promise that resolves when the program has received the events so far, or has exited. */
  delivered = Promise.resolve();
  readonly #pipe: ProgramPipe;
  readonly #queue: (readonly [NodeEvent, WallMs])[] = [];

  constructor(pipe: ProgramPipe) {
    this.#pipe = pipe;
  }

  readonly add: NodeEventListener = (event, wallMs) => {
    if (this.#queue.push([event, wallMs]) > MAX_QUEUED_EVENTS) this.#queue.shift();
    else this.delivered = this.delivered.then(() => this.#sendOldest());
  };

  async #sendOldest(): Promise<void> {
    await this.#pipe.request("event", ...this.#queue.shift()!);
  }
}
