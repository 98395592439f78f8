/** Tests the numbering, the overflow and the pages of a node's event buffer. */

import { describe, expect, it } from "vitest";
import {
  EventBuffer,
  MAX_BUFFERED_EVENTS,
  MAX_PAGE_CHARACTERS,
} from "../../../../src/node/recorder/event-buffer.ts";
import { TRACE_REPORT } from "../../../support/fuzz/sample-trace.ts";

/** Returns a buffer after `count` events, each of which has its sequence number as its time. */
function bufferWith(count: number): EventBuffer {
  const buffer = new EventBuffer();
  for (let timeMs = 0; timeMs < count; timeMs++)
    buffer.push({ ...TRACE_REPORT.events[0]!, timeMs });
  return buffer;
}

describe("EventBuffer", () => {
  it("returns the events from the requested sequence number on", () => {
    expect(bufferWith(5).read(3)).toMatchObject({
      firstSequence: 3,
      events: [{ timeMs: 3 }, { timeMs: 4 }],
      hasMore: false,
    });
  });

  it("returns an empty page at the next sequence number if the request is past the end", () => {
    expect(bufferWith(5).read(99)).toEqual({ firstSequence: 5, events: [], hasMore: false });
  });

  it("returns every retained event once after an overflow, in pages of limited size", () => {
    const buffer = bufferWith(MAX_BUFFERED_EVENTS + 10);
    const times: number[] = [];
    let page = buffer.read(0);
    expect(page.firstSequence).toBe(10);
    for (; ; page = buffer.read(page.firstSequence + page.events.length)) {
      expect(JSON.stringify(page.events).length).toBeLessThan(MAX_PAGE_CHARACTERS * 1.1);
      times.push(...page.events.map(({ timeMs }) => timeMs));
      if (!page.hasMore) break;
    }
    expect(times).toEqual(Array.from({ length: MAX_BUFFERED_EVENTS }, (_, i) => i + 10));
  });
});
