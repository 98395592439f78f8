/** Compares the watches of both protocols with plain scans, and counts their work. */

import * as fc from "fast-check";
import { describe, expect, it, vi } from "vitest";
import {
  EVENT_TYPE,
  type KeyValue,
  WATCH_FILTER,
  type WatchCreateRequest,
  type WatchEvent,
  type WatchResponse,
} from "../../../../src/formats/kv/messages.ts";
import { SIZE_LIMITS } from "../../../../src/formats/kv/limits.ts";
import type { StoreCommand } from "../../../../src/formats/kv/commands.ts";
import { BATCH_BYTES } from "../../../../src/formats/kv/queries.ts";
import { WatchHub } from "../../../../src/kv/etcd/server/watch-hub.ts";
import { WatchStream } from "../../../../src/kv/etcd/server/watch-stream.ts";
import { TurnBudget } from "../../../../src/kv/server/turn-budget.ts";
import { WatchPolls } from "../../../../src/kv/server/watch-polls.ts";
import type { Store } from "../../../../src/kv/store/store.ts";
import { FakeTime } from "../../../support/client/fake-time.ts";
import { createWatch, FakeResponseStream } from "../../../support/etcd/fake-response-stream.ts";
import {
  formatKvs,
  op,
  StoreFixture,
  TINY_LAYOUT,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";
import { StoreModel } from "../../../support/etcd/store-model.ts";

type Operations = Parameters<typeof txnRequest>[0];

/** The watches of etcd's protocol on one store. Each has a stream of its own. */
class EtcdWatches {
  readonly time = new FakeTime();
  readonly hub: WatchHub;

  constructor(store: Store) {
    const headerAt = (revision: number) => ({ clusterId: 1n, memberId: 1n, revision, raftTerm: 1 });
    this.hub = new WatchHub(store, this.time.clock, headerAt);
  }

  add(createRequest: WatchCreateRequest) {
    const client = new FakeResponseStream<WatchResponse>();
    const stream = new WatchStream(this.hub, client);
    stream.handleRequest({ createRequest });
    return { client, stream };
  }

  runDeferred(): void {
    while (this.time.nextEventMs() <= this.time.nowMs) this.time.step();
  }
}

async function readWithEtcd(store: Store, request: WatchCreateRequest): Promise<KeyValue[]> {
  const watches = new EtcdWatches(store);
  const { client } = watches.add(request);
  watches.runDeferred();
  return client.responses.flatMap(({ events }) => events.map(({ kv }) => kv));
}

/** Polls like `client.kv.watch`, up to the end of the history. */
async function readWithPolls(store: Store, request: WatchCreateRequest): Promise<KeyValue[]> {
  const { clock } = new FakeTime();
  const expireAtOnce = (_: number, run: () => void) => (queueMicrotask(run), () => {});
  const budget = new TurnBudget({ defer: queueMicrotask });
  const polls = new WatchPolls(store, { ...clock, after: expireAtOnce }, budget);
  const { key, rangeEnd, startRevision } = request;
  const kvs: KeyValue[] = [];
  for (let from = startRevision, skip = 0; from <= store.revision;) {
    const page = await polls.poll({ type: "watch", key, rangeEnd, from, skip });
    if (page === "compacted") throw new Error("a retained revision counts as compacted");
    kvs.push(...page.kvs);
    ({ from, skip } = page);
  }
  return kvs;
}

const requestOf = (...args: Parameters<typeof createWatch>): WatchCreateRequest =>
  createWatch(...args).createRequest!;

/** Returns the events that a watch must report, given all events of the store. */
function scan(events: readonly WatchEvent[], request: WatchCreateRequest): WatchEvent[] {
  const [start, end] = [request.key, request.rangeEnd].map((key) => String.fromCharCode(...key));
  return events
    .filter(({ type, kv }) => {
      const key = String.fromCharCode(...kv.key);
      const isInRange = end === "" ? key === start : key >= start! && (end === "\0" || key < end!);
      const filter = type === EVENT_TYPE.put ? WATCH_FILTER.noPut : WATCH_FILTER.noDelete;
      return (
        isInRange && kv.modRevision >= request.startRevision && !request.filters.includes(filter)
      );
    })
    .map((event) => (request.prevKv ? event : { ...event, prevKv: null }));
}

const randomKey = fc.constantFrom(..."abcdefghij".split(""));
const randomRange = fc.oneof(
  fc.tuple(randomKey, fc.constantFrom("", "", "\0")),
  fc.uniqueArray(randomKey, { minLength: 2, maxLength: 2 }).map((keys) => keys.toSorted()),
);
/** A run of writes to one key, or to many next to it, is what a watch of other keys may skip. */
const randomWrites: fc.Arbitrary<Operations[]> = fc.oneof(
  // Large values end a batch early.
  fc
    .tuple(fc.uniqueArray(randomKey, { minLength: 1, maxLength: 3 }), fc.constantFrom(1, 1, 9_000))
    .map(([keys, size]) => [keys.map((key) => op.put(key, "v".repeat(size)))]),
  randomRange.map(([key, end]) => [[op.delete(key, end)]]),
  fc
    .tuple(randomKey, fc.integer({ min: 1, max: 25 }), fc.boolean())
    .map(([key, length, isOneRevision]) =>
      isOneRevision
        ? [Array.from({ length }, (_, at) => op.put(`${key}${at}`))]
        : Array.from({ length }, (_, at) => [op.put(key, `${at}`)]),
    ),
);
const randomWatch = fc.record({
  range: randomRange,
  /** The start, as a percentage of the retained history. */
  percent: fc.constantFrom(0, 0, 30, 70, 100),
  prevKv: fc.boolean(),
  filters: fc.constantFrom<number[]>([], [], [WATCH_FILTER.noPut], [WATCH_FILTER.noDelete]),
});
const randomCompaction = fc.record({ compactAt: fc.constantFrom(10, 50, 100) });

/** A store and its model, which receive the same commands. */
class History {
  readonly fixture = new StoreFixture({}, TINY_LAYOUT);
  readonly model = new StoreModel(SIZE_LIMITS);

  write(operations: Operations): void {
    this.#apply({ type: "txn", request: txnRequest(operations) });
  }

  compact(percent: number): void {
    this.#apply({ type: "compact", revision: this.#revisionAt(percent) });
  }

  toRequest(watch: typeof randomWatch extends fc.Arbitrary<infer Value> ? Value : never) {
    const { range, percent, prevKv, filters } = watch;
    const startRevision = this.#revisionAt(percent);
    return requestOf(range[0], range[1], { startRevision, prevKv, filters });
  }

  #revisionAt(percent: number): number {
    const first = Math.max(1, this.model.compactRevision);
    return first + Math.floor(((this.model.revision - first) * percent) / 100);
  }

  #apply(command: StoreCommand): void {
    this.model.apply(command, this.fixture.index + 1);
    this.fixture.apply(command);
  }
}

