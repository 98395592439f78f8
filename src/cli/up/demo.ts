/**
 * Runs the demo: the N nodes of `raft up --local N`, each as a child process.
 *
 * The parent process merges the nodes' log messages and labels each message with its node ID. The
 * nodes stop when the parent exits, even if it is killed.
 */

import type { ChildProcess } from "node:child_process";
import { dirname } from "node:path";
import { createInterface } from "node:readline";
import { useOf } from "../../client/lookup/node-directories.ts";
import { formatNodes } from "../../base/lists.ts";
import type { NodeId } from "../../base/types.ts";
import { advice } from "../../diagnostics/format.ts";
import { type Clock, sleep } from "../../base/os/clock.ts";
import { DETACHED_VARIABLE } from "../../base/os/signals.ts";
import type { ServiceReport } from "../../formats/status-report.ts";
import type { CommandContext } from "../command.ts";
import { CommandError, EXIT, type ExitCode } from "../exit-codes.ts";
import { readInitialVoters, readLockState } from "../host/node-data.ts";
import { EVENT_LEVELS } from "../output/log-events.ts";
import { type Logger, textOf } from "../output/logger.ts";
import { KeyWatcher } from "./key-watcher.ts";
import { chooseFreePort, readChosenPort } from "./local-etcd-port.ts";
import type { UpSettings } from "./node-options.ts";
import { NodeProcesses } from "./node-processes.ts";
import { logPageEnd, Services } from "./services.ts";

/** The time within which identical log messages from different nodes are printed only once. */
const DUPLICATE_WINDOW_MS = 5_000;
/** The maximum number of log messages that are remembered in order to detect duplicates. */
const MAX_REMEMBERED_MESSAGES = 1_000;
/**
 * The interval at which `raft up --local --ui` checks which nodes of its cluster are running, in
 * order to decide whether to keep serving the web UI or to exit.
 */
const NODE_CHECK_INTERVAL_MS = 200;
/** The interval at which the parent process passes the state of its services to a node. */
const SHARE_INTERVAL_MS = 200;

/**
 * Starts the nodes of the demo that are not running yet, and waits until they exit. With
 * `--ui`, also waits while the page has nodes to show or to restart.
 *
 * @throws {CommandError} If a node fails, or the existing data belongs to a cluster of another
 *   size.
 */
export async function runDemo(
  settings: UpSettings,
  log: Logger,
  context: CommandContext,
): Promise<ExitCode> {
  const { signal, clock } = context;
  const { nodes, suggestions, logLevel } = settings;
  const [{ key }] = nodes;
  checkNotRunningElsewhere(settings);
  checkClusterSize(settings);
  const processes = new NodeProcesses(nodes, context, log);
  if (processes.listNodes().every(({ isRunning }) => isRunning)) {
    const ids = nodes.map(({ id }) => id);
    const message = advice(
      `${formatNodes(ids)} of cluster "${key.cluster}" ${ids.length === 1 ? "is" : "are"} already running on this machine\nTo check the cluster:`,
      suggestions.command("status"),
    );
    log({ event: "node.already_running", message });
    return 0;
  }
  if (settings.etcd?.port === 0) {
    const directory = dirname(nodes[0].dataDir);
    const isInUse = processes.listNodes().some(({ isRunning }) => isRunning);
    if (!isInUse || readChosenPort(directory) === null)
      await chooseFreePort(directory, settings.etcd.host);
  }
  const keys = new KeyWatcher(key, settings.keyPath, context, {
    maySkipSteps: true,
    isSpecified: settings.isKeySpecified,
  });
  const inherited = { keys, peers: [], loopbackOnly: true, logLevel, access: nodes[0] };
  const services = new Services(context, log);
  const watching = new AbortController();
  // Each node watches the file too, and logs what it finds.
  void keys.watch(watching.signal, () => services.handleKeyChange());
  const isDetached = context.machine.environment[DETACHED_VARIABLE] !== undefined;
  // In the background, the web UI exits with the last node. If there is only one node, the UI could
  // never restart it, so do not offer that.
  const restartable = isDetached && nodes.length === 1 ? undefined : processes;
  // The services must be listening when the nodes report that they are ready.
  await services.start(settings.services, inherited, null, restartable);
  // The page may have started a node in the meantime.
  const missing = processes.listNodes().filter(({ isRunning }) => !isRunning);
  const exits = Promise.all(missing.map(({ id }) => processes.start(id).exit));
  if (settings.services.length > 0) void shareReports(services, processes, clock);
  const stop = async (): Promise<void> => {
    watching.abort();
    await services.stop();
    await processes.close();
  };
  if (signal.aborted) void stop();
  signal.addEventListener("abort", () => void stop(), { once: true });
  const hasPage = settings.services.some(({ kind }) => kind === "ui");
  const pageEnd = hasPage ? waitWhilePageIsNeeded(processes, isDetached, log, context) : null;
  const failureCode = (await exits).find((code) => code !== 0);
  // A failure ends the command, unless that would stop a node that the page has restarted.
  if (failureCode === undefined || processes.oldest !== undefined) await pageEnd;
  await stop();
  if (hasPage && !signal.aborted) logPageEnd(log, suggestions);
  if (failureCode === undefined || signal.aborted) return 0;
  // The error message is empty because the failed node has already logged the cause.
  throw new CommandError("", failureCode);
}

