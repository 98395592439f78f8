/** Tests the polls of `client.kv.watch` on a server that has more work than it can do. */

import { describe, expect, it, vi } from "vitest";
import type { Clock } from "../../../../src/base/os/clock.ts";
import { WATCH_POLL_MS } from "../../../../src/formats/kv/queries.ts";
import { TURN_BYTES, TurnBudget } from "../../../../src/kv/server/turn-budget.ts";
import type { WatchHistory } from "../../../../src/kv/server/watch-history.ts";
import { WatchPolls } from "../../../../src/kv/server/watch-polls.ts";
import { stub } from "../../../support/stub.ts";

describe("WatchPolls", () => {
  it("returns an unread page in time if earlier polls use up every turn", async () => {
    let nowMs = 0;
    const clock = stub<Clock>({
      monotonicMs: () => nowMs,
      defer: (run) => void setImmediate(run),
    });
    const budget = new TurnBudget(clock);
    const eventsFrom = vi.fn<WatchHistory["eventsFrom"]>(function* () {
      nowMs += WATCH_POLL_MS / 4;
      budget.spend(0, TURN_BYTES);
      yield* [];
    });
    const history = stub<WatchHistory>({ revision: 9, compactRevision: 0, eventsFrom });
    const polls = new WatchPolls(history, stub<Clock>({ ...clock, after: () => () => {} }), budget);
    const key = new Uint8Array([1]);
    const query = { type: "watch", key, rangeEnd: new Uint8Array(), from: 5, skip: 2 } as const;
    const pages = Array.from({ length: 20 }, () => polls.poll(query));
    expect(await pages.at(-1)).toEqual({ type: "events", kvs: [], from: 5, skip: 2 });
    expect(eventsFrom.mock.calls.length).toBeLessThanOrEqual(5);
  });
});
