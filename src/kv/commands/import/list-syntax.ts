/**
 * Explains a syntax error in a list of keys. No message quotes the list, because a value may be a
 * password. Performs no I/O.
 */

import { type ParseErrorCode, printParseErrorCode } from "jsonc-parser";
import { KeyListError } from "./list-errors.ts";

/** The cause of a syntax error, and what the user can do about it. */
type Mistake = readonly [cause: string, remedy: string];

const BAD_ESCAPE: Mistake = ["a string has an invalid escape", "Write a backslash as \\\\."];
const OTHER_MISTAKE: Mistake = ["a value, a field or a bracket is missing or wrong", "Correct it."];

/** The mistakes that the parser's name for an error identifies. */
const MISTAKES: Readonly<Record<string, Mistake>> = {
  InvalidSymbol: [
    "text is outside of double quotes",
    'Put straight double quotes around each string, and write a quote inside it as \\".',
  ],
  InvalidEscapeCharacter: BAD_ESCAPE,
  InvalidUnicode: BAD_ESCAPE,
  InvalidCharacter: ["a string has a control character", "Write a tab as \\t."],
  UnexpectedEndOfString: ["a string has no closing quote", "Write a line break as \\n."],
  CommaExpected: ["a comma or a closing bracket is missing", "Add it."],
  ColonExpected: ["a colon is missing", "Add it."],
  EndOfFileExpected: ["more text follows the end of the list", "Put all items into one list."],
};

/** Returns the error for the first mistake in `text`, which the parser reported at `offset`. */
export function explainSyntaxError(
  text: string,
  code: ParseErrorCode,
  offset: number,
): KeyListError {
  const name = printParseErrorCode(code);
  const [before, rest] = [text.slice(0, offset).trimEnd(), text.slice(offset)];
  const errorAt = (position: number, cause: string, remedy: string): KeyListError => {
    const lines = text.slice(0, position).split(/\r\n?|\n/);
    const place = `line ${lines.length}, column ${lines.at(-1)!.length + 1}`;
    return new KeyListError(`the list is not valid JSON in ${place}: ${cause}`, remedy);
  };
  if (/^([<=>|])\1{6}/.test(rest))
    return errorAt(offset, "it has the marker of a merge conflict", "Resolve the conflict.");
  if (/^(#|\/[/*])/.test(rest))
    return errorAt(
      offset,
      "JSON allows no comments",
      'Move it to a field "comment" beside "keys".',
    );
  // With --json, a command that fails prints its error after the unclosed list.
  if (rest === "" || rest.startsWith('{"error":'))
    return errorAt(
      before.length,
      "it ends before its closing brackets",
      "If the command that wrote the list has failed, run it again.",
    );
  if (before.endsWith(",") && /^[,\]}]/.test(rest))
    return errorAt(before.length - 1, "it has an extra comma", "Remove the comma.");
  // The parser reports a missing comma at the next token, which is usually in the next line.
  const position = name === "CommaExpected" ? before.length : offset;
  return errorAt(position, ...(MISTAKES[name] ?? OTHER_MISTAKE));
}
