/** Tests the cleaned range, in which placeholders stand for all but the user records. */

import { describe, expect, it } from "vitest";
import { MAX_ENTRY_BYTES, MAX_PAYLOADS_BYTES } from "../../../src/base/limits.ts";
import { seededRandom } from "../../../src/base/random.ts";
import { decodeCopy, encodeCopy, RangeCleaner } from "../../../src/formats/cleaning.ts";
import {
  encodePayloads,
  encodeRecord,
  MAX_RECORD_BYTES,
  NO_CLIENT,
  readRecordHeader,
  RECORD_KIND,
  recordHeadersOf,
  type RecordKind,
  verifyRecords,
} from "../../../src/formats/record.ts";

const SEED = 0x1234_5678;

/** Encodes consecutive records from index 1 on, each given as its kind and its payloads. */
function encodeLog(records: readonly (readonly [RecordKind, Uint8Array[]])[]): Uint8Array {
  let [firstIndex, checksum] = [1, SEED];
  const encoded = records.map(([kind, payloads], i) => {
    const fields = { firstIndex, term: 1 + (i >> 2), kind, timeMs: i, clientId: NO_CLIENT };
    const record = encodeRecord(
      { ...fields, firstSequence: 0 },
      encodePayloads(payloads),
      checksum,
    );
    firstIndex += payloads.length;
    checksum = recordHeadersOf(record)[0]!.checksum;
    return record;
  });
  return Buffer.concat(encoded);
}

function clean(records: Uint8Array, pieceBytes?: number) {
  const cleaner = new RangeCleaner(1, SEED, pieceBytes);
  cleaner.add(records);
  cleaner.finish();
  return cleaner.takePieces();
}

describe("RangeCleaner", () => {
  it("stores the end of a placeholder in its payload, and not as a sequence number", () => {
    const noop = [RECORD_KIND.noop, [new Uint8Array(0)]] as [RecordKind, Uint8Array[]];
    const [piece] = clean(encodeLog([noop, noop, noop]));
    expect(recordHeadersOf(piece!.bytes)).toMatchObject([{ lastIndex: 3, firstSequence: 0 }]);
  });

  it("writes a placeholder that is invalid if it ends before it begins", () => {
    const { bytes } = clean(encodeLog([[RECORD_KIND.noop, [new Uint8Array(0)]]]))[0]!;
    bytes.fill(0, bytes.length - 12);
    expect(readRecordHeader(bytes, 0)).toBe("invalid index in a record");
  });

  it.each([1, 2, 3, 4, 5])(
    "keeps the user records and the chain of checksums (seed %d)",
    (seed) => {
      const random = seededRandom(seed);
      const log = encodeLog(
        Array.from({ length: 200 }, () => [
          random() < 0.3 ? RECORD_KIND.client : RECORD_KIND.command,
          Array.from({ length: 1 + Math.floor(random() * 3) }, () => Uint8Array.of(random() * 256)),
        ]),
      );
      const pieces = clean(log, 500);
      for (const { bytes, prevChecksum, firstIndex, lastIndex } of pieces) {
        expect(bytes.length).toBeLessThanOrEqual(500);
        expect(verifyRecords(bytes, prevChecksum, firstIndex)).not.toHaveProperty("reason");
        expect(recordHeadersOf(bytes).at(-1)!.lastIndex).toBe(lastIndex);
      }
      const cleaned = Buffer.concat(pieces.map(({ bytes }) => bytes));
      const { lastIndex, checksum } = recordHeadersOf(log).at(-1)!;
      expect(verifyRecords(cleaned, SEED, 1)).toMatchObject({ lastChecksum: checksum });
      expect(pieces.at(-1)!.lastIndex).toBe(lastIndex);
      const others = (records: Uint8Array, kind: RecordKind) =>
        recordHeadersOf(records).filter((header) => header.kind !== kind);
      expect(others(cleaned, RECORD_KIND.placeholder)).toEqual(others(log, RECORD_KIND.command));
      expect(Buffer.concat(clean(cleaned).map(({ bytes }) => bytes))).toEqual(cleaned);
    },
  );

  it("fits the largest user record into one copy record", () => {
    const rest = MAX_PAYLOADS_BYTES - encodePayloads([new Uint8Array(MAX_ENTRY_BYTES)]).length - 3;
    const payloads = [new Uint8Array(MAX_ENTRY_BYTES), new Uint8Array(rest)];
    const noop = [RECORD_KIND.noop, [new Uint8Array(0)]] as [RecordKind, Uint8Array[]];
    const [, piece] = clean(encodeLog([noop, [RECORD_KIND.client, payloads], noop]));
    const copy = encodeLog([[RECORD_KIND.copy, [encodeCopy(piece!)]]]);
    expect(copy.length).toBe(MAX_RECORD_BYTES);
    expect(Buffer.compare(decodeCopy(copy)!.bytes, piece!.bytes)).toBe(0);
  });
});
