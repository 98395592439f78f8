/**
 * Tests that `LogFeed` delivers every entry once and in order, even if some subscribers are slow.
 */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { Semaphore } from "../../../src/client/semaphore.ts";
import { LogFeed, MAX_READ_AHEAD_BYTES } from "../../../src/http/log-feed.ts";
import { FakeLogClient } from "../../support/http/fake-log-client.ts";

/** Waits for `count` iterations of the event loop. */
async function waitIterations(count: number): Promise<void> {
  for (let iteration = 0; iteration < count; iteration++)
    await new Promise<void>((resolve) => void setImmediate(resolve));
}

/**
 * Subscribes at index `from` and returns the indexes of the entries received, until the subscriber
 * has passed index `last`. `pause` returns the event loop iterations to wait after each page.
 */
async function collectIndexes(feed: LogFeed, from: number, last: number, pause: () => number) {
  const done = new AbortController();
  const received: number[] = [];
  for await (const { lines, next } of feed.subscribe(from, done.signal)) {
    for (const line of new TextDecoder().decode(lines).split("\n").slice(0, -1))
      received.push((JSON.parse(line) as { index: number }).index);
    if (next > last) done.abort();
    await waitIterations(pause());
  }
  return received;
}

describe("LogFeed (streams the log to HTTP clients)", () => {
  it("passes a long run of internal entries in a few reads", async () => {
    const log = new FakeLogClient();
    log.append("command", ...Array.from({ length: 10_000 }, () => ""));
    log.append("entry", "a");
    log.append("command", ...Array.from({ length: 10_000 }, () => ""));
    const feed = new LogFeed(log, new Semaphore(4));
    expect(await collectIndexes(feed, 1, log.entries.length, () => 0)).toEqual([10_001]);
    expect(log.readCount).toBeLessThan(10);
  });

  it("delivers every entry once and in order, even if subscribers have different start indexes and speeds", async () => {
    const random = seededRandom(5);
    const log = new FakeLogClient();
    const feed = new LogFeed(log, new Semaphore(4));
    const appendRandomBatch = (): void => {
      const isLarge = random() < 0.3;
      const texts = Array.from({ length: 1 + Math.floor(random() * (isLarge ? 20 : 300)) }, () =>
        "x".repeat(isLarge ? 40_000 : 20),
      );
      log.append(random() < 0.2 ? "noop" : "entry", ...texts);
    };
    for (let round = 0; round < 10; round++) appendRandomBatch();
    const last = 6_000;
    const subscribers = Array.from({ length: 30 }, async (_, position) => {
      await waitIterations(Math.floor(random() * 100));
      // Start well before `last`, so that even a late subscriber has entries to read.
      const end = Math.min(log.entries.length + 5, last - 400);
      const from = 1 + Math.floor(random() * end);
      // Make every fifth subscriber so slow that pages are evicted from the cache before it reads
      // them.
      const maxPause = position % 5 === 0 ? 40 : 1;
      return { from, received: await collectIndexes(feed, from, last, () => random() * maxPause) };
    });
    while (log.entries.length < last) {
      appendRandomBatch();
      await waitIterations(1);
    }
    for (const { from, received } of await Promise.all(subscribers)) {
      const expected = log.entries.filter(({ index, kind }) => index >= from && kind === "entry");
      const indexes = expected.map(({ index }) => index);
      expect(received).toEqual(indexes.slice(0, received.length));
      // The expected count can be zero, because a late subscriber may find only no-op entries.
      expect(received.length).toBeGreaterThanOrEqual(
        indexes.filter((index) => index <= last).length,
      );
    }
    expect(feed.subscriberCount).toBe(0);
  });

  it("serves many subscribers with a single read of the cluster's log", async () => {
    const log = new FakeLogClient();
    log.append("entry", "a");
    const feed = new LogFeed(log, new Semaphore(4));
    const subscribers = Array.from({ length: 100 }, () => collectIndexes(feed, 2, 50, () => 0));
    await waitIterations(3);
    const readsBefore = log.readCount;
    for (let position = 2; position <= 50; position++) {
      log.append("entry", `${position}`);
      await waitIterations(2);
    }
    const expected = Array.from({ length: 49 }, (_, offset) => offset + 2);
    for (const received of await Promise.all(subscribers)) expect(received).toEqual(expected);
    expect([readsBefore, log.readCount]).toEqual([1, 1]);
  });
});

