/** Rules that keep comments and documents present and their links valid. */

import { basename, dirname, join } from "node:path/posix";
import { type Files, forEachFile, type Rule } from "./rule.ts";
import { findAll } from "./source-text.ts";

/** An exported declaration at the top level of a file. The last group is its name. */
const EXPORT = /^export (?:abstract |async )?(?:function\*?|class|interface|type|const|let) (\w+)/;

/** The rules about comments, READMEs and links. */
export const DOCUMENTATION_RULES: readonly Rule[] = [
  {
    title: "every file opens with a comment that states its purpose",
    check: forEachFile(/\.tsx?$/, (text) =>
      /^(#!.*\n)?\/\*\*\s+\S/.test(text) ? [] : ["does not open with a comment"],
    ),
    invalid: [{ "src/raft/a.ts": 'import { a } from "./b.ts";' }, { "src/web/page/a.tsx": "" }],
    valid: [{ "src/main/main.ts": "#!/usr/bin/env bun\n/** The entry point. */" }],
  },
  {
    title: "every exported symbol has a TSDoc comment",
    check: forEachFile(/\.tsx?$/, findUndocumentedExports),
    invalid: [
      { "src/raft/a.ts": "/** The purpose of the file. */\n\nexport const A = 1;" },
      { "src/web/page/a.tsx": "/** The purpose of the file. */\n\nexport function A() {}" },
      { "test/support/a.ts": "// Not TSDoc.\nexport async function a() {}" },
    ],
    valid: [
      { "src/raft/a.ts": "/** Overloads. */\nexport function a(): void;\nexport function a() {}" },
      { "src/index.ts": 'export type { A } from "./a.ts";' },
    ],
  },
  {
    title: "every link leads to an existing file that contains the linked symbol",
    check: forEachFile(/\.md$/, findBrokenLinks),
    invalid: [
      { "src/README.md": "[a](a.ts)" },
      { "src/README.md": "[`send()`](a.ts)", "src/a.ts": "function sendAll() {}" },
      { "src/README.md": "[a](a.ts#L1)", "src/a.ts": "" },
    ],
    valid: [
      { "src/README.md": "[`Client.send()`](a/b.ts) [a](a/)", "src/a/b.ts": "Client send() {}" },
      { "src/README.md": "[Raft](https://raft.github.io/) [below](#below)" },
    ],
  },
  {
    title: "comments and documents mention only source files that exist",
    check: (files) => {
      const names = new Set(Object.keys(files).map((path) => basename(path)));
      return forEachFile(/\.md$|\.tsx?$/, (text, path) => {
        const prose = path.endsWith(".md")
          ? text
          : findAll(text, /^\s*(\/\/|\/?\*).*/gm).join("\n");
        const mentions = findAll(prose, /(?<![\w.*>-])[a-z][\w-]*(\.test|\.config|\.d)?\.tsx?\b/g);
        return mentions.filter((name) => !names.has(name));
      })(files);
    },
    invalid: [{ "src/a.ts": "/** See b.ts. */" }, { "src/README.md": "See `node/b.ts`." }],
    valid: [{ "src/README.md": "See a.ts and `*.test.ts`.", "src/a.ts": "" }],
  },
  {
    title: "each folder of src has a README",
    check: checkSourceFolders,
    invalid: [{ "src/a/b/c.ts": "", "src/a/b/README.md": "" }],
    valid: [
      { "src/a/README.md": "", "src/index.ts": "" },
      { "src/a/b/c.ts": "", "src/a/README.md": "" },
    ],
  },
];

function checkSourceFolders(files: Files): string[] {
  const folders = new Set(Object.keys(files).flatMap((path) => findAll(path, /^src\/[^/]+\//g)));
  return [...folders]
    .filter((folder) => files[`${folder}README.md`] === undefined)
    .map((folder) => `${folder} has no README.md`);
}

function findUndocumentedExports(text: string): string[] {
  const lines = text.split("\n");
  const seen = new Set<string>();
  return lines.flatMap((line, i) => {
    const name = EXPORT.exec(line)?.[1];
    // A function's overloads, and a type that shares its name with a value, share one comment.
    if (name === undefined || seen.has(name)) return [];
    seen.add(name);
    return lines[i - 1]?.endsWith("*/") ? [] : [`${name} has no TSDoc comment`];
  });
}

function findBrokenLinks(text: string, path: string, files: Files): string[] {
  const links = [...text.matchAll(/\[([^\]]+)\]\(([^)#:]+)(#[^)]*)?\)/g)];
  return links.flatMap(([link, label = "", target = "", fragment = ""]) => {
    if (/^#L\d/.test(fragment)) return [`${link} has a line number; name the symbol instead`];
    const targetPath = join(dirname(path), target).replace(/\/$/, "");
    const targetText = files[targetPath];
    if (targetText === undefined) {
      const isFolder = Object.keys(files).some((each) => each.startsWith(`${targetPath}/`));
      return isFolder ? [] : [`${link} leads to no file`];
    }
    const isSymbol = /\.tsx?$/.test(target) && /^`[\w#.]+(\(\))?`$/.test(label);
    if (!isSymbol || /\.tsx?`$/.test(label)) return [];
    const isPresent = (name: string) => new RegExp(`\\b${name}\\b`).test(targetText);
    return findAll(label, /\w+/g).every(isPresent) ? [] : [`${link}: the file has no such symbol`];
  });
}
