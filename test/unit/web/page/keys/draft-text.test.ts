/** Tests the conversion between the bytes of a value and the text in the editor. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { printableLines } from "../../../../../src/base/text.ts";
import {
  formatDraft,
  parseDraft,
  preparePaste,
} from "../../../../../src/web/page/keys/draft-text.ts";

const base64 = (data: string | Uint8Array) => Buffer.from(data).toString("base64");
/** Turns each bracket into that of a real mark. */
const marked = (text: string) => text.replace(/[‹›]/g, "$&\ufe00");
const plainDraft = (text: string) => ({ text, isEscaped: false, usesCrlf: false });

describe("the text of a draft", () => {
  it.each([
    ["C:\\a\r\nb\r\n", "C:\\a\nb\n", true],
    ["a\r\nb\n", marked("a‹\\r›\nb\n"), false],
    ["\ufeff‹ä›\r\n", `${marked("‹\\xef\\xbb\\xbf›")}‹ä›\n`, true],
    ["‹\\x00›", "‹\\x00›", false],
    [Uint8Array.of(0xff, 0, 0x5c, 10), marked("‹\\xff\\x00›\\\n"), false],
  ])("marks only the bytes that a text field cannot hold (%#)", (data, text, usesCrlf) => {
    expect(formatDraft(base64(data), false)).toEqual({ text, isEscaped: false, usesCrlf });
  });

  it("converts any bytes to visible text and back, with and without escapes", async () => {
    const pieces = ["\\", "‹", "›", "\ufe00", "\r", "\n", "\r\n", "\0", "x0a", "\\r", "‹\\r›"];
    const unit = fc.constantFrom(...pieces, ...pieces.map(marked));
    const bytes = fc.oneof(fc.uint8Array(), fc.string({ unit }), fc.string({ unit: "binary" }));
    const property = fc.property(bytes.map(base64), fc.boolean(), (data, isEscaped) => {
      const draft = formatDraft(data, isEscaped);
      expect(printableLines(draft.text)).toBe(draft.text);
      expect(parseDraft(draft)).toBe(data);
    });
    await fc.assert(property, { numRuns: 3_000 });
  });

  it.each(["‹\\r", "\\x00›", "‹\\x0›", "‹\\x00a\\x00›"])("rejects the broken mark %j", (text) => {
    expect(parseDraft(plainDraft(marked(text)))).toBeNull();
  });

  it.each(["‹\\x00›", "‹\\x41›", "‹\\r›", "‹\\r", "\\x00›"])(
    "takes the typed %j as text",
    (text) => {
      expect(parseDraft(plainDraft(text))).toBe(base64(text));
      const { text: mark } = formatDraft(base64("\0"), false);
      expect(parseDraft(plainDraft(text + mark + text))).toBe(base64(`${text}\0${text}`));
    },
  );

  it.each([false, true])("keeps the bytes of a copied mark (escapes: %s)", (isEscaped) => {
    const draft = formatDraft("", isEscaped);
    const { text } = preparePaste(draft, formatDraft(base64("a\0"), false).text);
    expect(parseDraft({ ...draft, text })).toBe(base64("a\0"));
  });
});
