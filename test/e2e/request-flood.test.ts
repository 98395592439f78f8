/** Tests that a flood of requests from one client delays neither Raft nor the other clients. */
import { describe, expect, it, onTestFinished } from "vitest";
import { systemEnvironment } from "../../src/client/system.ts";
import { unauthenticatedKey } from "../../src/index.ts";
import { encodeRequest } from "../../src/formats/request-codec.ts";
import type { Request } from "../../src/formats/requests.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** The size of the flood. Serving it without a break would take a node several seconds. */
const REQUESTS_PER_BURST = 60_000;

/** Starts a cluster, and connects a normal client and a flooding one to its leader. */
async function setUp() {
  // A busy test machine alone does not exceed this timeout.
  const fixture = await startCluster(3, "--election-timeout", "1s");
  const client = await fixture.client();
  const leader = await client.leader({ wait: true });
  let responses = 0;
  const { cluster, multicastPort } = fixture;
  const options = { key: unauthenticatedKey(cluster), loopbackOnly: true, multicastPort };
  const flooder = await systemEnvironment.openNetwork(options, {
    onConnected() {},
    onKeyChanged() {},
    onAddress() {},
    onDiscovered() {},
    onFrame: () => void responses++,
  });
  onTestFinished(() => flooder.close());
  flooder.dial(leader.address!);
  const connection = await until("the flooder is connected", () => flooder.nodes()[0] ?? null);
  const flood = (request: Request, count: number): void => {
    const body = encodeRequest(request);
    for (let attemptId = 1; attemptId <= count; attemptId++)
      flooder.send(connection, { type: "request", attemptId, hops: 0, caller: null, body });
  };
  return { client, leader, flood, responseCount: () => responses };
}

describe("a cluster under a flood of status requests", () => {
  it("keeps its leader, and commits the entries of another client", async () => {
    const { client, leader, flood, responseCount } = await setUp();
    for (let burst = 0; burst < 5; burst++) {
      flood({ type: "status", targetId: null }, REQUESTS_PER_BURST);
      const { term } = await client.send("during the flood", { timeoutMs: 30_000 });
      expect(term).toBe(leader.term);
    }
    expect(responseCount()).toBeGreaterThan(0);
  });
});

describe("a cluster under a flood of long polls", () => {
  it("serves the locks and reads of another client", async () => {
    const { client, flood, responseCount } = await setUp();
    const poll = { from: 1e9, maxBytes: 0, consistency: "stale", waitMs: 30_000 } as const;
    await until("the leader rejects further polls", () => {
      flood({ type: "read", ...poll }, 1_000);
      return responseCount() > 100 ? true : null;
    });
    const options = { ttlMs: 60_000, waitMs: 15_000 };
    const read = () => Array.fromAsync(client.log({ timeoutMs: 15_000 }));
    expect(await client.withLock("vip", read, options)).toEqual([]);
  });
});
