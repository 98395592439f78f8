/**
 * `raft simulate` runs a cluster on simulated time inside this process, with random faults, as a
 * named scenario, or from a link. It prints what happens, and can open the run in the playground.
 */

import { formatList } from "../../base/lists.ts";
import { nearestWord } from "../../base/nearest-word.ts";
import type { Parsed } from "../../base/parse.ts";
import { labeled } from "../../diagnostics/format.ts";
import { repeatsSolution } from "../../teaching/playground/flip.ts";
import { LESSONS, SCENARIO_NAMES, type ScenarioName } from "../../teaching/playground/lessons.ts";
import {
  type Destination,
  explainLinkFailure,
  findMismatch,
  type Link,
  parseLink,
} from "../../teaching/playground/link.ts";
import {
  type Flip,
  type FlippedRun,
  initialRunOf,
  InvalidRun,
  type Run,
  RUN_LIMITS,
} from "../../teaching/playground/run.ts";
import type { Violation } from "../../teaching/playground/safety.ts";
import { demonstrate, type DemonstrationOptions } from "../../teaching/simulator/demonstration.ts";
import { type DetailedOutcome, simulate } from "../../teaching/simulator/simulate.ts";
import { isTraceEvent, type SimulationResult } from "../../teaching/simulator/simulation.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { pickFlags, valueFlag, booleanFlag } from "../../cli/args/options.ts";
import { didYouMean } from "../../cli/args/suggestions.ts";
import { parseFraction } from "../../cli/args/values.ts";
import { type CommandContext, formatCommandLine, defineRaftCommand } from "../../cli/command.ts";
import { UsageError } from "../../cli/exit-codes.ts";
import {
  formatChallenge,
  formatFlip,
  formatLoss,
  formatRulesOff,
  formatScenario,
  formatSteps,
} from "./scenario-text.ts";
import { SimulationLines } from "./simulation-lines.ts";
import { pageFlags, readPageOutput, showPage } from "./page-output.ts";

/** The defaults of `raft simulate`. */
const SIMULATE = { defaultNodes: 3, defaultEntries: 10 } as const;

/** The options that describe a run with random faults. A scenario decides all of them itself. */
const RANDOM_RUN_FLAGS = [
  "seed",
  "nodes",
  "entries",
  "loss",
  "duplicate",
  "reorder",
  "crash",
  "partition",
] as const;

const REPLAY_FAILURE = "cannot replay the link";

/** The user's choices about the output. */
interface OutputOptions {
  readonly json: boolean;
  readonly trace: boolean;
  /** True if the playground will show the run too. */
  readonly hasPage: boolean;
}

/** A run whose output has been printed, and where the playground opens it. */
interface CompletedRun extends Destination {
  readonly exitCode: 0 | 1 | 130;
}

/** A run of a scenario or a link, with its outcome. */
interface SimulatedRun {
  readonly run: Run;
  readonly outcome: DetailedOutcome;
  /** The result of the flip that has made the run, and the run before that flip. */
  readonly flip?: FlippedRun & { readonly before: SimulatedRun };
}

/** The options of `raft simulate`, in the order of its help. */
const SIMULATE_FLAGS = {
  scenario: {
    ...valueFlag("NAME", "Run a scenario from the list in `raft help simulate`", "none"),
    valueChoices: SCENARIO_NAMES,
  },
  replay: valueFlag(
    "LINK",
    "Repeat the run in a link from the playground; put the link in quotes",
    "none",
  ),
  seed: valueFlag(
    "N",
    `Random seed, from 0 to ${RUN_LIMITS.seed}; the same seed and options repeat a run exactly`,
    "derived from the current time",
  ),
  nodes: valueFlag("N", `Number of nodes, from 1 to ${RUN_LIMITS.nodes}`, SIMULATE.defaultNodes),
  entries: valueFlag(
    "N",
    `Number of entries to append, at most ${RUN_LIMITS.entries}`,
    SIMULATE.defaultEntries,
  ),
  loss: valueFlag("RATE", "Fraction of datagrams to drop, such as 10% or 0.1", 0),
  duplicate: valueFlag("RATE", "Fraction of datagrams to deliver twice, such as 10% or 0.1", 0),
  reorder: valueFlag(
    "RATE",
    "Fraction of datagrams to deliver out of order, such as 10% or 0.1",
    0,
  ),
  crash: valueFlag(
    "N",
    `Number of times to crash and restart a node (the leader first), at most ${RUN_LIMITS.faults}`,
    0,
  ),
  partition: valueFlag(
    "N",
    `Number of times to disconnect a node from the others temporarily, at most ${RUN_LIMITS.faults}`,
    0,
  ),
  trace: booleanFlag("Print every message when it is delivered or dropped"),
  ...pageFlags("the playground"),
  ...pickFlags("json", "verbose"),
};

