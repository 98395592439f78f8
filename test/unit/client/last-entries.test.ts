/** Tests how a read with `last` finds its entries, and how much of them it holds. */

import { describe, expect, it } from "vitest";
import { LastEntries } from "../../../src/client/last-entries.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import type { RecordsResponse } from "../../../src/client/read-cursor.ts";
import { readLog } from "../../../src/client/reader.ts";
import type { LogEntry } from "../../../src/client/types.ts";
import { readU32 } from "../../../src/formats/bytes.ts";
import { encodePayloads, encodeRecord, RECORD_KIND } from "../../../src/formats/record.ts";
import type { ReadRequest } from "../../../src/formats/requests.ts";
import { stub } from "../../support/stub.ts";

const ENTRY_BYTES = 100_000;
const PAGE_RECORDS = 5;

/** A log of 90 records, of which every third is internal. Its commit index can be set. */
function createLog() {
  const checksums = [0];
  const records = Array.from({ length: 90 }, (_, i) => {
    const kind = i % 3 === 2 ? RECORD_KIND.command : RECORD_KIND.client;
    const fields = { term: 1, timeMs: 1, clientId: "0c".repeat(16), firstSequence: i + 1 };
    const payloads = encodePayloads([new Uint8Array(ENTRY_BYTES)]);
    const record = encodeRecord({ ...fields, firstIndex: i + 1, kind }, payloads, checksums[i]!);
    checksums.push(readU32(record, 0));
    return record;
  });
  const log = { commitIndex: 90, fetchedCount: 0, fetchPage };
  async function fetchPage(request: ReadRequest): Promise<RecordsResponse> {
    log.fetchedCount++;
    const { commitIndex } = log;
    const firstIndex = Math.min(request.from, commitIndex + 1);
    const lastIndex = Math.min(firstIndex + PAGE_RECORDS - 1, commitIndex);
    const bytes = new Uint8Array(Buffer.concat(records.slice(firstIndex - 1, lastIndex)));
    const position = { firstIndex, lastIndex, prevChecksum: checksums[firstIndex - 1]! };
    return { type: "records", bytes, ...position, commitIndex, staleMs: 0, cleanedBefore: 0 };
  }
  return log;
}

const userIndexes = (to: number): number[] =>
  Array.from({ length: to }, (_, i) => i + 1).filter((index) => index % 3 !== 0);

/** Returns the indexes of each page of a read. */
function readPages(fetchPage: Parameters<typeof readLog>[0], options: LogOptions, waitMs = 0) {
  return Array.fromAsync(readLog(fetchPage, options, waitMs), (page) =>
    page.entries().map(({ index }) => index),
  );
}

describe("a read of the last entries", () => {
  it("yields exactly those entries, in ordinary pages if they are large", async () => {
    const { fetchPage } = createLog();
    for (const last of [21, 22, 23, 24, 25, 59, 60, Number.MAX_SAFE_INTEGER]) {
      const pages = await readPages(fetchPage, { last });
      expect(pages.flat()).toEqual(userIndexes(90).slice(-last));
      expect(Math.max(...pages.map(({ length }) => length))).toBeLessThanOrEqual(PAGE_RECORDS);
    }
  });

  it("does not fetch a few entries twice", async () => {
    const log = createLog();
    expect(await readPages(log.fetchPage, { last: 2, to: 89 })).toEqual([[88, 89]]);
    expect(log.fetchedCount).toBe(2);
  });

  it.each([
    ["omits the entries that are committed during its search", 0, 60],
    ["continues with later entries if it follows the log", 1_000, 90],
  ])("%s", async (_, waitMs, end) => {
    const log = createLog();
    const fetchPage = (request: ReadRequest) => {
      log.commitIndex = log.fetchedCount === 0 ? 60 : 90;
      return log.fetchPage(request);
    };
    const pages = await readPages(fetchPage, { last: 30, to: 90 }, waitMs);
    expect(pages.flat()).toEqual(userIndexes(end).slice(10));
  });
});

describe("LastEntries", () => {
  const pageOf = (first: number, count: number, bytes: number): LogEntry[] =>
    Array.from({ length: count }, (_, i) =>
      stub<LogEntry>({ index: first + i, bytes: new Uint8Array(bytes) }),
    );

  it("holds only the last entries of a long range", () => {
    const last = new LastEntries(2);
    for (let first = 1; first < 100; first += 10) last.add(pageOf(first, 10, ENTRY_BYTES));
    expect(last.entries?.map(({ index }) => index)).toEqual([99, 100]);
  });

  it("does not hold very many entries, even if they are empty", () => {
    const last = new LastEntries(15_000);
    for (let first = 1; first < 20_000; first += 4_000) last.add(pageOf(first, 4_000, 0));
    expect(last.entries).toBeNull();
    expect(last.start()).toEqual({ from: 4_001, skip: 1_000 });
  });
});
