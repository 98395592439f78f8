/**
 * Parses a command line in two passes. Performs no I/O.
 *
 * The first pass, {@link inspectOptions}, is our own. It finds the mistakes that citty's result
 * would hide, because citty accepts unknown options, takes the next option as a missing value, and
 * keeps only the last of two values. It also detects requests for help, and rewrites what citty
 * cannot parse: implied values, repeated options, and arguments that only look like options.
 *
 * In the second pass, {@link runStrictly}, citty turns the rewritten line into the values that the
 * command receives. A citty plugin checks the positional arguments, and reports the problems of
 * both passes together.
 */

import { parseArgs } from "node:util";
import { type CommandDef, defineCittyPlugin, runCommand } from "citty";
import { formatList } from "../../base/lists.ts";
import { quoted, shellQuote } from "../../base/text.ts";
import { advice } from "../../diagnostics/format.ts";
import { UsageError } from "../exit-codes.ts";
import { type ParsedArguments, VALUE_SEPARATOR } from "./argument-reader.ts";
import { didYouMean, adviceForUnknown, suggestOption, suggestSubcommand } from "./suggestions.ts";
import type { CommandSyntax } from "./syntax.ts";

/** The problems that {@link inspectOptions} found in a command line, and the input for citty. */
export interface OptionInspection {
  readonly wantsHelp: boolean;
  /** The first positional argument, which may be a subcommand. */
  readonly firstPositional: string | undefined;
  /**
   * The arguments that belong to raft, which are those before `--` or before the program to run.
   */
  readonly ownArguments: readonly string[];
  /** The command line for citty, in which some arguments are marked with {@link LITERAL_PREFIX}. */
  readonly rawArgs: string[];
  readonly problems: readonly string[];
  /**
   * True if an option is unknown. The positional arguments are then not checked, because one of
   * them may be that option's value.
   */
  readonly hasUnknownOption: boolean;
}

/**
 * A prefix that keeps citty from reading an argument as an option. No real argument contains it,
 * because the operating system ends arguments with this character.
 */
const LITERAL_PREFIX = "\0";
const NEGATIVE_NUMBER = /^-\.?\d/;
/** Matches the dashes and the minus sign with which word processors replace hyphens. */
const TYPOGRAPHIC_DASH = /[\u2010-\u2015\u2212]/g;
/**
 * Matches "-", "--" and "--option" if en dashes have replaced hyphens. Em dashes do not count,
 * because one is a placeholder in tables, and two are Chinese punctuation.
 */
const EN_DASHES_FOR_HYPHENS = /^\u2013($|[\u2013-]($|\w[\w-]*(=|$)))/;
const HELP_OPTION = { help: { type: "boolean", alias: "h", description: "" } } as const;

/**
 * Finds unknown options, missing values, repeated values and requests for help.
 *
 * @param argv - The arguments after the command's name.
 * @param executable - The executable as the user invoked it: "./raft".
 */
