/**
 * Formats the help texts from the declarations that the parser uses, so that the help cannot name a
 * command or option that does not exist. Performs no I/O.
 */

import { OFFLOAD_VARIABLE } from "../../base/os/host.ts";
import { ENV_FILE_VARIABLE, variableOf } from "../../client/lookup/variables.ts";
import { FLAG_VARIABLES, FLAGS, type FlagDefinition } from "../../cli/args/options.ts";
import type { JsonHelp, ListedCommand, Subcommand } from "../../cli/command.ts";
import { EXIT_MEANINGS, type ExitCode } from "../../cli/exit-codes.ts";
import { COMMAND_GROUPS, COMMAND_NAMES } from "../registry.ts";
import { GUIDE_NAMES } from "./guides.ts";

const COMMON_EXIT_CODES: readonly ExitCode[] = [0, 1, 2];
/** The line width of the help, which is the width of the narrowest common terminal. */
const COLUMNS = 80;
/** The widest that the first column of a two-column list may be, in characters. */
const MAX_FIRST_COLUMN_WIDTH = 36;
/** The number of examples that `--help` shows. */
const MAX_SHORT_EXAMPLES = 5;
const TIME_NOTE = "TIME is a duration such as 500ms, 5s or 2m.";
const JSON_TITLE = "JSON fields (--json)";
const NO_BREAK_SPACE = "\u00a0";

type Pair = readonly [string, string];
type Option = readonly [name: string, flag: FlagDefinition];

/** The first commands that a new user needs, the most important ones first. */
const FIRST_STEPS: readonly Pair[] = [
  ["up --local 3", "Start a three-node cluster on this machine"],
  ["up --id 1", "Or start node 1 of 3, one node per machine"],
  ["status", "Check the cluster"],
  ['send "hello"', "Append an entry to the log"],
  ["log", "Print the log"],
  ["kv put color blue", "Store a value"],
  ["kv get color", "Read it"],
  ["ui", "Watch the cluster in your browser"],
];

/** Returns the text of `raft` without arguments, which fits a terminal of 25 lines. */
export function formatWelcome(executable: string, version: string): string {
  return [
    ...formatTitle(executable, version),
    ...formatSection("Getting started", formatCommandLines(executable, FIRST_STEPS)),
    "",
    `Run '${executable} --help' for all commands and guides.`,
    `Run '${executable} help getting-started' for a tutorial.`,
  ].join("\n");
}

/** Returns the text of `raft --help`. `topics` are the topics of `raft help` besides commands. */
export function formatMainHelp(
  executable: string,
  version: string,
  topics: readonly string[],
): string {
  return [
    ...formatTitle(executable, version),
    ...formatCommandGroups(widthOf(COMMAND_NAMES)),
    ...formatSection(`Guides (${executable} help <guide> [section])`, wrap(topics.join(", "), 2)),
    ...formatExamples(executable, FIRST_STEPS.slice(0, MAX_SHORT_EXAMPLES)),
    "",
    `More: '${executable} <command> --help', '${executable} help <command>' and '${executable} help --all'.`,
  ].join("\n");
}

/** Returns the start of `raft help --all`, which describes each command and guide in one line. */
export function formatContents(
  executable: string,
  version: string,
  guides: readonly { readonly name: string; readonly description: string }[],
): string {
  const width = widthOf([...COMMAND_NAMES, ...guides.map(({ name }) => name)]);
  const topics = guides.map(({ name, description }): Pair => [name, description]);
  return [
    ...formatTitle(executable, version),
    ...formatCommandGroups(width),
    ...formatSection(
      `Guides (${executable} help <guide> [section])`,
      formatTwoColumns(topics, width),
    ),
  ].join("\n");
}

/** Lists the commands under the titles of their groups, with the names padded to `width`. */
function formatCommandGroups(width: number): readonly string[] {
  return COMMAND_GROUPS.flatMap(({ title, commands }) => {
    const rows = commands.map(({ name, summary }): Pair => [name, summary]);
    return formatSection(title, formatTwoColumns(rows, width));
  });
}

