/** Tests the encoding and verification of log records. */

import * as fc from "fast-check";
import { unpack } from "msgpackr/unpack";
import { describe, expect, it } from "vitest";
import { MAX_ENTRY_BYTES } from "../../../src/base/limits.ts";
import { decodeMembers } from "../../../src/formats/control-command.ts";
import {
  checkPayloads,
  encodePayloads,
  encodeRecord,
  payloadsOf,
  PAYLOADS_OFFSET,
  readRecordHeader,
  verifyRecords,
} from "../../../src/formats/record.ts";
import { CLIENT_ID } from "../../support/storage/log-fixture.ts";

const FIELDS = {
  firstIndex: 2 ** 40,
  term: 7,
  kind: 0,
  timeMs: 1_700_000_000_000,
  clientId: CLIENT_ID,
  firstSequence: 3,
} as const;
const text = (value: string): Uint8Array => new TextEncoder().encode(value);

describe("the encoding of log records", () => {
  it("is standard MessagePack after the first eight bytes", () => {
    const record = encodeRecord(FIELDS, encodePayloads([text("a"), text("bb")]), 5);
    const [index, term, kind, timeMs, client, sequence, payloads] = unpack(
      record.subarray(8),
    ) as unknown[];
    expect([Number(index), Number(term), kind, Number(timeMs), Number(sequence)]).toEqual([
      2 ** 40,
      7,
      0,
      FIELDS.timeMs,
      3,
    ]);
    expect(Buffer.from(client as Uint8Array).toString("hex")).toBe(CLIENT_ID);
    expect((payloads as Uint8Array[]).map((payload) => Buffer.from(payload).toString())).toEqual([
      "a",
      "bb",
    ]);
  });

  it("round-trips every header field and payloads of any size", async () => {
    const sizes = fc.array(fc.oneof(fc.nat(300), fc.constantFrom(0, 255, 256, 65_535, 65_536)), {
      minLength: 1,
      maxLength: 6,
    });
    await fc.assert(
      fc.property(sizes, (lengths) => {
        const payloads = lengths.map((length, i) => new Uint8Array(length).fill(i + 1));
        const array = encodePayloads(payloads);
        expect(checkPayloads(array, MAX_ENTRY_BYTES)).toBe(lengths.length);
        const record = encodeRecord(FIELDS, array, 9);
        const header = readRecordHeader(record, 0);
        expect(header).toMatchObject({ ...FIELDS, count: lengths.length, bytes: record.length });
        expect(payloadsOf(record, 0)?.map((payload) => payload.length)).toEqual(lengths);
        expect(verifyRecords(record, 9, FIELDS.firstIndex)).toMatchObject({
          lastChecksum: typeof header === "string" ? 0 : header.checksum,
        });
      }),
      { numRuns: 60 },
    );
  });

  it("fails verification if any bit is flipped or an index is skipped", () => {
    const record = (firstIndex: number, entry: string, checksum: number): Uint8Array =>
      encodeRecord({ ...FIELDS, firstIndex }, encodePayloads([text(entry)]), checksum);
    const first = record(1, "one", 1);
    for (let bit = 0; bit < first.length * 8; bit += 1) {
      const bad = first.slice();
      bad[bit >> 3] = (bad[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(verifyRecords(bad, 1, 1)).toHaveProperty("reason");
    }
    const header = readRecordHeader(first, 0);
    const checksum = typeof header === "string" ? 0 : header.checksum;
    const third = record(3, "three", checksum);
    expect(verifyRecords(Buffer.concat([first, third]), 1, 1)).toMatchObject({
      offset: first.length,
    });
  });

  it("rejects an all-zero header, and never throws when it decodes random bytes", async () => {
    expect(typeof readRecordHeader(new Uint8Array(4_096), 0)).toBe("string");
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        readRecordHeader(bytes, 0);
        verifyRecords(bytes, 0, 1);
        checkPayloads(bytes, 100);
        decodeMembers(bytes);
      }),
      { numRuns: 500 },
    );
  });

  it("rejects a malformed, oversized or non-canonically encoded payload", () => {
    const bad: readonly (readonly number[])[] = [
      [0xdd, 0, 0, 0, 0],
      [0xdd, 0, 0, 0, 1, 0xc5, 0, 1, 65],
      [0xdd, 0, 0, 0, 1, 0xc6, 0, 0, 0, 1, 65],
      [0xdd, 0, 0, 0, 1, 0xa1, 65, 0],
      [0xdd, 0, 0, 0, 1, 0xc4, 2, 65],
      [0xdd, 0, 0, 0, 1, 0xc4, 1, 65, 66],
      [0xdd, 255, 255, 255, 255, 0xc4, 0],
      [0x91, 0xc4, 1, 65, 0, 0, 0],
    ];
    for (const bytes of bad)
      expect(checkPayloads(new Uint8Array(bytes), MAX_ENTRY_BYTES)).toBeTypeOf("string");
    expect(checkPayloads(encodePayloads([new Uint8Array(101)]), 100)).toBeTypeOf("string");
    expect(checkPayloads(encodePayloads([new Uint8Array(MAX_ENTRY_BYTES)]), MAX_ENTRY_BYTES)).toBe(
      1,
    );
    expect(encodeRecord(FIELDS, encodePayloads([text("x")]), 0).length).toBe(
      PAYLOADS_OFFSET + 5 + 3,
    );
  });
});