export function inspectOptions(
  argv: readonly string[],
  command: CommandSyntax,
  executable: string,
): OptionInspection {
  const {
    programAfter,
    freeText,
    acceptsNegativeNumbers = freeText !== undefined,
  } = command.positionals;
  const options = { ...command.args, ...HELP_OPTION };
  const rawArgs = [...argv];
  const problems: string[] = [];
  const seen = new Map<string, string>();
  let firstPositional: string | undefined;
  let [wantsHelp, hasUnknownOption, positionalCount, index] = [false, false, 0, 0];
  for (; index < argv.length && argv[index] !== "--"; index++) {
    const text = argv[index] ?? "";
    const dashProblem = checkDashes(text, options);
    if (dashProblem !== null) {
      problems.push(dashProblem);
      hasUnknownOption = true;
      rawArgs[index] = escapeLiteral(text);
      continue;
    }
    if (!/^-./s.test(text) || (acceptsNegativeNumbers && NEGATIVE_NUMBER.test(text))) {
      if (programAfter !== undefined && positionalCount === 1) break;
      positionalCount++;
      firstPositional ??= text;
      rawArgs[index] = escapeLiteral(text);
      continue;
    }
    const used = parseOptionNames(text, options);
    rawArgs[index] = escapeNegation(text);
    if (used === null) {
      problems.push(formatUnknownOption(text, command, executable));
      hasUnknownOption = true;
      rawArgs[index] = escapeLiteral(text);
    }
    for (const { name, spelling, hasValue } of used ?? []) {
      const { type, valueHint = "VALUE", impliedValue, isRepeatable } = command.args[name] ?? {};
      if (name === "help") wantsHelp = true;
      if (type === "boolean" && hasValue) problems.push(`option ${spelling} does not take a value`);
      if (type !== "string") continue;
      const isImplied =
        impliedValue !== undefined && !hasValue && /^-\D/.test(argv[index + 1] ?? "--");
      if (isImplied) rawArgs[index] = `--${name}=${impliedValue}`;
      const next = hasValue || isImplied ? "" : argv[++index];
      if (next === "--help" || next === "-h") wantsHelp = true;
      // Treat a negative number as the option's value, not as another option.
      if (next === undefined || /^-\D/.test(next)) {
        problems.push(`option ${spelling} requires a value: ${spelling} ${valueHint}`);
        if (next !== undefined) rawArgs[index] = escapeLiteral(next);
      } else if (seen.has(name) && !isRepeatable)
        problems.push(`option --${name} is given more than once`);
      const value = hasValue ? text.slice(spelling.length + 1) : (next ?? "");
      const problem =
        checkDashes(next ?? "", options) ?? checkNotStream(value, spelling, valueHint);
      if (problem !== null) problems.push(problem);
      seen.set(name, seen.has(name) ? seen.get(name) + VALUE_SEPARATOR + value : value);
      // citty keeps only the last value, so make that one contain the earlier ones.
      if (isRepeatable && next !== undefined)
        rawArgs[index] = `${hasValue ? `${spelling}=` : ""}${seen.get(name)}`;
    }
  }
  // Without this check, `once -- backup.sh full` would use "backup.sh" as the key.
  if (argv[index] === "--" && programAfter !== undefined && positionalCount === 0) {
    const usage = `${executable} ${command.name} ${programAfter} -- COMMAND...`;
    problems.push(`missing ${programAfter} before "--"\n${advice("Usage:", usage)}`);
  }
  if (argv[index] !== "--")
    rawArgs.splice(index, Infinity, ...argv.slice(index).map(escapeLiteral));
  return {
    wantsHelp,
    firstPositional,
    ownArguments: argv.slice(0, index),
    rawArgs,
    problems,
    hasUnknownOption,
  };
}

/** Spells `--no-wait` as `--noWait`, because citty would take it for a value of `--wait`. */
function escapeNegation(option: string): string {
  return option.replace(/^--no-(\w)/, (_, letter: string) => `--no${letter.toUpperCase()}`);
}

/**
 * Lets citty parse an inspected command line, and calls `run` with the result if it is valid.
 *
 * @throws {UsageError} With every problem of the options and the positional arguments.
 */
export async function runStrictly<T>(
  command: CommandSyntax & { readonly definition: CommandDef },
  { rawArgs, ownArguments, problems, hasUnknownOption }: OptionInspection,
  executable: string,
  run: (args: ParsedArguments) => T | Promise<T>,
): Promise<T> {
  const strictPlugin = defineCittyPlugin({
    name: "strict",
    setup({ args }) {
      args._ = args._.map((argument) =>
        argument.startsWith(LITERAL_PREFIX) ? argument.slice(1) : argument,
      );
      const problem = hasUnknownOption
        ? null
        : checkPositionals(args, ownArguments, command, executable);
      const allProblems = new Set(problem === null ? problems : [...problems, problem]);
      if (allProblems.size > 0) throw new UsageError([...allProblems]);
    },
  });
  const definition: CommandDef = {
    ...command.definition,
    plugins: [strictPlugin],
    run: ({ args }) => run(args),
  };
  return (await runCommand(definition, { rawArgs })).result as T;
}

/**
 * Returns a problem if an argument is an option whose hyphens a word processor has replaced, such
 * as `—cluster`, or has en dashes in place of `-` or `--`. A command would otherwise take it for an
 * entry, a key or a path.
 */
function checkDashes(text: string, options: CommandSyntax["args"]): string | null {
  if (!text.slice(0, 2).match(TYPOGRAPHIC_DASH)) return null;
  const problem = `${quoted(text)} starts with a typographic dash, which a word processor may have inserted`;
  const [, word = ""] = /^--?([\w-]+)(=|$)/.exec(text.replace(TYPOGRAPHIC_DASH, "-")) ?? [];
  const isAlias = Object.values(options).some(({ alias }) => alias === word);
  if (isAlias || Object.hasOwn(options, word))
    return `${problem}\nType the option again as ${isAlias ? "-" : "--"}${word}. If it is not meant as an option, put "--" before it.`;
  if (!EN_DASHES_FOR_HYPHENS.test(text)) return null;
  return `${problem}\nType it again with - or --. If you mean this text, put "--" before it, or join it to its option with "=".`;
}

