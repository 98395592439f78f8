/**
 * Tests that `send` calls that share a request or a session do not affect each other when some of
 * the calls time out and are retried with their request IDs.
 */

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError, isRaftError } from "../../../src/client/errors.ts";
import { outcomeUnknownError } from "../../../src/client/failures.ts";
import type { AppendResult } from "../../../src/client/types.ts";
import type { Rejection } from "../../../src/formats/responses.ts";
import type { InterceptedCluster } from "../../support/client/intercepted-cluster.ts";
import { rejectionOf } from "../../support/client/sample-messages.ts";
import {
  createClient,
  createClientWithEntry,
  expectFailure,
} from "../../support/client/connect-client.ts";

/** A timeout that is longer than any outage in this file. */
const LONG_TIMEOUT_MS = 60_000;

describe("RaftClient.send with a reused buffer and array", () => {
  it.each([{}, { requestId: "order-17" }, { ifLast: 2 }])(
    "appends what they held at the call (options: %j)",
    async (options) => {
      const { cluster, client } = await createClientWithEntry("first");
      const buffer = Buffer.from("abc");
      const entries = [buffer.subarray(1), "text", buffer];
      const array = client.send(entries, options);
      entries.length = 0;
      const single = client.send(buffer.fill("d"));
      buffer.fill("x");
      await cluster.settled(Promise.all([array, single]));
      expect(cluster.committed()).toEqual(["first", "bc", "text", "abc", "ddd"]);
    },
  );

  it("frees only its own copy of a large buffer", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    const buffer = Buffer.alloc(10_000);
    await cluster.settled(
      Promise.all([client.send(buffer.fill("a")), client.send([buffer.fill("b")])]),
    );
    expect(cluster.committed()).toEqual(["first", "a".repeat(10_000), "b".repeat(10_000)]);
    expect(buffer).toHaveLength(10_000);
  });
});

describe("RaftClient.send with two calls batched into one request", () => {
  it("still appends the second call's entry if the first call times out and is retried alone", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    let isLost = true;
    cluster.intercept("append", ({ count }) => (isLost && count > 1 ? "drop" : undefined));
    const short = client.send("short", { timeoutMs: 100 });
    const plain = client.send("plain");
    const { requestId } = await expectFailure(cluster, short);
    await cluster.settled(client.send("short", { requestId: requestId! }));
    isLost = false;
    expect(await cluster.settled(plain)).toMatchObject({ index: 4, duplicate: false });
    expect(cluster.committed()).toEqual(["first", "short", "plain"]);
  });

  it("appends the original bytes even if a caller reuses its buffer after a timeout", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    let isLost = true;
    cluster.intercept("append", ({ count }) => (isLost && count > 1 ? "drop" : undefined));
    const buffer = new TextEncoder().encode("reused");
    const retried = client.send("retried", { timeoutMs: 100 });
    const reused = client.send(buffer, { timeoutMs: 100 }).catch(() => buffer.fill(0x78));
    const plain = client.send("plain");
    const { requestId } = await expectFailure(cluster, retried);
    await reused;
    await cluster.settled(client.send("retried", { requestId: requestId! }));
    isLost = false;
    await cluster.settled(plain);
    expect(cluster.committed()).toEqual(["first", "retried", "reused", "plain"]);
  });
});

