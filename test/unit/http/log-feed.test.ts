/** Those who follow the log: each is given every entry once and in order, whoever else is slow. */

import { describe, expect, it } from "vitest";
import { seededRandom } from "../../../src/base/random.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { Semaphore } from "../../../src/http/concurrency.ts";
import { Following } from "../../../src/http/log-feed.ts";
import { FakeLog } from "../../support/http/fake-log.ts";

/** Resolves when the loop has gone round so often. */
async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn++)
    await new Promise<void>((resolve) => void setImmediate(resolve));
}

/** The indexes that a follower is given from `from` on until it has seen entry `last`. */
async function indexesFrom(following: Following, from: number, last: number, pause: () => number) {
  const gone = new AbortController();
  const given: number[] = [];
  for await (const { lines, next } of following.follow(from, gone.signal)) {
    for (const line of new TextDecoder().decode(lines).split("\n").slice(0, -1))
      given.push((JSON.parse(line) as { index: number }).index);
    if (next > last) gone.abort();
    await turns(pause());
  }
  return given;
}

it("everybody who follows is given every entry once, in order, from wherever they begin", async () => {
  const random = seededRandom(5);
  const log = new FakeLog();
  const following = new Following(log, new Semaphore(4));
  const addSome = (): void => {
    const large = random() < 0.3;
    const texts = Array.from({ length: 1 + Math.floor(random() * (large ? 20 : 300)) }, () =>
      "x".repeat(large ? 40_000 : 20),
    );
    log.add(random() < 0.2 ? "noop" : "entry", ...texts);
  };
  for (let round = 0; round < 10; round++) addSome();
  const last = 6_000;
  const followers = Array.from({ length: 30 }, async (_, at) => {
    await turns(Math.floor(random() * 100));
    // Whoever begins late still has entries before it.
    const end = Math.min(log.entries.length + 5, last - 400);
    const from = 1 + Math.floor(random() * end);
    // Some are so slow that parts are gone from memory before they come to them.
    const slow = at % 5 === 0 ? 40 : 1;
    return { from, given: await indexesFrom(following, from, last, () => random() * slow) };
  });
  while (log.entries.length < last) {
    addSome();
    await turns(1);
  }
  for (const { from, given } of await Promise.all(followers)) {
    const wanted = log.entries.filter(({ index, kind }) => index >= from && kind === "entry");
    const indexes = wanted.map(({ index }) => index);
    expect(given).toEqual(indexes.slice(0, given.length));
    // Whoever begins late may find nothing but no-ops.
    expect(given.length).toBeGreaterThanOrEqual(indexes.filter((index) => index <= last).length);
  }
  expect(following.followers).toBe(0);
});

it("new entries are read once for all who follow", async () => {
  const log = new FakeLog();
  log.add("entry", "a");
  const following = new Following(log, new Semaphore(4));
  const followers = Array.from({ length: 100 }, () => indexesFrom(following, 2, 50, () => 0));
  await turns(3);
  const before = log.reads;
  for (let at = 2; at <= 50; at++) {
    log.add("entry", `${at}`);
    await turns(2);
  }
  const wanted = Array.from({ length: 49 }, (_, at) => at + 2);
  for (const given of await Promise.all(followers)) expect(given).toEqual(wanted);
  expect([before, log.reads]).toEqual([1, 1]);
});

describe("Following, when its shared reader fails while a follower is stalled", () => {
  async function withStalledFollower() {
    const log = new FakeLog();
    log.add("entry", "a");
    const following = new Following(log, new Semaphore(4));
    const stalled = following.follow(1, new AbortController().signal);
    await stalled.next();
    const waiting = indexesFrom(following, 2, 2, () => 0);
    await turns(3);
    return { log, following, stalled, waiting };
  }

  it("reports the error only to the followers that are waiting at that time", async () => {
    const { log, following, stalled, waiting } = await withStalledFollower();
    log.failWaitingReads(new RaftError("CORRUPT_LOG", "corrupt"));
    await expect(waiting).rejects.toThrow("corrupt");
    log.add("entry", "b");
    expect(await indexesFrom(following, 2, 2, () => 0)).toEqual([2]);
    expect((await stalled.next()).value).toMatchObject({ next: 3 });
  });

  it("does not report a trim to followers whose entries are retained", async () => {
    const { log, waiting } = await withStalledFollower();
    const details = { requestedIndex: 1, firstIndex: 2 };
    log.failWaitingReads(new RaftError("TRIMMED", "trimmed", { details }));
    await turns(3);
    log.add("entry", "b");
    expect(await waiting).toEqual([2]);
  });
});
