/** Tests the streams of changes, with a watch that the test controls. */

import { once } from "node:events";
import { describe, expect, it, onTestFinished } from "vitest";
import { systemClock } from "../../../src/base/os/clock.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { KvClient, KvEvent, KvWatchOptions } from "../../../src/client/kv/types.ts";
import { KvFeed } from "../../../src/http/kv-feed.ts";
import { Problem } from "../../../src/http/problem.ts";
import { type HttpExchange, TransferBudget } from "../../../src/http/transfer-budget.ts";

/** Returns a feed whose watches yield one deletion at revision 7, and then call `afterEvent`. */
function createFixture(
  afterEvent: (options: KvWatchOptions) => unknown = ({ signal }) => once(signal!, "abort"),
  replyBytes = 1,
) {
  const keyBytes = new Uint8Array(replyBytes).fill(97).subarray(0, 1);
  async function* watch(_: unknown, options: KvWatchOptions): AsyncGenerator<KvEvent, void> {
    options.onStart?.(options.from!);
    yield { type: "delete", key: "a", keyBytes, revision: 7 };
    await afterEvent(options);
  }
  const budget = new TransferBudget();
  const feed = new KvFeed({ budget, clock: systemClock });
  onTestFinished(() => feed.close(new Problem(503, "The test has ended.")));
  const follow = (overrides: Partial<HttpExchange> = {}): Promise<Response> => {
    const exchange = { isActive: () => true, setIdleTimeout: () => {}, ...overrides };
    return feed.follow({ watch } as KvClient, keyBytes, 5, exchange);
  };
  /** Starts a follower that reads one line and then stops reading. */
  const stall = async () => {
    const reader = (await follow()).body!.getReader();
    await reader.read();
    return reader;
  };
  return { budget, follow, stall };
}

async function lastLineOf(response: Promise<Response>): Promise<unknown> {
  return JSON.parse((await (await response).text()).trim().split("\n").at(-1)!);
}

describe("KvFeed", () => {
  it.each([
    ["at a revision that may have more changes", null, 7],
    ["after the revisions that the watch has passed", 20, 20],
  ])("lets a client resume %s after an outage", async (_, progress, next) => {
    const { follow } = createFixture(({ onProgress, onUnavailable }) => {
      if (progress !== null) onProgress!(progress);
      onUnavailable!(new RaftError("NO_RESPONSE", "no node responds"), next);
    });
    expect(await lastLineOf(follow())).toMatchObject({ status: 503, next });
  });

  it("sends no change to a user who has lost access", async () => {
    const checkUser = () => Promise.reject(new Problem(403, "Denied."));
    const response = await createFixture().follow({ checkUser });
    expect(await response.json()).toEqual({ status: 403, detail: "Denied.", next: 5 });
  });

  it("counts the reply that a stalled follower holds against the transfer budget", async () => {
    const { budget, stall } = createFixture(undefined, 1 << 20);
    await stall();
    const other = { isActive: () => true, setIdleTimeout: () => {} };
    expect(() => budget.reserve(other, (63 << 20) + 1)).toThrow(/in flight/);
    expect(() => budget.reserve(other, 63 << 20)).not.toThrow();
  });

  it("responds with 429 to follower 4,097, until another one disconnects", async () => {
    const { follow, stall } = createFixture();
    const first = await stall();
    for (let count = 1; count < 4_096; count++) await stall();
    await expect(follow()).rejects.toMatchObject({ status: 429 });
    await first.cancel();
    expect((await follow()).status).toBe(200);
  });
});
