/** Tests large writes, and the permission to change the quota, on a simulated cluster. */

import { describe, expect, it } from "vitest";
import { createStoreDefinition } from "../../src/etcd/store/definition.ts";
import { encodeCommand } from "../../src/protocol/kv/commands.ts";
import { MAX_REQUEST_BYTES } from "../../src/protocol/kv/limits.ts";
import { toClientKey } from "../../src/transport/key.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import type { Program } from "../support/simulator/journal-fixture.ts";

const LARGE = "start".padEnd(MAX_REQUEST_BYTES - 100, "0123456");

function replicateStore({ client }: Program) {
  return client.replicate("etcd", createStoreDefinition(), { allowReserved: true });
}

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

describe("a change of the quota", () => {
  it.each(["the leader", "a follower"])("is refused to a client key by %s", async (node) => {
    const { sim } = await SimulatedKvFixture.start();
    const { cluster } = sim.scenario;
    const program = await sim.connect({ key: toClientKey(cluster.key) });
    if (node === "a follower") cluster.partition([program.simClient], [sim.scenario.leader()!]);
    const { kv } = program.client;
    const replica = await sim.wait(replicateStore(program));
    const command = encodeCommand({ type: "setQuota", quotaBytes: 2e9 });
    const harmless = encodeCommand({ type: "renew", id: 1n });
    const attempts = {
      plain: () => kv.setQuota(2e9),
      "second in a batch": () => Promise.all([replica.propose(harmless), replica.propose(command)]),
      "another MessagePack type": () => replica.propose(Buffer.from(command)),
      "a padded code": () =>
        replica.propose(Uint8Array.of(command[0]! | 0x80, 0, ...command.subarray(1))),
    };
    for (const [name, attempt] of Object.entries(attempts))
      expect((await sim.failure(attempt())).code, name).toBe("PERMISSION_DENIED");
    await sim.wait(kv.put("a", "1"));
    expect(await sim.wait(kv.quota())).toEqual({
      quotaBytes: 512e6,
      dataBytes: 102,
      historyBytes: 0,
    });
    await sim.wait(sim.admin.kv.setQuota(2e9));
    expect(await sim.wait(kv.quota())).toMatchObject({ quotaBytes: 2e9 });
  });

  it("is not forwarded for a client key by a follower that does not know the store yet", async () => {
    const fixture = await SimulatedKvFixture.withoutStore();
    const { sim } = fixture;
    const { cluster } = sim.scenario;
    const lagging = sim.scenario.follower();
    // The follower stays connected to the leader, but behaves as if it had committed no store.
    const { core, log } = sim.scenario.replica(lagging.id);
    const { summary } = log.state;
    log.state.summaryAt = () => summary;
    Object.defineProperty(core, "commitIndex", { value: core.commitIndex });
    const others = [...cluster.machines.values()].filter((machine) => machine !== lagging);
    await fixture.startServices([others[0]!.id]);
    const { client, simClient } = await sim.connect({ key: toClientKey(cluster.key) });
    await sim.wait(client.kv.put("a", "1"));
    cluster.partition([simClient], others);
    await sim.failure(client.kv.setQuota(2e9));
    expect(await sim.wait(fixture.kv.quota())).toMatchObject({ quotaBytes: 512e6 });
  });
});
