/** Tests the scrubber, which reads the whole log once a day to find corruption. */

import { describe, expect, it } from "vitest";
import { Scrubber } from "../../../../src/node/replica/scrubber.ts";
import type { DiskLog } from "../../../../src/storage/log/disk-log.ts";
import {
  appendText,
  createLogFixture,
  corruptRecord,
  flushAll,
} from "../../../support/storage/log-fixture.ts";

const DAY_MS = 86_400_000;
/** The simulated duration of one read from the disk. */
const READ_COST_MS = 0.25;
/** The simulated overhead of one iteration of the event loop on a busy machine. */
const ITERATION_COST_MS = 0.4;

describe("Scrubber", () => {
  it("finds corrupt entries with a background scan that uses less than 2% of a CPU core", async () => {
    const { disk, log } = createLogFixture();
    const records: Uint8Array[] = [];
    const write = async (): Promise<void> => {
      for (let i = 0; i < 60; i++) {
        records.push(appendText(log, 1, [`${records.length} ${"x".repeat(3_000)}`]).slice());
        await flushAll(log);
      }
    };
    await write();
    let nowMs = 1_000;
    const readFromDisk: DiskLog["readFromDisk"] = (...args) => {
      nowMs += READ_COST_MS;
      return log.readFromDisk(...args);
    };
    const slowLog = Object.create(log, { readFromDisk: { value: readFromDisk } }) as DiskLog;
    const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs };
    const scrubber = new Scrubber(slowLog, { ...clock, after: () => () => {}, defer: () => {} });
    /** Runs one pass over the log, and returns the fraction of the elapsed time spent working. */
    const runPass = (): number => {
      const { lastPassEndedMs: endedMs } = scrubber;
      const startMs = scrubber.nextDeadlineMs();
      for (let workedMs = 0; ;) {
        const iterationMs = scrubber.nextDeadlineMs();
        nowMs = iterationMs;
        log.tick(nowMs);
        scrubber.tick();
        log.releaseReadBuffers();
        workedMs += nowMs - iterationMs + ITERATION_COST_MS;
        if (scrubber.lastPassEndedMs !== endedMs) return workedMs / (nowMs - startMs);
      }
    };
    // Entries that are written after the scrubber was created are not checked until the next day.
    await write();
    corruptRecord(disk, records[80]!);
    corruptRecord(disk, records[20]!);
    expect(runPass()).toBeLessThan(0.02);
    expect(log.repair.corruptRanges).toMatchObject([{ from: 21, to: 21 }]);
    corruptRecord(disk, records[40]!);
    expect(scrubber.nextDeadlineMs()).toBeGreaterThan(DAY_MS);
    runPass();
    expect(log.repair.corruptRanges.map(({ from }) => from)).toEqual([21, 41, 81]);
    log.close();
  });
});