function widthOf(names: readonly string[]): number {
  return Math.max(...names.map(({ length }) => length));
}

/** Returns the end of `raft help --all`. */
export function formatVariablesAndExitCodes(): string {
  return [
    ...formatSection(
      "Environment variables",
      formatTwoColumns([
        ...describeVariables(Object.keys(FLAG_VARIABLES)),
        ["RAFT_<OPTION>", "Sets any option of `up`, such as RAFT_HTTP for --http"],
        [ENV_FILE_VARIABLE, '"off" ignores raft.env, the file with defaults for these variables'],
        [OFFLOAD_VARIABLE, '"off" disables UDP segmentation offload'],
        ["NO_COLOR", "Disables colored output"],
      ]),
    ),
    ...formatSection(
      "Exit codes",
      formatExitCodes(Object.keys(EXIT_MEANINGS).map(Number) as ExitCode[]),
    ),
  ].join("\n");
}

/**
 * Returns the text of `raft COMMAND --help`, or of the subcommand `firstPositional`, if any.
 * The examples come last, so that they stay on a small screen.
 */
export function formatShortCommandHelp(
  executable: string,
  command: ListedCommand,
  firstPositional?: string,
): string {
  const { name, args, subcommands = [] } = command;
  const subcommand = subcommands.find(({ usage }) => usage.split(" ")[0] === firstPositional);
  const page = subcommand === undefined ? command : narrowToSubcommand(command, subcommand);
  const purpose = subcommand === undefined ? [`${command.summary}.`] : [];
  const { commonOptions = Object.keys(args) } = page;
  const options = commonOptions.map((option) => summarizeOption([option, args[option]!]));
  const others = Object.keys(page.args).filter((option) => !commonOptions.includes(option));
  const otherNames = others.map((option) => `--${option}`).join(", ");
  const rows = subcommands.map(({ usage, summary }): Pair => [usage, summary]);
  const rest = GUIDE_NAMES.includes(name) ? "exit codes, and for the guide" : "exit codes";
  return [
    formatUsageLine(executable, page),
    ...formatParagraphs([...purpose, ...(page.overview ?? [])]),
    ...(subcommand === undefined
      ? formatSection("Subcommands (each has its own --help)", formatTwoColumns(rows))
      : []),
    ...formatSection("Options", [
      ...formatTwoColumns(options),
      ...(others.length === 0 ? [] : formatBeside("More:", otherNames)),
    ]),
    ...formatExamples(executable, page.examples.slice(0, MAX_SHORT_EXAMPLES)),
    "",
    `Run '${executable} help ${name}' for all details, options and ${rest}.`,
  ].join("\n");
}

/** Returns the declaration that `subcommand` would have as a command of its own. */
function narrowToSubcommand(command: ListedCommand, subcommand: Subcommand): ListedCommand {
  const { notes = [], subcommands = [], commonOptions = [] } = command;
  const { usage, options = [] } = subcommand;
  const [word, ...operands] = usage.split(" ");
  const name = `${command.name} ${word}`;
  const specificOptions = subcommands.flatMap((other) => other.options ?? []);
  const applies = ([option]: Option) =>
    options.includes(option) || !specificOptions.includes(option);
  return {
    ...command,
    name,
    positionals: { ...command.positionals, usage: operands.join(" ") },
    overview: notes.filter((note) => note.startsWith(`\`${name}`)),
    args: Object.fromEntries(Object.entries(command.args).filter(applies)),
    commonOptions: [...options, ...commonOptions],
    examples: command.examples.filter(([line]) => line.startsWith(name)),
  };
}

