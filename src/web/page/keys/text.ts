/**
 * Converts between the bytes of keys and values, and text that the user can read and edit.
 *
 * A text field cannot hold arbitrary bytes. It turns CRLF into LF, and it hides or obeys control
 * characters. Such data is therefore *escaped*: `\\`, `\r`, `\n`, `\t` and `\xNN` each stand for
 * one byte. The characters that need an escape are those of `printable`, as on the command line,
 * but this conversion can be reversed exactly.
 */

import { escapeBytes, formatNumber, printable, printableLines } from "../../../base/text.ts";
import { type Base64, type KeyVersion, PREVIEW_BYTES } from "../../portable/keys-api.ts";

/** The contents of a text field, and the way in which they stand for bytes. */
export interface FieldText {
  readonly text: string;
  readonly isEscaped: boolean;
}

/** The text of a value, which can have several lines. */
export interface ValueText extends FieldText {
  /** True if each line break in the text stands for CRLF. A text field itself has only LF. */
  readonly usesCrlf: boolean;
}

/** The advice for text that {@link parseText} rejects. */
export const ESCAPE_ADVICE = String.raw`A backslash must begin \\, \r, \n, \t or \xNN.`;

/** Matches the invisible characters that ordinary text needs, such as the joiner in an emoji. */
const INVISIBLE = /[\p{Cf}\p{Default_Ignorable_Code_Point}]/gu;
const ESCAPED_BYTES: Readonly<Record<string, string>> = { "\\": "\\", r: "\r", n: "\n", t: "\t" };
const ENCODER = new TextEncoder();

/**
 * Returns a value as text, which is escaped only if it must be.
 *
 * @param isCut - True if `data` is only the beginning of a value, and may end inside a character.
 */
export function formatValue(data: Base64, isCut = false): FieldText {
  const binary = atob(data);
  return toPlain(binary, isCut) ?? { text: toEscaped(binary, isCut), isEscaped: true };
}

/** Does the same as {@link formatValue}, but CRLF line ends alone are no reason for escapes. */
export function formatLines(data: Base64, isCut: boolean): ValueText {
  const lines = withoutCrlf(data);
  const plain = lines === null ? null : toPlain(atob(lines), isCut);
  return { ...(plain ?? formatValue(data, isCut)), usesCrlf: plain !== null };
}

/** Returns a value with LF in place of CRLF, or null unless it has line ends and all are CRLF. */
export function withoutCrlf(data: Base64): Base64 | null {
  const binary = atob(data);
  const isCrlf = binary.includes("\r\n") && !/(?<!\r)\n/.test(binary);
  return isCrlf ? btoa(binary.replaceAll("\r\n", "\n")) : null;
}

/**
 * Returns a key as one line, which is escaped only if it must be. The line ends with "…" if the key
 * exceeds `maxBytes`.
 */
export function formatKeyName(key: Base64, maxBytes = Infinity): FieldText {
  const binary = decodeStart(key, maxBytes + 1);
  return toLine(binary.slice(0, maxBytes), binary.length > maxBytes);
}

/** Returns the text with escapes for its invisible characters too, or null if it has none. */
export function revealInvisible(field: FieldText): string | null {
  if (field.text.search(INVISIBLE) < 0) return null;
  const { text } = field.isEscaped ? field : toggleEscapes(field)!;
  return text.replace(INVISIBLE, escapeCharacter);
}

/** Returns a prefix for the search field, which has no tag that could mark invisible characters. */
export function formatPrefix(prefix: Base64): FieldText {
  const name = formatKeyName(prefix);
  const revealed = revealInvisible(name);
  return revealed === null ? name : { text: revealed, isEscaped: true };
}

/** Returns the beginning of a value as one line, which is escaped only if it must be. */
export function formatPreview({ value, sizeBytes }: KeyVersion): FieldText {
  return toLine(decodeStart(value, PREVIEW_BYTES), sizeBytes > PREVIEW_BYTES);
}

/** Returns the bytes for which a text stands, or null if it has an invalid escape. */
export function parseText({ text, isEscaped }: FieldText): Base64 | null {
  const binary = text.replace(/\P{ASCII}+/gu, (run) =>
    ENCODER.encode(run).reduce((all, byte) => all + String.fromCharCode(byte), ""),
  );
  if (!isEscaped) return btoa(binary);
  let isValid = true;
  const unescaped = binary.replace(/\\(x[\da-fA-F]{2}|[\\rnt]|)/g, (_, code: string) => {
    if (code === "") isValid = false;
    return ESCAPED_BYTES[code] ?? String.fromCharCode(parseInt(code.slice(1), 16));
  });
  return isValid ? btoa(unescaped) : null;
}

/** Returns the same bytes with or without escapes, or null if only escapes can express them. */
export function toggleEscapes(field: FieldText): FieldText | null {
  if (!field.isEscaped) return { text: field.text.replaceAll("\\", "\\\\"), isEscaped: true };
  const data = parseText(field);
  return data === null ? null : toPlain(atob(data), false);
}

/** Does the same as {@link toggleEscapes} for the name of a key, whose field has only one line. */
export function toggleKeyEscapes(field: FieldText): FieldText | null {
  const toggled = toggleEscapes(field);
  return field.isEscaped && /[\n\t]/.test(toggled?.text ?? "") ? null : toggled;
}

/** Formats the remaining time of a lease, such as "42 s" or "5 min 3 s". */
export function formatCountdown(remainingMs: number): string {
  const seconds = Math.max(0, Math.ceil(remainingMs / 1_000));
  const minutes = Math.floor(seconds / 60);
  if (minutes === 0) return `${seconds} s`;
  if (minutes < 60) return `${minutes} min ${seconds % 60} s`;
  return `${formatNumber(Math.floor(minutes / 60))} h ${minutes % 60} min`;
}

/** Decodes up to `maxBytes` bytes as a *binary string*, which has one character for each byte. */
function decodeStart(data: Base64, maxBytes: number): string {
  return atob(data.slice(0, 4 * Math.ceil(maxBytes / 3))).slice(0, maxBytes);
}

function toPlain(binary: string, isCut: boolean): FieldText | null {
  const text = decodeUtf8(binary, isCut);
  return text !== null && printableLines(text) === text ? { text, isEscaped: false } : null;
}

function toEscaped(binary: string, isCut: boolean): string {
  const doubled = binary.replaceAll("\\", "\\\\");
  const text = decodeUtf8(doubled, isCut);
  if (text === null) return escapeBytes(toBytes(doubled));
  return text.replace(/[^\n\t -~]/gu, (character) =>
    printable(character) === character ? character : escapeCharacter(character),
  );
}

/** Returns the escapes for the bytes of one character. */
export function escapeCharacter(character: string): string {
  return character === "\r" ? "\\r" : escapeBytes(ENCODER.encode(character));
}

function toLine(binary: string, isCut: boolean): FieldText {
  const plain = /[\n\t]/.test(binary) ? null : toPlain(binary, isCut);
  const text = plain?.text ?? toEscaped(binary, isCut);
  const line = text.replaceAll("\n", "\\n").replaceAll("\t", "\\t");
  return { text: isCut ? `${line}…` : line, isEscaped: plain === null };
}

function decodeUtf8(binary: string, isCut: boolean): string | null {
  try {
    const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
    return decoder.decode(toBytes(binary), { stream: isCut });
  } catch {
    return null;
  }
}

function toBytes(binary: string): Uint8Array {
  return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at));
}
