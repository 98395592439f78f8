/**
 * Checks that the entry points of the packages stay free of Bun. This is quicker than the test of
 * the installed package, and also covers code that that test does not run.
 */

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { describe, expect, it } from "vitest";
import { root } from "../support/guides.ts";
import { findAll, stripCommentsAndStrings } from "../support/tidy/source-text.ts";

/** Returns each use of Bun in the modules that an entry point loads. */
async function findUsesOfBun(entryPoint: string): Promise<string[]> {
  const entrypoints = [join(root, entryPoint)];
  const options = { target: "bun", packages: "external", metafile: true } as const;
  const { metafile } = await Bun.build({ entrypoints, ...options });
  return Object.entries(metafile?.inputs ?? {}).flatMap(([file, { imports }]) => {
    const code = stripCommentsAndStrings(readFileSync(resolve(file), "utf8"));
    const modules = imports.map(({ path }) => path).filter((path) => /^bun(:|$)/.test(path));
    const globals = findAll(code, /\bBun\.\w+|\bimport\.meta\.(?!url)\w+/g);
    return [...modules, ...globals].map((use) => `${file} uses ${use}`);
  });
}

describe("the search for uses of Bun", () => {
  it.each(["src/index.ts", "src/server.ts", "src/npm/launcher.ts"])(
    "finds none in the modules that %s loads",
    async (entryPoint) => expect(await findUsesOfBun(entryPoint)).toEqual([]),
  );

  it("finds the modules and globals that the executable uses", async () => {
    const uses = (await findUsesOfBun("src/main/main.ts")).join("\n");
    expect(uses).toContain("lock.ts uses bun:sqlite");
    expect(uses).toContain("listeners.ts uses Bun.serve");
  });
});