/** Formats events, because comparing thousands of byte arrays is slow. */
function formatEvents(events: readonly WatchEvent[]): string[] {
  return events.map(
    ({ type, kv, prevKv }) => `${type} ${formatKv(kv)} ${prevKv && formatKv(prevKv)}`,
  );
}

function formatKv(kv: KeyValue): string {
  const { modRevision, version, value } = kv;
  return `${String.fromCharCode(...kv.key)} (${value.length}) v${version} @${modRevision}`;
}

describe("a watch of past events", () => {
  it("reports what a plain scan finds in both protocols, after any writes, compactions and restarts", async () => {
    const step = fc.oneof(
      { arbitrary: randomWrites, weight: 8 },
      randomCompaction,
      fc.constant("restart" as const),
    );
    const steps = fc.array(step, { maxLength: 25, size: "max" });
    const watches = fc.array(randomWatch, { minLength: 12, maxLength: 12 });
    const property = fc.property(steps, watches, async (allSteps, allWatches) => {
      const history = new History();
      for (const each of allSteps)
        if (each === "restart") history.fixture.reload();
        else if ("compactAt" in each) history.compact(each.compactAt);
        else for (const operations of each) history.write(operations);
      const { store } = history.fixture;
      const events = history.model.eventsFrom(store.compactRevision);
      const requests = allWatches.map((watch) => history.toRequest(watch));
      const etcd = new EtcdWatches(store);
      const clients = requests.map((request) => etcd.add(request).client);
      etcd.runDeferred();
      for (const [at, request] of requests.entries()) {
        const received = clients[at]!.responses.flatMap((response) => response.events);
        expect(formatEvents(received)).toEqual(formatEvents(scan(events, request)));
        expect((await readWithPolls(store, request)).map(formatKv)).toEqual(
          scan(events, { ...request, filters: [] }).map(({ kv }) => formatKv(kv)),
        );
      }
    });
    await fc.assert(property, { numRuns: 100 });
  });

  it("finds the only put of its key, wherever the leaves of the index have split", async () => {
    const keys = Array.from({ length: 40 }, (_, at) => `k${at}`);
    const randomOrder = fc.shuffledSubarray(keys, { minLength: keys.length });
    const property = fc.property(randomOrder, async (order) => {
      const fixture = new StoreFixture({}, TINY_LAYOUT);
      for (const key of order) fixture.put(key);
      for (const key of keys) {
        const kvs = await readWithEtcd(fixture.store, requestOf(key, "", { startRevision: 1 }));
        expect(formatKvs(kvs)).toEqual([`${key}=`]);
      }
    });
    await fc.assert(property, { numRuns: 10 });
  });
});