/** Refuses a demo whose data another machine is using, through a shared home directory. */
function checkNotRunningElsewhere({ nodes }: UpSettings): void {
  for (const { dataDir, key, hasCustomDataDir } of nodes) {
    const { state, holder } = useOf(readLockState(dataDir));
    if (state !== "running elsewhere") continue;
    const directory = hasCustomDataDir ? ", and another directory with --data-dir DIR" : "";
    throw new CommandError(
      `cluster "${key.cluster}" is running on another machine, ${holder?.host}, that shares its data directory\n` +
        `Use it or stop it there. To start a second cluster here, choose another name with --cluster NAME${directory}.`,
      EXIT.rejected,
    );
  }
}

/**
 * Connects a node of the demo to its parent process. Calls `stop` when standard input
 * closes, which happens however the parent exits.
 */
export function followParent(services: Services, stop: () => void): void {
  createInterface({ input: process.stdin })
    .on("line", (line) => (services.shared = JSON.parse(line) as ServiceReport[]))
    .on("close", stop)
    .on("error", stop);
}

/** Sends the state of the parent's services to the oldest running node, for `raft status`. */
async function shareReports(
  services: Services,
  processes: NodeProcesses,
  clock: Clock,
): Promise<void> {
  const sent = new WeakMap<ChildProcess, string>();
  while (!processes.isClosed) {
    const child = processes.oldest;
    const line = JSON.stringify(services.reports());
    if (child?.stdin?.writable === true && line !== sent.get(child)) {
      child.stdin.write(`${line}\n`);
      sent.set(child, line);
    }
    await sleep(clock, SHARE_INTERVAL_MS);
  }
}

/**
 * Waits until the user presses Ctrl-C, or stops the last node as `raft stop all` does. If that node
 * is killed or the page stops it, the wait continues, so that the page can restart the nodes.
 *
 * A background process always ends with the last node, because it cannot receive Ctrl-C, and
 * `raft stop` finds only nodes.
 */
async function waitWhilePageIsNeeded(
  processes: NodeProcesses,
  isDetached: boolean,
  log: Logger,
  { signal, clock }: CommandContext,
): Promise<void> {
  const { awaitingRestart } = processes;
  let previous: readonly NodeId[] = [];
  // The nodes that were running or awaiting a restart at the previous check. The second kind counts
  // because such a node can be restarted and stopped between two checks.
  let expected: readonly NodeId[] = [];
  let hadChild = true;
  while (!signal.aborted && !processes.isClosed) {
    const running = processes.listNodes().flatMap(({ id, isRunning }) => (isRunning ? id : []));
    const mayStay = !isDetached && expected.every((id) => awaitingRestart.has(id));
    if (running.length === 0 && !mayStay) return;
    // Another command may have restarted a node.
    for (const id of running)
      if (!previous.includes(id) && !processes.isChild(id)) awaitingRestart.delete(id);
    const hasChild = processes.oldest !== undefined;
    if (hadChild && !hasChild) {
      const end = isDetached ? "stop all nodes" : "press Ctrl-C";
      const message = `the nodes that this command started have stopped; serving the page, which can restart them, until you ${end}`;
      log({ event: "ui.continuing", message });
    }
    previous = running;
    expected = [...running, ...awaitingRestart];
    hadChild = hasChild;
    await sleep(clock, NODE_CHECK_INTERVAL_MS, signal);
  }
}

/**
 * Checks that any existing data belongs to a cluster with the requested nodes. Otherwise, the
 * existing nodes would treat the additional nodes as non-members.
 *
 * @throws {CommandError} If the existing cluster has other initial members (exit code 8).
 */
function checkClusterSize({ nodes }: UpSettings): void {
  const [{ key }] = nodes;
  for (const { dataDir, hasCustomDataDir } of nodes) {
    const initialVoters = readInitialVoters(dataDir);
    if (initialVoters === null) continue;
    const areConsecutive = initialVoters.every((voter, index) => voter === index + 1);
    if (areConsecutive && initialVoters.length === nodes.length) return;
    const directory = hasCustomDataDir ? ", and another directory with --data-dir DIR" : "";
    throw new CommandError(
      `cannot start a ${nodes.length}-node cluster, because this machine already has the data of cluster "${key.cluster}" with ${formatNodes(initialVoters)}\n` +
        `To start a second cluster beside it, choose another name with --cluster NAME${directory}.`,
      EXIT.rejected,
    );
  }
}

/**
 * Returns a logger that omits a message which another node has just logged. Every node reports the
 * bootstrap and the leader, and a person needs to read that only once.
 */
export function withoutDuplicates(log: Logger, clock: Pick<Clock, "monotonicMs">): Logger {
  const logged = new Map<string, { readonly node: unknown; readonly atMs: number }>();
  return (record) => {
    const { event, fields = {} } = record;
    // Each node makes its own commits and decisions, so equal lines about those are no duplicates.
    if (event === "log.committed" || EVENT_LEVELS[event] === "debug") return log(record);
    const { node, term } = fields;
    const atMs = clock.monotonicMs();
    // Treat all messages about the leader of one term as duplicates. Their texts differ, because
    // only the leader's own message lists the votes.
    const namesLeader = event === "leader.elected" || event === "leader.following";
    const key = namesLeader ? `leader ${String(term)}` : textOf(record);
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
