/** Tests how the concurrent reads of a replica share requests for a read index. */

import { describe, expect, it } from "vitest";
import { createClient, expectFailure } from "../../support/client/connect-client.ts";
import { JOURNAL } from "../../support/simulator/journal-fixture.ts";

async function createReplica() {
  const { cluster, client } = await createClient();
  const replica = await cluster.settled(client.replicate("journal", JOURNAL));
  cluster.requests.length = 0;
  return { cluster, replica };
}

describe("concurrent reads of a replica", () => {
  it("share one request", async () => {
    const { cluster, replica } = await createReplica();
    const numbers = Array.from({ length: 1_000 }, (_, at) => at);
    const reads = numbers.map((at) => replica.read(() => at));
    expect(await cluster.settled(Promise.all(reads))).toEqual(numbers);
    expect(cluster.requestsOf("readIndex")).toHaveLength(1);
  });

  it("time out one by one, and retry the request only while a read waits", async () => {
    const { cluster, replica } = await createReplica();
    cluster.intercept("readIndex", () => "drop");
    const startedMs = cluster.nowMs;
    const reads = [2_000, 1_000, 3_000].map((timeoutMs) =>
      replica
        .read(() => 0, { timeoutMs })
        .catch(({ code }) => [code, Math.round((cluster.nowMs - startedMs) / 1_000)]),
    );
    expect(await cluster.settled(Promise.all(reads))).toEqual(
      [2, 1, 3].map((seconds) => ["NO_RESPONSE", seconds]),
    );
    await cluster.runFor(100);
    cluster.requests.length = 0;
    await cluster.runFor(10_000);
    expect(cluster.requestsOf("readIndex")).toEqual([]);
  });

  it.each([
    ["before their request is sent", null],
    ["while their request is in flight", 100],
  ])("succeed if another read is aborted %s", async (_, afterMs) => {
    const { cluster, replica } = await createReplica();
    cluster.intercept("readIndex", () => "drop");
    const controller = new AbortController();
    const aborted = replica.read(() => "aborted", { signal: controller.signal });
    if (afterMs === null) controller.abort();
    else cluster.after(afterMs, () => controller.abort());
    const other = replica.read(() => "other");
    expect((await expectFailure(cluster, aborted)).code).toBe("ABORTED");
    cluster.stopIntercepting();
    expect(await cluster.settled(other)).toBe("other");
  });

  it("cancel their request when all have been aborted", async () => {
    const { cluster, replica } = await createReplica();
    cluster.intercept("readIndex", () => "drop");
    const controller = new AbortController();
    const options = { signal: controller.signal, timeoutMs: Infinity };
    const reads = Promise.allSettled([1, 2].map(() => replica.read(() => 0, options)));
    cluster.after(100, () => controller.abort());
    const aborted = { reason: { code: "ABORTED" } };
    expect(await cluster.settled(reads)).toMatchObject([aborted, aborted]);
    cluster.requests.length = 0;
    await cluster.runFor(10_000);
    expect(cluster.requestsOf("readIndex")).toEqual([]);
  });

  it("succeed after the read that began their request has timed out", async () => {
    const { cluster, replica } = await createReplica();
    const endMs = cluster.nowMs + 1_000;
    cluster.intercept("readIndex", () => (cluster.nowMs < endMs ? "drop" : undefined));
    const short = replica.read(() => "short", { timeoutMs: 500 });
    const long = replica.read(() => "long", { timeoutMs: Infinity });
    expect((await expectFailure(cluster, short)).isRetryable).toBe(true);
    expect(await cluster.settled(long)).toBe("long");
  });
});
