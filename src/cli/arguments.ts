/** The strict layer before citty, whose parser takes any mistyped flag for a new one, swallows
 *  the next flag as a value and looks for --help inside free text. Here every word is checked
 *  against the command's own flags; what remains is handed on in one canonical form (`--name=value
 *  ... -- word word`). Pure. */

import { parseArgs } from "node:util";
import { shellQuote } from "../explain/wording.ts";
import type { FlagDefinition } from "./settings.ts";

/** What a command expects besides its flags. */
export interface WordsExpected {
  /** As shown: "ENTRY... | -" */
  readonly hint: string;
  readonly min: number;
  readonly max: number;
  /** The first word must be one of these. */
  readonly firstOf?: readonly string[];
  /** What a word too many was probably meant as. */
  readonly meantBy?: (word: string) => string | null;
  /** Words may be any text: one that begins with - is probably meant as one. */
  readonly freeText?: {
    /** A flag that stands for all words. */
    readonly insteadOf: string;
    /** Said when there are too few words: what else could have been meant. */
    readonly missing: string;
  };
  /** What the first word is ("KEY") where the second one is a program's: that has all that follows,
   *  with or without --. */
  readonly programFor?: string;
}

type CheckedArguments =
  | { readonly type: "help" }
  | { readonly type: "ok"; readonly canonical: readonly string[] }
  | { readonly type: "wrong"; readonly problems: readonly string[] };

/** Checks everything that was typed after the command's name. `typed` is how the command is
 *  invoked ("./raft send"). */
export function checkArguments(
  raw: readonly string[],
  args: Readonly<Record<string, FlagDefinition>>,
  expected: WordsExpected,
  typed: string,
): CheckedArguments {
  const { programFor } = expected;
  const flags = new Map<string, string>();
  const words: string[] = [];
  const unknown = new Set<string>();
  const problems: string[] = [];
  for (const token of tokensOf(raw, args)) {
    const text = raw[token.index] ?? "";
    const isProgram = programFor !== undefined && words.length === 1 && token.kind === "positional";
    if (text === "--" || isProgram) {
      // Otherwise the program's own word would be taken for it.
      if (programFor !== undefined && words.length === 0)
        problems.push(`${programFor} is missing:  ${typed} ${programFor} -- COMMAND...`);
      words.push(...raw.slice(text === "--" ? token.index + 1 : token.index));
      break;
    }
    if (token.kind === "positional") {
      words.push(text);
      continue;
    }
    const flag = token.kind === "option" ? token : null;
    if (flag !== null && asksForHelp(flag)) return { type: "help" };
    if (flag === null || !Object.hasOwn(args, flag.name)) {
      unknown.add(text);
      continue;
    }
    const { name, value } = flag;
    const problem = valueProblem(flag, args[name]);
    if (problem !== null) problems.push(problem);
    else if (value !== undefined && flags.has(name)) problems.push(`--${name} is given twice`);
    flags.set(name, value === undefined ? `--${name}` : `--${name}=${value}`);
  }
  problems.unshift(...[...unknown].map((text) => unknownText(text, args, expected, typed)));
  if (unknown.size === 0) problems.push(...wordProblems(words, flags, expected, typed));
  if (problems.length > 0) return { type: "wrong", problems };
  return { type: "ok", canonical: [...flags.values(), "--", ...words] };
}

interface TypedFlag {
  readonly name: string;
  readonly rawName: string;
  readonly value: string | undefined;
  /** False: it is the next word. */
  readonly inlineValue: boolean | undefined;
}

function tokensOf(raw: readonly string[], args: Readonly<Record<string, FlagDefinition>>) {
  const flags = Object.entries(args).map(([name, { type, alias }]) => {
    return [name, alias === undefined ? { type } : { type, short: alias }] as const;
  });
  const options = { ...Object.fromEntries(flags), help: { type: "boolean", short: "h" } } as const;
  const tokens = { strict: false, allowPositionals: true, tokens: true } as const;
  return parseArgs({ args: [...raw], options, ...tokens }).tokens;
}

function asksForHelp({ name, value, inlineValue }: TypedFlag): boolean {
  return name === "help" || (inlineValue === false && (value === "--help" || value === "-h"));
}

function valueProblem(
  { rawName, value, inlineValue }: TypedFlag,
  definition: FlagDefinition | undefined,
): string | null {
  if (definition?.type === "boolean")
    return value === undefined ? null : `${rawName} takes no value`;
  // A number below zero is a wrong value, and no flag.
  const isMissing = value === undefined || (inlineValue === false && /^-\D/.test(value));
  return isMissing
    ? `${rawName} needs a value: ${rawName} ${definition?.valueHint ?? "VALUE"}`
    : null;
}

function unknownText(
  text: string,
  args: Readonly<Record<string, FlagDefinition>>,
  { freeText }: WordsExpected,
  typed: string,
): string {
  const [name = ""] = text.split("=");
  const near = name.startsWith("--")
    ? nearestWord(name.slice(2), [...Object.keys(args), "help"])
    : null;
  if (near !== null) return `there is no flag ${name}; did you mean --${near}?`;
  if (freeText === undefined) return `there is no flag ${shellQuote(name)}`;
  return `there is no flag ${shellQuote(text)}. If it is an entry:  ${typed} -- ${shellQuote(text)}`;
}

function wordProblems(
  words: readonly string[],
  flags: ReadonlyMap<string, string>,
  expected: WordsExpected,
  typed: string,
): readonly string[] {
  const [first] = words;
  const { firstOf, freeText } = expected;
  if (firstOf !== undefined && first !== undefined && !firstOf.includes(first)) {
    const near = nearestWord(first, firstOf);
    const choice = near === null ? `one of ${firstOf.join(", ")}` : `did you mean ${near}?`;
    return [`there is no ${shellQuote(first)} here; ${choice}`];
  }
  const isReplaced = freeText !== undefined && flags.has(freeText.insteadOf);
  if (isReplaced && first !== undefined)
    return [`--${freeText.insteadOf} or ${shellQuote(first)}, not both`];
  if (words.length < expected.min && !isReplaced) {
    const more = freeText === undefined ? "" : `     ${freeText.missing}`;
    return [`something is missing:  ${typed} ${expected.hint}${more}`];
  }
  const extra = words[expected.max];
  if (extra === undefined) return [];
  const meant = expected.meantBy?.(extra) ?? null;
  const question = meant === null ? "" : `; did you mean ${meant}?`;
  return [`one word too many: ${shellQuote(extra)}${question}`];
}

/** The known word that is meant by a mistyped one: a letter too many, too few or another, or two
 *  swapped; else the only one that begins so. Null: none is near. */
export function nearestWord(typed: string, known: readonly string[]): string | null {
  const word = typed.toLowerCase();
  const [nearest] = known
    .map((each) => ({ each, letters: lettersBetween(word, each) }))
    .filter(({ each, letters }) => letters <= 2 && letters < Math.max(word.length, each.length))
    .toSorted((a, b) => a.letters - b.letters);
  if (nearest !== undefined) return nearest.each;
  const [only, another] = known.filter((each) => word.length >= 2 && each.startsWith(word));
  return another === undefined ? (only ?? null) : null;
}

/** How much of the longer word is left between the beginning and the end that both share. */
function lettersBetween(a: string, b: string): number {
  const shorter = Math.min(a.length, b.length);
  let first = 0;
  while (first < shorter && a[first] === b[first]) first += 1;
  let last = 0;
  while (last < shorter - first && a.at(-1 - last) === b.at(-1 - last)) last += 1;
  return Math.max(a.length, b.length) - first - last;
}
