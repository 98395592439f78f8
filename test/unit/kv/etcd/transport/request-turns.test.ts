/** Tests how clients, connections and calls share the time for their requests. */

import { PassThrough } from "node:stream";
import { describe, expect, it, vi } from "vitest";
import { RequestTurns } from "../../../../../src/kv/etcd/transport/request-turns.ts";
import { systemClock } from "../../../../../src/base/os/clock.ts";
import {
  grpcMessage,
  httpPost,
  TransportFixture,
} from "../../../../support/etcd/transport-fixture.ts";

const WAIT = { timeout: 20_000, interval: 5 };

/** Records one letter for each millisecond of work, and a bar for each pass of the event loop. */
class Trace {
  text = "";
  readonly #deferred: (() => void)[] = [];
  readonly turns = new RequestTurns({
    ...systemClock,
    monotonicMs: () => this.text.length,
    defer: (run) => void this.#deferred.push(run),
  });

  /** Starts a call with `count` requests, each of which records `work`. */
  start(name: string, connection: object, work: string, count: number): void {
    this.turns.run(name, connection, () => {
      this.text += work;
      return --count > 0;
    });
  }

  finish(): string {
    for (const run of this.#deferred) {
      this.text += "|";
      run();
    }
    return this.text;
  }
}

describe("RequestTurns", () => {
  it("runs requests at once while their client has time left", () => {
    const trace = new Trace();
    trace.start("a", {}, "a", 7);
    trace.start("b", {}, "b", 2);
    expect(trace.finish()).toBe("aaaaabb|aa");
  });

  it("makes a client skip the turns that a slow request has used", () => {
    const trace = new Trace();
    trace.start("a", {}, "a".repeat(15), 2);
    trace.start("b", {}, "b", 15);
    trace.turns.expire();
    expect(trace.finish()).toBe(`${"a".repeat(15)}bbbbb|bbbbb|bbbbb|${"a".repeat(15)}|||`);
  });

  it("gives a client no more time for more connections", () => {
    const trace = new Trace();
    for (const work of "xyz") trace.start("a", {}, work, 5);
    trace.start("b", {}, "b", 14);
    expect(trace.finish()).toBe("xxxxxbbbbb|yyyyybbbbb|zzzzzbbbb|");
  });

  it("gives a connection no more time for more calls", () => {
    const trace = new Trace();
    const greedy = {};
    for (const work of "xyz") trace.start("a", greedy, work, 6);
    trace.start("a", {}, "b", 6);
    expect(trace.finish()).toBe("xxxxx|xyzyz|bbbbb|yzyzy|bzyz");
  });

  it("passes on the input of a connection in slices, and only in its turns", async () => {
    const trace = new Trace();
    const input = new PassThrough({ highWaterMark: 1 << 20 });
    input.on("data", () => (trace.text += "a"));
    trace.turns.pace("a", {}, input);
    input.write(Buffer.alloc(7 * 16_384));
    await vi.waitUntil(() => trace.text !== "", WAIT);
    expect(trace.finish()).toBe("aaaaa|aa");
  });

  it("passes on no further input while a call of the connection waits", async () => {
    const trace = new Trace();
    const input = new PassThrough({ highWaterMark: 1 << 20 });
    input.on("data", () => {
      trace.text += "i";
      trace.start("a", input, "c", 6);
    });
    trace.turns.pace("a", input, input);
    input.write(Buffer.alloc(2 * 16_384));
    await vi.waitUntil(() => trace.text !== "", WAIT);
    expect(trace.finish().replaceAll("|", "")).toBe("icccccc".repeat(2));
  });
});

describe("a stream with many slow requests", () => {
  const count = 500;

  it.each(["gRPC", "JSON"])(
    "lets another connection go first, and loses none (%s)",
    async (kind) => {
      const fixture = await TransportFixture.start();
      let handled = 0;
      let handledBeforePut = count;
      fixture.api.respond = () => ((handledBeforePut = handled), {});
      fixture.api.onStream = (handler) => {
        handler.handleRequest = () => {
          if (handled++ === 0) other.socket.write(httpPost("/v3/kv/put", "{}"));
          Bun.sleepSync(1);
        };
      };
      const other = await fixture.connect();
      if (kind === "JSON") await fixture.connect(httpPost("/v3/watch", "{}".repeat(count)));
      else fixture.openGrpc("Watch/Watch").end(Buffer.concat(Array(count).fill(grpcMessage())));
      await vi.waitUntil(() => fixture.api.streams[0]?.hasRequestsEnded, WAIT);
      expect(handled).toBe(count);
      expect(handledBeforePut).toBeLessThan(count);
    },
  );

  it("is held back by flow control, instead of filling the buffers", async () => {
    const fixture = await TransportFixture.start({ maxBufferedBytes: 1 << 20 });
    fixture.api.onStream = (handler) => (handler.handleRequest = () => Bun.sleepSync(1));
    // Each request is an unknown field of 8 KiB.
    const request = grpcMessage(`7a8040 ${"00".repeat(8_192)}`);
    fixture.openGrpc("Watch/Watch").end(Buffer.concat(Array(count).fill(request)));
    const { streams } = fixture.api;
    await vi.waitUntil(() => streams[0]?.hasRequestsEnded || streams[0]?.closes, WAIT);
    expect(streams[0]!.hasRequestsEnded).toBe(true);
  });
});
