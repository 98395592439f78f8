/** Fits text to the width of a terminal, by truncating or wrapping it. */

/** At most `maxColumns` columns; what is too long is cut and ends in "…". */
export function truncateToWidth(text: string, maxColumns: number): string {
  const truncated = Bun.sliceAnsi(text, 0, maxColumns, "…");
  // The slice includes a wide character that starts in its last column.
  return Bun.stringWidth(truncated) > maxColumns
    ? Bun.sliceAnsi(text, 0, maxColumns - 1, "…")
    : truncated;
}

/** What stands before a sentence: the number of a node, a time or a name with its gap. */
const MARGIN_PATTERN = /^(node \d+ \| )?\s*(\S+ {2,})?/;
/** Words with the spaces before them; what stands in quotes is one. */
const WORD_PATTERN = /\s*("[^"]*"|(?<![^\s=])'[^']*'|\S)+/g;
/** A terminal with less room behind the margin breaks lines as it likes. */
const MIN_TEXT_COLUMNS = 20;

/** The text for a terminal of so many columns: it breaks long lines between words, and the rest
 *  stands under the sentence. Spaces fill a line up and no newline ends it, so a command that is
 *  copied from two lines is still one. */
export function wrapAtWords(text: string, columns: number): string {
  const lines = text.split("\n");
  return lines
    .map((line) => (Bun.stringWidth(line) > columns ? wrapLine(line, columns) : line))
    .join("\n");
}

function wrapLine(line: string, columns: number): string {
  const [margin = ""] = MARGIN_PATTERN.exec(line) ?? [];
  const indent = margin.length;
  if (indent + MIN_TEXT_COLUMNS > columns) return line;
  let wrapped = margin;
  let column = indent;
  for (const word of line.slice(indent).match(WORD_PATTERN) ?? []) {
    const startsNewRow = column !== indent && column + Bun.stringWidth(word) > columns;
    const next = startsNewRow ? word.trimStart() : word;
    wrapped += startsNewRow ? " ".repeat(columns - column + indent) + next : next;
    column = (startsNewRow ? indent : column) + Bun.stringWidth(next);
    // A word that is longer than a line was broken by the terminal.
    if (column > columns) column %= columns;
  }
  return wrapped;
}
