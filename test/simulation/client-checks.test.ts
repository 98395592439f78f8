/** Tests that a run of the playground reports a cluster that gives its clients wrong responses. */

import { afterEach, describe, expect, it, vi } from "vitest";
import { RaftClient } from "../../src/client/client.ts";
import { Player } from "../support/playground.ts";

// oxlint-disable-next-line typescript/unbound-method -- The mocks pass on their own `this`.
const { log, send } = RaftClient.prototype;

/** Returns a player whose cluster has committed "ant" at index 2 while node 3 was cut off. */
async function withLaggingNode(): Promise<Player> {
  const player = await Player.open("sandbox-3");
  await player.act({ type: "isolate", node: 3 }, { type: "send", node: 1, text: "ant" });
  return player.goToEnd();
}

/** Makes every acknowledgment name the given index. */
function acknowledgeAt(index: number): void {
  vi.spyOn(RaftClient.prototype, "send").mockImplementation(async function (
    this: RaftClient,
    ...args
  ) {
    return { ...(await send.apply(this, args)), index };
  });
}

describe("a run whose logs never converge", () => {
  afterEach(() => void vi.restoreAllMocks());

  it("reports a stale read", async () => {
    vi.spyOn(RaftClient.prototype, "log").mockImplementation(function (this: RaftClient, options) {
      return log.call(this, { ...options, stale: true });
    });
    const { outcome } = await (await withLaggingNode()).act({ type: "read", node: 3 });
    expect(outcome.violations).toEqual([
      "a read from node 3 missed the entry at index 2, which a client had already seen",
    ]);
  });

  it("accepts an entry that begins with a byte order mark", async () => {
    const player = await (await withLaggingNode()).act({ type: "send", node: 1, text: "\ufeffa" });
    expect(player.outcome.result).toMatchObject({ acknowledged: 2, violations: [] });
  });

  it.each([
    [3, "a client saw an entry at index 3 before that index was committed"],
    [1, '"ant" was acknowledged at index 1, but the log has'],
  ])("reports an acknowledgment with the wrong index %i", async (index, violation) => {
    acknowledgeAt(index);
    expect((await withLaggingNode()).outcome.violations).toEqual([
      expect.stringContaining(violation),
    ]);
  });
});
