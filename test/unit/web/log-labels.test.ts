/** Tests when and how much the collector reads from a node's log, with a fake log and clock. */

import { describe, expect, it } from "vitest";
import { MAX_ENTRY_BYTES } from "../../../src/base/limits.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { LogOptions } from "../../../src/client/options.ts";
import type { LogPage } from "../../../src/client/types.ts";
import type { EntryLabel } from "../../../src/formats/trace/events.ts";
import {
  LogLabels,
  type LogReport,
  READ_BUDGET_BYTES,
  WINDOW_ENTRIES,
} from "../../../src/web/log-labels.ts";
import { nodeState } from "../../support/browser/scenes.ts";

const POLL_INTERVAL_MS = 200;

/** A node that returns one entry per page, and the `LogLabels` that read from it. */
class Fixture {
  readonly subject = new LogLabels(this, { monotonicMs: () => this.nowMs });
  nowMs = 0;
  commitIndex: number;
  firstIndex = 1;
  payload = new TextEncoder().encode("hello");
  /** The indexes that have no entry. */
  gap: readonly number[] = [];
  failure: "error" | "empty response" | null = null;
  readonly readTimesMs: number[] = [];
  sentBytes = 0;

  constructor(commitIndex: number) {
    this.commitIndex = commitIndex;
  }

  /** The indexes that have the label of a client entry, in ascending order. */
  get labeled(): number[] {
    const entries = this.subject.labels.filter(({ kind }) => kind === "entry");
    return entries.map(({ index }) => index).sort((a, b) => a - b);
  }

  async *pages({ from, to }: LogOptions = {}): AsyncGenerator<LogPage, void> {
    this.readTimesMs.push(this.nowMs);
    const details = { requestedIndex: Number(from), firstIndex: this.firstIndex };
    if (this.failure === "error") throw new RaftError("BUSY", "busy");
    if (this.failure === "empty response") return;
    if (Number(from) < this.firstIndex) throw new RaftError("TRIMMED", "trimmed", { details });
    for (let index = Number(from); index <= to!; index++) {
      const entry = { index, term: 1, timeMs: 0, kind: "entry", bytes: this.payload } as const;
      const entries = this.gap.includes(index) ? [] : [entry];
      this.sentBytes += entries.length * this.payload.length;
      yield { next: index + 1, entries: () => entries, lines: () => this.payload };
    }
  }

  report(tail: readonly EntryLabel[] = []): LogReport {
    const { commitIndex } = this;
    return { node: 1, state: nodeState({ commitIndex, lastIndex: commitIndex }), tail };
  }

  /** Handles one report per poll interval. */
  async runFor(durationMs: number, nextReport = () => this.report(), isBusy = false) {
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs; this.nowMs += POLL_INTERVAL_MS)
      await this.subject.handleReport(nextReport(), isBusy);
  }
}

describe("LogLabels", () => {
  it("reads the newest committed entries in a few requests, and only once", async () => {
    const fixture = new Fixture(1_000);
    await fixture.runFor(60_000);
    expect(fixture.labeled).toHaveLength(WINDOW_ENTRIES);
    expect(fixture.labeled.at(-1)).toBe(1_000);
    expect(fixture.readTimesMs).toEqual([200, 200, 200, 200]);
  });

  it("retains the committed labels of a report, and forgets those before the window", async () => {
    const fixture = new Fixture(1);
    const tail = [1, 2].map((index) => ({ index, term: 1, kind: "entry", text: "" }));
    await fixture.runFor(1_000, () => fixture.report(tail));
    expect(fixture).toMatchObject({ labeled: [1], readTimesMs: [] });
    fixture.commitIndex += WINDOW_ENTRIES;
    await fixture.runFor(1_000);
    expect(fixture.labeled[0]).toBe(2);
  });

  it.each([MAX_ENTRY_BYTES, READ_BUDGET_BYTES / 16])(
    "stops at its budget if the entries have %d bytes, and has a new one for later entries",
    async (size) => {
      const fixture = new Fixture(100);
      fixture.payload = new Uint8Array(size);
      await fixture.runFor(60_000);
      expect(fixture.sentBytes).toBe(READ_BUDGET_BYTES);
      const count = READ_BUDGET_BYTES / size;
      expect(fixture.labeled).toEqual(Array.from({ length: count }, (_, i) => 101 - count + i));
      fixture.commitIndex += 2;
      await fixture.runFor(1_000);
      expect(fixture.labeled.slice(-2)).toEqual([101, 102]);
    },
  );

  it("reads a requested range up to the commit index or its budget, and stores none", async () => {
    const fixture = new Fixture(100);
    const read = async (from: number, to: number) =>
      (await fixture.subject.readRange(fixture.report(), from, to)).map(({ index }) => index);
    expect(await read(99, 110)).toEqual([99, 100]);
    fixture.payload = new Uint8Array(READ_BUDGET_BYTES / 4);
    expect(await read(1, 100)).toEqual([1, 2, 3, 4]);
    expect(fixture.labeled).toEqual([]);
  });

  it("reads nothing while entries are committed, a report is late, or a node is busy", async () => {
    const fixture = new Fixture(10);
    await fixture.runFor(5_000, () => {
      fixture.commitIndex += 1;
      return fixture.report();
    });
    fixture.commitIndex += 1;
    const lastReport = fixture.report();
    await fixture.runFor(5_000, () => lastReport);
    await fixture.runFor(5_000, undefined, true);
    expect(fixture.readTimesMs).toEqual([]);
    await fixture.runFor(POLL_INTERVAL_MS);
    expect(fixture.labeled).toHaveLength(fixture.commitIndex);
  });

  it.each(["error", "empty response"] as const)(
    "doubles its pause after each %s up to a limit, and resets it after a success",
    async (failure) => {
      const fixture = new Fixture(2);
      const pausesDuring = async (durationMs: number) => {
        fixture.failure = failure;
        fixture.readTimesMs.length = 0;
        await fixture.runFor(durationMs);
        return fixture.readTimesMs.slice(1).map((ms, at) => ms - fixture.readTimesMs[at]!);
      };
      expect(await pausesDuring(100_000)).toEqual([1, 2, 4, 8, 16, 30, 30].map((s) => s * 1_000));
      fixture.failure = null;
      await fixture.runFor(30_000);
      expect(fixture.labeled).toEqual([1, 2]);
      fixture.commitIndex += 1;
      expect(await pausesDuring(4_000)).toEqual([1_000, 2_000]);
    },
  );

  it.each([6, 9, 10])(
    "reads the entries from %d on after a trim, without a pause",
    async (first) => {
      const fixture = new Fixture(10);
      fixture.firstIndex = first;
      await fixture.runFor(60_000);
      expect(fixture.labeled).toHaveLength(11 - first);
      expect(fixture.subject.firstIndex).toBe(first);
      expect(fixture.readTimesMs.at(-1)).toBe(POLL_INTERVAL_MS);
    },
  );

  it("labels an index without an entry, and reads it only once", async () => {
    const fixture = new Fixture(5);
    fixture.gap = [3, 4];
    await fixture.runFor(60_000);
    expect(fixture.labeled).toEqual([1, 2, 5]);
    for (const index of fixture.gap)
      expect(fixture.subject.labels).toContainEqual({ index, term: 1, kind: "no entry", text: "" });
    expect(fixture.readTimesMs.at(-1)).toBe(POLL_INTERVAL_MS);
  });
});
