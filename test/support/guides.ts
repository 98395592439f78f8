/** Reads the README and the guides, and extracts their commands and links for tests. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** The root directory of the repository. */
export const root = fileURLToPath(new URL("../..", import.meta.url));

/** The paths of all guides, relative to `root`. */
export const guidePaths = readdirSync(join(root, "src/docs"))
  .filter((name) => name.endsWith(".md") && name !== "README.md")
  .map((name) => `src/docs/${name}`);

/** Returns the text of a file, given its path relative to `root`. */
export function readDocument(path: string): string {
  return readFileSync(join(root, path), "utf8");
}

/** The parts of a Markdown text that tests check, each in order of appearance. */
export interface DocumentParts {
  readonly codeBlocks: { readonly language: string; readonly lines: string[] }[];
  readonly codeSpans: string[];
  readonly quotations: string[];
  readonly links: string[];
  /** The anchors that GitHub generates for the headings. */
  readonly anchors: string[];
}

/** Parses a Markdown text. */
export function partsOf(markdown: string): DocumentParts {
  const parts: DocumentParts = {
    codeBlocks: [],
    codeSpans: [],
    quotations: [],
    links: [],
    anchors: [],
  };
  const collect = <Item>(list: Item[], item: Item, text: string): string => {
    list.push(item);
    return text;
  };
  const anchorOf = (title: string) =>
    title
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-");
  Bun.markdown.render(markdown, {
    code: (text, meta) => {
      const block = { language: meta?.language ?? "", lines: text.trimEnd().split("\n") };
      return collect(parts.codeBlocks, block, text);
    },
    codespan: (text) => collect(parts.codeSpans, text, text),
    blockquote: (text) => collect(parts.quotations, text.replaceAll("\n", " "), text),
    link: (text, { href }) => collect(parts.links, href, text),
    heading: (text) => collect(parts.anchors, anchorOf(text), text),
  });
  return parts;
}

/** Returns the text between the heading `title` and the next heading of any level. */
export function sectionOf(markdown: string, title: string): string {
  const section = markdown.split(/^#{2,} /m).find((text) => text.startsWith(`${title}\n`));
  if (section === undefined) throw new Error(`there is no section "${title}"`);
  return section;
}

/** Returns the code block at `position` in the section `title` of a guide such as "kv.md". */
export function listingOf(guide: string, title: string, position = 0): string {
  const { codeBlocks } = partsOf(sectionOf(readDocument(`src/docs/${guide}`), title));
  return codeBlocks[position]!.lines.join("\n");
}

/** Returns the arguments of every raft command in the shell code blocks of a Markdown text. */
export function commandsOf(markdown: string): string[][] {
  return partsOf(markdown).codeBlocks.flatMap(({ language, lines }) => {
    if (language === "console")
      return lines.filter((line) => /^\d?\$ /.test(line)).flatMap(raftCommandsIn);
    if (!["", "sh", "bash", "cron", "crontab", "ini"].includes(language)) return [];
    return lines.join("\n").replaceAll("\\\n", " ").split("\n").flatMap(raftCommandsIn);
  });
}

const SHELL_TOKEN = /#.*|\d?>&\d|[|&;()<>]+|(?:"[^"]*"|'[^']*'|[^\s|&;()<>])+/g;
const SHELL_OPERATOR = /^(#|\d?[|&;()<>])/;
const EXECUTABLE = /^(ExecStart=)?(\.\/|build\/out\/|\/usr\/local\/bin\/)?raft$/;

/** Returns the arguments of every raft command in one line of shell code. */
export function raftCommandsIn(line: string): string[][] {
  const tokens = line.match(SHELL_TOKEN) ?? [];
  return tokens.flatMap((token, position) => {
    const isFlagValue = /^--?\w/.test(tokens[position - 1] ?? "");
    if (!EXECUTABLE.test(token) || isFlagValue) return [];
    const rest = tokens.slice(position + 1);
    const end = rest.findIndex((next) => SHELL_OPERATOR.test(next));
    const words = end < 0 ? rest : rest.slice(0, end);
    return words.length === 0 ? [] : [words.map((word) => word.replace(/^(["'])(.*)\1$/, "$2"))];
  });
}
