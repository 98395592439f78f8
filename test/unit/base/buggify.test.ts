/** Tests the switch with which simulations force rarely used code paths. */

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, describe, expect, it } from "vitest";
import { setBuggify, buggify } from "../../../src/base/buggify.ts";

const SOURCE_DIRECTORY = join(import.meta.dirname, "../../../src");

describe("buggify (a switch with which simulations force rare code paths)", () => {
  afterEach(() => setBuggify(null));

  it("returns true only for the code paths that setBuggify has enabled", () => {
    expect(buggify("small batch")).toBe(false);
    setBuggify((site) => site === "small batch");
    expect([buggify("small batch"), buggify("needless transfer")]).toEqual([true, false]);
    setBuggify(null);
    expect(buggify("small batch")).toBe(false);
  });

  it("is never enabled by production code", () => {
    const files = readdirSync(SOURCE_DIRECTORY, { recursive: true, encoding: "utf8" })
      .filter((file) => file.endsWith(".ts"))
      .filter((file) => readFileSync(join(SOURCE_DIRECTORY, file), "utf8").includes("setBuggify"));
    expect(files).toEqual(["base/buggify.ts"]);
  });
});
