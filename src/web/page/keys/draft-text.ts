/**
 * Converts between the bytes of a value and the text in the editor, so that an edit changes only
 * what the user has edited.
 *
 * A typed backslash is an ordinary character unless the user has asked for escapes. Bytes that a
 * text field cannot hold therefore appear as a *mark*, which is their escapes between brackets,
 * such as `‹\x00\r›`.
 *
 * An invisible variation selector follows each bracket of a mark, so text that only looks like a
 * mark stays text. A text field selects and deletes the bracket and its selector as one character.
 * A mark therefore survives cutting, pasting and undoing, without any state beside the text.
 */

import type { Base64 } from "../../portable/keys-api.ts";
import { escapeCharacter, formatValue, parseText, type ValueText, withoutCrlf } from "./text.ts";

/** The advice for a draft without escapes that {@link parseDraft} rejects. */
export const MARK_ADVICE = "Undo your change to the ‹…› mark, or delete all of it.";

const OPEN = "‹\ufe00";
const CLOSE = "›\ufe00";
const MARK = new RegExp(String.raw`${OPEN}((?:\\r|\\x[\da-fA-F]{2})+)${CLOSE}`);
const MARK_BRACKET = new RegExp(`${OPEN}|${CLOSE}`, "g");

/** Returns the text with which the user edits a value. */
export function formatDraft(data: Base64, isEscaped: boolean): ValueText {
  const lines = withoutCrlf(data);
  const field = formatValue(lines ?? data);
  const escaped = (field.isEscaped ? field.text : doubleBackslashes(field.text))
    // Text in another encoding than UTF-8 counts as binary data, but it still has lines.
    .replace(/\\\\|\\x0a/g, (escape) => (escape === "\\\\" ? escape : "\n"));
  return { text: isEscaped ? escaped : toMarked(escaped), isEscaped, usesCrlf: lines !== null };
}

/** Returns the bytes of a draft, or null if it has an invalid escape or an incomplete mark. */
export function parseDraft({ text, isEscaped, usesCrlf }: ValueText): Base64 | null {
  const escaped = isEscaped ? text : fromMarked(text);
  if (escaped === null) return null;
  return parseText({
    text: usesCrlf ? escaped.replaceAll("\n", "\r\n") : escaped,
    isEscaped: true,
  });
}

/** Reports whether a draft has a mark. */
export function hasMark({ text, isEscaped }: ValueText): boolean {
  return !isEscaped && MARK.test(text);
}

/** Reports whether a draft has line breaks, and they are all of one kind. */
export function hasUniformLineEnds({ text, isEscaped, usesCrlf }: ValueText): boolean {
  return usesCrlf || (text.includes("\n") && !text.includes(isEscaped ? "\\r\n" : `\\r${CLOSE}\n`));
}

/** The effect of a paste on a draft. */
export interface Paste {
  /** The text to insert, which has no carriage return. */
  readonly text: string;
  readonly usesCrlf: boolean;
  /** True if the line ends of the pasted text are replaced with those of the draft. */
  readonly isConverted: boolean;
}

/**
 * Decides how to paste a text. The text keeps its line ends unless the draft already has its own,
 * because a clipboard does not preserve them: Windows turns every copied LF into CRLF.
 */
export function preparePaste(draft: ValueText, pasted: string): Paste {
  const [hasCrlf, hasLf] = [pasted.includes("\r\n"), /(?<!\r)\n/.test(pasted)];
  const hasLineEnds = draft.usesCrlf || draft.text.includes("\n");
  const usesCrlf = hasLineEnds ? draft.usesCrlf : hasCrlf && !hasLf;
  const lines = hasLineEnds || usesCrlf ? pasted.replaceAll("\r\n", "\n") : pasted;
  // A mark that was copied before the user switched escapes on becomes its escapes.
  const text = draft.isEscaped
    ? lines.split(MARK).join("").replaceAll("\r", "\\r")
    : lines.replaceAll("\r", toMark("\\r"));
  return { text, usesCrlf, isConverted: hasLineEnds && (usesCrlf ? hasLf : hasCrlf) };
}

/** Reports whether a drop changes the line ends of a text. The browser inserts all kinds as LF. */
export function isConvertedByDrop({ usesCrlf }: ValueText, dropped: string): boolean {
  return (dropped.match(/\r\n?|\n/g) ?? []).some((end) => end !== (usesCrlf ? "\r\n" : "\n"));
}

function toMarked(escaped: string): string {
  return escaped
    .replace(MARK_BRACKET, escapeCharacter)
    .replace(/\\\\|(?:\\r|\\x..)+/g, (escapes) => (escapes === "\\\\" ? "\\" : toMark(escapes)));
}

function toMark(escapes: string): string {
  return OPEN + escapes + CLOSE;
}

function fromMarked(text: string): string | null {
  // The parts at odd positions are the contents of the marks.
  const parts = text.split(MARK);
  if (parts.some((part) => part.search(MARK_BRACKET) >= 0)) return null;
  return parts.map((part, at) => (at % 2 === 1 ? part : doubleBackslashes(part))).join("");
}

function doubleBackslashes(text: string): string {
  return text.replaceAll("\\", "\\\\");
}
