/** Tests the escaping of text for terminals and shells. */

import { describe, expect, it } from "vitest";
import { printable, printableJson, printableLines, shellQuote } from "../../../src/base/text.ts";

/** Joined emoji, a flag with tags, and Persian, Hebrew and Thai with their invisible characters. */
const ORDINARY_TEXT =
  "👩\u200d👩\u200d👧 ❤\ufe0f 🏴\u{e0067}\u{e0062}\u{e007f} می\u200cخواهم שלום\u200f ภาษา\u200bไทย";

describe("printable", () => {
  it.each([
    ["zoë@große-kiste \u{1f600}", "zoë@große-kiste \u{1f600}"],
    ["two\nlines\r\tand \u001b[31mred", "two\\nlines\\r\\tand \\x1b[31mred"],
    ["\u0000\u007f\u0085\u009b", "\\x00\\x7f\\u0085\\u009b"],
    ["\ufeffkey", "\\ufeffkey"],
    [ORDINARY_TEXT, ORDINARY_TEXT],
    ["\u2028\u202e\u2066", "\\u2028\\u202e\\u2066"],
  ])(
    "escapes control characters, and leaves already escaped text unchanged (%j becomes %j)",
    (text, escaped) => {
      expect(printable(text)).toBe(escaped);
      expect(printable(escaped)).toBe(escaped);
    },
  );
});

describe("printableLines", () => {
  it("escapes as printable does, but keeps line feeds and tabs", () => {
    expect(printableLines(`a\tb\n\r\u001b[2J\ufeff${ORDINARY_TEXT}`)).toBe(
      `a\tb\n\\r\\x1b[2J\\ufeff${ORDINARY_TEXT}`,
    );
  });

  it("does not change the value of JSON", () => {
    const value = { path: "\u001b\u007f\u009b\u2028\ufeff" };
    const json = printableLines(JSON.stringify(value));
    expect(json).toMatch(/^[ -~]+$/);
    expect(JSON.parse(json)).toEqual(value);
  });
});

describe("printableJson", () => {
  it("escapes terminal control characters without changing the parsed value", () => {
    const value = { entry: "a\u001b\u009b31m\u202e\n\u007f" };
    const json = printableJson(value);
    expect(json).toBe('{"entry":"a\\u001b\\u009b31m\\u202e\\n\\u007f"}');
    expect(JSON.parse(json)).toEqual(value);
  });
});

describe("shellQuote", () => {
  it.each<[string, string, string?]>([
    ["hi", "hi"],
    ["-5 degrees", '"-5 degrees"'],
    ["", '""'],
    ["$HOME", "'$HOME'"],
    ["it's", '"it\'s"'],
    [".\\raft.exe", ".\\raft.exe", "win32"],
    ["C:\\users\\ana\\5.log", "C:\\users\\ana\\5.log", "win32"],
    ["C:\\my lab\\", '"C:\\my lab\\\\"', "win32"],
    ["it's", '"it\'s"', "win32"],
    ['say "hi"', '"say ""hi"""', "win32"],
    // PowerShell would split the unquoted text into three arguments.
    ["1,2,3", '"1,2,3"', "win32"],
  ])(
    "quotes an argument only if the shell requires it (%s becomes %s, platform: %s)",
    (word, quoted, platform) => expect(shellQuote(word, platform)).toBe(quoted),
  );
});
