/**
 * Runs the N nodes of `raft up --local N`, each as a child process.
 *
 * The parent process merges the nodes' log messages and labels each message with its node ID. The
 * nodes stop when the parent exits, even if it is killed.
 */

import type { ChildProcess } from "node:child_process";
import { createInterface } from "node:readline";
import { formatNodes } from "../../base/lists.ts";
import type { NodeId } from "../../base/types.ts";
import { advice } from "../../diagnostics/format.ts";
import { type Clock, sleep } from "../../os/clock.ts";
import { spawnSameBuild } from "../../os/same-build.ts";
import type { ServiceReport } from "../../protocol/status-report.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import { readInitialVoters, readLockState } from "../host/local-nodes.ts";
import { type Logger, parseChildLine } from "../output/logger.ts";
import { CHILD_VARIABLE, type UpSettings } from "./node-options.ts";
import { logPageEnd, Services } from "./services.ts";

/** The time within which identical log messages from different nodes are printed only once. */
const DUPLICATE_WINDOW_MS = 5_000;
/** The maximum number of log messages that are remembered in order to detect duplicates. */
const MAX_REMEMBERED_MESSAGES = 1_000;
/** The time that stopping nodes get to transfer leadership and sync, before they are killed. */
const STOP_TIMEOUT_MS = 5_000;
/** The interval at which a process that only serves the page checks whether a node still runs. */
const NODE_CHECK_INTERVAL_MS = 200;
/** The interval at which the parent process passes the state of its services to a node. */
const SHARE_INTERVAL_MS = 200;

/**
 * Starts the nodes of the local cluster that are not running yet, and waits until they exit. With
 * `--ui`, also waits for the nodes that other processes have started, so that the page stays.
 *
 * @throws {CommandError} If a node fails, or the existing data belongs to a cluster of another
 *   size.
 */
export async function runLocalCluster(
  settings: UpSettings,
  log: Logger,
  context: CommandContext,
): Promise<ExitCode> {
  const { signal, clock } = context;
  const { nodes, suggestions, logLevel } = settings;
  const [{ key }] = nodes;
  checkClusterSize(settings);
  const missing = nodes.filter(({ dataDir }) => readLockState(dataDir) === null);
  if (missing.length === 0) {
    const ids = nodes.map(({ id }) => id);
    const message = advice(
      `${formatNodes(ids)} of cluster "${key.cluster}" ${ids.length === 1 ? "is" : "are"} already running on this machine\nTo check the cluster:`,
      suggestions.command("status"),
    );
    log({ event: "node.already_running", message });
    return 0;
  }
  const inherited = {
    key: settings.keyPath === null ? null : key,
    peers: [],
    loopbackOnly: true,
    logLevel,
  };
  const services = new Services(context, log);
  // The services must be listening when the nodes report that they are ready.
  await services.start(settings.services, inherited, null);
  const children = missing.map(({ id }) => startChild(id, context, log));
  const exits = Promise.all(children.map(({ exit }) => exit));
  if (settings.services.length > 0) void shareReports(services, children, clock);
  const stop = async (): Promise<void> => {
    await services.stop();
    for (const { process: child } of children) child.stdin?.end();
    clock.after(STOP_TIMEOUT_MS, () => {
      for (const { process: child } of children) child.kill("SIGKILL");
    });
  };
  if (signal.aborted) void stop();
  signal.addEventListener("abort", () => void stop(), { once: true });
  const codes = await exits;
  const failureCode = codes.find((code) => code !== 0);
  const hasPage = settings.services.some(({ kind }) => kind === "ui");
  if (hasPage && failureCode === undefined) await waitForOtherNodes(settings, log, context);
  await services.stop();
  if (hasPage && !signal.aborted) logPageEnd(log, suggestions);
  if (failureCode === undefined || signal.aborted) return 0;
  // The error message is empty because the failed node has already logged the cause.
  throw new CommandError("", failureCode);
}

/**
 * Connects a node of the local cluster to its parent process. Calls `stop` when standard input
 * closes, which happens however the parent exits.
 */
export function followParent(services: Services, stop: () => void): void {
  createInterface({ input: process.stdin })
    .on("line", (line) => (services.shared = JSON.parse(line) as ServiceReport[]))
    .on("close", stop)
    .on("error", stop);
}

