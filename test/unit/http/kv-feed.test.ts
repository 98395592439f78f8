/** Tests the streams of changes, with a history that the test controls. */

import { setImmediate } from "node:timers/promises";
import { describe, expect, it, onTestFinished } from "vitest";
import { sleep, systemClock } from "../../../src/base/os/clock.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { KvFeed } from "../../../src/http/kv-feed.ts";
import { MAX_CACHE_BYTES } from "../../../src/http/prefix-feed.ts";
import { Problem } from "../../../src/http/problem.ts";
import { type HttpExchange, TransferBudget } from "../../../src/http/transfer-budget.ts";
import { FakeChangeSource } from "../../support/http/fake-change-source.ts";

const OUTAGE = new RaftError("NO_RESPONSE", "no node responds");

function createFixture() {
  const store = new FakeChangeSource();
  const budget = new TransferBudget();
  const feed = new KvFeed({ budget, clock: systemClock });
  onTestFinished(() => feed.close(new Problem(503, "The test has ended.")));
  /** Starts a follower, which reads only when the test asks for a line. */
  const follow = async (from?: number, prefix = "a", overrides: Partial<HttpExchange> = {}) => {
    const exchange = { isActive: () => true, setIdleTimeout: () => {}, ...overrides };
    const response = await feed.follow(store, Buffer.from(prefix), from, exchange);
    const reader = response.body!.getReader();
    let text = "";
    const readLine = async (): Promise<{ key?: string }> => {
      while (!text.includes("\n")) text += Buffer.from((await reader.read()).value).toString();
      const end = text.indexOf("\n");
      const line = text.slice(0, end);
      text = text.slice(end + 1);
      return JSON.parse(line) as { key?: string };
    };
    const readKeys = async (count: number): Promise<unknown[]> => {
      const keys = [];
      while (keys.length < count) keys.push((await readLine()).key);
      return keys;
    };
    return { reader, readLine, readKeys };
  };
  return { store, budget, feed, follow };
}

