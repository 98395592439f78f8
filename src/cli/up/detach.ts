/** Implements `raft up --detach`, which runs a node or a demo in the background. */

import { spawn } from "node:child_process";
import { useOf } from "../../client/lookup/node-directories.ts";
import { printable, shellQuote } from "../../base/text.ts";
import { errorReason, explainUnusable } from "../../diagnostics/directory-errors.ts";
import { advice, lines } from "../../diagnostics/format.ts";
import { type HostEnvironment, platformPath } from "../../client/lookup/paths.ts";
import { OFF, variableOf } from "../../client/lookup/variables.ts";
import type { NodeEvent } from "../../node/events.ts";
import { sleep, systemClock } from "../../base/os/clock.ts";
import {
  checkAccess,
  checkFreeSpace,
  closeDescriptor,
  fileSize,
  makeDirectory,
  openAppend,
  readTail,
} from "../../base/os/file-system.ts";
import { tellsSocketOwners } from "../../base/os/posix/socket-owner.ts";
import { DETACHED_VARIABLE } from "../../base/os/signals.ts";
import { editOptions } from "../args/edit-options.ts";
import { socketHostsOf } from "../../node/data-socket.ts";
import { formatPermissionAdvice, type CommandContext, formatRetryCommand } from "../command.ts";
import { CommandError, type ExitCode } from "../exit-codes.ts";
import { readLockState, readLocalIdentity, readLocalNode } from "../host/node-data.ts";
import { directoryInUseError } from "../host/node-errors.ts";
import { checkNoRemoteHolder } from "../host/node-locks.ts";
import { formatMissingKeyRisk } from "../output/event-messages.ts";
import { EVENT_LEVELS, type EventName } from "../output/log-events.ts";
import { classifyLine, type Logger, shortenPlainLine } from "../output/logger.ts";
import { runDemo } from "./demo.ts";
import type { UpSettings } from "./node-options.ts";
import { UP_FLAGS } from "./options.ts";

/**
 * The events that a node can report before its startup is complete. After any other logged event, a
 * background node writes a line to standard output, for which `raft up -d` waits.
 */
export const STARTUP_EVENTS: readonly NodeEvent["type"][] = [
  ...([
    "started",
    "unclean shutdown",
    "notice",
    "trace",
    "peer connected",
    "bootstrapped",
    "leader changed",
    "truncated",
  ] as const),
];

/**
 * The time for which `raft up -d` keeps watching a node after its startup. Within this time, the
 * node finds out whether another node already uses its ID.
 */
const DUPLICATE_ID_WAIT_MS = 500;
/**
 * The maximum time that `raft up -d` waits for the node's startup. A node that is still reading a
 * long log, or has not determined its state, keeps running in the background.
 */
const STARTUP_TIMEOUT_MS = 30_000;
/**
 * The routine events of which `raft up -d` shows the first line: the settings that the user has not
 * typed, the addresses of the services, and the state that the node has reached.
 */
const SUMMARY_EVENTS: readonly EventName[] = [
  "node.env_file",
  "node.local_only",
  "http.listening",
  "kv.listening",
  "ui.listening",
  "bootstrap.waiting",
  "node.ready",
];
/** The maximum amount of a background node's log file that `raft up -d` shows. */
const MAX_LOG_TAIL_LINES = 30;
const MAX_LOG_TAIL_BYTES = 16_384;

/**
 * Implements `raft up -d`: runs the same command without `-d` as a background process, waits for
 * its startup, and prints its process ID. The process logs to a file next to the data directory.
 *
 * @throws {CommandError} If the background process exits during startup.
 */