describe("the watches of etcd's protocol", () => {
  it("report what a plain scan finds, or end as compacted, whenever their clients read", async () => {
    const step = fc.oneof(
      { arbitrary: randomWrites, weight: 4 },
      {
        arbitrary: fc.record({ watch: randomWatch, copies: fc.integer({ min: 1, max: 3 }) }),
        weight: 3,
      },
      {
        arbitrary: fc.record({ reader: fc.nat(), room: fc.integer({ min: 1, max: 3 }) }),
        weight: 2,
      },
      { arbitrary: fc.constant("catch up" as const), weight: 2 },
      randomCompaction,
    );
    const property = fc.property(fc.array(step, { maxLength: 30, size: "max" }), (steps) => {
      const history = new History();
      const { store } = history.fixture;
      const etcd = new EtcdWatches(store);
      const watches: (ReturnType<EtcdWatches["add"]> & { request: WatchCreateRequest })[] = [];
      /** All events, with the previous versions that they had before any compaction. */
      const events: WatchEvent[] = [];
      const compactions = new Set<number>();
      const drain = ({ client, stream }: (typeof watches)[number], room: number): void => {
        client.room = room;
        stream.handleDrain();
      };
      for (const each of steps)
        if (each === "catch up") etcd.runDeferred();
        else if ("compactAt" in each) {
          history.compact(each.compactAt);
          compactions.add(store.compactRevision);
        } else if ("reader" in each) {
          if (watches.length > 0) drain(watches[each.reader % watches.length]!, each.room);
        } else if ("watch" in each) {
          const request = history.toRequest(each.watch);
          for (let copy = 0; copy < each.copies; copy++)
            watches.push({ ...etcd.add(request), request });
        } else
          for (const operations of each) {
            const { revision } = store;
            history.write(operations);
            events.push(...history.model.eventsFrom(revision + 1));
            etcd.hub.publish(history.fixture.change.events);
          }
      for (const watch of watches) drain(watch, Infinity);
      etcd.runDeferred();
      // The events of a compaction revision lose their previous versions, even for a running watch.
      const format = (list: readonly WatchEvent[]): string[] =>
        formatEvents(
          list.map((event) =>
            compactions.has(event.kv.modRevision) ? { ...event, prevKv: null } : event,
          ),
        );
      for (const { client, request } of watches) {
        const received = format(client.responses.flatMap((response) => response.events));
        const expected = scan(events, request);
        const isCanceled = client.responses.at(-1)!.canceled;
        expect(received).toEqual(
          format(isCanceled ? expected.slice(0, received.length) : expected),
        );
        const covered = Math.max(
          0,
          ...client.responses
            .filter((response) => response.events.length > 0)
            .map(({ header }) => header.revision),
        );
        expect(expected[received.length]?.kv.modRevision ?? Infinity).toBeGreaterThan(covered);
        expect(isCanceled && request.startRevision >= store.compactRevision).toBe(false);
      }
    });
    await fc.assert(property);
  });

  it.each(["new", "past"])(
    "share one array of %s events only if they are equal, in any order",
    (age) => {
      const fixture = new StoreFixture();
      const etcd = new EtcdWatches(fixture.store);
      const write = (): void => {
        fixture.put("b");
        etcd.hub.publish(fixture.change.events);
      };
      if (age === "past") write();
      const startRevision = 2;
      const requests = [
        requestOf("b", "", { startRevision }),
        requestOf("b", "c", { startRevision }),
        requestOf("a", "c", { startRevision }),
        requestOf("b", "c", { startRevision, prevKv: true }),
        requestOf("b", "c", { startRevision, fragment: true }),
        requestOf("b", "c", { startRevision, filters: [WATCH_FILTER.noDelete] }),
      ];
      const clients = [...requests, ...requests].map((request) => etcd.add(request).client);
      etcd.runDeferred();
      if (age === "new") write();
      const arrays = clients.map(({ responses }) => responses[1]!.events);
      expect(arrays.map((events) => arrays.indexOf(events))).toEqual([
        0, 1, 2, 3, 4, 5, 0, 1, 2, 3, 4, 5,
      ]);
    },
  );

  it("do not retain a batch after its step, because it may pin the store's buffers", () => {
    const fixture = new StoreFixture();
    fixture.put("a");
    const etcd = new EtcdWatches(fixture.store);
    const [first, second] = [1, 2].map(() => {
      const { client } = etcd.add(requestOf("a", "", { startRevision: 1 }));
      etcd.runDeferred();
      return client.responses[1]!.events;
    });
    expect(second).toEqual(first);
    expect(second).not.toBe(first);
  });
});

