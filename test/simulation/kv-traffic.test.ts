/**
 * Pins the datagrams of one call of `client.kv`, which src/network/transport/TRAFFIC.md explains.
 */

import { describe, expect, it } from "vitest";
import type { KvClient } from "../../src/client/kv/types.ts";
import { countDatagrams } from "../support/etcd/datagram-counts.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

async function countForCall(call: (kv: KvClient) => Promise<unknown>) {
  const fixture = await SimulatedKvFixture.start();
  // A client learns the leader from its first write, or from an election.
  await fixture.sim.wait(fixture.kv.put("a", "1"));
  return countDatagrams(fixture, () => call(fixture.kv));
}

describe("the datagrams of client.kv", () => {
  it("are a request and one round of heartbeats for a get", async () => {
    expect(await countForCall((kv) => kv.get("a"))).toEqual({
      "client > leader": 1,
      "leader > follower": 2,
      "follower > leader": 2,
      "leader > client": 1,
    });
  });

  it("are those of an append for a put, because the response has the result", async () => {
    expect(await countForCall((kv) => kv.put("a", "2"))).toEqual({
      "client > leader": 1,
      "leader > follower": 2,
      "follower > leader": 2,
      "leader > client": 1,
    });
  });
});
