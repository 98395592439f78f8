/** Pins the datagrams of one call of `client.kv`, which src/transport/TRAFFIC.md explains. */

import { describe, expect, it } from "vitest";
import type { KvClient } from "../../src/client/kv/types.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

const CALLS = 100;

/** Returns the rounded number of datagrams on each link for one of many consecutive calls. */
async function countDatagrams(call: (kv: KvClient) => Promise<unknown>) {
  const { sim, kv, program, services } = await SimulatedKvFixture.start();
  await sim.wait(kv.put("a", "1"));
  await sim.runFor(100);
  const roles = new Map([
    [program.simClient.host, "client"],
    [sim.scenario.leader()!.host, "leader"],
  ]);
  for (const { simClient } of services.values()) roles.set(simClient.host, "service");
  const totals = new Map<string, number>();
  sim.scenario.cluster.network.recorder = (from, to) => {
    const link = [from, to].map(({ host }) => roles.get(host) ?? "follower").join(" > ");
    totals.set(link, (totals.get(link) ?? 0) + 1);
  };
  for (let i = 0; i < CALLS; i++) await sim.wait(call(kv));
  const counts = [...totals].map(([link, total]) => [link, Math.round(total / CALLS)] as const);
  return Object.fromEntries(counts.filter(([, count]) => count > 0));
}

describe("the datagrams of client.kv", () => {
  it("are a request and one round of heartbeats for a get", async () => {
    expect(await countDatagrams((kv) => kv.get("a"))).toEqual({
      "client > leader": 1,
      "leader > follower": 2,
      "follower > leader": 2,
      "leader > client": 1,
    });
  });

  it("are an append, its delivery to the services and a request for its result for a put", async () => {
    expect(await countDatagrams((kv) => kv.put("a", "2"))).toEqual({
      "client > leader": 2,
      "leader > follower": 2,
      "follower > leader": 2,
      "leader > service": 3,
      "service > leader": 3,
      "leader > client": 2,
    });
  });
});