describe("RaftClient.send after another call of its session has failed", () => {
  /** Makes the leader handle the requests that end with `entry` differently until `restore`. */
  function interceptEntry(
    cluster: InterceptedCluster,
    entry: string,
    response: Rejection | "drop",
  ) {
    let isActive = true;
    cluster.intercept("append", ({ payloads }) =>
      isActive && new TextDecoder().decode(payloads).endsWith(entry) ? response : undefined,
    );
    return { restore: () => (isActive = false) };
  }

  it.each([
    ["is lost", "drop"],
    ["is rejected because the disk is full", rejectionOf("disk full")],
  ] as const)("does not overtake a request that %s", async (_, response) => {
    const { cluster, client } = await createClientWithEntry("first");
    const { restore } = interceptEntry(cluster, "old", response);
    interceptEntry(cluster, "other", rejectionOf("busy"));
    const earlier = client.send("old");
    await cluster.runFor(1);
    // These two calls share a request, so the timeout of one moves the other to a new client ID.
    const later = client.send("new");
    const failure = await expectFailure(cluster, client.send("other", { timeoutMs: 100 }));
    expect(failure.isRetryable).toBe(true);
    await cluster.runFor(500);
    restore();
    await cluster.settled(Promise.all([earlier, later]));
    expect(cluster.committed()).toEqual(["first", "old", "new"]);
  });

  it("blames the earlier call, and not a missing leader, if a blocked call times out", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    interceptEntry(cluster, "blocked", rejectionOf("out of order"));
    const failure = await expectFailure(cluster, client.send("blocked", { timeoutMs: 500 }));
    expect(failure).toMatchObject({ code: "BUSY", isRetryable: true });
    expect(failure.summary).toContain("waiting for an earlier write");
  });

  it("keeps the order after a permanent rejection and a leader change", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    const { restore } = interceptEntry(cluster, "old", "drop");
    interceptEntry(cluster, "other", rejectionOf("forbidden"));
    const earlier = client.send("old");
    await cluster.runFor(1);
    expect((await expectFailure(cluster, client.send("other"))).code).toBe("PERMISSION_DENIED");
    const later = client.send("new");
    await cluster.runFor(100);
    await cluster.elect(2);
    await cluster.runFor(500);
    restore();
    await cluster.settled(Promise.all([earlier, later]));
    expect(cluster.committed()).toEqual(["first", "old", "new"]);
  });

  it("appends the later calls in order, and stops sending a failed call that never arrives", async () => {
    const { cluster, client } = await createClientWithEntry("first");
    const { restore } = interceptEntry(cluster, "lost", "drop");
    const lost = client.send("lost", { timeoutMs: 100 });
    await cluster.runFor(1);
    const blocked = client.send("blocked");
    expect((await expectFailure(cluster, lost)).code).toBe("OUTCOME_UNKNOWN");
    await cluster.settled(Promise.all([blocked, client.send("last")]));
    restore();
    await cluster.runFor(2_000);
    expect(cluster.committed()).toEqual(["first", "blocked", "last"]);
  });
});

describe("RaftClient.send after entry A timed out with an unknown outcome", () => {
  async function loseTwoCalls(timeoutMs: number) {
    const { cluster, client } = await createClientWithEntry("first");
    cluster.setClientLinks({ loss: 1 });
    const bytes = new TextEncoder().encode("earlier");
    const earlier = client.send(bytes, { timeoutMs: 100 });
    await cluster.runFor(1);
    const later = client.send("later", { timeoutMs });
    later.catch(() => {});
    expect((await expectFailure(cluster, earlier)).code).toBe("OUTCOME_UNKNOWN");
    // The caller may reuse its buffer once the call has failed.
    bytes.fill(0);
    return { cluster, client, later };
  }

  it("appends A before the next entry once the network recovers", async () => {
    const { cluster, later } = await loseTwoCalls(5_000);
    cluster.setClientLinks({ loss: 0 });
    await cluster.settled(later);
    expect(cluster.committed()).toEqual(["first", "earlier", "later"]);
  });

  it("also appends A when the caller retries only the next entry", async () => {
    const { cluster, client, later } = await loseTwoCalls(200);
    const { requestId } = await expectFailure(cluster, later);
    cluster.setClientLinks({ loss: 0 });
    await cluster.settled(client.send("later", { requestId: requestId! }));
    expect(cluster.committed()).toEqual(["first", "earlier", "later"]);
  });

  it("does not let a different client retry the next entry while A is missing from the log", async () => {
    const { cluster, client, later } = await loseTwoCalls(200);
    const { requestId } = await expectFailure(cluster, later);
    await client.close();
    cluster.setClientLinks({ loss: 0 });
    const retry = (await cluster.connect()).send("later", { requestId: requestId! });
    expect((await expectFailure(cluster, retry)).message).toContain(
      "an earlier append of the same session",
    );
  });
});

const calls = fc.array(
  fc.record({
    /** The delay before the call. A delay of 0 merges the call with the previous call. */
    pauseMs: fc.constantFrom(0, 0, 0, 0.5, 20, 150),
    /**
     * The number of entries and the minimum bytes per entry. The large values are near the limits
     * of a merged request, which are 1,000 entries and 256 KiB.
     */
    size: fc.oneof(
      { weight: 12, arbitrary: fc.tuple(fc.integer({ min: 1, max: 3 }), fc.constant(0)) },
      fc.constantFrom([998, 0], [999, 0], [1_000, 0], [1, 128 << 10], [1, 256 << 10]),
    ),
    timeoutMs: fc.constantFrom(1, 5, 30, 100, 400, LONG_TIMEOUT_MS, LONG_TIMEOUT_MS),
    /** The delay before a retry after an unknown outcome. Null if the call is not retried. */
    retryMs: fc.constantFrom(null, 0, 0, 50, 1_000),
  }),
  { minLength: 2, maxLength: 12, size: "max" },
);
const scenarios = fc.record({
  calls,
  seed: fc.nat(),
  loss: fc.constantFrom(0, 0.1, 0.4, 0.7, 1),
  /**
   * Whether requests with several entries are lost during the outage, as on a link with a small
   * MTU.
   */
  dropsLarge: fc.boolean(),
  /**
   * Whether requests with one entry are rejected during the outage, so that some calls are certain
   * to fail.
   */
  rejectsSmall: fc.boolean(),
  outageMs: fc.constantFrom(50, 200, 1_500),
  electionMs: fc.constantFrom(null, 3, 120),
});
type Scenario = typeof scenarios extends fc.Arbitrary<infer T> ? T : never;