describe("KvFeed", () => {
  it("reads and encodes a change once for followers that joined at different revisions", async () => {
    const { store, follow } = createFixture();
    const chunks = [];
    for (let count = 0; count < 100; count++) {
      store.write("other");
      chunks.push((await follow()).reader.read());
    }
    await setImmediate();
    store.write("a1");
    const buffers = (await Promise.all(chunks)).map(({ value }) => value!.buffer);
    expect([store.sentEvents, new Set(buffers).size]).toEqual([1, 1]);
  });

  it("shares the past among followers that resume together, newest position first", async () => {
    const { store, follow } = createFixture();
    const revisions = Array.from({ length: 100 }, () => store.write("other"));
    store.write("a1");
    const followers = await Promise.all(revisions.reverse().map((from) => follow(from)));
    for (const { readKeys } of followers) expect(await readKeys(1)).toEqual(["a1"]);
    expect(store.sentEvents).toBeLessThanOrEqual(3);
  });

  it("gives each follower exactly its changes, if pages end inside revisions", async () => {
    const { store, follow } = createFixture();
    store.pageEvents = 4;
    const keysAt = (at: number) => [`a${at}x`, `a${at}y`, `a${at}z`];
    const indexes = Array.from({ length: 30 }, (_, at) => at);
    const revisions = indexes.map((at) => store.write(`b${at}`, ...keysAt(at)));
    const check = async (first: number): Promise<void> => {
      const expected = [...indexes.slice(first).flatMap(keysAt), "aLast"];
      const { readKeys } = await follow(revisions[first]);
      expect(await readKeys(expected.length)).toEqual(expected);
    };
    const checks = indexes.map((at) => check((at * 7 + 11) % 30));
    await setImmediate();
    store.write("aLast");
    await Promise.all(checks);
    expect(await (await follow(revisions[28], "b")).readKeys(2)).toEqual(["b28", "b29"]);
  });

  it("lets a follower catch up while another one waits for new changes", async () => {
    const { store, follow } = createFixture();
    store.pageEvents = 1;
    const from = store.write("a1", "a2", "a3");
    const live = (await follow()).readKeys(1);
    await setImmediate();
    expect(await (await follow(from)).readKeys(3)).toEqual(["a1", "a2", "a3"]);
    store.write("a4");
    expect(await live).toEqual(["a4"]);
  });

  it("evicts the pages of a follower that does not read, which alone learns of a compaction", async () => {
    const { store, follow } = createFixture();
    const [stalled, steady] = [await follow(), await follow()];
    const first = store.write("a1");
    await Promise.all([stalled.readLine(), steady.readLine()]);
    for (let bytes = 0; bytes <= MAX_CACHE_BYTES; bytes += 1 << 20) {
      store.compactRevision = store.write("a".repeat(1 << 20));
      await steady.readLine();
    }
    const live = steady.readKeys(1);
    expect(await stalled.readLine()).toMatchObject({ status: 410, next: first + 1 });
    store.write("a2");
    expect(await live).toEqual(["a2"]);
  });

  it.each([
    ["at a revision that has more changes", 1, 0],
    ["after a revision that it has received entirely", 2, 1],
  ])("lets a client resume %s after an outage", async (_, pageEvents, passed) => {
    const { store, follow } = createFixture();
    store.pageEvents = pageEvents;
    const from = store.write("a1", "a2");
    const { readKeys, readLine } = await follow(from);
    store.fail(OUTAGE);
    await readKeys(pageEvents);
    expect(await readLine()).toMatchObject({ status: 503, next: from + passed });
  });

  it("reports one failed poll to all waiting followers, each with its own revision", async () => {
    const { store, follow } = createFixture();
    const lines = [];
    for (let count = 0; count < 3; count++) {
      store.write("other");
      lines.push((await follow()).readLine());
    }
    await setImmediate();
    store.fail(OUTAGE);
    expect(await Promise.all(lines)).toMatchObject(
      [3, 4, 5].map((next) => ({ status: 503, next })),
    );
    expect(store.polls).toBe(1);
  });

  it("polls until the last follower of the prefix disconnects", async () => {
    const { store, follow } = createFixture();
    const followers = [await follow(), await follow()];
    for (const { reader } of followers) void reader.read();
    const waitingPolls = [];
    for (const { reader } of followers) {
      await setImmediate();
      await reader.cancel();
      waitingPolls.push(store.waitingPolls);
    }
    expect(waitingPolls).toEqual([1, 0]);
  });

  it("sends no change to a user who has lost access, but still to the others", async () => {
    const { store, follow } = createFixture();
    const checkUser = () => Promise.reject(new Problem(403, "Denied."));
    const [denied, allowed] = [await follow(undefined, "a", { checkUser }), await follow()];
    const next = store.write("a1");
    expect(await Promise.all([denied.readLine(), allowed.readLine()])).toMatchObject([
      { status: 403, detail: "Denied.", next },
      { key: "a1" },
    ]);
  });

  it("counts a page against the transfer budget once, until its last follower has left", async () => {
    const { store, budget, follow } = createFixture();
    const exchanges = [{ isOpen: true }, { isOpen: true }, { isOpen: true }];
    const followers = await Promise.all(
      exchanges.map((exchange) => follow(undefined, "a", { isActive: () => exchange.isOpen })),
    );
    store.write("a".repeat(4 << 20));
    await Promise.all(followers.map(({ reader }) => reader.read()));
    const reserve = (mebibytes: number) => () => {
      const other = { isActive: () => false, setIdleTimeout: () => {} };
      budget.reserve(other, mebibytes << 20);
    };
    expect(reserve(59)).not.toThrow();
    for (const exchange of exchanges) {
      expect(reserve(60)).toThrow(/in flight/);
      exchange.isOpen = false;
    }
    expect(reserve(64)).not.toThrow();
  });

  it("responds with 429 to follower 4,097, until another one disconnects", async () => {
    const { store, follow } = createFixture();
    const from = store.write("a1");
    const first = await follow(from);
    await first.readLine();
    for (let count = 1; count < 4_096; count++) await (await follow(from)).readLine();
    await expect(follow()).rejects.toMatchObject({ status: 429 });
    await first.reader.cancel();
    expect(await (await follow(from)).readKeys(1)).toEqual(["a1"]);
  });

  it("counts a waiting request like a follower, until its client disconnects", async () => {
    const { feed, follow } = createFixture();
    const client = new AbortController();
    const admit = () => feed.admit(client.signal, (signal) => sleep(systemClock, 600_000, signal));
    const waiting = Array.from({ length: 4_096 }, admit);
    await expect(admit()).rejects.toMatchObject({ status: 429 });
    await expect(follow()).rejects.toMatchObject({ status: 429 });
    client.abort();
    await Promise.all(waiting);
    await follow();
  });
});
