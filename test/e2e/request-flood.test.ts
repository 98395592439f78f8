/** Tests that a flood of requests from one client delays neither Raft nor the other clients. */
import { describe, expect, it, onTestFinished } from "vitest";
import { systemEnvironment } from "../../src/client/network.ts";
import { unauthenticatedKey } from "../../src/index.ts";
import { encodeRequest } from "../../src/protocol/request-codec.ts";
import { startCluster, until } from "../support/e2e/cluster-fixture.ts";

/** The size of the flood. Serving it without a break would take a node several seconds. */
const REQUESTS_PER_BURST = 60_000;

describe("a cluster under a flood of status requests", () => {
  it("keeps its leader, and commits the entries of another client", async () => {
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

    const body = encodeRequest({ type: "status", targetId: null });
    for (let burst = 0; burst < 5; burst++) {
      for (let attemptId = 1; attemptId <= REQUESTS_PER_BURST; attemptId++)
        flooder.send(connection, { type: "request", attemptId, hops: 0, body });
      const { term } = await client.send("during the flood", { timeoutMs: 30_000 });
      expect(term).toBe(leader.term);
    }
    expect(responses).toBeGreaterThan(0);
  });
});
