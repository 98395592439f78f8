/** Parses query parameters, which have the same names as the flags of the equivalent commands. */

import type { HonoRequest } from "hono";
import { formatList } from "../../base/lists.ts";
import { type Parsed, parseInteger, parseFailure } from "../../base/parse.ts";
import type { LogIndex } from "../../base/types.ts";
import { Problem } from "./problem.ts";

/** The largest log index that a request can name. */
export const MAX_INDEX = Number.MAX_SAFE_INTEGER;

type ValueParser<T> = (text: string) => Parsed<T>;

/**
 * Parses the query of a request, using one parser for each supported parameter.
 *
 * @returns The values of the parameters that are present.
 * @throws {Problem} 400 if any parameter is unknown, repeated or invalid. The message lists all
 *   such errors.
 */
export function parseQuery<T extends Record<string, unknown>>(
  { url }: HonoRequest,
  parsers: { readonly [Name in keyof T]: ValueParser<T[Name]> },
): Partial<T> {
  const names = Object.keys(parsers);
  const values: Partial<Record<string, unknown>> = {};
  const problems: string[] = [];
  for (const [name, text] of new URLSearchParams(/\?.*/.exec(url)?.[0])) {
    if (Object.hasOwn(values, name))
      problems.push(`The query parameter '${name}' was given more than once.`);
    if (!names.includes(name)) {
      const supported = formatList(names.map((knownName) => `'${knownName}'`));
      problems.push(
        `Unknown query parameter '${name}'. The supported parameters are ${supported}.`,
      );
      continue;
    }
    const parsed = parsers[name]!(text);
    if (parsed.ok) values[name] = parsed.value;
    else
      problems.push(`Invalid value "${text}" for the query parameter '${name}': ${parsed.rule}.`);
  }
  if (problems.length > 0) throw new Problem(400, problems.join(" "));
  return values as Partial<T>;
}

/** Returns a parser for a log index that must be at least `minIndex`. */
export function indexParser(minIndex: 0 | 1): ValueParser<LogIndex> {
  return (text) => parseInteger(text, "an index", minIndex, MAX_INDEX);
}

/** Parses a switch such as `follow=1`. The only valid value is "1". */
export function parseFlag(text: string): Parsed<boolean> {
  return text === "1" ? { ok: true, value: true } : parseFailure("the only valid value is 1");
}
