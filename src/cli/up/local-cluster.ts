/** `raft up --local N`: N nodes, one process each, in one terminal. What they say is told here,
 *  once each, with the node's number in front. They end when this process ends, however it ends. */

import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { formatNodes } from "../../base/lists.ts";
import type { NodeId } from "../../base/types.ts";
import { advice } from "../../diagnostics/format.ts";
import type { Clock } from "../../os/clock.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import { readInitialVoters, readLockState } from "../host/local-nodes.ts";
import { type Logger, parseChildLine } from "../output/logger.ts";
import { GatewayProcess } from "./gateway-process.ts";
import { CHILD_VARIABLE, type UpSettings } from "./node-options.ts";

/** What several nodes say of one happening within this time is told once. */
const SAME_HAPPENING_MS = 5_000;
/** Sentences that are remembered for that. */
const TOLD_MAX = 1_000;
/** Nodes that were asked to stop hand over and sync; after this they are ended. */
const STOP_MS = 5_000;

/** Starts the nodes that do not run yet; ends when all of them have ended. */
export async function runLocal(
  settings: UpSettings,
  log: Logger,
  context: CommandContext,
): Promise<ExitCode> {
  const { signal, clock } = context;
  const { nodes, hints, gatewayArgs, logLevel } = settings;
  const [{ key }] = nodes;
  refuseOtherSize(settings);
  const missing = nodes.filter(({ dataDir }) => readLockState(dataDir) === null);
  if (missing.length === 0) {
    const ids = nodes.map(({ id }) => id);
    const message = advice(
      `${formatNodes(ids)} of cluster "${key.cluster}" ${ids.length === 1 ? "is" : "are"} already running on this machine\nTo check the cluster:`,
      hints.command("status"),
    );
    log({ event: "node.already_running", message });
    return 0;
  }
  const gateway =
    gatewayArgs &&
    new GatewayProcess({ args: gatewayArgs, loopbackOnly: true, logLevel }, null, context, log);
  // The gateway must be listening when the nodes report that they are ready.
  await gateway?.started;
  const children = missing.map(({ id }) => startChild(id, context, log));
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
  for (const { dataDir, dataDirArgument: dataDirTyped } of nodes) {
    const founders = readInitialVoters(dataDir);
    if (founders === null) continue;
    const isLocal = founders.every((founder, at) => founder === at + 1);
    if (isLocal && founders.length === nodes.length) return;
    const size = founders.length;
    // `wipe all` finds only the nodes in the default data directory.
    const deleteCommands =
      dataDirTyped === null ? [hints.command("wipe all")] : founders.map((id) => hints.wipe(id));
    const lines = [
      `cannot start a ${nodes.length}-node cluster, because this machine already has the data of cluster "${key.cluster}" with ${formatNodes(founders)}`,
      ...(isLocal ? [advice("To start the existing cluster:", hints.forLocal(size).up(1))] : []),
      advice(
        "To start a second cluster under another name:",
        `${hints.executable} up --local ${nodes.length} --cluster NAME`,
      ),
      advice("To delete the existing cluster and all its entries:", ...deleteCommands),
    ];
    throw new CommandError(lines.join("\n"), 8);
  }
}

interface Child {
  readonly process: ChildProcess;
  readonly exit: Promise<ExitCode>;
}

/** The same command as this one, for one of its nodes. */
function startChild(id: NodeId, context: CommandContext, log: Logger): Child {
  const [command = "", ...first] = context.selfCommand;
  const child = spawn(command, [...first, ...context.argv.toSpliced(1, 0, `--id=${id}`)], {
    argv0: process.argv0,
    windowsHide: true,
    // In the background its stdout tells whoever waits for that that it takes part.
    stdio: ["pipe", "inherit", "pipe"],
    env: { ...context.machine.environment, [CHILD_VARIABLE]: String(process.pid) },
    // Ctrl-C reaches the parent only, which then ends its children in order.
    detached: true,
  });
  child.stdin.on("error", () => undefined);
  createInterface({ input: child.stderr }).on("line", (line) => {
    const record = parseChildLine(line);
    log({ ...record, fields: { ...record.fields, node: id } });
  });
  const exit = new Promise<ExitCode>((resolve) => {
    child.on("error", (error) => {
      const message = `cannot start the process of node ${id}: ${error.message}`;
      log({ event: "process.failed", message, fields: { node: id } });
      resolve(1);
    });
    child.on("close", (code, signal) => {
      if (signal !== null && !context.signal.aborted) {
        const message = `the process of node ${id} was killed by ${signal}`;
        log({ event: "process.failed", message, fields: { node: id, signal } });
      }
      resolve(code === null ? 0 : (code as ExitCode));
    });
  });
  return { process: child, exit };
}

/** Returns a logger that omits a message which another node has just logged. Every node reports the
 *  bootstrap and the leader, and a person needs to read that only once. */
export function withoutDuplicates(log: Logger, clock: Pick<Clock, "monotonicMs">): Logger {
  const logged = new Map<string, { readonly node: unknown; readonly atMs: number }>();
  return (record) => {
    const { event, message, fields = {} } = record;
    const { node, term } = fields;
    const atMs = clock.monotonicMs();
    // Only the leader's own message lists the votes.
    const namesLeader = event === "leader.elected" || event === "leader.following";
    const key = namesLeader ? `leader ${String(term)}` : message;
    const previous = logged.get(key);
    if (
      previous !== undefined &&
      previous.node !== node &&
      atMs - previous.atMs < SAME_HAPPENING_MS
    )
      return;
    if (logged.size >= TOLD_MAX) logged.clear();
    logged.set(key, { node, atMs });
    log(record);
  };
}
