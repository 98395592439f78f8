/** Tests how the client interprets the leader's responses to lease requests. */

import { describe, expect, it } from "vitest";
import type { Lease } from "../../../src/protocol/leases.ts";
import { createClientWithEntry, expectFailure } from "../../support/client/connect-client.ts";
import { sampleLease } from "../../support/supervisor/supervisor-fixture.ts";

/** Creates a client whose leader answers every lease request with `lease`. */
async function createClientWithLease(lease: Lease): ReturnType<typeof createClientWithEntry> {
  const { cluster, client } = await createClientWithEntry("x");
  cluster.intercept("leases", () => ({ type: "leases", rows: [lease], commitIndex: lease.token }));
  return { cluster, client };
}

describe("RaftClient.acquire", () => {
  it("returns the current holder's lease if the lock is already taken", async () => {
    const current = sampleLease();
    const { cluster, client } = await createClientWithLease(current);
    const options = { holderId: "ab".repeat(16), userHost: "ana@lab-07", ttlMs: 5_000 };
    const result = await cluster.time.settled(client.acquire("vip", "lock", options));
    expect(result).toEqual({ acquired: false, current });
  });
});

describe("RaftClient.saveOffset", () => {
  it("fails with LEASE_KIND_MISMATCH if the name belongs to a lock instead of a consumer", async () => {
    const lock = sampleLease();
    const { cluster, client } = await createClientWithLease(lock);
    const error = await expectFailure(cluster, client.saveOffset("vip", lock.token, 1));
    expect(error.code).toBe("LEASE_KIND_MISMATCH");
  });

  it("fails with LEASE_LOST if someone else now holds a lock under the consumer's name", async () => {
    const lock = sampleLease();
    const { cluster, client } = await createClientWithLease(lock);
    const error = await expectFailure(cluster, client.saveOffset("vip", lock.token - 1, 1));
    expect(error.code).toBe("LEASE_LOST");
  });
});

describe("RaftClient.completeJob", () => {
  it("fails with LEASE_KIND_MISMATCH if the name belongs to a lock instead of a job", async () => {
    const lock = sampleLease();
    const { cluster, client } = await createClientWithLease(lock);
    const completion = client.completeJob("vip", lock.token, { exit: 0, tookMs: 1 });
    expect((await expectFailure(cluster, completion)).code).toBe("LEASE_KIND_MISMATCH");
  });
});
