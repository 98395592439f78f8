/**
 * Parses the command lines of the test scripts. Invalid usage results in a one-sentence error and
 * exit code 2, without a stack trace.
 */

import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { nearestWord } from "../../src/base/nearest-word.ts";

/**
 * An invalid command line. The message names the option, its value and the rule that the value
 * violates.
 */
export class UsageError extends Error {}

const USAGE_EXIT_CODE = 2;
/** The maximum number of valid names that an error message lists. */
const MAX_LISTED_NAMES = 20;

/**
 * Runs the `main` function of a script and uses its result as the exit code.
 *
 * @param url - The script's `import.meta.url`. `--help` prints the first comment of that file.
 * @param extraHelp - Returns further text for `--help`.
 */
export async function runScript(
  url: string,
  main: () => Promise<number>,
  extraHelp: () => string = () => "",
): Promise<void> {
  if (process.argv.slice(2).some((argument) => argument === "--help" || argument === "-h")) {
    console.log(`${readHeaderComment(url)}\n${extraHelp()}`.trimEnd());
    return;
  }
  try {
    process.exitCode = await main();
  } catch (error) {
    if (!isUsageError(error)) throw error;
    console.error(`${error.message}\nUse --help to list the options.`);
    process.exitCode = USAGE_EXIT_CODE;
  }
}

/**
 * Parses the value of an option as an integer from `min` to `max`, inclusive.
 *
 * @throws {UsageError} If the value is not such an integer.
 */
export function parseInteger(flag: string, text: string, min = 0, max?: number): number {
  const number = /^\d+$/.test(text) ? Number(text) : NaN;
  if (Number.isSafeInteger(number) && number >= min && number <= (max ?? number)) return number;
  const range = max === undefined ? `of at least ${min}` : `from ${min} to ${max}`;
  throw new UsageError(`${flag} ${quoteIfNeeded(text)}: expected an integer ${range}`);
}

/**
 * Parses the value of an option as a number above 0, such as a duration.
 *
 * @throws {UsageError} If the value is not such a number.
 */
export function parsePositiveNumber(flag: string, text: string): number {
  const number = /^\d+(\.\d+)?$/.test(text) ? Number(text) : NaN;
  if (Number.isFinite(number) && number > 0) return number;
  throw new UsageError(`${flag} ${quoteIfNeeded(text)}: expected a number above 0`);
}

/**
 * Parses the value of an option as a comma-separated list of names.
 *
 * @throws {UsageError} If a name is not in `known`.
 */
export function parseNames(
  flag: string,
  text: string,
  known: readonly string[],
): readonly string[] {
  const names = text.split(",").map((name) => name.trim());
  for (const name of names) {
    if (known.includes(name)) continue;
    const nearest = nearestWord(name, known);
    const validNames =
      known.length > MAX_LISTED_NAMES
        ? "--help lists the valid names"
        : `the valid names are ${known.join(", ")}`;
    const suggestion = nearest === null ? validNames : `did you mean ${nearest}?`;
    throw new UsageError(`${flag} ${quoteIfNeeded(name)}: unknown name; ${suggestion}`);
  }
  return names;
}

/**
 * Returns the positional arguments after checking their number.
 *
 * @throws {UsageError} If there are more than `max`.
 */
export function checkPositionals(positionals: readonly string[], max: number): readonly string[] {
  const unexpected = positionals[max];
  if (unexpected === undefined) return positionals;
  throw new UsageError(`${quoteIfNeeded(unexpected)}: unexpected argument`);
}

function quoteIfNeeded(text: string): string {
  return text === "" ? '""' : /\s/.test(text) ? JSON.stringify(text) : text;
}

function isUsageError(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  const code = "code" in error ? String(error.code) : "";
  return error instanceof UsageError || code.startsWith("ERR_PARSE_ARGS");
}

/** Returns the text of the first comment in a file, without the comment markers. */
function readHeaderComment(url: string): string {
  const text = readFileSync(fileURLToPath(url), "utf8");
  const comment = /\/\*\*([^]*?)\*\//.exec(text)?.[1] ?? "";
  return comment
    .split("\n")
    .map((line) => line.replace(/^ \* ? ?/, "").trimEnd())
    .join("\n")
    .trim();
}
