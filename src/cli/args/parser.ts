/**
 * The strict layer around citty. citty is the only parser: every option value and positional
 * argument that a command receives comes from it. This file adds the errors that citty does not
 * report, because it accepts unknown options, takes the next option as a missing value, and keeps
 * only the last of two values.
 *
 * Those mistakes cannot be seen in citty's result, so {@link inspectOptions} looks for them in the
 * command line itself. A citty plugin then checks the positional arguments and reports all problems
 * together. Performs no I/O.
 */

import { defineCittyPlugin, defineCommand, runCommand } from "citty";
import { formatList } from "../../base/lists.ts";
import { quoted, shellQuote } from "../../base/text.ts";
import { advice } from "../../diagnostics/format.ts";
import { UsageError } from "../exit-codes.ts";
import type { Typed } from "./argument-reader.ts";
import { didYouMean, optionAdvice, suggestOption, suggestSubcommand } from "./suggestions.ts";
import type { Syntax } from "./syntax.ts";

/** The result of {@link inspectOptions}. */
export interface Inspection {
  readonly wantsHelp: boolean;
  /** The arguments before `--` or before the program to run. */
  readonly own: readonly string[];
  /** The command line for citty, in which some arguments are marked with {@link LITERAL}. */
  readonly rawArgs: string[];
  readonly problems: readonly string[];
  /** Whether an option is unknown. The argument after it may then be its value. */
  readonly hasUnknown: boolean;
}

/** A prefix that keeps citty from reading an argument as an option. No real argument contains it,
 *  because the operating system ends arguments with this character. */
const LITERAL = "\0";
const NEGATIVE_NUMBER = /^-\.?\d/;
const HELP = { help: { type: "boolean", alias: "h", description: "" } } as const;

/**
 * Finds unknown options, missing values, repeated values and requests for help.
 *
 * @param raw - The arguments after the command's name.
 * @param executable - The executable as the user invoked it: "./raft".
 */
export function inspectOptions(
  raw: readonly string[],
  command: Syntax,
  executable: string,
): Inspection {
  const { programFor, freeText } = command.words;
  const options = { ...command.args, ...HELP };
  const rawArgs = [...raw];
  const problems: string[] = [];
  const seen = new Set<string>();
  let [wantsHelp, hasUnknown, positionals, at] = [false, false, 0, 0];
  for (; at < raw.length && raw[at] !== "--"; at++) {
    const text = raw[at] ?? "";
    if (!/^-./s.test(text) || (freeText !== undefined && NEGATIVE_NUMBER.test(text))) {
      if (programFor !== undefined && positionals === 1) break;
      positionals++;
      rawArgs[at] = literal(text);
      continue;
    }
    const used = optionsIn(text, options);
    if (used === null) {
      problems.push(unknownOption(text, command, executable));
      hasUnknown = true;
      rawArgs[at] = literal(text);
    }
    for (const { name, shown, hasValue } of used ?? []) {
      const { type, valueHint = "VALUE" } = command.args[name] ?? {};
      if (name === "help") wantsHelp = true;
      if (type === "boolean" && hasValue) problems.push(`option ${shown} does not take a value`);
      if (type !== "string") continue;
      const next = hasValue ? "" : raw[++at];
      if (next === "--help" || next === "-h") wantsHelp = true;
      // A negative number is a value, although no option accepts one.
      if (next === undefined || /^-\D/.test(next)) {
        problems.push(`option ${shown} requires a value: ${shown} ${valueHint}`);
        if (next !== undefined) rawArgs[at] = literal(next);
      } else if (seen.has(name)) problems.push(`option --${name} is given more than once`);
      seen.add(name);
    }
  }
  // Without this check, `once -- backup.sh full` would use "backup.sh" as the key.
  if (raw[at] === "--" && programFor !== undefined && positionals === 0) {
    const usage = `${executable} ${command.name} ${programFor} -- COMMAND...`;
    problems.push(`missing ${programFor} before "--"\n${advice("Usage:", usage)}`);
  }
  if (raw[at] !== "--") rawArgs.splice(at, Infinity, ...raw.slice(at).map(literal));
  return { wantsHelp, own: raw.slice(0, at), rawArgs, problems, hasUnknown };
}