/** Sends the state of the parent's services to the first running node, for `raft status`. */
async function shareReports(
  services: Services,
  children: readonly NodeProcess[],
  clock: Clock,
): Promise<void> {
  for (const { process: child } of children) {
    let sent = "";
    while (child.exitCode === null && child.signalCode === null && child.stdin?.writable === true) {
      // The node cannot relay requests to the parent's replica of the store.
      const line = JSON.stringify(services.reports().map((report) => ({ ...report, store: null })));
      if (line !== sent) child.stdin.write(`${line}\n`);
      sent = line;
      await sleep(clock, SHARE_INTERVAL_MS);
    }
  }
}

/** Waits until no node of the local cluster is running, or until the user presses Ctrl-C. */
async function waitForOtherNodes(
  { nodes }: UpSettings,
  log: Logger,
  { signal, clock }: CommandContext,
): Promise<void> {
  const isNeeded = (): boolean =>
    !signal.aborted && nodes.some(({ dataDir }) => readLockState(dataDir) !== null);
  if (!isNeeded()) return;
  log({
    event: "ui.continuing",
    message:
      "the nodes that this command started have stopped, but others are running; serving the page until you press Ctrl-C or stop all nodes",
  });
  while (isNeeded()) await sleep(clock, NODE_CHECK_INTERVAL_MS, signal);
}

/**
 * Checks that any existing data belongs to a cluster with the requested nodes. Otherwise, the
 * existing nodes would treat the additional nodes as non-members.
 *
 * @throws {CommandError} If the existing cluster has other initial members (exit code 8).
 */
function checkClusterSize({ nodes, suggestions }: UpSettings): void {
  const [{ key }] = nodes;
  for (const { dataDir, dataDirArgument } of nodes) {
    const initialVoters = readInitialVoters(dataDir);
    if (initialVoters === null) continue;
    const isLocal = initialVoters.every((voter, index) => voter === index + 1);
    if (isLocal && initialVoters.length === nodes.length) return;
    const size = initialVoters.length;
    // `wipe all` finds only the nodes in the default data directory.
    const deleteCommands =
      dataDirArgument === null
        ? [suggestions.command("wipe all")]
        : initialVoters.map((id) => suggestions.wipe(id));
    const lines = [
      `cannot start a ${nodes.length}-node cluster, because this machine already has the data of cluster "${key.cluster}" with ${formatNodes(initialVoters)}`,
      ...(isLocal
        ? [advice("To start the existing cluster:", suggestions.forLocal(size).up(1))]
        : []),
      advice(
        "To start a second cluster under another name:",
        `${suggestions.executable} up --local ${nodes.length} --cluster NAME`,
      ),
      advice("To delete the existing cluster and all its entries:", ...deleteCommands),
    ];
    throw new CommandError(lines.join("\n"), 8);
  }
}

interface NodeProcess {
  readonly process: ChildProcess;
  readonly exit: Promise<ExitCode>;
}

/** Starts node `id` as a child process that runs this same command line with `--id` added. */
function startChild(id: NodeId, context: CommandContext, log: Logger): NodeProcess {
  const child = spawnSameBuild(context, context.argv.toSpliced(1, 0, `--id=${id}`), {
    // The node inherits standard output, on which it tells `raft up -d` that it has started.
    stdio: ["pipe", "inherit", "pipe"],
    env: { ...context.machine.environment, [CHILD_VARIABLE]: String(process.pid) },
    // Ctrl-C reaches only the parent process, which then stops its children in the right order.
    detached: true,
  });
  child.stdin!.on("error", () => undefined);
  createInterface({ input: child.stderr! }).on("line", (line) => {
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
    // Treat all messages about the leader of one term as duplicates. Their texts differ, because
    // only the leader's own message lists the votes.
    const namesLeader = event === "leader.elected" || event === "leader.following";
    const key = namesLeader ? `leader ${String(term)}` : message;
    const previous = logged.get(key);
    if (
      previous !== undefined &&
      previous.node !== node &&
      atMs - previous.atMs < DUPLICATE_WINDOW_MS
    )
      return;
    if (logged.size >= MAX_REMEMBERED_MESSAGES) logged.clear();
    logged.set(key, { node, atMs });
    log(record);
  };
}
