/** Tests the license notices that the build collects and embeds. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { readLicenses } from "../../build/licenses.ts";
import { createFixture } from "../support/e2e/cluster-fixture.ts";
import { temporaryDirectory } from "../support/temporary-directory.ts";

describe("raft help licenses", () => {
  it("covers raft, direct and indirect dependencies, the page, the worker and Bun", async () => {
    const text = await createFixture().mustRun(["help", "licenses"]);
    const packages = ["hono", "bintrees", "preact", "@noble/curves"];
    for (const folder of [".", ...packages.map((name) => `node_modules/${name}`)]) {
      const path = join(import.meta.dirname, "../..", folder, "LICENSE");
      expect(text).toContain(readFileSync(path, "utf8").trim());
    }
    expect(text).toMatch(/Copyright .* Buf Technologies/);
    expect(text).toContain("statically links JavaScriptCore");
    expect(text).toContain(`Additions for Bun ${Bun.version}`);
    expect(text).toContain("based in part on the work of the Independent JPEG Group");
    expect(text).toMatch(/Copyright © \S+ Unicode, Inc/);
    expect(text).not.toMatch(/^vitest \d/m);
  });

  it("has the text, the source and the relinking steps that the LGPL requires", async () => {
    const text = await createFixture().mustRun(["help", "licenses"]);
    expect(text).toContain("GNU LIBRARY GENERAL PUBLIC LICENSE");
    expect(text).toContain("GNU LESSER GENERAL PUBLIC LICENSE");
    for (const name of ["bun", "WebKit", "tinycc"])
      expect(text).toMatch(RegExp(`github.com/oven-sh/${name} +[0-9a-f]{40}\n`));
    expect(text).toContain("bun build/build.ts --force");
    expect(text).toMatch(/Copyright .* Apple Inc/);
  });

  it("is not part of the complete manual", async () => {
    expect(await createFixture().mustRun(["help", "--all"])).not.toContain("hereby granted");
  });
});

describe("bun-notice.txt", () => {
  // The build checks only the version, so that it still accepts a Bun that the user has modified.
  it("was written for the installed version and commit of Bun", () => {
    const notice = readFileSync(join(import.meta.dirname, "../../build/bun-notice.txt"), "utf8");
    const firstLines = [`Additions for Bun ${Bun.version}`, `Commit ${Bun.revision}`];
    expect(notice.split("\n", 2)).toEqual(firstLines);
  });
});

describe("readLicenses", () => {
  it("throws if a bundled package has no license notice", () => {
    const directory = join(temporaryDirectory("licenses"), "node_modules/bare");
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, "package.json"), '{"name": "bare", "license": "MIT"}');
    writeFileSync(join(directory, "index.js"), "");
    expect(() => readLicenses([join(directory, "index.js")])).toThrow("cannot bundle bare");
  });
});
