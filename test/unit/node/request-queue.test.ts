/** Tests how a node shares its time among requests, with a clock that only requests advance. */

import { describe, expect, it } from "vitest";
import {
  MAX_QUEUED_PER_CONNECTION,
  MAX_QUEUED_REQUEST_BYTES,
  MAX_REQUEST_DELAY_MS,
  RequestQueue,
} from "../../../src/node/request-queue.ts";
import { TIME_SLICE_MS } from "../../../src/node/time-slice.ts";
import type { Connection } from "../../../src/network/transport/types.ts";
import { stub } from "../../support/stub.ts";

const [greedy, modest] = [stub<Connection>({}), stub<Connection>({})];

/** Creates a queue in which every request takes `costMs`. `served` lists their first bytes. */
function setUp(costMs = TIME_SLICE_MS) {
  let nowMs = 0;
  const deferred: (() => void)[] = [];
  const served: number[] = [];
  const clock = { monotonicMs: () => nowMs, defer: (run: () => void) => void deferred.push(run) };
  const queue = new RequestQueue(clock, (_from, { body }) => {
    served.push(body[0]!);
    nowMs += costMs;
  });
  const send = (from: Connection, label: number, bytes = 1): void => {
    const body = new Uint8Array(bytes).fill(label);
    queue.handleRequest(
      from,
      { type: "request", attemptId: 1, hops: 0, caller: null, body },
      nowMs,
    );
    // The transport reuses the buffer after the call.
    body.fill(0);
  };
  const runNextSlice = (): void => deferred.shift()?.();
  const drain = (): void => {
    while (deferred.length > 0) runNextSlice();
  };
  return { queue, served, send, runNextSlice, drain };
}

describe("RequestQueue", () => {
  it("returns to the event loop after each time slice, and preserves the order", () => {
    const { queue, served, send, runNextSlice, drain } = setUp(TIME_SLICE_MS / 2);
    for (const label of [1, 2, 3, 4, 5]) send(greedy, label);
    expect(served).toEqual([1, 2]);
    runNextSlice();
    send(greedy, 6);
    expect(served).toEqual([1, 2, 3, 4]);
    drain();
    send(greedy, 7);
    expect(served).toEqual([1, 2, 3, 4, 5, 6, 7]);
    expect(queue).toMatchObject({ queuedBytes: 0, dropCount: 0 });
  });

  it("serves another client promptly while one client exceeds its limit", () => {
    const { queue, served, send, drain } = setUp();
    for (let i = 0; i < 1 + MAX_QUEUED_PER_CONNECTION + 10; i++) send(greedy, 1);
    send(modest, 2);
    expect(queue.dropCount).toBe(10);
    drain();
    expect(served.slice(0, 4)).toEqual([1, 1, 2, 1]);
  });

  it("drops requests while the waiting requests use too much memory", () => {
    const { served, send, drain } = setUp();
    send(greedy, 1);
    send(greedy, 2, MAX_QUEUED_REQUEST_BYTES);
    send(modest, 3);
    drain();
    expect(served).toEqual([1, 2]);
  });

  it("drops a request that has waited too long", () => {
    const { queue, served, send, drain } = setUp(MAX_REQUEST_DELAY_MS + 1);
    for (const label of [1, 2, 3]) send(greedy, label);
    drain();
    expect(served).toEqual([1, 2]);
    expect(queue).toMatchObject({ queuedBytes: 0, dropCount: 1 });
  });
});