describe.each([
  ["etcd's protocol", readWithEtcd],
  ["client.kv", readWithPolls],
])("a resuming watch of %s", (_, read) => {
  function fill(fixture: StoreFixture, prefix: string, count: number): void {
    for (let first = 0; first < count; first += 100)
      fixture.txn(Array.from({ length: 100 }, (__, at) => op.put(`${prefix}${first + at}`)));
  }

  /** Returns the keys that a watch reports, and the number of events that it has examined. */
  async function resume({ store }: StoreFixture, request: WatchCreateRequest) {
    const eventsFrom = store.eventsFrom.bind(store);
    let examined = 0;
    vi.spyOn(store, "eventsFrom").mockImplementation(function* (...args) {
      for (const event of eventsFrom(...args)) {
        examined++;
        yield event;
      }
    });
    return { keys: formatKvs(await read(store, request)), examined };
  }

  it.each([
    ["one key", "quiet/7", ""],
    ["a prefix of 50,000 keys", "quiet/", "quiet0"],
  ])("skips the writes to other keys if it has %s", async (__, key, rangeEnd) => {
    const fixture = new StoreFixture();
    fill(fixture, "quiet/", 50_000);
    const startRevision = fixture.store.revision + 1;
    fill(fixture, "busy/", 10_000);
    fixture.put("quiet/7", "new");
    fixture.delete("busy/", "busy0");
    fixture.delete("quiet/7");
    fill(fixture, "rest/", 10_000);
    const { keys, examined } = await resume(fixture, requestOf(key, rangeEnd, { startRevision }));
    expect(keys).toEqual(["quiet/7=new", "quiet/7="]);
    expect(examined).toBeLessThan(200);
  });

  it("skips the rest of a large revision that has only other keys", async () => {
    const fixture = new StoreFixture();
    fill(fixture, "busy/", 5_000);
    const startRevision = fixture.delete("busy/", "busy0").header.revision;
    fixture.put("quiet");
    const { keys, examined } = await resume(fixture, requestOf("quiet", "", { startRevision }));
    expect(keys).toEqual(["quiet="]);
    expect(examined).toBeLessThan(200);
  });

  it("reports each event once if a page ends inside a revision, between other keys", async () => {
    const fixture = new StoreFixture();
    const others = (name: string) => Array.from({ length: 30 }, (__, at) => op.put(`${name}${at}`));
    for (const round of "12") {
      fill(fixture, "busy/", 100);
      const large = op.put(`quiet/${round}a`, "v".repeat(BATCH_BYTES));
      fixture.txn([...others("a"), large, ...others("b"), op.put(`quiet/${round}b`)]);
    }
    const kvs = await read(fixture.store, requestOf("quiet/", "quiet0", { startRevision: 1 }));
    const keys = kvs.map(({ key }) => String.fromCharCode(...key));
    expect(keys).toEqual(["quiet/1a", "quiet/1b", "quiet/2a", "quiet/2b"]);
  });

  it("reports a deletion at the compaction revision, which the index has forgotten", async () => {
    const fixture = new StoreFixture();
    fill(fixture, "busy/", 100);
    fixture.put("quiet");
    const startRevision = fixture.delete("a", "z").header.revision;
    fixture.apply({ type: "compact", revision: startRevision });
    const { keys } = await resume(fixture, requestOf("quiet", "", { startRevision }));
    expect(keys).toEqual(["quiet="]);
  });
});
