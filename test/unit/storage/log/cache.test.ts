/** Tests how `LogCache` stores recent records, and how long a view of a record remains valid. */

import { describe, expect, it } from "vitest";
import {
  encodePayloads,
  encodeRecord,
  NO_CLIENT,
  readRecordHeader,
  RECORD_KIND,
} from "../../../../src/formats/record.ts";
import { LogCache } from "../../../../src/storage/log/cache.ts";

const LIMITS = { maxCacheBytes: 1_048_576, cachePageBytes: 4_096 };
/** The payloads of a record that is so large that two such records do not fit into one page. */
const PAYLOADS = encodePayloads([new Uint8Array(3_000).fill(7)]);

function fieldsAt(firstIndex: number) {
  const kind = RECORD_KIND.client;
  return { firstIndex, term: 1, kind, timeMs: 1, clientId: NO_CLIENT, firstSequence: firstIndex };
}

describe("LogCache", () => {
  it("stores the same bytes for a locally encoded record as for a pre-encoded one", () => {
    const inPlace = new LogCache(0, 5, LIMITS);
    const copied = new LogCache(0, 5, LIMITS);
    let checksum = 5;
    for (const index of [1, 2, 3]) {
      const record = encodeRecord(fieldsAt(index), PAYLOADS, checksum);
      const header = readRecordHeader(record, 0);
      if (typeof header === "string") throw new Error(header);
      copied.append(record, [header]);
      expect(inPlace.appendNew(fieldsAt(index), PAYLOADS)).toEqual(header);
      checksum = header.checksum;
      expect(inPlace.read(index, 0)).toEqual(copied.read(index, 0));
    }
    expect(inPlace.collect(1, 3, Infinity)).toEqual(copied.collect(1, 3, Infinity));
    expect(inPlace.bytes).toBe(copied.bytes);
  });

  it("leaves a reader's bytes unchanged when the cached records are truncated and replaced", () => {
    const cache = new LogCache(0, 5, LIMITS);
    cache.appendNew(fieldsAt(1), encodePayloads([new Uint8Array(9)]));
    const view = cache.read(1, 0)?.bytes ?? new Uint8Array(0);
    const before = view.slice();
    cache.truncate(1, 5);
    cache.appendNew({ ...fieldsAt(1), term: 2 }, encodePayloads([new Uint8Array(9)]));
    expect(view).toEqual(before);
  });

  it("delays the reuse of an evicted record's memory, because a reader may still need it", () => {
    const cache = new LogCache(0, 5, { ...LIMITS, maxCacheBytes: 1 });
    for (const index of [1, 2]) cache.appendNew(fieldsAt(index), PAYLOADS);
    const view = cache.read(1, 0)?.bytes ?? new Uint8Array(0);
    const before = view.slice();
    cache.evict(2);
    expect(cache.read(1, 0)).toBeNull();
    cache.appendNew(fieldsAt(3), PAYLOADS);
    expect(view).toEqual(before);
    cache.evict(2);
    cache.appendNew(fieldsAt(4), PAYLOADS);
    expect(cache.read(4, 0)?.bytes.buffer).toBe(view.buffer);
  });
});
