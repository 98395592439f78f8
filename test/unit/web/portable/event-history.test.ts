/** Tests the server's bounded buffer of events. */

import { describe, expect, it } from "vitest";
import type { NodeState, TraceEvent } from "../../../../src/formats/trace/events.ts";
import { EventHistory } from "../../../../src/web/portable/event-history.ts";

function timerEvent(node: number, timeMs: number): TraceEvent {
  const state = { term: timeMs } as NodeState;
  return { type: "timer", node, timeMs, state, changes: [], entries: [], folded: 7, skipped: 0 };
}

describe("EventHistory", () => {
  it("splits many events over several reads, without a gap or a repeat", () => {
    const history = new EventHistory();
    const events = Array.from({ length: 2_500 }, (_, at) => timerEvent(1, at));
    for (const event of events) history.add(event);
    const first = history.read(0);
    const second = history.read(first.cursor);
    expect([first.hasMore, second.hasMore]).toEqual([true, false]);
    expect([...first.events, ...second.events]).toEqual(events);
    expect(history.read(second.cursor).events).toEqual([]);
  });

  it("starts with the state of each node if events were evicted", () => {
    const history = new EventHistory(2);
    history.add(timerEvent(1, 1));
    history.add(timerEvent(1, 2));
    history.add({ type: "down", node: 1, cause: "killed", timeMs: 3 });
    history.add(timerEvent(2, 4));
    history.add({ type: "down", node: 2, cause: "unreachable", timeMs: 5 });
    history.add({ type: "up", node: 2, timeMs: 6 });
    history.add(timerEvent(2, 7));
    history.add(timerEvent(2, 8));
    expect(history.read(1)).toMatchObject({
      droppedEvents: 5,
      cursor: 8,
      events: [
        { type: "change", node: 1, state: { term: 2 }, folded: 0 },
        { type: "down", node: 1 },
        { type: "change", node: 2, state: { term: 4 } },
        { type: "timer", timeMs: 7 },
        { type: "timer", timeMs: 8 },
      ],
    });
    expect(history.read(6)).toMatchObject({ droppedEvents: 0, events: { length: 2 } });
  });
});
