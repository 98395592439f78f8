/** Just enough reading of TypeScript for the tidy rules: no parser, sources formatted by oxfmt. */

/** The text without comments and without what stands in strings, import paths kept; line numbers
 *  stay. Regular expressions with quotes in them may be misread: the rules stay simple. */
export function codeOf(text: string): string {
  const token =
    /\/\*[\s\S]*?\*\/|(?<![:"'`\\])\/\/[^\n]*|(?:from|import\()\s*"[^"\n]*"|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'/g;
  return text.replace(token, (found) => {
    if (/^(from|import)/.test(found)) return found;
    return found.startsWith("/") ? found.replace(/[^\n]/g, " ") : '""';
  });
}

/** The specifiers of all imports and re-exports, dynamic ones too. */
export function importsOf(text: string): string[] {
  const pattern = /(?:^|[\s;}])(?:from|import)\s*\(?\s*"([^"\n]+)"/g;
  return [...text.matchAll(pattern)].map((match) => match[1] ?? "");
}

export function matches(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map((match) => match[0].trim());
}
