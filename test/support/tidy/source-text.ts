/**
 * Extracts code from TypeScript source for the project rules. Regular expressions are
 * sufficient for this, because the formatter gives all files the same layout.
 */

/**
 * Returns the source with comments blanked and string literals emptied, except for import paths.
 * Line numbers are preserved. A regular expression that contains a quote may be misread.
 */
export function stripCommentsAndStrings(text: string): string {
  const token =
    /\/\*[\s\S]*?\*\/|(?<![:"'`\\])\/\/[^\n]*|(?:from|import\()\s*"[^"\n]*"|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'/g;
  return text.replace(token, (match) => {
    if (/^(from|import)/.test(match)) return match;
    return match.startsWith("/") ? match.replace(/[^\n]/g, " ") : '""';
  });
}

/** Returns the text of every match of a global pattern. */
export function findAll(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map((match) => match[0].trim());
}
