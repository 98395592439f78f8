/**
 * `raft test` searches for bugs in a Raft that the user has written. src/teaching/tester does the
 * work.
 */

import { formatList } from "../../base/lists.ts";
import type { Parsed } from "../../base/parse.ts";
import { formatNumber, messageOf, printableJson, quoted } from "../../base/text.ts";
import { advice, formatCount, labeled, shellQuote } from "../../diagnostics/format.ts";
import { wrapAtWords } from "../../diagnostics/terminal-width.ts";
import { Processes } from "../../teaching/tester/processes.ts";
import { replayOf } from "../../teaching/tester/replay.ts";
import {
  LAST_PART,
  MAX_SEED,
  type Part,
  search,
  type SearchOptions,
  type SearchResult,
  type Tried,
} from "../../teaching/tester/search.ts";
import { formatStory, type Story, tellStory } from "../../teaching/tester/story.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { customFlag, FLAGS, valueFlag } from "../../cli/args/options.ts";
import { type CommandContext, defineRaftCommand } from "../../cli/command.ts";
import { CommandError, EXIT, type ExitCode, UsageError } from "../../cli/exit-codes.ts";
import { terminalColumns } from "../../cli/output/terminal.ts";
import { pageFlags, readPageOutput, showPage } from "./page-output.ts";

/**
 * The number of runs of a search without `--seconds`. A Python program needs about half a minute
 * for them on an idle machine. A time limit would let a busy machine pass a program after one run.
 */
const DEFAULT_RUNS = 1_000;
const MAX_SECONDS = 86_400;
/** The shortest time between two updates of the progress line. */
const PROGRESS_INTERVAL_MS = 100;

const SKELETONS = {
  python: () => import("../../teaching/tester/skeletons/python.txt", { with: { type: "text" } }),
  javascript: () =>
    import("../../teaching/tester/skeletons/javascript.txt", { with: { type: "text" } }),
  go: () => import("../../teaching/tester/skeletons/go.txt", { with: { type: "text" } }),
  runner: () => import("../../teaching/tester/skeletons/runner.txt", { with: { type: "text" } }),
};

/** The subject of each part of the guide, as a pass names it. */
const PART_SUBJECTS: Readonly<Record<Part, string>> = {
  1: "elections and heartbeats",
  2: "replication without crashes",
  3: "everything, including crashes",
};

const EXIT_BY_KIND: Readonly<Record<Story["kind"], ExitCode>> = {
  violation: EXIT.violation,
  departure: EXIT.departure,
  error: EXIT.programFailed,
};

/** The extent of a search, as the command line gives it. */
interface SearchArguments extends Pick<SearchOptions, "part" | "seed"> {
  /** The duration, or null for `DEFAULT_RUNS` runs. */
  readonly seconds: number | null;
}

/** The options of `raft test`, in the order of its help. */
const TEST_FLAGS = {
  skeleton: valueFlag(
    "NAME",
    "Print a file to start from: python, javascript or go for a program with empty handlers, or runner for a script that runs your program on real machines",
    "none",
  ),
  part: valueFlag(
    "N",
    "Search only what part N of the guide asks for: 1 has elections and heartbeats, 2 adds commands, and 3 adds crashes",
    "the last part",
  ),
  seconds: valueFlag(
    "N",
    "Search for this time instead of a fixed number of runs",
    `no limit; the search has ${formatNumber(DEFAULT_RUNS)} runs`,
  ),
  seed: valueFlag(
    "N",
    "Seed of the first run; the same seed repeats a finding or, without --seconds, the whole search",
    "derived from the current time",
  ),
  ...pageFlags("the story"),
  json: FLAGS.json,
  verbose: customFlag("verbose", "Show the JSON input and answer of every step in the story"),
};

type TestOption = keyof typeof TEST_FLAGS;

