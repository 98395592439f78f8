/** Tests the format of benchmark entries. */
import { describe, expect, it } from "vitest";
import { createRunId, EntryFormat } from "../../../src/bench/entry-format.ts";

const FORMAT = new EntryFormat("k3f9q", 30);

describe("EntryFormat (the entries that the benchmark writes)", () => {
  it("writes and reads back sequence numbers of up to ten digits", () => {
    const format = new EntryFormat("00000", 16);
    const entry = format.createEntry();
    for (const sequence of [0, 1, 9, 10, 4_711, 2 ** 31, 2 ** 32 + 5, 9_999_999_999]) {
      format.writeSequence(entry, sequence);
      expect(format.readSequence(entry)).toBe(sequence);
      expect(new TextDecoder().decode(entry)).toBe(`b00000${String(sequence).padStart(10, "0")}`);
    }
  });

  it("rejects an entry whose header is truncated or corrupt", () => {
    const entry = FORMAT.createEntry();
    for (let i = 0; i < 16; i++) {
      const bytes = entry.slice();
      bytes[i] = 0x21;
      expect(FORMAT.readSequence(bytes)).toBe(null);
    }
    expect(FORMAT.readSequence(entry.slice(0, 15))).toBe(null);
  });
});

describe("createRunId", () => {
  it("maps arbitrary bytes to five letters and digits", () => {
    expect(createRunId(Uint8Array.of(0, 31, 32, 255, 7))).toBe("0z0z7");
  });
});
