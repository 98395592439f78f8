/**
 * Checks the project's files against the rules in `test/support/tidy`. Each rule also runs on
 * examples, so that a rule fails if it stops detecting violations.
 */

import { readFileSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { DOCUMENTATION_RULES } from "../support/tidy/documentation.ts";
import { HYGIENE_RULES } from "../support/tidy/hygiene.ts";
import { LAYOUT_RULES } from "../support/tidy/layout.ts";
import type { Files } from "../support/tidy/rule.ts";
import { SYNTAX_RULES } from "../support/tidy/syntax.ts";
import { VOCABULARY_RULE } from "../support/tidy/vocabulary.ts";

const root = join(import.meta.dirname, "../..");

const RULES = [
  ...[...SYNTAX_RULES, ...LAYOUT_RULES],
  ...[...DOCUMENTATION_RULES, VOCABULARY_RULE, ...HYGIENE_RULES],
];

/** The project's own files and folders. Users may leave others beside them, such as my_raft.py. */
const TOP_LEVEL = [
  ...["LICENSE", "README.md", "build", "package-lock.json", "package.json"],
  ...["src", "test", "tsconfig.json"],
];

const files: Files = Object.fromEntries([...TOP_LEVEL, ".ci", ".github"].flatMap(readFiles));

describe.each(RULES.map((rule) => [rule.title, rule] as const))(
  "the lint rule that %s",
  (_, rule) => {
    it("holds for all files of the project", () => {
      expect(rule.check(files).join("\n")).toBe("");
    });

    it.each(rule.invalid)("reports an example that breaks the rule (example %$)", (example) => {
      expect(rule.check(example)).not.toEqual([]);
    });

    it.each(rule.valid)("accepts an example that follows the rule (example %$)", (example) => {
      expect(rule.check(example)).toEqual([]);
    });
  },
);

describe("the project directory", () => {
  it("is linted recursively, including the files in nested folders", () => {
    expect(files["src/node/replica/replica.ts"]).toContain("export class Replica");
  });
});

/** Returns the path and text of a file, or of every handwritten file below a directory. */
function readFiles(path: string): (readonly [path: string, text: string])[] {
  if (/\/(node_modules|__pycache__|\.DS_Store)$/.test(path)) return [];
  if (path === "build/out" || path.endsWith("_pb.ts")) return [];
  const absolute = join(root, path);
  return statSync(absolute).isDirectory()
    ? readdirSync(absolute).flatMap((name) => readFiles(`${path}/${name}`))
    : [[path, readFileSync(absolute, "utf8")]];
}
