/** Tests that the layout in memory follows the live data, and shows in no result. */

import { describe, expect, it } from "vitest";
import { encodeSnapshot } from "../../../../src/kv/store/snapshot.ts";
import { type Random, seededRandom } from "../../../../src/base/random.ts";
import { toFragments } from "../../../../src/kv/etcd/server/watch-events.ts";
import { KeySpace } from "../../../../src/kv/store/key-space.ts";
import { DEFAULT_LAYOUT } from "../../../../src/kv/store/layout.ts";
import { MAX_PINNED_RATIO } from "../../../../src/kv/store/unpin.ts";
import type { StoreCommand } from "../../../../src/formats/kv/commands.ts";
import type { KeyValue, WatchCreateRequest } from "../../../../src/formats/kv/messages.ts";
import { pick } from "../../../../src/teaching/simulator/random-streams.ts";
import {
  bytes,
  deleteRequest,
  formatKvs,
  op,
  putRequest,
  rangeRequest,
  sortedLeaseKeys,
  StoreFixture,
  succeeded,
  TINY_LAYOUT,
  txnRequest,
} from "../../../support/etcd/store-fixture.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 4);
const LEASES = [1n, -2n, 1n << 32n];

/** Returns a key with one of several shared prefixes, of which some are prefixes of others. */
function randomKey(random: Random): string {
  const prefix = pick(random, ["a", "a\0\0", "/shared/", "/shared/prefix/", "\xff".repeat(300)]);
  return prefix + pick(random, ["", "\0", "0000", "1"]) + Math.floor(random() * 6);
}

function randomCommand(random: Random, { store }: StoreFixture): StoreCommand {
  const key = randomKey(random);
  const lease = pick(random, [0n, 0n, ...LEASES]);
  const value = String(store.revision).repeat(pick(random, [0, 1, 5, 60]));
  const choice = random();
  if (choice < 0.7)
    return { type: "put", request: putRequest(key, value, { lease, prevKv: true }) };
  if (choice < 0.8) return { type: "deleteRange", request: deleteRequest(key, `${key}\xff`, true) };
  if (choice < 0.88) return { type: "grant", id: pick(random, LEASES), ttl: 5 };
  if (choice < 0.89) return { type: "revoke", id: pick(random, LEASES) };
  if (choice < 0.96)
    return { type: "compact", revision: store.revision - pick(random, [0, 1, 20]) };
  const last = "\xff".repeat(301) + key;
  return { type: "txn", request: txnRequest([op.put(last), op.delete(last, "\0"), op.put(last)]) };
}

/** Writes `count` keys of about 1 kB, in an order that scatters neighbors over the buffers. */
function fill(fixture: StoreFixture, count: number): void {
  for (let i = 0; i < count; i++)
    fixture.put(String((i * 1_237) % count).padStart(5, "0"), "v".repeat(1_000));
}

function compactAndReclaim(fixture: StoreFixture): void {
  fixture.apply({ type: "compact", revision: fixture.store.revision });
  while (fixture.store.canReclaim) fixture.store.reclaim();
}

/** Returns the memory that some versions retain, as a multiple of their own size. */
function pinnedRatio(kvs: readonly KeyValue[]): number {
  const arrays = kvs.flatMap(({ key, value }) => [key, value]);
  const buffers = [...new Set(arrays.map(({ buffer }) => buffer))];
  const sum = (parts: { byteLength: number }[]) => parts.reduce((n, p) => n + p.byteLength, 0);
  return sum(buffers) / sum(arrays);
}

describe("a store with tiny buffers and leaves", () => {
  const seeds = Array.from({ length: SEEDS }, (_, seed) => seed);
  it.each(seeds)("behaves like one with a single buffer and leaf, with seed %d", (seed) => {
    const random = seededRandom(seed);
    const plain = new StoreFixture({}, { ...DEFAULT_LAYOUT, leafEntries: 4_096 });
    const tiny = new StoreFixture({}, { ...TINY_LAYOUT, bufferBytes: 1_024 });
    const [expected, actual]: [unknown[], unknown[]] = [[], []];
    let reclaims = 0;
    for (let step = 0; step < 600; step++) {
      const command = randomCommand(random, plain);
      const revision = plain.store.revision - pick(random, [0, 0, 1, 5]);
      const range = rangeRequest(randomKey(random), pick(random, ["", "\0", randomKey(random)]), {
        ...{ revision, limit: 5, sortOrder: pick(random, [0, 2]) },
      });
      const observe = (fixture: StoreFixture): unknown[] => {
        const { store } = fixture;
        const result = fixture.apply(command);
        const events = [...store.eventsAt(store.revision)];
        // Both the results and these lazy values are read only after all commands.
        const snapshot = step % 50 === 0 ? encodeSnapshot(store.contents()) : [];
        const leaseKeys = sortedLeaseKeys(store, LEASES[step % LEASES.length]!);
        return [snapshot, result, events, store.range(range), leaseKeys, store.totalBytes];
      };
      expected.push(observe(plain));
      actual.push(observe(tiny));
      for (; tiny.store.canReclaim && random() < 0.5; reclaims++) tiny.store.reclaim();
      if (random() < 0.01) tiny.reload();
    }
    const finish = (observed: unknown) => {
      const [snapshot, ...rest] = observed as [Iterable<unknown>];
      return [[...snapshot], ...rest];
    };
    for (const [step, observed] of actual.entries())
      expect(finish(observed)).toEqual(finish(expected[step]));
    expect(reclaims).toBeGreaterThan(5);
  });
});

