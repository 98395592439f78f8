/** Tests the client's lock API on a simulated cluster, with leader changes and lost responses. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import type { AcquireResult } from "../../src/client/leases.ts";
import type { Response } from "../../src/protocol/responses.ts";
import { acquiredLease } from "../support/client/acquired-lease.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const ANA = { holderId: "a1".repeat(16), userHost: "ana@lab-07", ttlMs: 5_000 };
const BEN = { holderId: "b2".repeat(16), userHost: "ben@lab-08", ttlMs: 5_000 };

let fixture: ScenarioFixture;

/**
 * Runs the simulation until `promise` settles. Yields first, so that the client sends its request
 * before simulated time advances.
 */
async function settle<T>(description: string, promise: Promise<T>): Promise<T> {
  await Promise.resolve();
  return fixture.waitFor(description, promise);
}

function acquireLock(client: RaftClient, holder: typeof ANA): Promise<AcquireResult> {
  return settle(`${holder.userHost} acquires the lock`, client.acquire("vip", "lock", holder));
}

/** Runs the simulation until `promise` is rejected, and returns the error. */
function rejectionOf(description: string, promise: Promise<unknown>): Promise<unknown> {
  return settle(
    description,
    promise.then(String, (error: unknown) => error),
  );
}

describe("a lock", () => {
  it.each([400, 1_000, 3_000])(
    "is taken from a dead holder but not from a live one if the leader changes every %i ms",
    async (termMs) => {
      fixture = await ScenarioFixture.bootstrapped();
      const { cluster } = fixture;
      const client = await fixture.connectClient();
      const live = acquiredLease(await settle("a lock", client.acquire("live", "lock", BEN)));
      const startedMs = cluster.nowMs;
      await acquireLock(client, ANA);
      while (!(await acquireLock(client, BEN)).acquired) {
        expect(cluster.nowMs - startedMs).toBeLessThan(8 * ANA.ttlMs);
        await fixture.replaceLeader();
        await fixture.runFor(termMs / cluster.electionTimeoutMs);
        const renewal = client.renew("live", live.token, { ttlMs: BEN.ttlMs });
        expect(await settle("a renewal", renewal)).toBe(true);
      }
      expect(cluster.nowMs - startedMs).toBeGreaterThanOrEqual(ANA.ttlMs);
    },
  );

  it("is not granted by an isolated leader that cannot commit the acquisition", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    const oldLeader = fixture.leader()!;
    const ben = await fixture.connectClient();
    fixture.cluster.partition([oldLeader], fixture.cluster.others(oldLeader));
    const { ttlMs, holderId: id, userHost } = ANA;
    const holder = { id, userHost };
    const rest = { holder, ttlMs, offset: null, afterIndex: 1_000 };
    const responses: Response[] = [];
    const respond = (response: Response): void => void responses.push(response);
    const { log } = fixture.replica(oldLeader.id);
    const request = { type: "acquire", name: "vip", kind: "lock", ...rest } as const;
    fixture.replica(oldLeader.id).handleLeaseRequest(request, respond, fixture.cluster.nowMs);
    expect(log.state.leases.get("vip")?.holder).toEqual(holder);
    await fixture.runUntil(
      "another node is the leader",
      () => fixture.leader() !== oldLeader && fixture.leader() !== null,
    );
    expect((await acquireLock(ben, BEN)).acquired).toBe(true);
    fixture.cluster.network.healAll();
    const holderOnOldLeader = (): string | undefined =>
      log.state.leases.get("vip")?.holder?.userHost;
    await fixture.runUntil(
      "the uncommitted acquisition is replaced",
      () => holderOnOldLeader() === "ben@lab-08",
    );
    expect(responses).toMatchObject([{ code: "unknown" }]);
  });

  it("is granted again with the same fencing token if the client retries after a lost response", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    const host = "10.0.1.201";
    const ana = await fixture.connectClient(host);
    const leases = fixture.replica(fixture.leader()!.id).log.state.leases;
    const acquisition = ana.acquire("vip", "lock", { ...ANA, timeoutMs: 300 });
    await fixture.runUntil("the acquisition is in the log", () => leases.get("vip") !== undefined);
    fixture.cluster.partition([{ host }], [...fixture.cluster.machines.values()]);
    expect(await rejectionOf("a timeout", acquisition)).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    const { token } = leases.get("vip")!;
    fixture.cluster.network.healAll();
    expect(await acquireLock(ana, ANA)).toMatchObject({ acquired: true, lease: { token } });
  });

  it("prevents a former holder from appending with its old fencing token, and names the current holder in the error", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    const client = await fixture.connectClient();
    const { token } = acquiredLease(await acquireLock(client, ANA));
    const lock = { name: "vip", token };
    const sends = [
      client.send("one", { lock }),
      client.send("two", { lock }),
      client.send("three"),
    ];
    const results = await settle("entries", Promise.all(sends));
    expect(results.map(({ index }) => index - token)).toEqual([1, 2, 3]);
    await settle("a release", client.release("vip", token));
    expect(await rejectionOf("an entry", client.send("four", { lock }))).toMatchObject({
      summary: `the entry was not appended: the append requires a lock that has been lost\nCurrently, lock "vip" has no holder.`,
      code: "LEASE_LOST",
    });
    await acquireLock(client, BEN);
    const error = await rejectionOf("an entry", client.send("five", { lock }));
    expect(String(error)).toMatch(
      /has been lost\nCurrently, lock "vip" is held by ben@lab-08 \(since \d\d:\d\d\)\.\n/,
    );
    expect(fixture.entries(fixture.leader()!.id)).toEqual(["one", "two", "three"]);
  });
});

describe.each(["lock", "consumer"] as const)("the lease of a %s", (kind) => {
  it("can be renewed after an outage that exceeds its TTL, and expires otherwise", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    const runFor = (ms: number) => fixture.runFor(ms / fixture.cluster.electionTimeoutMs);
    const client = await fixture.connectClient();
    const { token } = acquiredLease(await settle("a lease", client.acquire("vip", kind, ANA)));
    const renew = () => settle("a renewal", client.renew("vip", token, { ttlMs: ANA.ttlMs }));
    const followers = fixture.cluster.others(fixture.leader()!);
    for (const machine of followers) machine.kill();
    await runFor(2 * ANA.ttlMs);
    for (const machine of followers) machine.start();
    await runFor(0.8 * ANA.ttlMs);
    expect(await renew()).toBe(true);
    await runFor(1.1 * ANA.ttlMs);
    expect(await renew()).toBe(false);
  });
});

describe("a consumer", () => {
  it("is refused an offset beyond the end of the log without waiting for the timeout", async () => {
    fixture = await ScenarioFixture.bootstrapped();
    const client = await fixture.connectClient();
    const acquisition = await settle("a consumer", client.acquire("mailer", "consumer", ANA));
    const { token } = acquiredLease(acquisition);
    const index = await fixture.send(client, "last");
    const startedMs = fixture.cluster.nowMs;
    const error = await rejectionOf("a rejection", client.saveOffset("mailer", token, index + 1));
    expect(error).toMatchObject({
      code: "REJECTED",
      summary: expect.stringContaining(`the log ends at index ${index}`),
    });
    expect(fixture.cluster.nowMs - startedMs).toBeLessThan(100);
    await settle("the last index is saved", client.saveOffset("mailer", token, index));
  });
});
