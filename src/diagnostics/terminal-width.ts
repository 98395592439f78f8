/** Fits text to the width of a terminal, by truncating or wrapping it. */

/** Shortens `text` to at most `maxColumns` terminal columns. A shortened text ends in "…". */
export function truncateToWidth(text: string, maxColumns: number): string {
  const truncated = Bun.sliceAnsi(text, 0, maxColumns, "…");
  // Remove one more column if the result is too wide, which happens when a double-width character
  // starts in the last column.
  return Bun.stringWidth(truncated) > maxColumns
    ? Bun.sliceAnsi(text, 0, maxColumns - 1, "…")
    : truncated;
}

/** The start of a log message: a time of day, possibly after a node number. */
const LOG_PREFIX_PATTERN = /^(node \d+ \| )?\d\d:\d\d:\d\d {2}/;
/**
 * The prefix of any other line that precedes its message: indentation, and a name that is followed
 * by two or more spaces.
 */
const MARGIN_PATTERN = /^\s*(\S+ {2,})?/;
/** A word with the spaces before it. Quoted text counts as one word. */
const WORD_PATTERN = /\s*("[^"]*"|(?<![^\s=])'[^']*'|\S)+/g;
/**
 * The minimum width of the text after a line's prefix. In a narrower terminal, the line is left for
 * the terminal to wrap.
 */
const MIN_TEXT_COLUMNS = 20;

/**
 * Wraps long lines between words for a terminal that is `columns` wide, and aligns each
 * continuation with the start of the message. A log message continues with an indentation of two
 * columns instead, like its further lines.
 *
 * A wrapped row is padded with spaces instead of ending in a newline. A command that spans two rows
 * is therefore still one command when the user copies it.
 */
export function wrapAtWords(text: string, columns: number): string {
  const lines = text.split("\n");
  return lines
    .map((line) => (Bun.stringWidth(line) > columns ? wrapLine(line, columns) : line))
    .join("\n");
}

function wrapLine(line: string, columns: number): string {
  const [margin = ""] = LOG_PREFIX_PATTERN.test(line) ? ["  "] : (MARGIN_PATTERN.exec(line) ?? []);
  const indent = margin.length;
  if (indent + MIN_TEXT_COLUMNS > columns) return line;
  let wrapped = line.slice(0, indent);
  let column = indent;
  for (const word of line.slice(indent).match(WORD_PATTERN) ?? []) {
    const startsNewRow = column !== indent && column + Bun.stringWidth(word) > columns;
    const next = startsNewRow ? word.trimStart() : word;
    wrapped += startsNewRow ? " ".repeat(columns - column + indent) + next : next;
    column = (startsNewRow ? indent : column) + Bun.stringWidth(next);
    // The terminal itself wraps a word that is longer than a row.
    if (column > columns) column %= columns;
  }
  return wrapped;
}
