/** Wraps overlong comment lines, which the formatter leaves unchanged. */

const MAX_COLUMNS = 100;

/** Matches a TSDoc comment with text on its first and last lines, and no code on either. */
const COMPACT_COMMENT = /^( *)\/\*\* ((?:(?!\*\/).|\n *\* {2}(?=[^\s@]))+) \*\/$/gm;

/**
 * Breaks each comment line that is wider than 100 columns. If the next line continues the
 * paragraph, the overflow moves to the start of that line. Indented lines, such as diagrams, are
 * not changed. A TSDoc comment that needs several lines gets its delimiters on lines of their own.
 */
export function wrapComments(source: string): string {
  const lines = source.replace(COMPACT_COMMENT, expandComment).split("\n");
  for (let i = 0; i < lines.length; i++) {
    const line = lines[i] ?? "";
    const opening = /^\s*(?:\*|\/\/)( +)(?=\S)/.exec(line);
    if (line.length <= MAX_COLUMNS || opening === null || /https?:\S{60}/.test(line)) continue;
    if ((opening[1] ?? "").length >= 4) continue;
    const [prefix] = opening;
    const text = line.trimEnd().replace(/ \*\/$/, "");
    const cut = text.lastIndexOf(" ", MAX_COLUMNS);
    if (cut <= prefix.length) continue;
    const rest = line.slice(cut + 1);
    const next = lines[i + 1] ?? "";
    const closes = line.trimEnd().endsWith("*/");
    const continues =
      !closes && next.startsWith(prefix) && /^[\w`(§"']/.test(next.slice(prefix.length));
    lines[i] = line.slice(0, cut).trimEnd();
    if (continues) lines[i + 1] = `${prefix}${rest} ${next.slice(prefix.length)}`;
    else lines.splice(i + 1, 0, prefix + rest);
  }
  return lines.join("\n");
}

/** Puts a comment on one line if it fits, and otherwise makes it a block, to be wrapped later. */
function expandComment(_comment: string, indent: string, body: string): string {
  const text = body.replaceAll(/\n *\* +/g, " ");
  const oneLine = `${indent}/** ${text} */`;
  if (oneLine.length <= MAX_COLUMNS) return oneLine;
  return `${indent}/**\n${indent} * ${text}\n${indent} */`;
}