type SimulateOption = keyof typeof SIMULATE_FLAGS;

/** The declaration of `raft simulate`. */
export const simulateCommand = defineRaftCommand({
  name: "simulate",
  positionals: {
    usage: "",
    min: 0,
    max: 0,
    suggestFor(argument) {
      const name = nearestWord(argument, SCENARIO_NAMES);
      return name === null ? null : `--scenario ${name}`;
    },
  },
  args: SIMULATE_FLAGS,
  json: {
    shape:
      "{seed, nodes, entries, crashes, partitions, loss, duplicate, reorder, violations, acknowledged, unknown, leaders, lastIndex, faults: {crashes, partitions, lost, duplicated, delayed, blocked}, fingerprint, events, finished, simulatedMs, safe}",
    fields: [
      ["violations", "Descriptions of the safety violations that were found"],
      ["unknown", "Number of appends whose outcome the client never learned"],
      ["leaders", "Number of terms that had a leader"],
      [
        "faults",
        "Number of crashes and partitions that occurred, and of datagrams that were lost, duplicated, delayed or blocked by a partition",
      ],
      ["fingerprint", "Hash of the run; identical runs have the same hash"],
      ["finished", "False if the simulation was interrupted"],
      ["trace", "Only with --trace: the lines of the trace"],
      [
        "traceEvents",
        "Only with --trace: the events from which the lines and the replay are made. Their fields may change between releases",
      ],
      [
        "scenario, actions, failures",
        "Only with --scenario or --replay, in place of the fields from nodes to reorder: the scenario's name (or those fields as an object), the user's actions, and the situations that the scenario expected but did not reach",
      ],
      ["rulesOff", "Only with --scenario or --replay: the rules that are switched off in the run"],
      [
        "violation",
        "Only with --scenario or --replay: null, or the violated property of Figure 3 as {property, nodes, term, lostEntry, loss}. `loss` says what a user has lost",
      ],
      [
        "challenge",
        "Only with --scenario or --replay: solved, failed or open, or null if the scenario is no challenge",
      ],
      [
        "before",
        "Only with a link that was made after a rule switch: the fields of the run before that switch, without its trace",
      ],
    ],
  },
  commonOptions: ["ui", "scenario", "nodes", "seed", "crash", "partition", "loss", "trace"],
  examples: [
    ["simulate --ui", "Open the playground: lessons, challenges and a cluster to break"],
    ["simulate", "Bootstrap three nodes, elect a leader and append ten entries"],
    ["simulate --trace --entries 1", "Show the Raft messages for one election and one entry"],
    ["simulate --crash 2 --partition 2 --loss 10%", "Watch the cluster recover from faults"],
    ["simulate --scenario figure-8", "Print the logs in each phase of Figure 8 of the Raft paper"],
    ["simulate --nodes 5 --seed 4711", "Repeat exactly the same run each time"],
    ['simulate --replay "LINK"', "Repeat the run that a student has handed in"],
  ],
  list: {
    title: "Scenarios (--scenario NAME)",
    items: SCENARIO_NAMES.map((name) => [name, LESSONS[name].summary]),
  },
  overview: [
    "Runs the real node and client code with a simulated clock, network and disks. It needs no cluster. If an event violates a safety property from Figure 3 of the Raft paper, the exit code is 1, unless the scenario or the link has switched off a rule of Raft. For --ui, --html and --replay, see `raft help playground`.",
  ],
  notes: [
    "With --trace, each Raft message is printed when it arrives, with the field names from Figure 2 of the Raft paper. entries=[8..12] means the entries at indexes 8 to 12. Repeated heartbeats and messages to a crashed node are hidden, and so is any other message after three repeats.",
    "The messages differ from the paper's Figure 2 in three ways. A node sends PreVote before an election. A heartbeat has no prevLogIndex, so its leaderCommit never exceeds the follower's matchIndex. A rejection of AppendEntries has hintIndex and hintTerm, which name the follower's last entry that could match.",
  ],
  exitCodes: [8, 130],
  handlesShutdown: true,
  async run(args, context) {
    const scenario = readScenario(args);
    const link = readLink(args);
    const options = readSimulateOptions(args, context.clock.wallMs());
    const page = readPageOutput(args, "the playground");
    const output = {
      json: args.isEnabled("json"),
      trace: args.isEnabled("trace"),
      hasPage: page.htmlPath !== null || page.server !== null,
    };

    const choice = link ?? scenario ?? options;
    const { exitCode, ...destination } = await printRun(args, choice, output, context);
    await showPage(destination, page, context);
    return exitCode;
  },
});

