/** Tests how the client verifies and decodes the pages of a read. */

import { describe, expect, it } from "vitest";
import { ReadCursor, type RecordsResponse } from "../../../src/client/read-cursor.ts";
import { encodePayloads, encodeRecord, RECORD_KIND } from "../../../src/formats/record.ts";

describe("ReadCursor.advance", () => {
  const fields = { term: 1, kind: RECORD_KIND.client, timeMs: 1, clientId: "a".repeat(32) };
  /**
   * Builds a response with one record for each index from `first` to `last`. The checksum chain
   * starts at `prevChecksum`, and `checksum` is the checksum of the last record.
   */
  function createPage(
    first: number,
    last: number,
    prevChecksum: number,
  ): RecordsResponse & { readonly chain: number } {
    const records: number[] = [];
    let checksum = prevChecksum;
    for (let index = first; index <= last; index++) {
      const position = { ...fields, firstIndex: index, firstSequence: index };
      const record = encodeRecord(position, encodePayloads([Uint8Array.of(index)]), checksum);
      checksum = new DataView(record.buffer).getUint32(0);
      records.push(...record);
    }
    return {
      type: "records",
      bytes: Uint8Array.from(records),
      firstIndex: first,
      lastIndex: last,
      prevChecksum,
      commitIndex: last,
      staleMs: 0,
      cleanedBefore: 0,
      chain: checksum,
    };
  }
  const firstPage = createPage(1, 5, 7);
  const secondPage = createPage(6, 9, firstPage.chain);

  it("returns the requested entries of a read response, either individually or as lines of text", () => {
    const texts = [0, 1, 255, 0, 65_536, 256, 9].map((length, position) =>
      `${position}`.repeat(length),
    );
    const payloads = encodePayloads(texts.map((text) => Buffer.from(text)));
    const record = encodeRecord({ ...fields, firstIndex: 1, firstSequence: 1 }, payloads, 7);
    const page = new ReadCursor(2).advance({ ...firstPage, bytes: Buffer.from(record) }, 6);
    const entries = page.entries();
    const expected = texts.slice(1, 6);
    expect(Buffer.from(page.lines()).toString()).toBe(`${expected.join("\n")}\n`);
    // The entries must still be intact after `lines` has overwritten the page's buffer.
    expect(entries.map(({ bytes }) => Buffer.from(bytes).toString())).toEqual(expected);
  });

  it("throws if a read response is corrupt, skips entries, or comes from a diverged log", () => {
    const corrupt = new Uint8Array(firstPage.bytes);
    corrupt[90] = (corrupt[90] ?? 0) ^ 1;
    expect(() => new ReadCursor(1).advance({ ...firstPage, bytes: corrupt })).toThrow(
      /are corrupt/,
    );
    expect(() => new ReadCursor(1).advance(secondPage)).toThrow(/but index 1 was requested/);
    const cursor = new ReadCursor(1);
    cursor.advance(firstPage);
    expect(() => cursor.advance(createPage(6, 9, (firstPage.chain ^ 1) >>> 0))).toThrow(
      /logs of two nodes differ/,
    );
    expect(cursor.next).toBe(6);
  });
});