describe("RaftClient.send with random faults", () => {
  it("keeps the call order and reports outcomes that match the log for any mix of batched calls, timeouts and retries", async () => {
    await fc.assert(fc.property(scenarios, checkScenario), { numRuns: 100 });
  }, 120_000);
});

/** Runs the calls of a scenario, and checks the outcome of each call against the final log. */
async function checkScenario(scenario: Scenario): Promise<void> {
  // Large datagrams make large entries much cheaper to simulate.
  const { cluster, client } = await createClient(2, {
    seed: scenario.seed,
    maxDatagramBytes: 60_000,
  });
  await cluster.settled(client.send("first"));
  const endMs = cluster.nowMs + scenario.outageMs;
  const link = { minDelayMs: 1, maxDelayMs: 2, duplicate: 0.1 };
  cluster.setClientLinks({ ...link, loss: scenario.loss });
  cluster.after(scenario.outageMs, () => cluster.setClientLinks(link));
  if (scenario.electionMs !== null)
    cluster.after(scenario.electionMs, () => cluster.startElection(2));
  cluster.intercept("append", ({ count }) => {
    if (cluster.nowMs >= endMs) return undefined;
    if (count > 1) return scenario.dropsLarge ? "drop" : undefined;
    return scenario.rejectsSmall ? rejectionOf("busy") : undefined;
  });
  const pending = [];
  const firstResults: Promise<AppendResult | null>[] = [];
  for (const [position, call] of scenario.calls.entries()) {
    if (call.pauseMs > 0) await cluster.runFor(call.pauseMs);
    const [count, bytes] = call.size;
    const entries = Array.from({ length: count }, (_, n) => `${position}/${n}`.padEnd(bytes));
    const first = client.send(entries, { timeoutMs: call.timeoutMs });
    firstResults.push(first.catch(() => null));
    const sent = retryIfUnknown(cluster, client, entries, first, call.retryMs);
    pending.push(sent.then((outcome) => ({ ...call, entries, outcome })));
  }
  const results = await cluster.settled(Promise.all(pending), 3 * LONG_TIMEOUT_MS);
  await cluster.runFor(2_000);
  await client.close();

  const inCallOrder = (await Promise.all(firstResults)).flatMap((result) => result?.index ?? []);
  expect(inCallOrder).toEqual(inCallOrder.toSorted((a, b) => a - b));
  const log = indexesByEntry(cluster);
  for (const { entries, outcome, timeoutMs, retryMs } of results) {
    const indexes = entries.flatMap((entry) => log.get(entry) ?? []);
    const indexesFrom = (first: number): number[] => entries.map((_, n) => first + n);
    if (!(outcome instanceof RaftError)) {
      expect(indexes).toEqual(indexesFrom(outcome.index));
      continue;
    }
    // A call may fail only if its timeout is short. A call that was retried must have succeeded.
    expect(timeoutMs, outcome.message).toBeLessThan(LONG_TIMEOUT_MS);
    const isUnknown = outcome.code === "OUTCOME_UNKNOWN";
    expect(outcome.isRetryable || (isUnknown && retryMs === null), outcome.message).toBe(true);
    const isInLog = isUnknown && indexes.length > 0;
    expect(indexes).toEqual(isInLog ? indexesFrom(indexes[0]!) : []);
  }
}

/** Waits for a call, and retries it once with the request ID if the outcome is unknown. */
async function retryIfUnknown(
  cluster: InterceptedCluster,
  client: RaftClient,
  entries: readonly string[],
  call: Promise<AppendResult>,
  retryMs: number | null,
): Promise<AppendResult | RaftError> {
  const outcome = await call.catch((error: RaftError) => error);
  if (!isRaftError(outcome, "OUTCOME_UNKNOWN") || retryMs === null) return outcome;
  await new Promise<void>((resolve) => cluster.after(retryMs, resolve));
  const options = { requestId: outcome.requestId!, timeoutMs: LONG_TIMEOUT_MS };
  // A failed retry leaves the outcome unknown.
  return client.send(entries, options).catch(({ message }: Error) => outcomeUnknownError(message));
}

/** Maps each committed entry to all indexes at which the entry occurs. */
function indexesByEntry(cluster: InterceptedCluster): Map<string, number[]> {
  const log = new Map<string, number[]>();
  for (const { firstIndex, texts } of cluster.committedRecords())
    for (const [offset, entry] of texts.entries())
      log.set(entry, [...(log.get(entry) ?? []), firstIndex + offset]);
  return log;
}