/**
 * Simulates and prints the run that the user has chosen. If the user has asked only for the
 * playground, it returns the first lesson and prints nothing.
 */
async function printRun(
  args: ArgumentReader<SimulateOption>,
  choice: Link | ScenarioName | DemonstrationOptions,
  output: OutputOptions,
  context: CommandContext,
): Promise<CompletedRun> {
  if (typeof choice === "string") {
    const run = initialRunOf(choice);
    const outcome = await simulateRun(run, context);
    return printOutcome({ run, outcome }, formatScenario, output, context);
  }
  if ("run" in choice) {
    const simulated = await simulateLink(choice, context);
    const { exitCode } = await printOutcome(simulated, formatSteps, output, context);
    return { ...choice, fingerprint: simulated.outcome.fingerprint, exitCode };
  }
  const wantsRun =
    output.json || output.trace || RANDOM_RUN_FLAGS.some((name) => args.isSpecified(name));
  if (output.hasPage && !wantsRun) return { run: initialRunOf(SCENARIO_NAMES[0]!), exitCode: 0 };
  return runWithRandomFaults(choice, args.isSpecified("seed"), output, context);
}

/** Reads the options of `raft simulate`. The default seed is derived from `wallMs`. */
export function readSimulateOptions(
  args: ArgumentReader<SimulateOption>,
  wallMs: number,
): DemonstrationOptions {
  const readFraction = (name: "loss" | "duplicate" | "reorder"): number =>
    args.read(name, parseFraction, 0);
  const options = {
    seed: args.readInteger("seed", "the seed", 0, RUN_LIMITS.seed) ?? Math.floor(wallMs) % 100_000,
    nodes:
      args.readInteger("nodes", "the number of nodes", 1, RUN_LIMITS.nodes) ??
      SIMULATE.defaultNodes,
    entries:
      args.readInteger("entries", "the number of entries", 0, RUN_LIMITS.entries) ??
      SIMULATE.defaultEntries,
    crashes: args.readInteger("crash", "the number of crashes", 0, RUN_LIMITS.faults) ?? 0,
    partitions:
      args.readInteger("partition", "the number of partitions", 0, RUN_LIMITS.faults) ?? 0,
    loss: readFraction("loss"),
    duplicate: readFraction("duplicate"),
    reorder: readFraction("reorder"),
  };
  if (options.nodes === 1 && options.partitions > 0)
    args.problems.push("--partition requires at least two nodes");
  return options;
}

/** Reads `--scenario`, and reports the options that conflict with it. */
function readScenario(args: ArgumentReader<SimulateOption>): ScenarioName | null {
  reportConflicts(args, "scenario", RANDOM_RUN_FLAGS, "a scenario");
  return args.read("scenario", parseScenarioName, null);
}

