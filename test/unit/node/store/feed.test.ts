/** Tests when the feed lets a store service start. */

import { describe, expect, it } from "vitest";
import type { NodeMessage } from "../../../../src/formats/kv/pipe-messages.ts";
import { type StoreState, UNUSED_STORE } from "../../../../src/formats/store-log.ts";
import { type FeedSource, StoreFeed } from "../../../../src/node/store/feed.ts";
import { stub } from "../../../support/stub.ts";

const USED: StoreState = { ...UNUSED_STORE, firstCommandIndex: 123 };
const SNAPSHOT = { lastIncludedIndex: 384, attemptId: 1, bytes: 9, revision: 40, timeMs: 0 };

describe("StoreFeed", () => {
  // The simulator found this with `--seed 1000034 --elections 40 --intensity 3`.
  it.each<readonly [string, StoreState]>([
    ["snapshot", { ...USED, snapshot: { ...SNAPSHOT, recordIndex: 475 } }],
    ["clear record", { ...USED, clear: { index: 475, timeMs: 0, revision: 41 } }],
  ])("waits until a %s from the state in a segment header is committed", (_, store) => {
    const sent: NodeMessage["type"][] = [];
    const feed = new StoreFeed(({ type }) => sent.push(type), { schedule() {} });
    const sourceAt = (commitIndex: number): FeedSource => ({
      core: stub({ commitIndex, termAt: () => 5 }),
      log: stub({
        isStateKnown: true,
        acceptsEntries: true,
        baseIndex: 100,
        firstReadableIndex: 101,
        pin() {},
        read: () => null,
      }),
      reads: stub({
        awaitCurrent: (respond) => respond({ type: "readIndex", index: 405, term: 5 }),
      }),
    });
    feed.restart();
    feed.tick(sourceAt(474), store, 0);
    expect(sent).toEqual([]);
    feed.tick(sourceAt(475), store, 1);
    expect(sent[0]).toBe("load");
  });
});
