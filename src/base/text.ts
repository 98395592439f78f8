/** Text that somebody else chose, such as the name of a machine or an entry, for a terminal, which
 *  obeys what it is told; and what people type, as values. */

/** Control characters, and those that turn the direction of text or end a line. */

/** Text that somebody else chose, such as the name of a machine or an entry, for a terminal, which
 *  obeys what it is told; and what people type, as values. */

/** Control characters, and those that turn the direction of text or end a line. */
const UNSAFE_CHARACTERS = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;
const ESCAPES: Readonly<Record<string, string>> = { "\n": "\\n", "\t": "\\t", "\r": "\\r" };

/** The same text, harmless: such characters are written out, "\x1b". Whatever decodes text of
 *  others applies it, so that no sentence has to. */
export function printable(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, (character) => {
    const code = codeOf(character);
    return ESCAPES[character] ?? (code < 0x80 ? `\\x${hex(code, 2)}` : `\\u${hex(code, 4)}`);
  });
}

/** JSON as a terminal may see it, too: it means the same to whoever parses it. */
export function printableJson(value: unknown): string {
  return JSON.stringify(value).replace(
    UNSAFE_CHARACTERS,
    (character) => `\\u${hex(codeOf(character), 4)}`,
  );
}

/** A word as a shell needs it, in double quotes where possible because that is what people type. On
 *  Windows both shells take it: neither knows what POSIX does, and one splits words at commas. */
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

function codeOf(character: string): number {
  return character.codePointAt(0) ?? 0;
}

function hex(code: number, digits: number): string {
  return code.toString(16).padStart(digits, "0");
}