/** Returns a problem if "-", which elsewhere means a stream, would become the name of a file. */
function checkNotStream(value: string, spelling: string, valueHint: string): string | null {
  if (value !== "-" || !["FILE", "DIR"].includes(valueHint)) return null;
  return `option ${spelling} requires a path, and cannot use standard input or output\nFor a path with the name -, write ./-`;
}

function escapeLiteral(text: string): string {
  return text.startsWith("-") ? LITERAL_PREFIX + text : text;
}

interface UsedOption {
  readonly name: string;
  /** The option as the user spelled it: "--tail" or "-n". */
  readonly spelling: string;
  /** Whether the same argument also contains a value: `--tail=5` or `-n5`. */
  readonly hasValue: boolean;
}

/** Returns the options that one argument names (`-fn5` names two), or null if any is unknown. */
function parseOptionNames(
  text: string,
  options: CommandSyntax["args"],
): readonly UsedOption[] | null {
  const definitions = Object.entries(options).map(([name, { type, alias }]) => [
    name,
    alias === undefined ? { type } : { type, short: alias },
  ]);
  // One argument at a time, because `parseArgs` knows neither negative numbers nor implied values.
  const { tokens } = parseArgs({
    args: [text],
    options: Object.fromEntries(definitions),
    strict: false,
    tokens: true,
  });
  const used = tokens
    .filter((token) => token.kind === "option")
    .filter(({ name }) => Object.hasOwn(options, name))
    .map(({ name, rawName, value }) => ({
      name,
      spelling: rawName,
      hasValue: value !== undefined,
    }));
  return used.length === tokens.length ? used : null;
}

function formatUnknownOption(text: string, command: CommandSyntax, executable: string): string {
  const [option = ""] = text.split("=");
  const alternative = adviceForUnknown(option, command);
  if (alternative !== null) return `unknown option ${shellQuote(option)}\n${alternative}`;
  const suggestions = suggestOption(option, command, executable);
  const { dashAdvice, freeText } = command.positionals;
  if (suggestions.length === 0 && dashAdvice !== undefined)
    return `unknown option ${shellQuote(option)}\n${dashAdvice}`;
  if (suggestions.length > 0 || freeText === undefined)
    return `unknown option ${shellQuote(option)}${didYouMean(suggestions)}`;
  const asEntry = `To append an entry that starts with a dash, put "--" before it: -- ${shellQuote(text)}`;
  return `unknown option ${shellQuote(text)}\n${asEntry}`;
}

function checkPositionals(
  args: ParsedArguments,
  argv: readonly string[],
  command: CommandSyntax,
  executable: string,
): string | null {
  const { _: positionals = [] } = args;
  const { usage: argumentSyntax, min, max, choices, freeText, suggestFor } = command.positionals;
  const [first] = positionals;
  const usage = advice("Usage:", `${executable} ${command.name} ${argumentSyntax}`);
  if (choices !== undefined && first !== undefined && !choices.includes(first)) {
    const problem = `unknown subcommand ${quoted(first)} for '${executable} ${command.name}'`;
    const alternative = adviceForUnknown(first, command);
    if (alternative !== null) return `${problem}\n${alternative}`;
    const suggestions = suggestSubcommand(first, command, executable);
    const next =
      suggestions.length > 0 ? didYouMean(suggestions) : `\nExpected ${formatList(choices, "or")}.`;
    return `${problem}${next}`;
  }
  if (freeText !== undefined && args[freeText.alternativeOption] !== undefined) {
    if (first === undefined) return null;
    return `cannot use --${freeText.alternativeOption} together with an entry on the command line (${quoted(first)})`;
  }
  if (positionals.length < min) {
    if (freeText === undefined) return `missing argument\n${usage}`;
    return `no entry to append\n${usage}\n${freeText.missingAdvice}`;
  }
  const extra = positionals[max];
  if (extra === undefined) return null;
  const guess = suggestFor?.(extra) ?? null;
  const hint =
    formatCommaHint(extra, argv, command.args) ?? didYouMean(guess === null ? [] : [guess]);
  return `unexpected argument ${quoted(extra)}${hint}`;
}

/**
 * Returns a line about commas if `argument` follows the value of an option that takes a list, as in
 * `--peers lab1 lab2`. Returns null otherwise.
 */
export function formatCommaHint(
  argument: string,
  argv: readonly string[],
  args: CommandSyntax["args"],
): string | null {
  for (const [index, text] of argv.entries()) {
    const [option] = text.startsWith("--") ? (parseOptionNames(text, args) ?? []) : [];
    if (option === undefined || !args[option.name]?.valueHint?.endsWith(",...")) continue;
    if (argv[index + (option.hasValue ? 1 : 2)] === argument)
      return `\nTo give ${option.spelling} several values, separate them with commas and no spaces.`;
  }
  return null;
}