describe("LogFeed (streams the log to HTTP clients) with subscribers that lag behind", () => {
  /** Returns a log whose pages have about 256 kB, like those of the real client. */
  function createLog(count: number, entryBytes: number) {
    const log = new FakeLogClient(Math.ceil(256_000 / entryBytes));
    const payload = new Uint8Array(entryBytes).fill(120);
    for (let index = 0; index < count; index++) log.append("entry", payload);
    return log;
  }

  it("reads small entries in large ranges", async () => {
    const log = createLog(20_000, 100);
    const feed = new LogFeed(log, new Semaphore(4));
    expect(await collectIndexes(feed, 1, 20_000, () => 0)).toHaveLength(20_000);
    expect(log.readCount).toBeLessThan(10);
  });

  it("reads each entry once for 32 subscribers at different positions", async () => {
    const log = createLog(32 * 300, 10_000);
    const feed = new LogFeed(log, new Semaphore(4));
    const subscribers = Array.from({ length: 32 }, (_, at) => ({
      pages: feed.subscribe(1 + 300 * at, new AbortController().signal),
      next: 0,
      end: 300 * at + 90,
    }));
    // The subscribers take turns, so the others fill the cache between two pages of one subscriber.
    while (subscribers.some(({ next, end }) => next < end))
      for (const subscriber of subscribers)
        if (subscriber.next < subscriber.end)
          subscriber.next = (await subscriber.pages.next()).value!.next;
    expect(log.returnedIndexes.length).toBe(new Set(log.returnedIndexes).size);
  });

  it("bounds the pages of stalled subscribers, serves another one, and frees them at the end", async () => {
    const log = createLog(150 * 30, 50_000);
    const feed = new LogFeed(log, new Semaphore(4));
    const { signal } = new AbortController();
    const stalled = Array.from({ length: 150 }, (_, at) => feed.subscribe(1 + 30 * at, signal));
    for (const pages of stalled) await pages.next();
    expect(feed.readAheadBytes).toBeGreaterThan(MAX_READ_AHEAD_BYTES / 2);
    expect(feed.readAheadBytes).toBeLessThanOrEqual(MAX_READ_AHEAD_BYTES);
    const indexes = Array.from({ length: 50 }, (_, at) => at + 1);
    expect(await collectIndexes(feed, 1, 50, () => 0)).toEqual(indexes);
    for (const pages of stalled) await pages.return();
    expect(feed.readAheadBytes).toBe(0);
  });
});

describe("LogFeed (streams the log to HTTP clients) after a failed read", () => {
  async function createStalledSubscriber() {
    const log = new FakeLogClient();
    log.append("entry", "a");
    const feed = new LogFeed(log, new Semaphore(4));
    const stalled = feed.subscribe(1, new AbortController().signal);
    await stalled.next();
    const waiting = collectIndexes(feed, 2, 2, () => 0);
    await waitIterations(3);
    return { log, feed, stalled, waiting };
  }

  it("reports the error only to the subscribers that are currently waiting for entries", async () => {
    const { log, feed, stalled, waiting } = await createStalledSubscriber();
    log.failWaitingReads(new RaftError("CORRUPT_LOG", "corrupt"));
    await expect(waiting).rejects.toThrow("corrupt");
    log.append("entry", "b");
    expect(await collectIndexes(feed, 2, 2, () => 0)).toEqual([2]);
    expect((await stalled.next()).value).toMatchObject({ next: 3 });
  });

  it("keeps serving an up-to-date subscriber if the error only concerns older, trimmed entries", async () => {
    const { log, waiting } = await createStalledSubscriber();
    const details = { requestedIndex: 1, firstIndex: 2 };
    log.failWaitingReads(new RaftError("TRIMMED", "trimmed", { details }));
    await waitIterations(3);
    log.append("entry", "b");
    expect(await waiting).toEqual([2]);
  });
});