/** Reads `--replay`, and reports the options that conflict with it. */
function readLink(args: ArgumentReader<SimulateOption>): Link | null {
  reportConflicts(args, "replay", ["scenario", ...RANDOM_RUN_FLAGS], "the run in a link");
  const text = args.text("replay");
  if (text === null) return null;
  const parsed = parseLink(text);
  if (parsed.ok) return parsed.value;
  args.problems.push(`${REPLAY_FAILURE}\n${parsed.rule}`);
  return null;
}

function reportConflicts(
  args: ArgumentReader<SimulateOption>,
  option: "scenario" | "replay",
  others: readonly ("scenario" | (typeof RANDOM_RUN_FLAGS)[number])[],
  subject: string,
): void {
  const flags = others.filter((name) => args.isSpecified(name)).map((name) => `--${name}`);
  if (!args.isSpecified(option) || flags.length === 0) return;
  args.problems.push(
    `cannot use --${option} together with ${formatList(flags, "or")}, because ${subject} has its own nodes, entries and faults`,
  );
}

function parseScenarioName(text: string): Parsed<ScenarioName> {
  const name = SCENARIO_NAMES.find((known) => known === text);
  if (name !== undefined) return { ok: true, value: name };
  const nearest = nearestWord(text, SCENARIO_NAMES);
  const suggestion = didYouMean(nearest === null ? [] : [nearest]);
  return { ok: false, rule: `expected ${formatList(SCENARIO_NAMES, "or")}${suggestion}` };
}

/** Runs a simulation with random faults, and prints its events while it runs. */
async function runWithRandomFaults(
  options: DemonstrationOptions,
  hasSeedOption: boolean,
  { json, trace, hasPage }: OutputOptions,
  context: CommandContext,
): Promise<CompletedRun> {
  const { terminal, signal } = context;
  const formatter = new SimulationLines(trace);
  let eventCount = 0;
  let recordedUntilMs: number = RUN_LIMITS.timeMs;
  const traceLines: string[] = [];
  // The events are much larger than their lines, so they come first in the JSON object. They can
  // then be written during the run.
  let pending = json && trace ? '{"traceEvents":[' : "";
  let separator = "";
  const result = await demonstrate(options, {
    onEvent(event) {
      if (isTraceEvent(event) && ++eventCount === RUN_LIMITS.events)
        recordedUntilMs = Math.min(recordedUntilMs, event.timeMs);
      if (!json) {
        for (const line of formatter.format(event)) pending += `${line}\n`;
      } else if (trace) {
        traceLines.push(...formatter.format(event).map((line) => line.trimStart()));
        if (!isTraceEvent(event)) return;
        pending += separator + JSON.stringify(event);
        separator = ",";
      }
    },
    // Between batches of simulated events, write the pending output and yield to the event loop.
    // This lets the process handle Ctrl-C and wait for a slow reader of its output.
    async flush() {
      const text = pending;
      pending = "";
      await terminal.writeOutput(text);
      await new Promise<void>((resolve) => context.clock.defer(resolve));
    },
    isAborted: () => signal.aborted,
  });
  const fields = { ...options, ...resultJson(result) };
  const command = formatCommandLine(context) + (hasSeedOption ? "" : ` --seed ${options.seed}`);
  let text = `\n${formatCounts(options, result)}\n\n${formatVerdict(result, [], command)}`;
  if (json && trace) text = `],${JSON.stringify({ ...fields, trace: traceLines }).slice(1)}`;
  else if (json) text = JSON.stringify(fields);
  await terminal.writeOutput(`${pending}${text}\n`);
  if (hasPage && recordedUntilMs < result.simulatedMs)
    terminal.printMessage(formatTruncationWarning(recordedUntilMs));
  const exitCode = result.violations.length > 0 ? 1 : result.finished ? 0 : 130;
  const { seed, ...scenario } = options;
  return { run: { scenario, seed, rulesOff: [], actions: [] }, exitCode };
}

/**
 * Simulates the run in a link. If a flip has made that run, it repeats the flip, as the page does.
 *
 * @throws {UsageError} If the run is impossible, or differs from the one that made the link.
 */
