/** Rules against overlong lines and against leftovers that should never be committed. */

import { findUndeclaredPeers } from "../../../build/lockfile.ts";
import { type Files, forEachFile, type Rule } from "./rule.ts";
import { findAll, stripCommentsAndStrings } from "./source-text.ts";

const MAX_COLUMNS = 100;
const MAX_DIAGRAM_COLUMNS = 120;

/** The rules. Some examples are assembled from parts, so that this file does not violate them. */
export const HYGIENE_RULES: readonly Rule[] = [
  {
    title: `a line has at most ${MAX_COLUMNS} columns`,
    check: forEachFile(/\.tsx?$/, (text) =>
      text
        .split("\n")
        .flatMap((line, i) => (isTooLong(line) ? [`line ${i + 1} has ${line.length}`] : [])),
    ),
    invalid: [{ "test/a.test.ts": `const a = ${"1 + ".repeat(30)}1;` }],
    valid: [{ "src/cli/a.ts": `  "${"a message for the user ".repeat(5)}",` }],
  },
  {
    title: "no file contains a marker for unfinished work",
    check: forEachFile(/\.(ts|md|json)$/, (text) =>
      findAll(text, /\b(TO[D]O|FIX[M]E|XX[X]|HAC[K])\b/g),
    ),
    invalid: [{ "src/raft/a.ts": `// ${"TO"}DO: later` }],
    valid: [{ "src/raft/a.ts": "// All is done." }],
  },
  {
    title: "no test is skipped unconditionally or marked to run alone",
    check: forEachFile(/^test\/.*\.ts$/, (text) =>
      findAll(
        stripCommentsAndStrings(text),
        /\b(it|test|describe)(\.\w+)*\.(skip|only|todo|fails)\b|\b[xf](it|describe)\(/g,
      ),
    ),
    invalid: ["skip", "only", "todo"].map((modifier) => ({
      "test/unit/a.test.ts": `it.${modifier}("a", () => {});`,
    })),
    valid: [{ "test/e2e/a.test.ts": 'it.skipIf(reason !== null)("a", () => {});' }],
  },
  {
    title: "no file contains a path from a developer's machine",
    check: forEachFile(/./, (text) => findAll(text, /(?<![\w.])\/(work|root)\/[\w.-]+/g)),
    invalid: [{ "src/raft/README.md": `see ${"/ro"}ot/notes.md` }],
    valid: [{ "README.md": "data in /home/ana/.local/state/raft/raft/1" }],
  },
  {
    title: "package.json pins every dependency to an exact version",
    check: forEachFile(/^package\.json$/, (text) => {
      const manifest = JSON.parse(text) as Record<string, Record<string, string>>;
      return Object.entries({ ...manifest["dependencies"], ...manifest["devDependencies"] })
        .filter(([, version]) => !/^\d+\.\d+\.\d+(-[\w.]+)?$/.test(version))
        // A user may install the tarballs of `npm run packages` in the checkout itself.
        .filter(([, version]) => !version.startsWith("file:"))
        .map(([name, version]) => `${name} has version ${version}`);
    }),
    invalid: [
      { "package.json": '{ "dependencies": { "a": "^1.0.0" } }' },
      { "package.json": '{ "devDependencies": { "a": "latest" } }' },
    ],
    valid: [{ "package.json": '{ "dependencies": { "a": "1.0.0", "b": "file:b.tgz" } }' }],
  },
  {
    title: "the lockfile names no registry",
    check: forEachFile(/^package-lock\.json$/, (text) =>
      findAll(text, /"resolved":(?! "file:).*/g),
    ),
    invalid: [{ "package-lock.json": '{ "resolved": "https://example.com/a.tgz" }' }],
    valid: [{ "package-lock.json": '{ "version": "1.0.0", "resolved": "file:b.tgz" }' }],
  },
  {
    title: "no required package is only a peer dependency",
    check: forEachFile(/^package-lock\.json$/, (text) =>
      findUndeclaredPeers(text).map(
        (name) =>
          `npm would silently omit ${name} with legacy-peer-deps, because it is only a peer dependency\nAdd it to devDependencies in package.json, at the version in the lockfile, and run:\n    npm install`,
      ),
    ),
    invalid: [
      lockfileWith({ a: { peerDependencies: { b: "1" } }, b: {} }),
      lockfileWith({ a: { peerDependencies: { b: "1" } } }),
      // The only package that depends on b has its own copy.
      lockfileWith({
        a: { dependencies: { c: "1" }, peerDependencies: { b: "1" } },
        b: {},
        c: { dependencies: { b: "2" } },
        "c/node_modules/b": {},
      }),
    ],
    valid: [
      lockfileWith({
        a: { peer: true, dependencies: { b: "1" } },
        b: { peerDependencies: { a: "1" } },
      }),
      lockfileWith({
        a: { optionalDependencies: { c: "1" }, peerDependencies: { b: "1" } },
        b: {},
        c: { dependencies: { b: "1" } },
      }),
      lockfileWith({
        a: { peerDependencies: { b: "1" }, peerDependenciesMeta: { b: { optional: true } } },
      }),
    ],
  },
];

/** Returns the lockfile of a project that declares only the package `a`. */
function lockfileWith(byFolder: Record<string, object>): Files {
  const packages: Record<string, object> = { "": { devDependencies: { a: "1" } } };
  for (const [folder, entry] of Object.entries(byFolder))
    packages[`node_modules/${folder}`] = entry;
  return { "package-lock.json": JSON.stringify({ packages }) };
}

/**
 * Reports whether a line exceeds the limit. URLs, regular expressions and strings of 40 or more
 * characters do not count, because the formatter cannot break them. An indented diagram in a
 * comment has a higher limit.
 */
function isTooLong(line: string): boolean {
  if (/https?:/.test(line)) return false;
  if (/^\s*(\/\/|\*) {4,}/.test(line)) return line.length > MAX_DIAGRAM_COLUMNS;
  if (/^\s*(\/\/|\/?\*)/.test(line)) return line.length > MAX_COLUMNS;
  if (/^\s*\/.*\/[gimsuy]*[,;)]*$/.test(line)) return false;
  return line.replace(/"(?:[^"\\]|\\.){40,}"|`[^`]{40,}`/g, "").length > MAX_COLUMNS;
}
