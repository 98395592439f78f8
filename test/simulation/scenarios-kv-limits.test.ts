/** Tests large writes on a simulated cluster. */

import { describe, expect, it } from "vitest";
import { MAX_REQUEST_BYTES } from "../../src/formats/kv/limits.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

const LARGE = "start".padEnd(MAX_REQUEST_BYTES - 100, "0123456");

describe("a write of 1.5 MiB", () => {
  it("can create the store, keeps its order, and reaches reads and watches", async () => {
    const fixture = await SimulatedKvFixture.withoutStore();
    const { sim, kv } = fixture;
    const watch = await fixture.watch("a");
    const puts = Promise.all([kv.put("a", LARGE), kv.put("b", "small")]);
    await fixture.startServices([1]);
    expect(await sim.wait(puts)).toEqual([{ revision: 2 }, { revision: 3 }]);
    const { results } = await sim.wait(
      kv.transaction({ success: [{ get: "a" }, { delete: "b" }] }),
    );
    expect(results[0]!.entries[0]!.value === LARGE).toBe(true);
    expect((await watch.receive(1))[0] === `2 a=${LARGE}`).toBe(true);
  });

  it("takes one entry, and is applied once if the leader dies after appending it", async () => {
    const { sim, kv, program, etcd } = await SimulatedKvFixture.start();
    await sim.wait(kv.put("other", ""));
    const { lastIndex } = etcd;
    await sim.wait(kv.put("other", LARGE));
    expect(etcd.lastIndex).toBe(lastIndex + 1);

    const put = kv.put("a", LARGE, { timeoutMs: 30_000 });
    await sim.until("the put is appended", () => etcd.lastIndex === lastIndex + 2);
    const leader = sim.scenario.leader()!;
    sim.scenario.cluster.network.cut(program.simClient.host, leader.host);
    await sim.runFor(50);
    leader.kill();
    expect(await sim.wait(put)).toEqual({ revision: 4 });
    const entry = (await sim.wait(kv.get("a")))!;
    expect([entry.version, entry.value === LARGE]).toEqual([1, true]);
  });
});
