/** The screens of `--help` and the bare screen. They are made of the commands' own definitions,
 *  so that they can name nothing that does not exist. Pure. */

import type { RaftCommand } from "./command.ts";
import { EXIT_MEANINGS, type ExitCode } from "./exit-codes.ts";
import { FLAG_ENVIRONMENT, type FlagDefinition } from "./settings.ts";

/** Commands that the bare screen shows in its lines; the others are listed under "also". */
const SHOWN_FIRST: readonly string[] = ["up", "send", "log", "status", "leader"];
const EVERY_COMMANDS_EXITS: readonly ExitCode[] = [0, 1, 2];
/** As wide as the narrowest usual terminal. */
const COLUMNS = 80;
/** A text that stands beside another has this much room, and any of its words, or it goes below. */
const BESIDE_COLUMNS_MIN = 20;
const NO_BREAK = "\u00a0";

/** What bare `raft` prints. */
export function renderShortScreen(
  executable: string,
  version: string,
  commandNames: readonly string[],
): string {
  return [
    `raft ${version}: the same log on a few machines`,
    "",
    ...pairs([
      [
        `${executable} up --id 1`,
        "a node here; then --id 2 and --id 3 on other machines or in other terminals",
      ],
      [`${executable} up --local 3`, "three nodes in this terminal, to try it"],
      [`${executable} send "hello"`, "an entry on the disks of a majority"],
      [`${executable} log`, "all entries"],
      [`${executable} status`, "every node, and who leads"],
    ]),
    "",
    ...beside("also: ", commandNames.filter((name) => !SHOWN_FIRST.includes(name)).join(" ")),
    `  ${executable} COMMAND --help`,
  ].join("\n");
}

/** `raft --help`: the short screen, then what all commands share. */
export function renderMainHelp(
  executable: string,
  version: string,
  commands: readonly RaftCommand[],
  topics: readonly string[],
): string {
  const names = commands.map(({ name }) => name);
  const exits = Object.keys(EXIT_MEANINGS).map((code) => Number(code) as ExitCode);
  const variables = Object.entries(FLAG_ENVIRONMENT).map(
    ([flag, variable]) => [variable, `as --${flag}, where a command has it`] as const,
  );
  return [
    renderShortScreen(executable, version, names),
    "",
    "Commands",
    ...pairs(commands.map(({ name, summary }) => [name, summary])),
    "",
    "Texts",
    ...[...topics, "--all"].map((topic) => `  ${executable} help ${topic}`),
    "",
    "Environment",
    ...pairs([...variables, ["NO_COLOR", "no colours on a terminal either"]]),
    "",
    "Exit codes",
    ...exitLines(exits),
  ].join("\n");
}

/** `raft COMMAND --help`. */
export function renderCommandHelp(executable: string, command: RaftCommand): string {
  const { name, words, summary, notes = [], examples, args, json } = command;
  const variables = Object.keys(args).flatMap((flag) => {
    const variable = FLAG_ENVIRONMENT[flag];
    return variable === undefined ? [] : [[variable, `as --${flag}`] as const];
  });
  return [
    `${executable} ${name} ${words.hint}`.trimEnd(),
    ...[summary, ...notes].flatMap((text) => wrap(text, 2)),
    "",
    "Examples",
    ...pairs(examples.map(([line, meaning]) => [`${executable} ${line}`, meaning])),
    "",
    "Flags",
    ...pairs([
      ...Object.entries(args).map(
        ([flag, definition]) => [flagText(flag, definition), definition.description] as const,
      ),
      ["-h, --help", "this text"],
    ]),
    ...(json === undefined ? [] : ["", "With --json", ...wrap(json, 2)]),
    ...(variables.length === 0 ? [] : ["", "Environment", ...pairs(variables)]),
    "",
    "Exit codes",
    ...exitLines([...EVERY_COMMANDS_EXITS, ...command.exits]),
  ].join("\n");
}

function flagText(name: string, { alias, valueHint = "" }: FlagDefinition): string {
  const short = alias === undefined ? "    " : `-${alias}, `;
  return `${short}--${name} ${valueHint}`.trimEnd();
}

function exitLines(codes: readonly ExitCode[]): readonly string[] {
  const sorted = [...new Set(codes)].toSorted((a, b) => a - b);
  return sorted.flatMap((code) => beside(`${String(code).padStart(3)}  `, EXIT_MEANINGS[code]));
}

/** Two columns; the second one wraps under itself. */
function pairs(lines: readonly (readonly [string, string])[]): readonly string[] {
  const width = Math.max(...lines.map(([first]) => first.length)) + 2;
  return lines.flatMap(([first, second]) => beside(first.padEnd(width), second));
}

/** A text to the right of another, or under it where there is no room beside it. */
function beside(first: string, second: string): readonly string[] {
  const words = withWholeCommands(second).split(" ");
  const longest = Math.max(BESIDE_COLUMNS_MIN, ...words.map(({ length }) => length));
  if (first.length + 2 + longest > COLUMNS) return [`  ${first.trimEnd()}`, ...wrap(second, 6)];
  const [head = "", ...rest] = wrap(second, first.length + 2);
  return [`  ${first}${head.trimStart()}`, ...rest];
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
