/** What the tests of the command line share: a machine that is not this one, moments, a
 *  narrator's ear, rows of `raft status`. */

import { ArgumentReader, type ParsedArguments } from "../../../src/cli/args/argument-reader.ts";
import { inspectOptions, runStrictly } from "../../../src/cli/args/parser.ts";
import type { CommandSyntax } from "../../../src/cli/args/syntax.ts";
import type { CommandContext, RaftCommand } from "../../../src/cli/command.ts";
import { UsageError } from "../../../src/cli/exit-codes.ts";
import type { HostEnvironment } from "../../../src/cli/host/paths.ts";
import { createEventFormatter } from "../../../src/cli/output/event-messages.ts";
import { emptyRow } from "../../../src/client/status-rows.ts";
import type { ClusterStatus, AppendResult, NodeStatus } from "../../../src/client/types.ts";
import { CommandSuggestions } from "../../../src/diagnostics/command-suggestions.ts";
import type { PeerName } from "../../../src/diagnostics/format.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { systemClock } from "../../../src/os/clock.ts";
import { openRealDisk } from "../../../src/os/real-disk.ts";
import { writeIdentity, type Identity } from "../../../src/storage/directory/identity.ts";
import { FRESH_IDENTITY } from "../storage/log-fixture.ts";

/**
 * Returns the timestamp of a local time on 14 November 2025, in milliseconds. Using local time
 * makes formatted output the same in every time zone.
 */
export function at(hours: number, minutes: number, seconds = 0): number {
  return new Date(2025, 10, 14, hours, minutes, seconds).getTime();
}

/** Suggested commands for an executable named `./raft`, with no extra options. */
export const suggestions = new CommandSuggestions("./raft");

/** Returns a fake Linux host whose user is ana, with `changes` applied. */
export function linuxMachine(changes: Partial<HostEnvironment> = {}): HostEnvironment {
  return {
    platform: "linux",
    environment: {},
    homeDirectory: () => "/home/ana",
    executableDirectory: null,
    workingDirectory: "/home/ana",
    ...changes,
  };
}

/**
 * Returns the context for running a command on `machine` with a fake terminal. The terminal has no
 * input and discards standard output.
 *
 * @param messages - Receives every message and prompt that the command shows to the user.
 * @param answer - The user's answer to every prompt, or null if the command has no terminal.
 */
export function commandContext(
  machine: HostEnvironment,
  typed: readonly string[],
  said: string[],
  answer: string | null = null,
): CommandContext {
  return {
    argv: typed,
    executable: "./raft",
    selfCommand: [],
    version: "1.0.0",
    machine,
    clock: systemClock,
    signal: new AbortController().signal,
    interceptSignals: () => {},
    interceptFailures: () => {},
    terminal: {
      writeOutput: async () => {},
      flush: async () => {},
      printMessage: (line) => void said.push(line),
      writeLine: (line) => void said.push(line),
      neverBlock: () => {},
      showProgress: () => {},
      prompt: async (question) => {
        said.push(question);
        return answer;
      },
      input: (async function* () {})(),
      endInput: () => {},
      stdinIsTerminal: answer !== null,
      stdoutIsTerminal: false,
      stderrIsTerminal: answer !== null,
    },
  };
}

type ParsedLine =
  | { readonly type: "help" }
  | { readonly type: "ok"; readonly args: ParsedArguments }
  | { readonly type: "wrong"; readonly problems: readonly string[] };

/** Parses the arguments of a command as the executable does, without running the command. */
export async function parseLine(
  command: CommandSyntax,
  raw: readonly string[],
): Promise<ParsedLine> {
  const inspection = inspectOptions(raw, command, "./raft");
  if (inspection.wantsHelp) return { type: "help" };
  try {
    return await runStrictly(command, inspection, "./raft", (args) => ({
      type: "ok",
      args: { ...args },
    }));
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    return { type: "wrong", problems: error.problems };
  }
}

/** Runs `command` with arguments that are already parsed, and returns its exit code. */
export function runTyped(
  command: RaftCommand,
  typed: ParsedArguments,
  context: CommandContext,
): Promise<number> {
  return command.run(new ArgumentReader(typed, context.machine.environment), context);
}

/**
 * Waits for a command, and returns its exit code. If the command throws, returns a null code and
 * the text of the error.
 */
export function endOf(running: Promise<number>) {
  return running.then(
    (code) => ({ code, error: "" }),
    (error: unknown) => ({ code: null, error: String(error) }),
  );
}

/**
 * Creates the data directory of a node, containing only an identity file.
 *
 * @returns The path `directory`.
 */
export function makeNode(
  directory: string,
  identity: Pick<Identity, "cluster" | "id"> & Partial<Identity>,
): string {
  writeIdentity(openRealDisk(directory, true), { ...FRESH_IDENTITY, ...identity });
  return directory;
}

/** Returns the description of node `id`. If `host` is given, the node's port is 7400 + `id`. */
export function peer(
  id: number,
  userHost: string | null = null,
  host: string | null = null,
): PeerName {
  const address = host === null ? null : { host, port: 7400 + id };
  return { id, userHost, address, dataDir: null };
}

/** Three sample nodes on the hosts lab-07 to lab-09, by node ID. */
export const lab = {
  1: peer(1, "ana@lab-07", "10.0.0.7"),
  2: peer(2, "ana@lab-08", "10.0.0.8"),
  3: peer(3, "ana@lab-09", "10.0.0.9"),
} as const;

/**
 * Returns the messages that node `nodeId` logs for `events`, separated by newlines. Each event is
 * paired with its wall-clock time in milliseconds.
 */
export function told(
  self: number,
  events: readonly (readonly [number, NodeEvent])[],
  with_ = suggestions,
): string {
  const narrate = createEventFormatter(self, "raft", with_);
  return events
    .flatMap(([wallMs, event]) => narrate(event, wallMs))
    .map(({ message }) => message)
    .join("\n");
}

/** The result of appending one entry that nodes 1 and 3 have persisted. */
export const receipt: AppendResult = {
  index: 42,
  count: 1,
  term: 2,
  timeMs: 1_700_000_000_000,
  duplicate: false,
  persistedOn: [1, 3],
  tookMs: 1.42,
};

/** Returns the status of a healthy follower with ID `id`, with `changes` applied. */
export function row(id: number, changes: Partial<NodeStatus>): NodeStatus {
  return {
    ...emptyRow(id, "voter", "follower"),
    term: 1,
    lastIndex: 42,
    commitIndex: 42,
    lag: 0,
    reachable: changes.role !== "unreachable",
    address: { host: `10.0.0.${6 + id}`, port: 7400 + id },
    host: `lab-0${6 + id}`,
    ...changes,
  };
}

/**
 * Returns the status of a healthy cluster of three voters whose leader is node 2, with `changes`
 * applied.
 */
export function status(
  rows: readonly NodeStatus[],
  changes: Partial<ClusterStatus> = {},
): ClusterStatus {
  return {
    cluster: "raft",
    auth: "open",
    bootstrapped: true,
    leader: 2,
    leaderSinceMs: 7 * 60_000 + 3_000,
    term: 1,
    healthy: true,
    voters: 3,
    reachableVoters: 3,
    failureTolerance: 1,
    waitingFor: [],
    disagreement: null,
    votersWithoutData: [],
    nodes: rows,
    reports: [],
    ...changes,
  };
}
