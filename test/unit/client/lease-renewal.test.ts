/** Tests how the client retransmits lease renewals. */

import { describe, expect, it } from "vitest";
import { createClientWithEntry, expectFailure } from "../../support/client/connect-client.ts";

describe("RaftClient.renew", () => {
  it("retransmits an unanswered lease renewal at a fixed interval of 1% of the lease's TTL", async () => {
    const { cluster, client } = await createClientWithEntry("x");
    for (const node of cluster.nodes.values())
      node.script = ({ type }) => (type === "leases" ? "drop" : undefined);
    await expectFailure(cluster, client.renew("vip", 2, { ttlMs: 1_000, timeoutMs: 500 }));
    const renewals = cluster.requests.filter(({ request }) => request.type === "leases");
    expect(renewals.length).toBeGreaterThanOrEqual(45);
    expect(renewals.length).toBeLessThanOrEqual(55);
  });

  it("times out after half of the TTL by default", async () => {
    const { cluster, client } = await createClientWithEntry("x");
    for (const node of cluster.nodes.values())
      node.script = ({ type }) => (type === "leases" ? "drop" : undefined);
    const startMs = cluster.time.nowMs;
    await expectFailure(cluster, client.renew("vip", 2, { ttlMs: 8_000 }));
    expect(cluster.time.nowMs - startMs).toBeCloseTo(4_000, -2);
  });
});
