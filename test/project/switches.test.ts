/**
 * Proves that no option, variable or message can switch off a rule in a real node: the code that
 * could obey one is in neither the executable nor the library. Also checks the edits of the rules.
 */

import { spawnSync } from "node:child_process";
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import {
  applyEdits,
  insertSwitches,
  RULES_MODULE,
  SWITCHED_FILES,
} from "../../build/source-edits.ts";
import { editsOfRule, RULE_NAMES } from "../../src/teaching/playground/rules.ts";
import { root } from "../support/guides.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

const SWITCHES = "src/web/worker/adapter/switches.ts";
const ENTRY_POINTS = ["src/main/main.ts", "src/index.ts", "src/server.ts", "src/testing.ts"];

const read = (file: string): string => readFileSync(join(root, file), "utf8");

function filesWith(pattern: RegExp, glob: string): string[] {
  const files = [...new Bun.Glob(glob).scanSync(root)].map((file) => file.replaceAll("\\", "/"));
  return files.filter((file) => pattern.test(read(file))).sort();
}

/** Returns the project's files that `entries` load, directly or not, even on demand. */
function moduleGraphOf(entries: readonly string[]): string[] {
  const transpiler = new Bun.Transpiler({ loader: "ts" });
  const files = new Set(entries);
  for (const file of files) {
    if (!file.endsWith(".ts")) continue;
    for (const { path } of transpiler.scanImports(read(file).replace(/^#!.*/, "")))
      if (path.startsWith(".")) files.add(join(file, "..", path).replaceAll("\\", "/"));
  }
  return [...files];
}

describe("a real node", () => {
  it("is built from no file of the worker, and from no code that edits sources", () => {
    const files = moduleGraphOf(ENTRY_POINTS);
    expect(files).toEqual(
      expect.arrayContaining([...SWITCHED_FILES, "src/teaching/simulator/switches.ts"]),
    );
    expect(files.filter((file) => /^(src\/web\/worker|build|test)\//.test(file))).toEqual([]);
  });

  it("does not even load the list of rules, or the worker's code as text", () => {
    const files = moduleGraphOf(["src/node/start.ts", "src/index.ts", "src/server.ts"]);
    expect(files).toEqual(expect.arrayContaining([...SWITCHED_FILES]));
    expect(files.filter((file) => file.startsWith("src/teaching/"))).toEqual([]);
  });

  it("has no source line that asks for a switch, or that installs a loader plugin", () => {
    expect(filesWith(/isRuleOff/, "src/**/*.{ts,tsx}")).toEqual([SWITCHES]);
    expect(filesWith(/Bun\.plugin|BunPlugin/, "src/**/*.{ts,tsx}")).toEqual([]);
  });

  it("is compiled by scripts that insert no switch", () => {
    expect(filesWith(/from "\.\/source-edits\.ts"/, "build/*.ts")).toEqual([
      "build/browser-bundle.ts",
    ]);
  });
});

describe("the edits of the rules", () => {
  it.each(RULE_NAMES)("quote whole lines of the source, each exactly once (%s)", (name) => {
    for (const edit of editsOfRule(name)) {
      const source = read(edit.file);
      expect(applyEdits(source, [edit], RULES_MODULE)).not.toBe(source);
      expect(source).toContain(`\n${edit.find}\n`);
    }
  });

  it("name the file to update if a quoted variable is renamed", () => {
    const file = "src/raft/commit.ts";
    const renamed = read(file).replaceAll(/\bindex\b/g, "renamed");
    expect(() => insertSwitches(renamed, file)).toThrow(`"replace" in ${RULES_MODULE}.`);
    expect(read(RULES_MODULE)).toContain(`file: "${file}"`);
  });

  it("type-check as switches", () => {
    const directory = temporaryDirectory("switches");
    cpSync(join(root, "src"), join(directory, "src"), { recursive: true });
    symlinkSync(join(root, "node_modules"), join(directory, "node_modules"), "junction");
    for (const file of SWITCHED_FILES)
      writeFileSync(join(directory, file), insertSwitches(read(file), file));
    const config = { extends: join(root, "tsconfig.json"), include: SWITCHED_FILES };
    writeFileSync(join(directory, "tsconfig.json"), JSON.stringify(config));
    const tsc = join(root, "node_modules/typescript/bin/tsc");
    const { status, stdout } = spawnSync(process.execPath, [tsc, "-p", directory], {
      encoding: "utf8",
    });
    expect({ status, stdout }).toEqual({ status: 0, stdout: "" });
  });
});