/** Returns the text of `raft help COMMAND`, which has everything about the command. */
export function formatCommandHelp(executable: string, command: ListedCommand): string {
  const { args, json } = command;
  const options = Object.entries(args).map(describeOption);
  const hasTime = Object.values(args).some(({ valueHint }) => valueHint === "TIME");
  return [
    ...formatDescription(executable, command),
    ...formatSection(
      "Options",
      formatTwoColumns([...options, ["-h, --help", "Show a short help"]]),
    ),
    ...(hasTime ? ["", ...wrap(TIME_NOTE, 2)] : []),
    ...formatExamples(executable, command.examples),
    ...formatSection(JSON_TITLE, json === undefined ? [] : formatJsonHelp(json)),
    ...formatSection(
      "Environment variables",
      formatTwoColumns(describeVariables(Object.keys(args), command.hasOptionVariables)),
    ),
    ...formatSection("Exit codes", formatExitCodes([...COMMON_EXIT_CODES, ...command.exitCodes])),
  ].join("\n");
}

/**
 * Returns the command reference of `raft help --all`, which describes shared options and shared
 * JSON fields only once. It omits the environment variables and the exit codes, because
 * {@link formatVariablesAndExitCodes} lists them.
 */
export function formatReference(executable: string, commands: readonly ListedCommand[]): string {
  const shared = findSharedOptions(commands);
  const isShared = (option: Option) => shared.some((other) => Bun.deepEquals(option, other));
  const introduction = [
    "Shared options (each command below names those that it accepts):",
    ...formatTwoColumns(shared.map(describeOption)),
    "",
    ...wrap(TIME_NOTE, 2),
  ];
  const formatJsonOnce = ({ name, json }: ListedCommand): readonly string[] => {
    if (json === undefined) return [];
    const first = commands.find((other) => other.json === json)?.name;
    return first === name ? formatJsonHelp(json) : [`  The same as for \`raft ${first}\`.`];
  };
  const sections = commands.map((command) => {
    const options = Object.entries(command.args);
    const own = options.filter((option) => !isShared(option));
    const sharedNames = options.filter(isShared).map(([name]) => `--${name}`);
    return [
      ...formatDescription(executable, command),
      ...formatSection("Options", [
        ...formatTwoColumns(own.map(describeOption)),
        ...(sharedNames.length === 0 ? [] : formatBeside("Shared:", sharedNames.join(", "))),
      ]),
      ...formatExamples(executable, command.examples),
      ...formatSection(JSON_TITLE, formatJsonOnce(command)),
    ];
  });
  return [introduction, ...sections].map((lines) => lines.join("\n")).join("\n\n\n");
}

/** Returns the options of {@link FLAGS} that at least two commands use without changing them. */
function findSharedOptions(commands: readonly ListedCommand[]): readonly Option[] {
  return Object.entries(FLAGS).filter(
    ([name, flag]) => commands.filter(({ args }) => Bun.deepEquals(args[name], flag)).length > 1,
  );
}

function formatUsageLine(executable: string, { name, positionals, args }: ListedCommand): string {
  const options = Object.keys(args).length > 0 ? "[options] " : "";
  return `Usage: ${executable} ${name} ${options}${positionals.usage}`.trimEnd();
}

function formatDescription(executable: string, command: ListedCommand): readonly string[] {
  const { summary, overview = [], notes = [], list } = command;
  return [
    formatUsageLine(executable, command),
    ...formatParagraphs([`${summary}.`, ...overview, ...notes]),
    ...(list === undefined ? [] : formatSection(list.title, formatTwoColumns(list.items))),
  ];
}

function formatParagraphs(paragraphs: readonly string[]): readonly string[] {
  return paragraphs.flatMap((text) => ["", ...wrap(text, 0)]);
}

function formatExamples(executable: string, examples: readonly Pair[]): readonly string[] {
  return formatSection("Examples", formatCommandLines(executable, examples));
}

function formatCommandLines(executable: string, lines: readonly Pair[]): readonly string[] {
  return formatTwoColumns(lines.map(([line, meaning]) => [`${executable} ${line}`, meaning]));
}

/** Returns the syntax of an option, and its description with the default value. */
export function describeOption([name, flag]: Option): Pair {
  return [formatFlagSyntax(name, flag), formatFlagDescription(flag)];
}