async function simulateLink(link: Link, context: CommandContext): Promise<SimulatedRun> {
  const { run, before } = link;
  try {
    const simulated =
      before === undefined
        ? { run, outcome: await simulateRun(run, context) }
        : await simulateFlip({ run: before, rulesOff: run.rulesOff }, context);
    // If the replay has found a bug, report that bug. Otherwise check that it had the same outcome
    // as when the link was created.
    const mismatch = hasFoundBug(simulated) ? null : findMismatch(link, simulated.outcome);
    if (mismatch !== null) throw new InvalidRun(mismatch);
    return simulated;
  } catch (error) {
    if (!(error instanceof InvalidRun)) throw error;
    throw new UsageError(`${REPLAY_FAILURE}\n${explainLinkFailure(link, error.message)}`, false);
  }
}

/** Simulates a run until it ends or the user interrupts it. */
async function simulateRun(run: Run, { clock, signal }: CommandContext): Promise<DetailedOutcome> {
  if (run.rulesOff.length === 0)
    return simulate(run, async () => {
      // Yield to the event loop, so that the process can handle Ctrl-C.
      await new Promise<void>((resolve) => clock.defer(resolve));
      signal.throwIfAborted();
    });
  return (await requestFromWorker(run, signal)).outcome as DetailedOutcome;
}

/** Simulates the runs before and after a flip. */
async function simulateFlip(flip: Flip, context: CommandContext): Promise<SimulatedRun> {
  const before = { run: flip.run, outcome: await simulateRun(flip.run, context) };
  const flipped = (await requestFromWorker(flip, context.signal)) as FlippedRun;
  const outcome = flipped.outcome as DetailedOutcome;
  return { run: flipped.run, outcome, flip: { ...flipped, before } };
}

/** Uses the worker's copy of the simulator, because the code in this process has no switches. */
async function requestFromWorker(
  request: Run | Flip,
  signal: AbortSignal,
): Promise<Pick<FlippedRun, "outcome">> {
  const { BundledSimulator } = await import("../bundled-simulator.ts");
  const simulator = new BundledSimulator();
  try {
    return await simulator.request(request, signal);
  } finally {
    simulator.close();
  }
}

/** Reports whether a check has failed for another reason than a rule that is switched off. */
function hasFoundBug({ run, outcome: { violation, violations } }: SimulatedRun): boolean {
  return violations.length > (run.rulesOff.length > 0 && violation !== null ? 1 : 0);
}

/** Returns the situations that a scenario has missed. It expects them only if all rules are on. */
function failuresOf({ run, outcome }: SimulatedRun): readonly string[] {
  return run.rulesOff.length === 0 ? outcome.failures : [];
}

/** Prints the outcome of a scenario or a link, as JSON or with `formatRecording`. */
async function printOutcome(
  simulated: SimulatedRun,
  formatRecording: typeof formatScenario,
  { json, trace }: OutputOptions,
  context: CommandContext,
): Promise<CompletedRun> {
  const { run, outcome, flip } = simulated;
  const { recording } = outcome;
  let text: string;
  if (json) {
    const formatter = new SimulationLines(true);
    const lines = recording.events.flatMap((event) => formatter.format(event));
    const events = { traceEvents: recording.events, trace: lines.map((line) => line.trimStart()) };
    const before = flip && outcomeJson(flip.before);
    text = JSON.stringify({ ...outcomeJson(simulated), before, ...(trace && events) });
  } else {
    const comparison = flip && [
      "== Before the rule switch ==",
      formatOutcome(flip.before, flip.before.outcome.recording.command!),
      "== After the rule switch ==",
      formatFlip(flip),
    ];
    const summary = formatOutcome(simulated, formatCommandLine(context));
    text = [formatRecording(recording, trace), ...(comparison ?? []), summary].join("\n\n");
  }
  await context.terminal.writeOutput(`${text}\n`);
  const runs = flip === undefined ? [simulated] : [flip.before, simulated];
  const isBug = runs.some((each) => hasFoundBug(each) || failuresOf(each).length > 0);
  return { run, exitCode: isBug ? 1 : 0 };
}