/** The declaration of `raft test`. */
export const testCommand = defineRaftCommand({
  name: "test",
  positionals: {
    usage: "-- COMMAND... | --skeleton NAME",
    min: 0,
    max: Infinity,
    dashAdvice: 'If it is an option of your program, put "--" before the command.',
  },
  args: TEST_FLAGS,
  json: {
    shape:
      "{result, name, conclusion, part, seed, steps: [{node, prelude, sentence, blame, input, answer, stderr}], tried: {runs, steps, elections, crashes, commits}}",
    fields: [
      ["result", '"nothing found", "violation", "departure" or "error"'],
      [
        "name",
        "The violated property, the rule of Figure 2 or the kind of error; null if nothing was found",
      ],
      ["part", "The part of the guide that was searched: 1, 2 or 3"],
      ["seed", "The seed that repeats the finding, or else the seed of the first run"],
      ["prelude", "A remark about the nodes that are down or the steps that are left out, or null"],
      ["blame", "What the node does wrong in this step; null for all steps but the guilty one"],
      ["answer", "The node's answer; null if it gave no valid one"],
    ],
  },
  overview: [
    "Runs your own implementation of Raft, in any language, as three, four and five nodes, with timeouts, lost messages and crashes. If a run goes wrong, it tells the story of that run and marks the guilty step. Your program reads and writes lines of JSON. Start with `raft help own-raft`.",
  ],
  commonOptions: ["skeleton", "part", "seconds", "seed", "ui", "html", "verbose"],
  examples: [
    ["test --skeleton python > my_raft.py", "Start with the input loop and empty handlers"],
    ["test --part 1 -- python3 my_raft.py", "Search only the elections and heartbeats"],
    ["test -- python3 my_raft.py", "Search a finished program for a bug"],
    ["test --seed 4711 -- python3 my_raft.py", "Repeat a finding"],
    ["test --ui -- node my_raft.js", "Step through the story in a browser"],
    [
      "test --skeleton runner > runner.py",
      "Get the script that runs your program as a real cluster",
    ],
  ],
  exitCodes: [8, 11, 12, 13, 126, 127, 130],
  handlesShutdown: true,
  async run(args, context) {
    if (args.isSpecified("skeleton")) return printSkeleton(args, context);
    const command = args.positionals;
    const part = (args.readInteger("part", "a part of the guide", 1, LAST_PART) ??
      LAST_PART) as Part;
    const seconds = args.readInteger("seconds", "the number of seconds", 1, MAX_SECONDS);
    const seed =
      args.readInteger("seed", "the seed", 0, MAX_SEED) ??
      Math.floor(context.clock.wallMs()) % 1_000_000;
    if (command.length === 0 || command[0] === "")
      args.problems.push(
        `missing the command that starts your program\n${advice("For example:", `${context.executable} test -- python3 my_raft.py`)}`,
      );
    const output = readPageOutput(args, "the story");

    const { tried, found } = await runSearch(command, { part, seed, seconds }, context);
    const story = found && tellStory(found);
    const commandLine = command.map(shellQuote).join(" ");
    let text: string;
    if (args.isEnabled("json"))
      text = printableJson(toJson(story, part, found?.seed ?? seed, tried));
    else if (story === null) text = formatNothingFound(tried, { part, seed, seconds }, context);
    else {
      const partFlag = part === LAST_PART ? "" : ` --part ${part}`;
      const repeat = `${context.executable} test${partFlag} --seed ${found!.seed} -- ${commandLine}`;
      text = `${formatStory(story, args.isEnabled("verbose")).join("\n")}\n\n${advice("To repeat this run:", repeat)}`;
    }
    const columns = output.isQuiet ? Infinity : terminalColumns();
    await context.terminal.writeOutput(`${wrapAtWords(text, columns)}\n`);
    const misplaced = Object.keys(testCommand.args)
      .map((name) => `--${name}`)
      .find((option) => command.includes(option));
    if (misplaced !== undefined)
      context.terminal.printMessage(
        labeled(
          "note",
          `${misplaced} went to your program. The options of raft test come before "--".`,
        ),
      );
    if (story === null) {
      if (output.htmlPath !== null || output.server !== null)
        context.terminal.printMessage("There is no story to show in a browser.");
      return EXIT.success;
    }
    await showPage({ story: replayOf(story, commandLine) }, output, context);
    return EXIT_BY_KIND[story.kind];
  },
});

async function printSkeleton(
  args: ArgumentReader<TestOption>,
  context: CommandContext,
): Promise<ExitCode> {
  const skeleton = args.read("skeleton", parseSkeleton, null);
  const others = (Object.keys(TEST_FLAGS) as TestOption[]).filter((name) => name !== "skeleton");
  if (args.positionals.length > 0 || others.some((name) => args.isSpecified(name)))
    throw new UsageError(
      "--skeleton only prints a file, so it takes no command and no other option",
    );
  args.throwIfInvalid();
  await context.terminal.writeOutput((await SKELETONS[skeleton!]()).default);
  return EXIT.success;
}

function parseSkeleton(text: string): Parsed<keyof typeof SKELETONS> {
  if (Object.hasOwn(SKELETONS, text)) return { ok: true, value: text as keyof typeof SKELETONS };
  return { ok: false, rule: `expected ${formatList(Object.keys(SKELETONS), "or")}` };
}

