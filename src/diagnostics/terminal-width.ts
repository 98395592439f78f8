/** Fits text to the width of a terminal, by truncating or wrapping it. */

/** At most `columnsMax` columns; what is too long is cut and ends in "…". */
export function cutText(text: string, columnsMax: number): string {
  const cut = Bun.sliceAnsi(text, 0, columnsMax, "…");
  // The slice includes a wide character that starts in its last column.
  return Bun.stringWidth(cut) > columnsMax ? Bun.sliceAnsi(text, 0, columnsMax - 1, "…") : cut;
}

/** What stands before a sentence: the number of a node, a time or a name with its gap. */
const MARGIN = /^(node \d+ \| )?\s*(\S+ {2,})?/;
/** Words with the spaces before them; what stands in quotes is one. */
const WORDS = /\s*("[^"]*"|(?<![^\s=])'[^']*'|\S)+/g;
/** A terminal with less room behind the margin breaks lines as it likes. */
const SENTENCE_COLUMNS_MIN = 20;

/** The text for a terminal of so many columns: it breaks long lines between words, and the rest
 *  stands under the sentence. Spaces fill a line up and no newline ends it, so a command that is
 *  copied from two lines is still one. */
export function brokenAtWords(text: string, columns: number): string {
  const lines = text.split("\n");
  return lines
    .map((line) => (Bun.stringWidth(line) > columns ? filled(line, columns) : line))
    .join("\n");
}

function filled(line: string, columns: number): string {
  const [margin = ""] = MARGIN.exec(line) ?? [];
  const indent = margin.length;
  if (indent + SENTENCE_COLUMNS_MIN > columns) return line;
  let shown = margin;
  let at = indent;
  for (const word of line.slice(indent).match(WORDS) ?? []) {
    const goesBelow = at !== indent && at + Bun.stringWidth(word) > columns;
    const next = goesBelow ? word.trimStart() : word;
    shown += goesBelow ? " ".repeat(columns - at + indent) + next : next;
    at = (goesBelow ? indent : at) + Bun.stringWidth(next);
    // A word that is longer than a line was broken by the terminal.
    if (at > columns) at %= columns;
  }
  return shown;
}
