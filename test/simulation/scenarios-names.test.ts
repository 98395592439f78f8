/** Tests the client's lock API on a simulated cluster, with leader changes and lost responses. */

import { describe, expect, it } from "vitest";
import type { RaftClient } from "../../src/client/client.ts";
import type { AcquireResult } from "../../src/client/leases.ts";
import type { Response } from "../../src/protocol/responses.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

const ANA = { holderId: "a1".repeat(16), userHost: "ana@lab-07", ttlMs: 5_000 };
const BEN = { holderId: "b2".repeat(16), userHost: "ben@lab-08", ttlMs: 5_000 };

let stage: ScenarioFixture;

/**
 * Runs the simulation until `promise` settles. Yields first, so that the client sends its request
 * before simulated time advances.
 */
async function settled<T>(what: string, promise: Promise<T>): Promise<T> {
  await Promise.resolve();
  return stage.waitFor(what, promise);
}

function claim(client: RaftClient, who: typeof ANA): Promise<AcquireResult> {
  return settled(`${who.userHost} acquires the lock`, client.acquire("vip", "lock", who));
}

/** Runs the simulation until `promise` is rejected, and returns the error. */
function failure(what: string, promise: Promise<unknown>): Promise<unknown> {
  return settled(
    what,
    promise.then(String, (error: unknown) => error),
  );
}

describe("a lock", () => {
  it("is not granted by an isolated leader that cannot commit the acquisition", async () => {
    stage = await ScenarioFixture.bootstrapped();
    const old = stage.leader()!;
    const ben = await stage.connectClient();
    stage.cluster.partition([old], stage.cluster.others(old));
    const { ttlMs, holderId: process, userHost } = ANA;
    const holder = { process, userHost };
    const rest = { holder, ttlMs, offset: null, afterIndex: 1_000 };
    const told: Response[] = [];
    const answer = (response: Response): void => void told.push(response);
    const { log } = stage.replica(old.id);
    const ask = { type: "acquire", name: "vip", kind: "lock", ...rest } as const;
    stage.replica(old.id).handleLeaseRequest(ask, answer, stage.cluster.nowMs);
    expect(log.state.leases.get("vip")?.holder).toEqual(holder);
    await stage.runUntil(
      "another node is the leader",
      () => stage.leader() !== old && stage.leader() !== null,
    );
    expect((await claim(ben, BEN)).acquired).toBe(true);
    stage.cluster.network.healAll();
    const holderHere = (): string | undefined => log.state.leases.get("vip")?.holder?.userHost;
    await stage.runUntil(
      "the uncommitted acquisition is replaced",
      () => holderHere() === "ben@lab-08",
    );
    expect(told).toMatchObject([{ code: "unknown" }]);
  });

  it("is returned with the same token if the holder retries after a lost response", async () => {
    stage = await ScenarioFixture.bootstrapped();
    const host = "10.0.1.201";
    const ana = await stage.connectClient(host);
    const names = stage.replica(stage.leader()!.id).log.state.leases;
    const claimed = ana.acquire("vip", "lock", { ...ANA, timeoutMs: 300 });
    await stage.runUntil("the acquisition is in the log", () => names.get("vip") !== undefined);
    stage.cluster.partition([{ host }], [...stage.cluster.machines.values()]);
    expect(await failure("a timeout", claimed)).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    const { token } = names.get("vip")!;
    stage.cluster.network.healAll();
    expect(await claim(ana, ANA)).toMatchObject({ acquired: true, lease: { token } });
  });

  it("rejects appends with a released token, and the error names the current holder", async () => {
    stage = await ScenarioFixture.bootstrapped();
    const client = await stage.connectClient();
    const { token } = (await claim(client, ANA)).lease;
    const lock = { name: "vip", token };
    const both = [client.send("one", { lock }), client.send("two", { lock }), client.send("three")];
    const receipts = await settled("entries", Promise.all(both));
    expect(receipts.map(({ index }) => index - token)).toEqual([1, 2, 3]);
    await settled("a release", client.release("vip", token));
    expect(await failure("an entry", client.send("four", { lock }))).toMatchObject({
      summary: `the entry was not appended: the append requires a lock that has been lost\nCurrently, lock "vip" has no holder.`,
      code: "LEASE_LOST",
    });
    await claim(client, BEN);
    const error = await failure("an entry", client.send("five", { lock }));
    expect(String(error)).toMatch(
      /has been lost\nCurrently, lock "vip" is held by ben@lab-08 \(since \d\d:\d\d\)\.\n/,
    );
    expect(stage.entries(stage.leader()!.id)).toEqual(["one", "two", "three"]);
  });
});
