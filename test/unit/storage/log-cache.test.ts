/** The recent records: where they are made, and how long a view of them is good. */

import { describe, expect, it } from "vitest";
import {
  encodePayloads,
  encodeRecord,
  NO_CLIENT,
  readRecordHeader,
  RECORD_KIND,
} from "../../../src/protocol/record.ts";
import { LogCache } from "../../../src/storage/log/cache.ts";

const LIMITS = { maxCacheBytes: 1_048_576, cachePageBytes: 4_096 };
/** Two of them do not fit into one page. */
const PAYLOADS = encodePayloads([new Uint8Array(3_000).fill(7)]);

function fieldsAt(firstIndex: number) {
  const kind = RECORD_KIND.user;
  return { firstIndex, term: 1, kind, timeMs: 1, clientId: NO_CLIENT, firstSequence: firstIndex };
}

describe("records in memory", () => {
  it("are the same bytes whether they are made in place or copied", () => {
    const made = new LogCache(0, 5, LIMITS);
    const copied = new LogCache(0, 5, LIMITS);
    let chain = 5;
    for (const index of [1, 2, 3]) {
      const record = encodeRecord(fieldsAt(index), PAYLOADS, chain);
      const head = readRecordHeader(record, 0);
      if (typeof head === "string") throw new Error(head);
      copied.append(record, [head]);
      expect(made.appendNew(fieldsAt(index), PAYLOADS)).toEqual(head);
      chain = head.checksum;
      expect(made.read(index, 0)).toEqual(copied.read(index, 0));
    }
    expect(made.collect(1, 3, Infinity)).toEqual(copied.collect(1, 3, Infinity));
    expect(made.bytes).toBe(copied.bytes);
  });

  it("do not change where others take the place of those that were truncated", () => {
    const cache = new LogCache(0, 5, LIMITS);
    cache.appendNew(fieldsAt(1), encodePayloads([new Uint8Array(9)]));
    const view = cache.read(1, 0)?.bytes ?? new Uint8Array(0);
    const before = view.slice();
    cache.truncate(1, 5);
    cache.appendNew({ ...fieldsAt(1), term: 2 }, encodePayloads([new Uint8Array(9)]));
    expect(view).toEqual(before);
  });

  it("do not change before the second sync after they fell out, and are used again then", () => {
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
