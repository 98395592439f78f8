/** Tests watches on a real store, with a client whose reading the test controls. */

import * as fc from "fast-check";
import { beforeEach, describe, expect, it, vi } from "vitest";
import { runToCompletion, type Steps } from "../../../../../src/base/steps.ts";
import type { ResponseStream } from "../../../../../src/kv/etcd/api.ts";
import { WATCH_FILTER, type WatchResponse } from "../../../../../src/formats/kv/messages.ts";
import {
  MAX_IMMEDIATE_EVENTS,
  MAX_WATCHES,
  PROGRESS_INTERVAL_MS,
  WatchHub,
} from "../../../../../src/kv/etcd/server/watch-hub.ts";
import {
  BATCH_BYTES,
  MAX_UNREAD_RESPONSES,
  WatchStream,
} from "../../../../../src/kv/etcd/server/watch-stream.ts";
import { RESPONSE_BYTES } from "../../../../../src/kv/etcd/server/watch-events.ts";
import { CATCH_UP_STEP_EVENTS } from "../../../../../src/kv/server/watch-history.ts";
import { poolUserOf } from "../../../../../src/service/pool.ts";
import { FakeTime } from "../../../../support/client/fake-time.ts";
import {
  createWatch,
  FakeResponseStream,
  formatWatchResponse,
} from "../../../../support/etcd/fake-response-stream.ts";
import { formatKvs, op, StoreFixture } from "../../../../support/etcd/store-fixture.ts";

let time: FakeTime;
let fixture: StoreFixture;
let hub: WatchHub;
let client: FakeResponseStream<WatchResponse>;
let stream: WatchStream;

function setUp(): void {
  time = new FakeTime();
  fixture = new StoreFixture();
  const headerAt = (revision: number) => ({ clusterId: 1n, memberId: 1n, revision, raftTerm: 1 });
  hub = new WatchHub(fixture.store, time.clock, headerAt);
  client = new FakeResponseStream();
  stream = new WatchStream(hub, client);
}

beforeEach(setUp);

function write(...operations: Parameters<StoreFixture["txn"]>[0]): void {
  fixture.txn(operations);
  hub.publish(fixture.change.events);
}

const put = (key: string, value = ""): void => write(op.put(key, value));
const compact = (revision: number): void => void fixture.apply({ type: "compact", revision });
const watch = (...args: Parameters<typeof createWatch>) =>
  stream.handleRequest(createWatch(...args));
const requestProgress = (): void => stream.handleRequest({ progressRequest: {} });

function drain(room = Infinity): void {
  client.room = room;
  stream.handleDrain();
}

function runDeferred(): void {
  while (time.nextEventMs() <= time.nowMs) time.step();
}

/** Runs the deferred work, and returns the new responses. */
function received(): string[] {
  runDeferred();
  return client.take().map(formatWatchResponse);
}

