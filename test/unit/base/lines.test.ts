/** Lines of any bytes. */

import { expect, it } from "vitest";
import { splitLines } from "../../../src/base/lines.ts";

it.each([
  ["a\n\nb", ["a", ""], "b"],
  ["a\r\n\r\nb\rc\n\r", ["a", "", "b\rc"], "\r"],
  ["\xff\n", ["\xff"], ""],
  ["", [], ""],
])("%j has lines that end as on Unix or on Windows, and a rest", (text, lines, rest) => {
  const split = splitLines(Buffer.from(text, "latin1"));
  const texts = [...split.lines, split.rest].map((line) => Buffer.from(line).toString("latin1"));
  expect(texts).toEqual([...lines, rest]);
});
