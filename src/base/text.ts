/**
 * Escapes and quotes untrusted text, such as a host name or a log entry, so that it is safe to
 * print on a terminal or to paste into a shell. Also has the smallest helpers for messages.
 */

import { isError } from "./realm.ts";

/** Matches control characters, Unicode line separators and text-direction overrides. */
const CONTROL_CHARACTER = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/u;
/**
 * Matches the characters that are never printed: the control characters, and the invisible
 * byte order mark. Other invisible characters, such as joiners, belong to ordinary text.
 */
const UNSAFE_CHARACTERS = new RegExp(`${CONTROL_CHARACTER.source}|\\ufeff`, "gu");
const ESCAPES: Readonly<Record<string, string>> = { "\n": "\\n", "\t": "\\t", "\r": "\\r" };

/**
 * Replaces the characters that could control a terminal, and the byte order mark, with escapes such
 * as "\x1b". Decoders apply this function to received text, so that it cannot forge a line.
 */
export function printable(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, (character) => {
    const code = codeOf(character);
    return ESCAPES[character] ?? (code < 0x80 ? `\\x${hex(code, 2)}` : `\\u${hex(code, 4)}`);
  });
}

/**
 * Escapes as `printable` does, but keeps line feeds and tabs. If the text is JSON, the result is
 * JSON with the same value.
 */
export function printableLines(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, (character) => {
    if (character === "\n" || character === "\t") return character;
    // `JSON.stringify` does not escape DEL, and JSON has no escapes of the form \x7f.
    return character === "\x7f" ? "\\u007f" : printable(character);
  });
}

/** Reports whether `text` has a character that could control a terminal or break a line. */
export function hasControlCharacter(text: string): boolean {
  return CONTROL_CHARACTER.test(text);
}

/** The printable form of each byte value, in ASCII: the character, or an escape such as \x00. */
const BYTE_TEXTS = Array.from({ length: 256 }, (_, byte) =>
  byte >= 0x20 && byte < 0x7f ? [byte] : Array.from(`\\x${hex(byte, 2)}`, codeOf),
);

/** Formats binary data. Printable ASCII characters stay unchanged, and other bytes become \xNN. */
export function escapeBytes(bytes: Uint8Array): string {
  // Joining a string for each byte would take several times as long.
  const ascii = new Uint8Array(4 * bytes.length);
  let length = 0;
  for (const byte of bytes) for (const code of BYTE_TEXTS[byte]!) ascii[length++] = code;
  return new TextDecoder().decode(ascii.subarray(0, length));
}

/** Encodes a value as JSON in which all characters that could control a terminal are escaped. */
export function printableJson(value: unknown): string {
  return JSON.stringify(value).replace(
    UNSAFE_CHARACTERS,
    (character) => `\\u${hex(codeOf(character), 4)}`,
  );
}

/**
 * Quotes an argument for a shell if necessary. Double quotes are preferred, because users are most
 * familiar with them.
 *
 * On Windows the result is valid in both cmd.exe and PowerShell. Neither supports POSIX quoting,
 * and an unquoted comma can split an argument there.
 */
export function shellQuote(argument: string, platform = "linux"): string {
  if (platform === "win32") {
    if (/^[A-Za-z0-9_%+=:./\\-]+$/.test(argument)) return argument;
    return `"${printable(argument).replaceAll('"', '""').replace(/\\+$/, "$&$&")}"`;
  }
  if (/^[A-Za-z0-9_@%+=:,./-]+$/.test(argument)) return argument;
  if (printable(argument) !== argument)
    return `$'${printable(argument.replace(/[\\']/g, "\\$&"))}'`;
  if (!/["$`\\!]/.test(argument)) return `"${argument}"`;
  return `'${argument.replaceAll("'", "'\\''")}'`;
}

/** Returns the user's input in double quotes, for use in a message. */
export function quoted(text: string): string {
  return `"${printable(text)}"`;
}

/** Converts the first letter to uppercase. */
export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Formats an integer with thousands separators, such as "1,204". */
export function formatNumber(integer: number): string {
  return String(integer).replace(/\B(?=(\d{3})+$)/g, ",");
}

/** Formats a time as "14:05:02" in the local time zone. */
export function formatTimeOfDay(time: Date): string {
  return time.toTimeString().slice(0, 8);
}

function codeOf(character: string): number {
  return character.codePointAt(0) ?? 0;
}

function hex(code: number, digits: number): string {
  return code.toString(16).padStart(digits, "0");
}

/** Returns the message of a thrown value, which need not be an `Error`. Never throws. */
export function messageOf(cause: unknown): string {
  try {
    return String(isError(cause) ? cause.message : cause);
  } catch {
    return "the thrown value cannot be converted to a string";
  }
}
