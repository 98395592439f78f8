/** Tests the conversion between the bytes of keys and values and the text of the Keys view. */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { printable, printableLines } from "../../../../../src/base/text.ts";
import {
  formatCountdown,
  formatKeyName,
  formatPreview,
  formatValue,
  parseText,
  revealInvisible,
  toggleEscapes,
  toggleKeyEscapes,
} from "../../../../../src/web/page/keys/text.ts";

const base64 = (data: string | Uint8Array) => Buffer.from(data).toString("base64");

describe("the text of keys and values", () => {
  it.each([
    ['{"a": "\\n"}\n\tgrün <b>', '{"a": "\\n"}\n\tgrün <b>', false],
    ["👩\u200d💻 می\u200cخواهم", "👩\u200d💻 می\u200cخواهم", false],
    ["👩\u200d💻\0", "👩\u200d💻\\x00", true],
    ["C:\\a\r\nb", "C:\\\\a\\r\nb", true],
    ["\ufeffä\u202e", "\\xef\\xbb\\xbfä\\xe2\\x80\\xae", true],
    [Uint8Array.of(0xff, 0x5c, 0x61, 0), "\\xff\\\\a\\x00", true],
  ])(
    "escapes a value only if a text field would hide or change it (%#)",
    (data, text, isEscaped) => {
      expect(formatValue(base64(data))).toEqual({ text, isEscaped });
    },
  );

  it("converts any bytes to visible text and back", async () => {
    const unit = fc.constantFrom(
      "\\",
      "x41",
      "n",
      "\r",
      "\n",
      "\t",
      "\0",
      "\ufeff",
      "\u202e",
      "\u200b",
      "\u{e0041}",
      "😀",
    );
    const bytes = fc.oneof(fc.uint8Array(), fc.string({ unit }), fc.string({ unit: "binary" }));
    const property = fc.property(bytes.map(base64), (data) => {
      const [value, name] = [formatValue(data), formatKeyName(data)];
      expect(printableLines(value.text)).toBe(value.text);
      expect(printable(name.text)).toBe(name.text);
      for (const field of [value, name]) {
        expect(parseText(field)).toBe(data);
        const text = revealInvisible(field);
        expect(text ?? field.text).not.toMatch(/(?![\n\t])[\p{Cc}\p{Cf}]/u);
        if (text !== null) expect(parseText({ text, isEscaped: true })).toBe(data);
      }
    });
    await fc.assert(property, { numRuns: 300 });
  });

  it.each(["a\\", "\\x4", "\\q", "\\\n"])("rejects the invalid escape in %j", (text) => {
    expect(parseText({ text, isEscaped: true })).toBeNull();
  });

  it("switches the escapes on and off without changing a byte", () => {
    const plain = { text: "C:\\new", isEscaped: false };
    expect(parseText(toggleEscapes(plain)!)).toBe(base64(plain.text));
    expect(toggleEscapes(toggleEscapes(plain)!)).toEqual(plain);
    expect(toggleEscapes(formatValue(base64("a\r\n")))).toBeNull();
    expect(toggleKeyEscapes(formatKeyName(base64("a\n")))).toBeNull();
  });

  it("does not mistake text for binary data if it is cut inside a character", () => {
    const version = { sizeBytes: 201, revision: 2, createRevision: 2, version: 1, hasLease: false };
    const value = base64(`a${"ü".repeat(100)}`);
    expect(formatPreview({ ...version, value }).text).toBe(`a${"ü".repeat(59)}…`);
    expect(formatKeyName(value, 4).text).toBe("aü…");
  });

  it("rounds a countdown up to whole seconds", () => {
    expect([0, 1, 59_001, 3_660_000].map(formatCountdown)).toEqual([
      "0 s",
      "1 s",
      "1 min 0 s",
      "1 h 1 min",
    ]);
  });
});