/**
 * Returns the syntax of an option, and the first sentence of its description. The default follows
 * only if it is a single word, such as "3" or "required".
 */
function summarizeOption([name, flag]: Option): Pair {
  const [description = ""] = flag.description.split(". ");
  const hasPlainDefault = flag.type === "string" && /^(?!none$)\w+$/.test(flag.defaultText);
  const text = hasPlainDefault ? formatFlagDescription({ ...flag, description }) : description;
  return [formatFlagSyntax(name, flag), text];
}

function formatTitle(executable: string, version: string): readonly string[] {
  return [
    `raft ${version} - a replicated log and key-value store for small clusters`,
    "",
    `Usage: ${executable} <command> [options]`,
  ];
}

function formatSection(title: string, lines: readonly string[]): readonly string[] {
  return lines.length === 0 ? [] : ["", `${title}:`, ...lines];
}

function formatJsonHelp({ shape, fields }: JsonHelp): readonly string[] {
  return [...wrap(shape, 2), "", ...formatTwoColumns(fields)];
}

function describeVariables(flags: readonly string[], includesAll = false): readonly Pair[] {
  return flags.flatMap((flag): Pair[] => {
    const variable = includesAll ? variableOf(flag) : FLAG_VARIABLES[flag];
    return variable === undefined ? [] : [[variable, `Used if --${flag} is not given`]];
  });
}

function formatFlagDescription(flag: FlagDefinition): string {
  if (flag.type === "boolean") return flag.description;
  const label = flag.defaultText.startsWith("required") ? "" : `default:${NO_BREAK_SPACE}`;
  return `${flag.description} (${label}${flag.defaultText})`;
}

function formatFlagSyntax(name: string, { alias, valueHint = "" }: FlagDefinition): string {
  const short = alias === undefined ? "    " : `-${alias}, `;
  return `${short}--${name} ${valueHint}`.trimEnd();
}

function formatExitCodes(codes: readonly ExitCode[]): readonly string[] {
  const sorted = [...new Set(codes)].toSorted((a, b) => a - b);
  return sorted.flatMap((code) => formatBeside(String(code).padStart(3), EXIT_MEANINGS[code]));
}

/**
 * Formats two columns, of which the first is at least `minWidth` wide and the second wraps. If the
 * first column would be too wide, each text goes below its item instead.
 */
function formatTwoColumns(lines: readonly Pair[], minWidth = 0): readonly string[] {
  const width = Math.max(minWidth, ...lines.map(([first]) => first.length));
  return lines.flatMap(([first, second]) =>
    width > MAX_FIRST_COLUMN_WIDTH
      ? formatBelow(first, second)
      : formatBeside(first.padEnd(width), second),
  );
}

/** Places `second` to the right of `first`, or below it if one of its words would not fit. */
function formatBeside(first: string, second: string): readonly string[] {
  const prefix = `  ${first}  `;
  const positionals = protectCommands(second).split(" ");
  if (positionals.some(({ length }) => prefix.length + length > COLUMNS))
    return formatBelow(first, second);
  const [firstLine = "", ...rest] = wrap(second, prefix.length);
  return [prefix + firstLine.trimStart(), ...rest];
}

function formatBelow(first: string, second: string): readonly string[] {
  return [`  ${first.trimEnd()}`, ...wrap(second, 6)];
}

/** Wraps `text` at spaces to fit the line width, and indents each line by `indent` spaces. */
function wrap(text: string, indent: number): readonly string[] {
  const lines = Bun.wrapAnsi(protectCommands(text), COLUMNS - indent).split("\n");
  return lines.map((line) => " ".repeat(indent) + line.replaceAll(NO_BREAK_SPACE, " "));
}

/**
 * Replaces the spaces inside backticks with no-break spaces, so that a quoted command stays on one
 * line and can be copied.
 */
function protectCommands(text: string): string {
  return text.replace(/`[^`]*`/g, (command) => command.replaceAll(" ", NO_BREAK_SPACE));
}