/** Formats the switches, the challenge and the verdict of a run, and the command to repeat it. */
function formatOutcome(simulated: SimulatedRun, command: string): string {
  const { run, outcome, flip = null } = simulated;
  const { result, violation, challenge } = outcome;
  const loss = hasFoundBug(simulated) ? null : (violation?.loss ?? null);
  const rules = run.rulesOff.length === 0 ? [] : [formatRulesOff(run.rulesOff)];
  const task = challenge === null || repeatsSolution(run, flip) ? [] : [formatChallenge(challenge)];
  return [...rules, ...task, formatVerdict(result, failuresOf(simulated), command, loss)].join(
    "\n\n",
  );
}

function formatTruncationWarning(truncatedAtMs: number): string {
  const seconds = (truncatedAtMs / 1_000).toFixed(1);
  return labeled(
    "warning",
    `the playground shows only the first ${seconds} s of the run, because it is limited to ${RUN_LIMITS.events} events and ${RUN_LIMITS.timeMs / 1_000} s\nTo see a whole run, use fewer entries, nodes or faults.`,
  );
}

/** Formats the statistics that are printed at the end of a run with random faults. */
function formatCounts(options: DemonstrationOptions, result: SimulationResult): string {
  const { acknowledged, unknown, leaders, faults, events, simulatedMs } = result;
  const counts = Object.entries(FAULT_LABELS).flatMap(([fault, label]) => {
    const count = faults[fault as keyof typeof faults];
    return count === 0 ? [] : [`${label}: ${count}`];
  });
  return [
    `Entries acknowledged: ${acknowledged} of ${options.entries}`,
    ...(unknown === 0 ? [] : [`Entries whose outcome the client never learned: ${unknown}`]),
    `Leaders elected: ${leaders}`,
    ...counts,
    `Simulated time: ${(simulatedMs / 1_000).toFixed(1)} s (${events} events)`,
  ].join("\n");
}

/**
 * Formats the outcome of the safety checks, and the command that repeats the run.
 *
 * @param failures - The situations that a scenario did not reach.
 * @param loss - What a user has lost, if a rule that is switched off explains the violation.
 */
function formatVerdict(
  result: SimulationResult,
  failures: readonly string[],
  command: string,
  loss: string | null = null,
): string {
  const { violations, lastIndex } = result;
  const repetition = `To repeat this run:\n    ${command}`;
  if (loss !== null) return `${formatLoss(violations[0]!, loss)}\n${repetition}`;
  return [
    ...(result.finished ? [] : ["The run was interrupted."]),
    lastIndex === null
      ? "At least one node was down or had not caught up when the run ended."
      : `All nodes have the same log, committed up to index ${lastIndex}.`,
    ...violations.map((violation) => `VIOLATION: ${violation}`),
    ...failures.map((situation) => `FAILED: the scenario expected that ${situation}`),
    violations.length + failures.length === 0
      ? "No safety property was violated."
      : "This is a bug in raft. Please report it, and include the command below.",
    repetition,
  ].join("\n");
}

const FAULT_LABELS: Readonly<Record<keyof SimulationResult["faults"], string>> = {
  crashes: "Node crashes",
  partitions: "Partitions",
  blocked: "Datagrams dropped by partitions",
  lost: "Datagrams dropped by packet loss",
  duplicated: "Datagrams duplicated",
  delayed: "Datagrams delayed",
};

function outcomeJson(simulated: SimulatedRun): object {
  const { result, violation, challenge } = simulated.outcome;
  return {
    ...simulated.run,
    failures: failuresOf(simulated),
    challenge: challenge && (challenge.verdicts.at(-1)?.status ?? "open"),
    violation: violation && violationJson(violation),
    ...resultJson(result),
  };
}

function violationJson({ property, nodes, term, lostEntry, loss }: Violation): object {
  return { property, nodes, term, lostEntry, loss };
}

function resultJson({ simulatedMs, ...results }: SimulationResult): object {
  return { ...results, simulatedMs, safe: results.violations.length === 0 };
}
