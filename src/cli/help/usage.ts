/** Formats `raft --help` and `raft COMMAND --help` from the declarations that the parser uses, so
 *  that the help cannot name a command or option that does not exist. Performs no I/O. */

import { FLAG_ENVIRONMENT, type FlagDefinition } from "../args/options.ts";
import type { JsonHelp, RaftCommand } from "../command.ts";
import { EXIT_MEANINGS, type ExitCode } from "../exit-codes.ts";
import { COMMAND_GROUPS } from "../registry.ts";

const EVERY_COMMANDS_EXITS: readonly ExitCode[] = [0, 1, 2];
/** The width of the narrowest common terminal. */
const COLUMNS = 80;
/** The maximum width of the first of two columns. */
const FIRST_COLUMNS_MAX = 36;
const NO_BREAK = "\u00a0";

type Pair = readonly [string, string];

/** Returns the text of `raft --help`, which `raft` without arguments also prints. */
export function renderMainHelp(
  executable: string,
  version: string,
  commands: readonly RaftCommand[],
  guides: readonly { readonly name: string; readonly description: string }[],
): string {
  const width = Math.max(...[...commands, ...guides].map(({ name }) => name.length));
  const groups = COMMAND_GROUPS.map(({ title, names }) => {
    const members = commands.filter(({ name }) => names.includes(name));
    return section(
      title,
      pairs(
        members.map(({ name, summary }) => [name, summary]),
        width,
      ),
    );
  });
  const topics = guides.map(({ name, description }): Pair => [name, description]);
  return [
    `raft ${version} - a replicated log for small clusters`,
    "",
    `Usage: ${executable} <command> [options]`,
    ...section(
      "Getting started",
      pairs([
        [`${executable} up --local 3`, "Start a three-node cluster on this machine"],
        [`${executable} up --id 1`, "Or start node 1 of 3, one node per machine"],
        [`${executable} send "hello"`, "Append an entry"],
        [`${executable} log`, "Print the log"],
      ]),
    ),
    ...groups.flat(),
    ...section(`Guides (${executable} help <guide>)`, pairs(topics, width)),
    ...section(
      "Environment variables",
      pairs(
        [...variablesOf(Object.keys(FLAG_ENVIRONMENT)), ["NO_COLOR", "Disables colored output"]],
        width,
      ),
    ),
    ...section("Exit codes", exitLines(Object.keys(EXIT_MEANINGS).map(Number) as ExitCode[])),
    "",
    ...wrap(`Run '${executable} <command> --help' for the options and examples of a command.`, 0),
    ...wrap(`Run '${executable} help --all' for all commands and guides in one text.`, 0),
  ].join("\n");
}

/** Returns the text of `raft COMMAND --help`. */
export function renderCommandHelp(executable: string, command: RaftCommand): string {
  const { name, words, summary, notes = [], examples, args, json } = command;
  const flags = Object.entries(args);
  const options = flags.map(([flag, one]): Pair => [flagText(flag, one), flagDescription(one)]);
  const hasTime = flags.some(([, { valueHint }]) => valueHint === "TIME");
  return [
    `Usage: ${executable} ${name} ${flags.length > 0 ? "[options] " : ""}${words.hint}`.trimEnd(),
    ...[`${summary}.`, ...notes].flatMap((text) => ["", ...wrap(text, 0)]),
    ...section("Options", pairs([...options, ["-h, --help", "Show this help"]])),
    ...(hasTime
      ? ["", ...wrap("TIME is in seconds or milliseconds, such as 5s or 500ms.", 2)]
      : []),
    ...section("Examples", pairs(examples.map(([line, what]) => [`${executable} ${line}`, what]))),
    ...section("JSON fields (--json)", json === undefined ? [] : jsonLines(json)),
    ...section("Environment variables", pairs(variablesOf(Object.keys(args)))),
    ...section("Exit codes", exitLines([...EVERY_COMMANDS_EXITS, ...command.exits])),
  ].join("\n");
}

function section(title: string, lines: readonly string[]): readonly string[] {
  return lines.length === 0 ? [] : ["", `${title}:`, ...lines];
}

function jsonLines({ shape, fields }: JsonHelp): readonly string[] {
  return [...wrap(shape, 2), "", ...pairs(fields)];
}

function variablesOf(flags: readonly string[]): readonly Pair[] {
  return flags.flatMap((flag): Pair[] => {
    const variable = FLAG_ENVIRONMENT[flag];
    return variable === undefined ? [] : [[variable, `Used if --${flag} is not given`]];
  });
}

function flagDescription(flag: FlagDefinition): string {
  if (flag.type === "boolean") return flag.description;
  const label = flag.defaultText.startsWith("required") ? "" : `default:${NO_BREAK}`;
  return `${flag.description} (${label}${flag.defaultText})`;
}

function flagText(name: string, { alias, valueHint = "" }: FlagDefinition): string {
  const short = alias === undefined ? "    " : `-${alias}, `;
  return `${short}--${name} ${valueHint}`.trimEnd();
}

function exitLines(codes: readonly ExitCode[]): readonly string[] {
  const sorted = [...new Set(codes)].toSorted((a, b) => a - b);
  return sorted.flatMap((code) => beside(String(code).padStart(3), EXIT_MEANINGS[code]));
}

/** Formats two columns, of which the first is at least `widthMin` wide and the second wraps. If the
 *  first column would be too wide, each text goes below its item instead. */
function pairs(lines: readonly Pair[], widthMin = 0): readonly string[] {
  const width = Math.max(widthMin, ...lines.map(([first]) => first.length));
  return lines.flatMap(([first, second]) =>
    width > FIRST_COLUMNS_MAX ? below(first, second) : beside(first.padEnd(width), second),
  );
}

/** Places `second` to the right of `first`, or below it if one of its words would not fit. */
function beside(first: string, second: string): readonly string[] {
  const prefix = `  ${first}  `;
  const words = withWholeCommands(second).split(" ");
  if (words.some(({ length }) => prefix.length + length > COLUMNS)) return below(first, second);
  const [head = "", ...rest] = wrap(second, prefix.length);
  return [prefix + head.trimStart(), ...rest];
}

function below(first: string, second: string): readonly string[] {
  return [`  ${first.trimEnd()}`, ...wrap(second, 6)];
}

/** Lines end between words. */
function wrap(text: string, indent: number): readonly string[] {
  const lines = Bun.wrapAnsi(withWholeCommands(text), COLUMNS - indent).split("\n");
  return lines.map((line) => " ".repeat(indent) + line.replaceAll(NO_BREAK, " "));
}

/** A command stands in backticks: it is one word, to be copied from one line. */
function withWholeCommands(text: string): string {
  return text.replace(/`[^`]*`/g, (command) => command.replaceAll(" ", NO_BREAK));
}
