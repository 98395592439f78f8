/** Parses query parameters, which have the same names as the flags of the equivalent commands. */

import type { HonoRequest } from "hono";
import { formatList } from "../base/lists.ts";
import { type Parsed, parseInteger, parseFailure, parseTimeout } from "../base/parse.ts";
import type { LogIndex } from "../base/types.ts";
import { Problem } from "./problem.ts";

/** The largest log index that a request can name. */
export const MAX_INDEX = Number.MAX_SAFE_INTEGER;

/** The longest `wait`. It bounds the time for which a client that has vanished stays a waiter. */
const MAX_WAIT_MS = 600_000;

/** A parser of a parameter. It gets the decoded `text`, and the `encoded` form from the URL. */
type ValueParser<T> = (text: string, encoded: string) => Parsed<T>;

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
  for (const parameter of /\?(.*)/.exec(url)?.[1]!.match(/[^&]+/g) ?? []) {
    const [name, text] = [...new URLSearchParams(`?${parameter}`)][0]!;
    if (Object.hasOwn(values, name))
      problems.push(`The query parameter '${name}' was given more than once.`);
    if (!names.includes(name)) {
      const known = formatList(names.map((knownName) => `'${knownName}'`));
      const supported =
        known === "" ? "This request takes none" : `The supported parameters are ${known}`;
      problems.push(`Unknown query parameter '${name}'. ${supported}.`);
      continue;
    }
    const parsed = parsers[name]!(text, parameter.replace(/^[^=]*=?/, ""));
    if (parsed.ok) values[name] = parsed.value;
    else
      problems.push(`Invalid value "${text}" for the query parameter '${name}': ${parsed.rule}.`);
  }
  if (problems.length > 0) throw new Problem(400, problems.join(" "));
  return values as Partial<T>;
}

/** Returns a parser for a log index that must be at least `minIndex`. */
export function indexParser(minIndex: 0 | 1): (text: string) => Parsed<LogIndex> {
  return (text) => parseInteger(text, "an index", minIndex, MAX_INDEX);
}

/** Parses a switch such as `follow=1`. The only valid value is "1". */
export function parseFlag(text: string): Parsed<boolean> {
  return text === "1" ? { ok: true, value: true } : parseFailure("the only valid value is 1");
}

/** Parses the time for which a request of the store waits, into milliseconds. 0 means no wait. */
export function parseWait(text: string): Parsed<number> {
  return parseTimeout(text, 0, MAX_WAIT_MS);
}

/** Parses a revision of the key-value store. */
export function parseRevision(text: string): Parsed<number> {
  return parseInteger(text, "a revision", 1, Number.MAX_SAFE_INTEGER);
}

/** Parses a key or a prefix in a query, where "+" stands for a space, as in a form. */
export function parseQueryKey(text: string, encoded: string): Parsed<Uint8Array> {
  const rule = findReplacedBytes(encoded);
  return rule === null ? parseStartKey(text, encoded) : parseFailure(rule);
}

/**
 * Parses the key at which a list starts. Unlike {@link parseQueryKey}, it accepts U+FFFD in any
 * form, because a program must be able to continue a list at every key that the store holds.
 */
export function parseStartKey(_text: string, encoded: string): Parsed<Uint8Array> {
  return percentDecode(encoded.replaceAll("+", " "));
}

/**
 * Returns the rule that a part of a URL breaks if the client may have sent bytes that are not
 * UTF-8, or else null. Bun replaces those by U+FFFD, so that different keys would become the same
 * one. It encodes that character in upper case, or not at all if the request has no valid Host
 * header.
 */
export function findReplacedBytes(encoded: string): string | null {
  return /%EF%BF%BD|\uFFFD/.test(encoded)
    ? "bytes that are not UTF-8 must be percent-encoded, such as %E8, and the replacement character U+FFFD must be written in lower case, as %ef%bf%bd"
    : null;
}

/** Decodes a part of a URL once, to bytes that need not be valid UTF-8. */
export function percentDecode(encoded: string): Parsed<Uint8Array> {
  if (/%(?![\da-f]{2})/i.test(encoded))
    return parseFailure("two hexadecimal digits must follow each %, so write %25 for % itself");
  // The text and the digits of the escapes alternate.
  const parts = encoded
    .split(/%(..)/)
    .map((part, at) => Buffer.from(part, at % 2 === 0 ? "utf8" : "hex"));
  return { ok: true, value: Buffer.concat(parts) };
}