/**
 * Lets citty parse an inspected command line, and calls `run` with the result if it is valid.
 *
 * @throws {UsageError} With every problem of the options and the positional arguments.
 */
export async function runStrictly<T>(
  command: Syntax,
  { rawArgs, problems, hasUnknown }: Inspection,
  executable: string,
  run: (args: Typed) => T | Promise<T>,
): Promise<T> {
  const strict = defineCittyPlugin({
    name: "strict",
    setup({ args }) {
      args._ = args._.map((word) => (word.startsWith(LITERAL) ? word.slice(1) : word));
      const more = hasUnknown ? null : positionalProblem(args, command, executable);
      const all = new Set(more === null ? problems : [...problems, more]);
      if (all.size > 0) throw new UsageError([...all]);
    },
  });
  const definition = defineCommand({
    meta: { name: command.name },
    args: command.args,
    plugins: [strict],
    run: ({ args }) => run(args),
  });
  return (await runCommand(definition, { rawArgs })).result as T;
}

function literal(text: string): string {
  return text.startsWith("-") ? LITERAL + text : text;
}

interface UsedOption {
  readonly name: string;
  /** The option as the user spelled it: "--tail" or "-n". */
  readonly shown: string;
  /** Whether the same argument also contains a value: `--tail=5` or `-n5`. */
  readonly hasValue: boolean;
}

/** Returns the options that one argument names (`-fn5` names two), or null if any is unknown. */
function optionsIn(text: string, options: Syntax["args"]): readonly UsedOption[] | null {
  if (text.startsWith("--")) {
    const [shown = ""] = text.split("=");
    const name = shown.slice(2);
    return Object.hasOwn(options, name) ? [{ name, shown, hasValue: shown !== text }] : null;
  }
  const used: UsedOption[] = [];
  for (let at = 1; at < text.length; at++) {
    const [name, option] =
      Object.entries(options).find(([, { alias }]) => alias === text[at]) ?? [];
    if (name === undefined) return null;
    const hasValue = option?.type === "string" && at + 1 < text.length;
    used.push({ name, shown: `-${text[at]}`, hasValue });
    if (hasValue) break;
  }
  return used;
}

function unknownOption(text: string, command: Syntax, executable: string): string {
  const [option = ""] = text.split("=");
  const alternative = optionAdvice(option, command);
  if (alternative !== null) return `unknown option ${shellQuote(option)}\n${alternative}`;
  const meant = suggestOption(option, command, executable);
  if (meant.length > 0 || command.words.freeText === undefined)
    return `unknown option ${shellQuote(option)}${didYouMean(meant)}`;
  const asEntry = advice(
    'To append an entry that starts with a dash, put "--" before it:',
    `${executable} ${command.name} -- ${shellQuote(text)}`,
  );
  return `unknown option ${shellQuote(text)}\n${asEntry}`;
}

function positionalProblem(args: Typed, command: Syntax, executable: string): string | null {
  const { _: words = [] } = args;
  const { hint, min, max, firstOf, freeText, meantBy } = command.words;
  const [first] = words;
  const usage = advice("Usage:", `${executable} ${command.name} ${hint}`);
  if (firstOf !== undefined && first !== undefined && !firstOf.includes(first)) {
    const meant = suggestSubcommand(first, command, executable);
    const next = meant.length > 0 ? didYouMean(meant) : `\nExpected ${formatList(firstOf, "or")}.`;
    return `unknown subcommand ${quoted(first)} for '${executable} ${command.name}'${next}`;
  }
  if (freeText !== undefined && args[freeText.insteadOf] !== undefined) {
    if (first === undefined) return null;
    return `cannot use --${freeText.insteadOf} together with an entry on the command line (${quoted(first)})`;
  }
  if (words.length < min) {
    if (freeText === undefined) return `missing argument\n${usage}`;
    return `no entry to append\n${usage}\n${freeText.missing}`;
  }
  const extra = words[max];
  if (extra === undefined) return null;
  const meant = meantBy?.(extra) ?? null;
  return `unexpected argument ${quoted(extra)}${didYouMean(meant === null ? [] : [meant])}`;
}
