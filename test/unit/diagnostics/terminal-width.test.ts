/** Tests the wrapping of long messages on a narrow terminal. */

import { describe, expect, it } from "vitest";
import { wrapAtWords } from "../../../src/diagnostics/terminal-width.ts";

describe("wrapAtWords", () => {
  const rows = (line: string): string[] =>
    (wrapAtWords(line, 40).match(/.{1,40}/g) ?? []).map((row) => row.trimEnd());

  it.each([
    ["14:05:02  ", "  "],
    ["node 2 | 14:05:02  ", "  "],
    ["  next    ", "          "],
    ["  ", "  "],
    ["", ""],
  ])(
    "indents wrapped lines by the width of the prefix, or by two columns after a time: %j",
    (margin, indent) => {
      const text = "node 3 is unreachable: 2 of 3 voters left";
      const [first = "", ...rest] = rows(margin + text);
      expect(first.startsWith(`${margin}node 3`)).toBe(true);
      expect(rest.every((row) => row.startsWith(indent) && row[indent.length] !== " ")).toBe(true);
      expect([first.slice(margin.length), ...rest.map((row) => row.trimStart())].join(" ")).toBe(
        text,
      );
    },
  );

  it("never breaks a line inside quotes, because that would change a pasted command", () => {
    const command = `./raft send --request-id a7 "an entry  of several words" 'it is "mine"'`;
    const wrapped = wrapAtWords(`To finish it without adding it twice: ${command}`, 40);
    expect(wrapped.replace(/ {3,}/g, " ")).toContain(command);
  });

  it("wraps the remaining text correctly after a word that is longer than a line", () => {
    const path = `/home/${"x".repeat(50)}`;
    expect(rows(`data in ${path} is new and so is all of this`)).toEqual([
      "data in",
      path.slice(0, 40),
      `${path.slice(40)} is new and so is all of`,
      "this",
    ]);
  });
});
