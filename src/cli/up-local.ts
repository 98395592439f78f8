/** `raft up --local N`: N nodes, one process each, in one terminal. What they say is told here,
 *  once each, with the node's number in front. They end when this process ends, however it ends. */

import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { nodesText } from "../base/lists.ts";
import type { NodeId } from "../base/types.ts";
import { numberWord } from "../explain/wording.ts";
import { type Clock, timeOfDay } from "../transport/clock.ts";
import type { CommandContext } from "./command.ts";
import { CommandError, type ExitCode } from "./exit-codes.ts";
import { GatewayProcess } from "./gateway-process.ts";
import { foundersIn, heldBy } from "./local-nodes.ts";
import { sayByDay } from "./terminal.ts";
import { CHILD_VARIABLE, type UpSettings } from "./up-settings.ts";

/** What several nodes say of one happening within this time is told once. */
const SAME_HAPPENING_MS = 5_000;
/** Sentences that are remembered for that. */
const TOLD_MAX = 1_000;
/** Nodes that were asked to stop hand over and sync; after this they are ended. */
const STOP_MS = 5_000;

/** Starts the nodes that do not run yet; ends when all of them have ended. */
export async function runLocal(settings: UpSettings, context: CommandContext): Promise<ExitCode> {
  const { terminal, signal, clock } = context;
  const { nodes, hints, gatewayArgs } = settings;
  const [{ key }] = nodes;
  refuseOtherSize(settings);
  const missing = nodes.filter(({ dataDir }) => heldBy(dataDir) === null);
  if (missing.length === 0) {
    const ids = nodes.map(({ id }) => id);
    terminal.say(
      `${nodesText(ids)} of cluster ${key.cluster} run${ids.length === 1 ? "s" : ""} here already: ${hints.command("status")}`,
    );
    return 0;
  }
  const tell = createTeller(sayByDay(terminal, clock), clock);
  const log = (text: string): void => terminal.say(`${timeOfDay(clock.wallMs())}  ${text}`);
  const gateway =
    gatewayArgs &&
    new GatewayProcess({ args: gatewayArgs, loopbackOnly: true }, null, context, log);
  // The gateway must be listening when the nodes report that they are ready.
  await gateway?.started;
  const children = missing.map(({ id }) => startChild(id, context, tell));
  const exits = Promise.all(children.map(({ exit }) => exit));
  const stop = async (): Promise<void> => {
    await gateway?.stop();
    for (const { process: child } of children) child.stdin?.end();
    clock.after(STOP_MS, () => {
      for (const { process: child } of children) child.kill("SIGKILL");
    });
  };
  if (signal.aborted) void stop();
  signal.addEventListener("abort", () => void stop(), { once: true });
  const codes = await exits;
  await gateway?.stop();
  const failed = codes.find((code) => code !== 0);
  if (failed === undefined || signal.aborted) return 0;
  // The node itself has said why.
  throw new CommandError("", failed);
}

/** A cluster of another size is not gone on with by mistake: its nodes would take the new ones for
 *  strangers. Throws a CommandError (exit 8). */
function refuseOtherSize({ nodes, hints }: UpSettings): void {
  const [{ key }] = nodes;
  for (const { id, dataDir } of nodes) {
    const founders = foundersIn(dataDir);
    if (founders === null) continue;
    const isLocal = founders.every((founder, at) => founder === at + 1);
    if (isLocal && founders.length === nodes.length) return;
    const size = founders.length;
    const lines = [
      `there is a cluster ${key.cluster} of ${numberWord(size)} here already (${nodesText(founders)})`,
      ...(isLocal ? [`  go on with it:     ${hints.forLocal(size).up(1)}`] : []),
      `  another beside it: ${hints.executable} up --local ${nodes.length} --cluster NAME`,
      `  begin anew:        ${hints.wipeAll(id)}`,
    ];
    throw new CommandError(lines.join("\n"), 8);
  }
}

interface Child {
  readonly process: ChildProcess;
  readonly exit: Promise<ExitCode>;
}

type Tell = (id: NodeId, line: string) => void;

/** The same command as this one, for one of its nodes. */
function startChild(id: NodeId, context: CommandContext, tell: Tell): Child {
  const [command = "", ...first] = context.selfCommand;
  const child = spawn(command, [...first, ...context.typed.toSpliced(1, 0, `--id=${id}`)], {
    argv0: process.argv0,
    windowsHide: true,
    // In the background its stdout tells whoever waits for that that it takes part.
    stdio: ["pipe", "inherit", "pipe"],
    env: { ...context.machine.environment, [CHILD_VARIABLE]: String(process.pid) },
    // Ctrl-C reaches the parent only, which then ends its children in order.
    detached: true,
  });
  child.stdin.on("error", () => undefined);
  createInterface({ input: child.stderr }).on("line", (line) => tell(id, line));
  const exit = new Promise<ExitCode>((resolve) => {
    child.on("error", (error) => {
      tell(id, `cannot be started: ${error.message}`);
      resolve(1);
    });
    child.on("close", (code, signal) => {
      if (signal !== null && !context.signal.aborted) tell(id, `has ended (${signal})`);
      resolve(code === null ? 0 : (code as ExitCode));
    });
  });
  return { process: child, exit };
}

/** Every node tells of its start, of the founding and of the leader; one of them is enough. */
export function createTeller(say: (line: string) => void, clock: Pick<Clock, "wallMs">): Tell {
  const toldMs = new Map<string, number>();
  return (id, line) => {
    const wallMs = clock.wallMs();
    const happening = line.replace(/^\d\d:\d\d:\d\d {2}/, "").replace(/ \(votes: .*\)$/, "");
    const isTold = wallMs - (toldMs.get(happening) ?? -Infinity) < SAME_HAPPENING_MS;
    if (toldMs.size >= TOLD_MAX) toldMs.clear();
    toldMs.set(happening, wallMs);
    if (!isTold) say(`${id} | ${line}`);
  };
}
