/** Formats `raft --help` and `raft COMMAND --help` from the declarations that the parser uses, so
 *  that the help cannot name a command or option that does not exist. Performs no I/O. */

import { OFFLOAD_VARIABLE } from "../../os/host.ts";
import { ENV_FILE_VARIABLE, variableOf } from "../../lookup/variables.ts";
import { FLAG_VARIABLES, FLAGS, type FlagDefinition } from "../args/options.ts";
import type { JsonHelp, ListedCommand } from "../command.ts";
import { EXIT_MEANINGS, type ExitCode } from "../exit-codes.ts";
import { COMMAND_GROUPS } from "../registry.ts";

const COMMON_EXIT_CODES: readonly ExitCode[] = [0, 1, 2];
/** The line width of the help, which is the width of the narrowest common terminal. */
const COLUMNS = 80;
/** The widest that the first column of a two-column list may be, in characters. */
const MAX_FIRST_COLUMN_WIDTH = 36;
const TIME_NOTE = "TIME is in seconds or milliseconds, such as 5s or 500ms.";
const JSON_TITLE = "JSON fields (--json)";
const NO_BREAK_SPACE = "\u00a0";

type Pair = readonly [string, string];
type Option = readonly [name: string, flag: FlagDefinition];

/** Returns the text of `raft` without arguments, which fits a terminal of 25 lines. */
export function formatShortHelp(executable: string, version: string): string {
  return [
    ...formatIntroduction(executable, version),
    "",
    `Run '${executable} --help' for all commands and guides.`,
    `Run '${executable} help getting-started' for a tutorial.`,
  ].join("\n");
}

/** Returns the text of `raft --help`. */
export function formatMainHelp(
  executable: string,
  version: string,
  guides: readonly { readonly name: string; readonly description: string }[],
): string {
  const commands = COMMAND_GROUPS.flatMap((group) => group.commands);
  const width = Math.max(...[...commands, ...guides].map(({ name }) => name.length));
  const groups = COMMAND_GROUPS.map((group) => {
    const rows = group.commands.map(({ name, summary }): Pair => [name, summary]);
    return formatSection(group.title, formatTwoColumns(rows, width));
  });
  const topics = guides.map(({ name, description }): Pair => [name, description]);
  return [
    ...formatIntroduction(executable, version),
    ...groups.flat(),
    ...formatSection(
      `Guides (${executable} help <guide> [section])`,
      formatTwoColumns(topics, width),
    ),
    ...formatSection(
      "Environment variables",
      formatTwoColumns(
        [
          ...describeVariables(Object.keys(FLAG_VARIABLES)),
          ["RAFT_<OPTION>", "Sets any option of `up`, such as RAFT_HTTP for --http"],
          [ENV_FILE_VARIABLE, '"off" ignores raft.env, the file with defaults for these variables'],
          [OFFLOAD_VARIABLE, '"off" disables UDP segmentation offload'],
          ["NO_COLOR", "Disables colored output"],
        ],
        width,
      ),
    ),
    ...formatSection(
      "Exit codes",
      formatExitCodes(Object.keys(EXIT_MEANINGS).map(Number) as ExitCode[]),
    ),
    "",
    ...wrap(`Run '${executable} <command> --help' for the options and examples of a command.`, 0),
    ...wrap(`Run '${executable} help --all' for all commands and guides in one text.`, 0),
    ...wrap(`Run '${executable} help licenses' for the license notices.`, 0),
  ].join("\n");
}

/** Returns the text of `raft COMMAND --help`. */
export function formatCommandHelp(executable: string, command: ListedCommand): string {
  const { args, json } = command;
  const options = Object.entries(args).map(describeOption);
  const hasTime = Object.values(args).some(({ valueHint }) => valueHint === "TIME");
  return [
    ...formatDescription(executable, command),
    ...formatSection("Options", formatTwoColumns([...options, ["-h, --help", "Show this help"]])),
    ...(hasTime ? ["", ...wrap(TIME_NOTE, 2)] : []),
    ...formatExamples(executable, command),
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
 * JSON fields only once. It omits the environment variables and the exit codes, because it follows
 * the text of {@link formatMainHelp}, which lists them.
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
      ...formatExamples(executable, command),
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

function formatDescription(executable: string, command: ListedCommand): readonly string[] {
  const { name, positionals, summary, notes = [], args, list } = command;
  const options = Object.keys(args).length > 0 ? "[options] " : "";
  return [
    `Usage: ${executable} ${name} ${options}${positionals.usage}`.trimEnd(),
    ...[`${summary}.`, ...notes].flatMap((text) => ["", ...wrap(text, 0)]),
    ...(list === undefined ? [] : formatSection(list.title, formatTwoColumns(list.items))),
  ];
}

function formatExamples(executable: string, { examples }: ListedCommand): readonly string[] {
  return formatSection(
    "Examples",
    formatTwoColumns(examples.map(([line, meaning]) => [`${executable} ${line}`, meaning])),
  );
}

/** Returns the syntax of an option, and its description with the default value. */
export function describeOption([name, flag]: Option): Pair {
  return [formatFlagSyntax(name, flag), formatFlagDescription(flag)];
}

function formatIntroduction(executable: string, version: string): readonly string[] {
  const examples: readonly Pair[] = [
    ["up --local 3", "Start a three-node cluster on this machine"],
    ["up --id 1", "Or start node 1 of 3, one node per machine"],
    ["status", "Check the cluster"],
    ['send "hello"', "Append an entry to the log"],
    ["log", "Print the log"],
    ["kv put color blue", "Store a value"],
    ["kv get color", "Read it"],
    ["ui", "Watch the cluster in your browser"],
  ];
  return [
    `raft ${version} - a replicated log and key-value store for small clusters`,
    "",
    `Usage: ${executable} <command> [options]`,
    ...formatSection(
      "Getting started",
      formatTwoColumns(examples.map(([line, meaning]) => [`${executable} ${line}`, meaning])),
    ),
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

/** Formats two columns, of which the first is at least `minWidth` wide and the second wraps. If the
 *  first column would be too wide, each text goes below its item instead. */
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