/**
 * Searches with a progress line, and ends all processes of the program.
 *
 * @throws {CommandError} If the program cannot be started or is too slow, or after Ctrl-C.
 */
async function runSearch(
  command: readonly string[],
  { part, seed, seconds }: SearchArguments,
  context: CommandContext,
): Promise<SearchResult> {
  const { terminal, clock, signal } = context;
  const processes = new Processes(command, clock, signal);
  let runs = 0;
  try {
    terminal.showProgress("Starting the program");
    await processes.measureStart().catch((error: unknown) => {
      throw signal.aborted ? error : explainStartFailure(command[0]!, error, context);
    });
    const startedMs = clock.monotonicMs();
    let shownAtMs = -Infinity;
    const onProgress: SearchOptions["onProgress"] = (tried, stage) => {
      const elapsedMs = clock.monotonicMs() - startedMs;
      ({ runs } = tried);
      if (stage === "shrinking")
        return terminal.showProgress("A run goes wrong. Looking for the shortest story");
      if (elapsedMs - shownAtMs < PROGRESS_INTERVAL_MS) return;
      shownAtMs = elapsedMs;
      terminal.showProgress(
        seconds === null
          ? `Searching: ${formatNumber(runs)} of ${formatRuns(DEFAULT_RUNS)}`
          : `Searching: ${Math.floor(elapsedMs / 1_000)} of ${seconds} s, ${formatRuns(runs)}`,
      );
    };
    const result = await search(processes, clock, {
      part,
      seed,
      durationMs: (seconds ?? Infinity) * 1_000,
      maxRuns: seconds === null ? DEFAULT_RUNS : Infinity,
      onProgress,
    });
    if (result.tried.runs > 0 || seconds === null) return result;
    throw new CommandError(
      `the program is too slow: its first run has not ended within ${formatCount(seconds, "second")}\nIt must not sleep or wait, because the tester fires its timers.`,
      EXIT.programFailed,
    );
  } catch (error) {
    if (signal.aborted)
      throw new CommandError(`interrupted after ${formatRuns(runs)}`, EXIT.interrupted);
    throw error;
  } finally {
    terminal.showProgress("");
    processes.close();
  }
}

function explainStartFailure(
  file: string,
  error: unknown,
  { executable }: CommandContext,
): CommandError {
  const code = error instanceof Error && "code" in error ? error.code : null;
  const remedy = advice(
    "Give the whole command that starts your program, such as:",
    `${executable} test -- python3 my_raft.py`,
  );
  if (code === "ENOENT")
    return new CommandError(
      `cannot start ${quoted(file)}: there is no such command\n${remedy}`,
      EXIT.commandNotFound,
    );
  const reason =
    code === "EACCES" || code === "ENOEXEC"
      ? `it is not an executable file\n${remedy}`
      : messageOf(error);
  return new CommandError(`cannot start ${quoted(file)}: ${reason}`, EXIT.cannotExecute);
}

function formatNothingFound(
  tried: Tried,
  { part, seed, seconds }: SearchArguments,
  { executable }: CommandContext,
): string {
  const counts = [
    `${formatNumber(tried.steps)} steps`,
    `${formatNumber(tried.elections)} elections`,
    ...(part >= 3 ? [`${formatNumber(tried.crashes)} crashes`] : []),
    ...(part >= 2 ? [`${formatNumber(tried.commits)} committed entries`] : []),
  ];
  return [
    `Found nothing in ${formatRuns(tried.runs)} of three to five nodes (${seconds === null ? "" : `${seconds} s, `}from seed ${seed}).`,
    `They had ${formatList(counts)}.`,
    `This was part ${part} of ${LAST_PART}: ${PART_SUBJECTS[part]}.`,
    advice(
      "A search cannot prove that there is no bug. To see what it does not check:",
      `${executable} help own-raft what-is-not-checked`,
    ),
  ].join("\n");
}

function formatRuns(count: number): string {
  return `${formatNumber(count)} ${count === 1 ? "run" : "runs"}`;
}

function toJson(story: Story | null, part: Part, seed: number, tried: Tried): object {
  const steps = story?.steps.map(({ step, prelude, sentence, blame }) => ({
    node: step.node,
    prelude,
    sentence,
    blame,
    input: step.input,
    answer: step.hasFailed ? null : step.after,
    stderr: step.stderr,
  }));
  return {
    result: story?.kind ?? "nothing found",
    name: story?.name ?? null,
    conclusion: story?.conclusion ?? null,
    part,
    seed,
    steps: steps ?? [],
    tried,
  };
}
