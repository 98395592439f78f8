/** Wraps overlong comment lines, which the formatter leaves unchanged. */

const MAX_COLUMNS = 100;

/**
 * Breaks each comment line that is wider than 100 columns. If the next line continues the
 * paragraph, the overflow moves to the start of that line. Indented lines, such as diagrams, are
 * not changed.
 */
export function wrapComments(source: string): string {
  const lines = source.split("\n");
  for (let i = 0; i < lines.length; i++) {
    const line = lines[i] ?? "";
    const opening = /^(\s*)(\/\*\*|\*|\/\/)( +)(?=\S)/.exec(line);
    if (line.length <= MAX_COLUMNS || opening === null || /https?:\S{60}/.test(line)) continue;
    if ((opening[3] ?? "").length >= 4) continue;
    const [lead, indent = "", marker = "", padding = ""] = opening;
    const prefix = marker === "/**" ? `${indent} * ${padding}` : `${indent}${marker}${padding}`;
    const text = line.trimEnd().replace(/ \*\/$/, "");
    const cut = text.lastIndexOf(" ", MAX_COLUMNS);
    if (cut <= lead.length) continue;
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
