/** Tests the splitting of arbitrary bytes into lines. */

import { describe, expect, it } from "vitest";
import { splitLines } from "../../../src/base/lines.ts";

describe("splitLines", () => {
  it.each([
    ["a\n\nb", ["a", ""], "b"],
    ["a\r\n\r\nb\rc\n\r", ["a", "", "b\rc"], "\r"],
    ["\xff\n", ["\xff"], ""],
    ["", [], ""],
  ])(
    "splits at LF and CRLF, and returns an unfinished last line separately (input: %j)",
    (text, lines, rest) => {
      const split = splitLines(Buffer.from(text, "latin1"));
      const texts = [...split.lines, split.rest].map((line) =>
        Buffer.from(line).toString("latin1"),
      );
      expect(texts).toEqual([...lines, rest]);
    },
  );

  it("leaves the lines beyond the limit unsplit", () => {
    const { lines, rest } = splitLines(Buffer.from("a\nb\nc\nd\n"), 2);
    expect([...lines, rest].map(String)).toEqual(["a", "b", "c\nd\n"]);
  });
});