export async function detach(
  settings: UpSettings,
  log: Logger,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal, machine } = context;
  const { dirname, join } = platformPath(machine);
  const { nodes, isParent } = settings;
  const [{ id, key, dataDir: directory }] = nodes;
  const logFile = join(dirname(directory), isParent ? "local.log" : `${id}.log`);
  // If the node is already running, report that before opening its log file, so that the failed
  // start adds nothing to that file.
  if (isParent) {
    const areAllRunning = nodes.every(({ dataDir }) => readLockState(dataDir) !== null);
    if (areAllRunning) return runDemo(settings, log, context);
  } else {
    const requested = { cluster: key.cluster, id };
    const localNode = readLocalNode(directory, requested) ?? {
      ...requested,
      directory,
      dataDir: null,
      ...useOf(readLockState(directory)),
    };
    if (localNode.state !== "stopped")
      throw directoryInUseError(localNode, context.executable, requested);
    await checkNoRemoteHolder([directory]);
  }
  const { file, before } = openLogFile(
    logFile,
    directory,
    formatRetryCommand(context, key.cluster),
    context.machine,
  );
  const [command = "", ...selfArgs] = context.selfCommand;
  // The background process reads `raft.env` itself, so that it can say what comes from there.
  const unset = Object.fromEntries((machine.envFile?.names ?? []).map((name) => [name, ""]));
  const environment = { ...machine.environment, ...unset };
  const argv = editOptions(context.argv, { removeFlags: { detach: UP_FLAGS.detach } });
  const child = spawn(command, [...selfArgs, ...argv], {
    argv0: process.argv0,
    windowsHide: true,
    detached: true,
    stdio: ["ignore", "pipe", file],
    env: { ...environment, [DETACHED_VARIABLE]: "1", [variableOf("detach")]: OFF },
  });
  const exited = new Promise<number | null>((resolve) => {
    child.on("error", () => resolve(1));
    child.on("exit", (code) => resolve(code));
  });
  closeDescriptor(file);
  context.signal.addEventListener("abort", () => child.kill(), { once: true });
  const startupReported = new Promise((resolve) => child.stdout?.once("data", resolve));
  const startupResult = await Promise.race([
    exited,
    startupReported
      .then(() => sleep(systemClock, DUPLICATE_ID_WAIT_MS, context.signal))
      .then(() => "running" as const),
    sleep(systemClock, STARTUP_TIMEOUT_MS).then(() => "running" as const),
  ]);
  for (const line of logTailLines(readTail(logFile, before, MAX_LOG_TAIL_BYTES)))
    terminal.writeLine(terminal.stderrIsTerminal ? shortenPlainLine(line) : line);
  const location = `Log file: ${shellQuote(logFile, machine.platform)}`;
  if (startupResult !== "running") {
    const outcome =
      startupResult === null ? "was killed by a signal" : `exited with code ${startupResult}`;
    const nextStep =
      fileSize(logFile) > before
        ? ""
        : "\nIt logged nothing, possibly because the disk is full. To see its error, start it without -d.";
    const message = `the background process ${outcome} during startup\n${location}${nextStep}`;
    throw new CommandError(message, (startupResult ?? 1) as ExitCode);
  }
  const { pid } = child;
  await terminal.writeOutput(`${pid}\n`);
  const message = formatDetached(settings, pid!, location);
  log({ event: "node.detached", message, fields: { pid, logFile } });
  return 0;
}

function formatDetached(
  {
    nodes: [{ id, key, listen, loopbackOnly, isInsecure, isDemo }],
    isParent,
    suggestions,
  }: UpSettings,
  pid: number,
  location: string,
): string {
  return lines(
    `${isParent ? "" : `node ${id} of `}cluster "${key.cluster}" is running in the background as process ${pid}`,
    key.auth === "none" &&
      formatMissingKeyRisk(
        socketHostsOf({ listen, loopbackOnly }).host,
        isInsecure,
        isDemo === true && !isInsecure && tellsSocketOwners(),
      ),
    location,
    advice("To stop it:", suggestions.command(`stop ${isParent ? "all" : id}`)),
  );
}

/**
 * Creates the data directory and opens the log file of a background node for appending.
 *
 * @param retryCommand - The command line to suggest if a file belongs to another user.
 * @returns The file descriptor, and the size of the file in bytes before this start.
 * @throws {CommandError} If the file or directory is unusable. A problem with the directory gets
 *   the same message as in a foreground start.
 */
function openLogFile(
  log: string,
  directory: string,
  retryCommand: string,
  machine: HostEnvironment,
): { readonly file: number; readonly before: number } {
  try {
    makeDirectory(directory);
    checkAccess(directory, true);
    // Check for free space now, because on a full disk the background process could not write its
    // error to the log file. A member needs no space to start.
    if (readLocalIdentity(directory)?.member !== true) checkFreeSpace(directory);
  } catch (error) {
    throw new CommandError(
      `${explainUnusable(directory, error)}${formatPermissionAdvice(error, retryCommand, machine)}`,
      8,
    );
  }
  try {
    return { before: fileSize(log), file: openAppend(log) };
  } catch (error) {
    const text = `cannot write the log file ${log}`;
    throw new CommandError(
      `${text}: ${errorReason(log, error)}${formatPermissionAdvice(error, retryCommand, machine)}`,
      8,
    );
  }
}

/**
 * Returns the warnings, the errors and the lines of `SUMMARY_EVENTS` from the tail of a log file.
 * The tail may start in the middle of a line.
 */
export function logTailLines(bytes: Uint8Array): readonly string[] {
  const text = new TextDecoder().decode(bytes).trimEnd();
  // If the log file was longer than the part that was read, drop the first line, which may be
  // incomplete.
  const all = text === "" ? [] : text.split("\n").slice(bytes.length < MAX_LOG_TAIL_BYTES ? 0 : 1);
  return all.filter(isWorthShowing).slice(-MAX_LOG_TAIL_LINES).map(printable);
}

function isWorthShowing(line: string): boolean {
  const { event, continues } = classifyLine(line) ?? {};
  if (event === undefined || ["warn", "error"].includes(EVENT_LEVELS[event])) return true;
  return SUMMARY_EVENTS.includes(event) && !continues;
}