describe("creating and canceling a watch", () => {
  it("reports only the later changes to the keys in its range", () => {
    put("a", "old");
    watch("a");
    watch("a", "c");
    watch("c", "\0");
    stream.handleRequestsEnd();
    for (const key of ["a", "ab", "c", "\xff"]) put(key, "1");
    expect(received()).toEqual([
      ...["#0 @2: created", "#1 @2: created", "#2 @2: created"],
      ...["#0 @3: put a=1", "#1 @3: put a=1", "#1 @4: put ab=1"],
      ...["#2 @5: put c=1", "#2 @6: put \xff=1"],
    ]);
  });

  it("treats an empty key as the smallest key", () => {
    watch("");
    put("\0");
    expect(received()).toEqual(["#0 @1: created", "#0 @2: put \0="]);
  });

  it("chooses IDs that the client has not given, and does not reuse them", () => {
    watch("a", "", { watchId: 1n });
    watch("a");
    stream.handleRequest({ cancelRequest: { watchId: 0n } });
    watch("a");
    expect(received()).toEqual([
      "#1 @1: created",
      "#0 @1: created",
      "#0 @1: canceled",
      "#2 @1: created",
    ]);
  });

  it.each([
    [createWatch("b", "b"), "mvcc: watcher range is empty"],
    [createWatch("c", "b"), "mvcc: watcher range is empty"],
    [createWatch("b", "", { watchId: 7n }), "mvcc: duplicate watch ID provided on the WatchStream"],
    [
      createWatch("b", "", { startRevision: -1 }),
      "etcdserver: mvcc: required revision has been compacted",
    ],
  ])("rejects invalid request %#, and keeps the other watches", (request, reason) => {
    watch("b", "", { watchId: 7n });
    stream.handleRequest(request);
    put("b");
    expect(received().slice(1)).toEqual([`#-1 @1: created, canceled, ${reason}`, "#7 @2: put b="]);
  });

  it("sends nothing after the cancellation, and ignores an unknown ID", () => {
    put("a");
    watch("a", "", { startRevision: 1 });
    for (const watchId of [0n, 0n, 9n]) stream.handleRequest({ cancelRequest: { watchId } });
    put("a");
    expect(received()).toEqual(["#0 @2: created", "#0 @2: canceled"]);
  });

  it("copies the key, because the transport may reuse its buffer", () => {
    put("a");
    const request = createWatch("a", "", { startRevision: 1 });
    stream.handleRequest(request);
    request.createRequest!.key.fill(0);
    expect(received()).toEqual(["#0 @2: created", "#0 @2: put a="]);
  });

  it("rejects a watch beyond the server's limit, until a stream closes", () => {
    const other = new WatchStream(hub, new FakeResponseStream());
    const request = createWatch("a");
    for (let count = 0; count < MAX_WATCHES; count++) other.handleRequest(request);
    watch("a");
    other.handleClose();
    watch("a");
    expect(received()).toEqual([
      "#-1 @1: created, canceled, etcdserver: too many requests",
      "#0 @1: created",
    ]);
  });

  it("gives a limited name a quarter of the watches, and of each step of past events", () => {
    const limits = { prefixes: [""], isReadOnly: true };
    const monitor = poolUserOf({ name: "monitor", limits }, "", () => {});
    for (let count = 0; count < 100; count++) put("a");
    const steps: (() => void)[] = [];
    hub = new WatchHub(
      fixture.store,
      { ...time.clock, defer: (run) => void steps.push(run) },
      hub.headerAt,
    );
    const request = createWatch("b", "", { startRevision: 1 });
    for (let streams = 0; streams < 100; streams++) {
      const greedy = new WatchStream(hub, new FakeResponseStream(), monitor);
      for (let count = 0; count < 300; count++) greedy.handleRequest(request);
    }
    expect(hub.size).toBe(MAX_WATCHES / 4);
    new WatchStream(hub, client).handleRequest(createWatch("a", "", { startRevision: 101 }));
    steps[0]!();
    expect(client.take().map(formatWatchResponse)).toEqual(["#0 @101: created", "#0 @101: put a="]);
  });

  it("lets most watches of a limited name lag if a write concerns thousands of them", async () => {
    const limits = { prefixes: [""], isReadOnly: true };
    const reader = new FakeResponseStream<WatchResponse>();
    const greedy = new WatchStream(
      hub,
      reader,
      poolUserOf({ name: "m", limits }, "", () => {}),
    );
    for (let count = 0; count < 10_000; count++) greedy.handleRequest(createWatch("a"));
    watch("a");
    reader.take();
    put("a");
    put("a");
    const early = reader.take();
    expect(early.length).toBeLessThan(2_500);
    expect(client.take()).toHaveLength(3);
    await time.run(1_000);
    expect([...early, ...reader.take()].flatMap(({ events }) => events)).toHaveLength(20_000);
  });

  it.each([
    ["lag", createWatch("a")],
    ["start in the future", createWatch("a", "", { startRevision: 102 })],
    ["have a nearby range", createWatch("A", "a")],
  ])("stops examining the watches of a limited name that %s", async (_, request) => {
    const limits = { prefixes: [""], isReadOnly: true };
    const reader = new FakeResponseStream<WatchResponse>();
    const user = poolUserOf({ name: "m", limits }, "", () => {});
    const greedy = new WatchStream(hub, reader, user);
    const add = vi.spyOn(hub, "add");
    for (let count = 0; count < 3_000; count++) greedy.handleRequest(request);
    for (let count = 0; count < 99; count++) put("a");
    const [last] = add.mock.lastCall!;
    const { start } = last;
    const examine = vi.fn<() => string>(() => start);
    Object.defineProperty(last, "start", { get: examine });
    const handlers = [vi.spyOn(greedy, "handleEvents"), vi.spyOn(greedy, "handleUnpublished")];
    put("a");
    for (const spy of [examine, ...handlers]) expect(spy.mock.calls.length).toBe(0);

    // The watches report what is written while they lag, and after they have caught up.
    reader.take();
    for (const value of ["lagging", "current"]) {
      write(op.put("A", value), op.put("a", value));
      await time.run(1_000);
      const own = reader.take().filter(({ watchId }) => watchId === last.id);
      expect(own.map(formatWatchResponse).join()).toContain(`=${value}`);
    }
  });

  it("rejects a watch while the keys of all watches are too large", () => {
    const other = new WatchStream(hub, new FakeResponseStream());
    const request = createWatch("a".repeat(500_000), "b".repeat(500_000));
    for (let count = 0; count < 32; count++) other.handleRequest(request);
    watch("a");
    other.handleRequest({ cancelRequest: { watchId: 0n } });
    watch("a");
    expect(received()).toEqual([
      "#-1 @1: created, canceled, etcdserver: too many requests",
      "#0 @1: created",
    ]);
  });
});