describe("a store with over 16,384 buffers", () => {
  it("finds, moves and deletes the records whose addresses have the highest bit set", () => {
    const keys = new KeySpace({ ...DEFAULT_LAYOUT, bufferBytes: 256 });
    // Each of these records gets a buffer of its own, and the later ones share buffers.
    for (let i = 0; i < 17_000; i++) keys.put(2, bytes(`a${i}`), new Uint8Array(100), 0n);
    for (let i = 0; i < 12; i++) keys.put(2, bytes(`b${i}`), bytes("v"), i % 4 === 0 ? 1n : 2n);
    keys.delete(3, 2n);
    keys.compact(4);
    expect(keys.canReclaim).toBe(true);
    while (keys.canReclaim) keys.reclaim();
    expect(formatKvs([...keys.scan(deleteRequest("b", "c"))])).toEqual(["b0=v", "b4=v", "b8=v"]);
    expect([keys.delete(5, 1n), keys.size]).toEqual([3, 17_000]);
  });
});

describe("the memory of a store", () => {
  const SMALL_BUFFERS = { ...DEFAULT_LAYOUT, bufferBytes: 16_384 };

  it("is a few kilobytes for a few keys", () => {
    const fixture = new StoreFixture();
    expect(fixture.store.allocatedBytes).toBe(0);
    for (const key of "abcdefghij") fixture.put(key, "value");
    expect(fixture.store.allocatedBytes).toBeLessThan(4_000);
  });

  it("shrinks in steps after most keys are deleted, and after all are", () => {
    const fixture = new StoreFixture({}, SMALL_BUFFERS);
    const { store } = fixture;
    fill(fixture, 2_000);
    fixture.delete("00200", "\0");
    fixture.put("last");
    const before = fixture.list();
    fixture.apply({ type: "compact", revision: store.revision });
    const { allocatedBytes } = store;
    store.reclaim();
    expect(allocatedBytes - store.allocatedBytes).toBeLessThanOrEqual(SMALL_BUFFERS.bufferBytes);
    while (store.canReclaim) store.reclaim();
    expect(store.allocatedBytes).toBeLessThan(1.3 * store.dataBytes);
    expect(fixture.list()).toEqual(before);

    fixture.delete("\0", "\0");
    fixture.put("last");
    compactAndReclaim(fixture);
    expect(store.allocatedBytes).toBeLessThanOrEqual(SMALL_BUFFERS.bufferBytes);
  });

  it("follows the live data under overwrites, without any idle time", () => {
    const fixture = new StoreFixture({ maxHistoryBytes: 50_000, historyShare: 0 }, SMALL_BUFFERS);
    // Every buffer gets one key that is never overwritten.
    for (let i = 0; i < 3_000; i++)
      fixture.put(i % 15 === 0 ? `cold${i}` : "hot", "v".repeat(1_000));
    expect(fixture.store.allocatedBytes).toBeLessThan(2 * fixture.store.totalBytes);
  });

  it("frees a large value at its compaction, and never copies it for a read", () => {
    const fixture = new StoreFixture();
    const read = () => succeeded(fixture.store.range(rangeRequest("large"))).kvs;
    fixture.put("large", "v".repeat(1_500_000));
    const kvs = read();
    expect(read()[0]!.value.buffer).toBe(kvs[0]!.value.buffer);
    fixture.put("large", "small");
    compactAndReclaim(fixture);
    expect(fixture.store.allocatedBytes).toBeLessThan(1_100_000);
    expect(formatKvs(kvs)).toEqual([`large=${"v".repeat(1_500_000)}`]);
  });
});

describe("a result", () => {
  const fixture = new StoreFixture();
  const read = (...args: Parameters<typeof rangeRequest>) =>
    succeeded(fixture.store.range(rangeRequest(...args))).kvs;
  const watch = (prevKv: boolean) => {
    fixture.delete(prevKv ? "00100" : "00200", prevKv ? "00120" : "00220");
    const request = { filters: [], prevKv, fragment: false } as unknown as WatchCreateRequest;
    const events = toFragments(request, [...fixture.change.events]).flat();
    return events.flatMap((event) => (event.prevKv ? [event.kv, event.prevKv] : [event.kv]));
  };
  fill(fixture, 4_000);

  it.each<[string, () => readonly KeyValue[]]>([
    ["one key", () => read("03000")],
    ["a few keys", () => read("03000", "03020")],
    ["all keys without their values", () => read("\0", "\0", { keysOnly: true })],
    ["the newest keys", () => read("\0", "\0", { sortTarget: 3, sortOrder: 2, limit: 3 })],
    ["a previous value", () => [succeeded(fixture.put("03001", "", { prevKv: true })).prevKv!]],
    ["deleted keys", () => fixture.delete("00000", "00020", true).prevKvs],
    ["events", () => watch(false)],
    ["events with previous values", () => watch(true)],
  ])("pins little more than its own size if it has %s", (_, evaluate) => {
    expect(pinnedRatio(evaluate())).toBeLessThanOrEqual(MAX_PINNED_RATIO);
  });

  it("shares the store's buffers if it has most of their values", () => {
    const kvs = read("\0", "\0");
    expect(new Set(kvs.map(({ value }) => value.buffer)).size).toBeLessThan(kvs.length / 10);
  });
});
