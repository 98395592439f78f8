/** Tests the order in which large calls get memory and time, and the pace of a server's stream. */

import { describe, expect, it } from "vitest";
import { AdmissionQueue, StepScheduler } from "../../../../../src/kv/etcd/transport/pacing.ts";
import { ServerStream } from "../../../../../src/kv/etcd/transport/server-stream.ts";
import { systemClock } from "../../../../../src/base/os/clock.ts";
import { poolUserOf } from "../../../../../src/service/pool.ts";

const settle = () => new Promise(setImmediate);

describe("AdmissionQueue", () => {
  it("lets connections take turns, and skips a call that has left", async () => {
    const queue = new AdmissionQueue(100);
    const [first, greedy, modest] = [{}, {}, {}];
    const admitted: number[] = [];
    const calls = Array.from({ length: 10 }, (_, at) =>
      queue.reserve(at < 3 ? first : at < 9 ? greedy : modest, 25),
    );
    calls[4]!.release();
    for (const [at, call] of calls.entries())
      if (at !== 4) void call.admitted.then(() => admitted.push(at));
    for (const call of calls.slice(0, 3)) call.release();
    await settle();
    expect(admitted).toEqual([0, 1, 2, 3, 5, 9, 6]);
  });

  it("lets a limited name wait for its own share, on however many connections", () => {
    const queue = new AdmissionQueue(100);
    const shop = poolUserOf(
      { name: "shop", limits: { prefixes: [""], isReadOnly: false } },
      "",
      () => {},
    );
    const other = poolUserOf(null, "10.0.0.1", () => {});
    const calls = [shop, shop, shop, other].map((user) => queue.reserve({}, 1e9, user));
    expect(calls.map((call) => call.isWaiting())).toEqual([false, true, true, false]);
    expect([queue.isFullFor(shop), queue.isFullFor(other)]).toEqual([true, false]);
    calls[0]!.release();
    expect(calls.map((call) => call.isWaiting())).toEqual([false, false, true, false]);
  });

  it("admits two calls of any size, but only one of them on each connection", () => {
    const queue = new AdmissionQueue(100);
    const greedy = {};
    const calls = [greedy, greedy, {}, {}].map((connection) => queue.reserve(connection, 1e9));
    expect(calls.map((call) => call.isWaiting())).toEqual([false, true, false, true]);
  });
});

describe("StepScheduler", () => {
  it("alternates between calls, and returns to the event loop after 2 ms", () => {
    let trace = "";
    const deferred: (() => void)[] = [];
    const scheduler = new StepScheduler({
      ...systemClock,
      monotonicMs: () => trace.length,
      defer: (run) => void deferred.push(run),
    });
    function* work(name: string): Generator<void> {
      trace += name;
      yield;
      trace += name;
    }
    for (const name of "abc") void scheduler.run(work(name), new AbortController().signal);
    for (const run of deferred) {
      run();
      trace += "|";
    }
    expect(trace).toBe("ab|ca|bc|");
  });
});

describe("ServerStream", () => {
  it("takes a response only after a drain, and closes its source when the call ends", async () => {
    const events: unknown[] = [];
    const fullStream = { send: (sent: number) => events.push(sent) < 0, end() {}, setPaused() {} };
    const handler = new ServerStream(fullStream, async function* (first: number) {
      try {
        yield* [first, first + 1, first + 2];
      } finally {
        events.push("closed");
      }
    });
    handler.handleRequest(1);
    await settle();
    expect(events).toEqual([1]);
    handler.handleDrain();
    await settle();
    handler.handleClose();
    await settle();
    expect(events).toEqual([1, 2, "closed"]);
  });
});