describe("the work for many watches", () => {
  const fill = (keys: number): void => {
    for (let at = 0; at < keys; at++) put(`k${at}`);
  };
  const countEvents = (): number =>
    client.take().reduce((sum, { events }) => sum + events.length, 0);

  it("is limited while a command is applied, and the other watches catch up", () => {
    fill(1_000);
    for (let count = 0; count < 300; count++) watch("k", "l");
    write(op.delete("k", "l"));
    expect(countEvents()).toBe(200 * 1_000);
    runDeferred();
    expect(countEvents()).toBe(100 * 1_000);
  });

  it("does not grow with their number for a request for progress", () => {
    for (let count = 0; count < 100; count++) watch("a");
    const reads = vi.spyOn(fixture.store, "revision", "get");
    requestProgress();
    expect(reads.mock.calls.length).toBeLessThan(5);
    expect(received().at(-1)).toMatch(/^#-1 @1/);
  });

  it("leaves only a small batch of past events with a client that does not read", () => {
    fill(2_000);
    client.room = 2;
    watch("k", "l", { startRevision: 1 });
    runDeferred();
    const count = countEvents();
    expect([count > 0, count <= 160]).toEqual([true, true]);
  });
});

describe.each(["new", "past"])("%s events", (age) => {
  function watchWhile(change: () => void, fields: Parameters<typeof createWatch>[2]): void {
    if (age === "past") change();
    watch("a", "z", { startRevision: 1, ...fields });
    if (age === "past") return;
    runDeferred();
    change();
  }

  it.each([
    [{}, "put a=1, delete a="],
    [{ prevKv: true }, "put a=1, delete a= (was a=1)"],
    [{ filters: [WATCH_FILTER.noPut] }, "delete a="],
    [{ filters: [WATCH_FILTER.noDelete, 9] }, "put a=1"],
    [{ filters: [WATCH_FILTER.noPut, WATCH_FILTER.noDelete] }, ""],
  ])("honor the options %j", (fields, expected) => {
    watchWhile(() => [op.put("a", "1"), op.delete("a")].forEach((each) => write(each)), fields);
    const contents = received().map((line) => line.split(": ")[1]);
    expect(contents.slice(1).join(", ")).toBe(expected);
  });

  it.each([
    [false, [[5, false]]],
    [
      true,
      [
        [2, true],
        [2, true],
        [1, false],
      ],
    ],
  ])("of one large revision are split only into fragments (fragment: %s)", (fragment, expected) => {
    const puts = "abcde".split("").map((key) => op.put(key, ".".repeat(0.6 * RESPONSE_BYTES)));
    watchWhile(() => write(...puts), { fragment });
    runDeferred();
    const shapes = client.responses.map((response) => [response.events.length, response.fragment]);
    expect(shapes.slice(1)).toEqual(expected);
  });
});

describe("the start revision", () => {
  it("may be one that this server has not reached", () => {
    watch("a", "", { startRevision: 4 });
    for (const value of "234") put("a", value);
    expect(received()).toEqual(["#0 @1: created", "#0 @4: put a=4"]);
  });

  it("may be the compaction revision, even if that is a deletion, but no earlier one", () => {
    put("a");
    write(op.delete("a"));
    compact(3);
    watch("a", "", { startRevision: 3 });
    watch("a", "", { startRevision: 2 });
    expect(received().slice(2)).toEqual(["#0 @3: delete a=", "#1 @0: canceled, compacted at 3"]);
    put("a");
    expect(received()).toEqual(["#0 @4: put a="]);
  });

  it("may be far back without blocking the process", () => {
    const puts = Array.from({ length: 100 }, (_, at) => op.put(`k${at}`));
    for (let count = 0; count < 250; count++) write(...puts);
    watch("k", "l", { startRevision: 1 });
    const counts: number[] = [];
    while (time.nextEventMs() <= time.nowMs) {
      time.step();
      counts.push(client.take().flatMap(({ events }) => events).length);
    }
    expect(Math.max(...counts)).toBeLessThanOrEqual(CATCH_UP_STEP_EVENTS + 100);
    expect(counts.reduce((sum, count) => sum + count)).toBe(25_000);
  });

  it("gives a partial batch of past events the revision of its last event", () => {
    for (let count = 0; count < 3; count++) put("a", ".".repeat(0.6 * BATCH_BYTES));
    put("b");
    watch("a", "", { startRevision: 1 });
    runDeferred();
    expect(client.responses.map(({ header }) => header.revision)).toEqual([5, 3, 5]);
  });
});

describe("a client that does not read", () => {
  it("is sent no events until it has drained, and then all of them", () => {
    client.room = 1;
    watch("a");
    for (const value of "123") put("a", value);
    expect(received()).toEqual(["#0 @1: created"]);
    drain();
    put("a", "4");
    expect(received()).toEqual(["#0 @5: put a=1, put a=2, put a=3, put a=4"]);
  });

  it("loses only the watches whose unsent events have been compacted", () => {
    client.room = 2;
    watch("a");
    watch("quiet");
    put("a");
    put("a");
    compact(3);
    put("quiet");
    drain();
    expect(received().slice(2)).toEqual(["#0 @0: canceled, compacted at 3", "#1 @4: put quiet="]);
  });

  it("has its requests paused once many responses are unread", () => {
    client.room = 0;
    for (let count = 1; count < MAX_UNREAD_RESPONSES; count++) watch("a");
    expect(client.isPaused).toBe(false);
    watch("a");
    expect(client.isPaused).toBe(true);
    drain();
    expect(client.isPaused).toBe(false);
  });

  it("receives every event once and in order, whenever it reads", async () => {
    const key = fc.constantFrom("a", "b", "c");
    const step = fc.oneof(
      fc.record({ keys: fc.uniqueArray(key, { minLength: 1 }) }),
      fc.record({ watched: key, startRevision: fc.nat(12) }),
      fc.record({ room: fc.integer({ min: 1, max: 3 }) }),
      fc.constant("step" as const),
    );
    const property = fc.property(fc.array(step, { size: "medium" }), (steps) => {
      setUp();
      client.room = 2;
      const watches: { watched: string; from: number }[] = [];
      for (const each of steps) {
        if (each === "step") {
          if (time.nextEventMs() <= time.nowMs) time.step();
        } else if ("keys" in each) write(...each.keys.map((name) => op.put(name)));
        else if ("room" in each) drain(each.room);
        else {
          const { watched, startRevision } = each;
          watches.push({ watched, from: startRevision || fixture.store.revision + 1 });
          watch(watched, "\0", { startRevision });
        }
      }
      drain();
      runDeferred();
      for (const [id, { watched, from }] of watches.entries()) {
        const own = client.responses.filter(({ watchId }) => watchId === BigInt(id));
        const expected = [...fixture.store.eventsFrom(from)]
          .map(({ kv }) => kv)
          .filter((kv) => kv.key[0]! >= watched.charCodeAt(0));
        expect(own.flatMap(({ events }) => events.map(({ kv }) => kv))).toEqual(expected);
      }
    });
    await fc.assert(property);
  });
});

describe("progress notifications", () => {
  it("answer a request with the current revision, for all watches of the stream", () => {
    watch("a");
    put("b");
    requestProgress();
    expect(received()).toEqual(["#0 @1: created", "#-1 @2: progress"]);
  });

  it("answer a request only after the events that they cover", () => {
    put("a");
    client.room = 1;
    watch("a", "", { startRevision: 1 });
    requestProgress();
    expect(received()).toEqual(["#0 @2: created"]);
    drain();
    expect(received()).toEqual(["#0 @2: put a=", "#-1 @2: progress"]);
  });

  it("are not sent without a watch, or before the start revision of a watch", async () => {
    requestProgress();
    watch("a", "", { startRevision: 2, progressNotify: true });
    requestProgress();
    await time.run(2 * PROGRESS_INTERVAL_MS);
    put("b");
    requestProgress();
    expect(received()).toEqual(["#0 @1: created", "#-1 @2: progress"]);
  });

  it("are sent periodically to an idle watch that has asked for them", async () => {
    watch("a", "", { progressNotify: true });
    watch("b", "", { progressNotify: true });
    watch("c");
    put("b");
    received();
    await time.run(PROGRESS_INTERVAL_MS);
    expect(received()).toEqual(["#0 @2: progress"]);
    await time.run(PROGRESS_INTERVAL_MS);
    expect(received()).toEqual(["#0 @2: progress", "#1 @2: progress"]);
    stream.handleClose();
    await time.run(PROGRESS_INTERVAL_MS);
    expect(time.nextEventMs()).toBe(Infinity);
  });

  it("are not sent periodically to a watch that has unsent events", async () => {
    client.room = 1;
    watch("a", "", { progressNotify: true });
    put("a");
    await time.run(PROGRESS_INTERVAL_MS - 1);
    client.room = Infinity;
    // Drain at the instant of the timer, so that the timer runs before the watch has caught up.
    time.nowMs += 1;
    stream.handleDrain();
    expect(received()).toEqual(["#0 @1: created", "#0 @2: put a="]);
  });
});

describe("a large deletion", () => {
  it.each(["up to date", "lagging"])("reaches all watches that are %s", (state) => {
    const count = MAX_IMMEDIATE_EVENTS + 5;
    for (let at = 0; at < count; at++) fixture.put(`k${at}`);
    const startRevision = fixture.store.revision + 1;
    const createWatches = (): void => {
      for (const prevKv of [false, false, true]) watch("k", "l", { startRevision, prevKv });
      watch("k1", "", { startRevision });
    };
    if (state === "up to date") createWatches();
    put("k1");
    write(op.delete("k", "l"));
    put("k1");
    if (state === "lagging") createWatches();
    runDeferred();
    const responses = client.take().filter(({ created }) => !created);
    const deletions = [count, count, count, 1].map((expected, id) => {
      const own = responses.filter(({ watchId }) => watchId === BigInt(id));
      expect(own.map(({ events }) => events.length)).toEqual([1, expected, 1]);
      expect(own.map(({ header }) => header.revision - startRevision)).toEqual([0, 1, 2]);
      return own[1]!.events;
    });
    expect(deletions.map(([event]) => event!.prevKv !== null)).toEqual([false, false, true, false]);
  });

  describe("behind a transport that limits memory", () => {
    const COUNT = 5_000;

    /** Deletes the watched keys, and returns the steps that the transport has received. */
    function deleteWatched(isAdmitted: boolean): Steps<readonly WatchResponse[]> {
      const sendLarge = vi.fn<Required<ResponseStream<WatchResponse>>["sendLarge"]>(
        () => isAdmitted,
      );
      Object.assign(client, { sendLarge });
      for (let at = 0; at < COUNT; at++) fixture.put(`k${1_000 + at}`, `v${at}`);
      watch("k", "l", { prevKv: true });
      write(op.delete("k", "l"));
      put("k");
      expect(received()).toEqual([`#0 @${COUNT + 1}: created`]);
      expect(sendLarge.mock.calls[0]![0]).toBeGreaterThan(COUNT * 500);
      return sendLarge.mock.calls[0]![1];
    }

    function expectAllEvents([response]: readonly WatchResponse[]): void {
      expect(response!.header.revision).toBe(COUNT + 2);
      expect(formatKvs(response!.events.map(({ prevKv }) => prevKv!))).toEqual(
        Array.from({ length: COUNT }, (_, at) => `k${1_000 + at}=v${at}`),
      );
      drain();
      expect(received()).toEqual([`#0 @${COUNT + 3}: put k=`]);
    }

    it("is created in steps, and survives a compaction once it is admitted", () => {
      const steps = deleteWatched(true);
      compact(COUNT + 3);
      expect(steps.next().done).toBe(false);
      expectAllEvents(runToCompletion(steps));
    });

    it("is read from the history if it has had to wait", () => {
      expectAllEvents(runToCompletion(deleteWatched(false)));
    });

    it("is not retained while it waits, so a compaction cancels the watch", () => {
      const steps = deleteWatched(false);
      compact(COUNT + 3);
      expect(runToCompletion(steps).map(formatWatchResponse)).toEqual([
        `#0 @0: canceled, compacted at ${COUNT + 3}`,
      ]);
      drain();
      expect([received(), hub.size]).toEqual([[], 0]);
    });
  });
});

describe("a watch that starts at a compacted revision", () => {
  it("reports a put of that revision, unless it needs the discarded previous value", () => {
    for (const [key, value] of ["a1", "a2", "b1", "a3"]) put(key!, value);
    compact(4);
    watch("a", "", { startRevision: 3 });
    watch("a", "", { startRevision: 3, prevKv: true });
    runDeferred();
    expect(client.take().slice(2).map(formatWatchResponse)).toEqual([
      "#0 @3: put a=2",
      "#1 @0: canceled, compacted at 4",
      "#0 @5: put a=3",
    ]);
  });
});
