/** Tests `client.kv` while nodes and store services fail, lag or are replaced. */

import { describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";

describe("a write of client.kv", () => {
  it("is applied once and gets its result if the leader dies before it can respond", async () => {
    const { sim, kv, program, services, etcd } = await SimulatedKvFixture.start();
    await sim.wait(kv.put("other", ""));
    const leader = sim.scenario.leader()!;
    const { lastIndex } = etcd;
    sim.scenario.cluster.network.cut(leader.host, program.simClient.host);
    const creation = kv.transaction({
      conditions: [{ key: "a", version: 0 }],
      success: [{ put: "a", value: "1" }],
      failure: [{ put: "a", value: "applied twice" }],
    });
    const { core } = sim.scenario.replica(leader.id);
    await sim.until("the command is committed", () => core.commitIndex > lastIndex);
    leader.kill();
    services.get(leader.id)!.simClient.kill();
    expect(await sim.wait(creation)).toMatchObject({ succeeded: true, revision: 3 });
    expect(await sim.wait(kv.get("a"))).toMatchObject({ value: "1", version: 1 });
  });

  it("has an unknown outcome without any service, unless one starts in time", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, services } = fixture;
    await sim.wait(kv.put("a", "1"));
    for (const { simClient } of services.values()) simClient.kill();
    const patient = kv.put("a", "2", { timeoutMs: 20_000 });
    expect((await sim.failure(kv.put("a", "3"))).code).toBe("OUTCOME_UNKNOWN");
    await fixture.startServices([2]);
    expect(await sim.wait(patient)).toEqual({ revision: 3 });
    expect(await sim.wait(kv.get("a"))).toMatchObject({ value: "3", version: 3 });
  });

  it.each(["with", "without"])(
    "reuses no revision after the recovery of a log %s a store",
    async (kind) => {
      const fixture = await SimulatedKvFixture.withoutStore();
      const { sim, etcd } = fixture;
      if (kind === "with") await fixture.startServices();
      await sim.runFor(200);
      const successor = await etcd.recoverFrom(1);
      await sim.runFor(1_000);
      const { kv } = (await sim.connect()).client;
      const watch = kind === "with" ? null : await fixture.watch("a", {}, kv);
      const put = kv.put("a", "1");
      await sim.runFor(2_000);
      await fixture.startService(successor);
      const { revision } = await sim.wait(put);
      expect(revision).toBeGreaterThan(1e9);
      expect(revision).toBeLessThan(1e14);
      if (watch !== null) expect(await watch.receive(1)).toEqual([`${revision} a=1`]);
    },
  );
});

describe("a read of client.kv", () => {
  it("sees a write that the leader's service has not applied yet", async () => {
    const { sim, kv, etcd, services, relayedBy } = await SimulatedKvFixture.start();
    const leader = sim.scenario.leader()!;
    await sim.wait(kv.put("a", "old"));
    const { process } = services.get(leader.id)!.simClient;
    process.pause();
    await etcd.put(services.get(sim.scenario.follower().id)!, "a", "new");
    relayedBy.length = 0;
    const entry = kv.get("a");
    await sim.until("the read is relayed", () => relayedBy.length > 0);
    process.resume();
    expect(await sim.wait(entry)).toMatchObject({ value: "new" });
    expect(relayedBy).toEqual([leader.id]);
  });

  it("is not served by a leader that cannot confirm its leadership", async () => {
    const { sim, kv, program } = await SimulatedKvFixture.start();
    const { cluster } = sim.scenario;
    const leader = sim.scenario.leader()!;
    await sim.wait(kv.put("a", "1"));
    const others = [...cluster.machines.values()].filter((machine) => machine !== leader);
    cluster.partition([leader, program.simClient], others);
    expect((await sim.failure(kv.get("a"))).isRetryable).toBe(true);
  });

  it("avoids the leader for a while after its service has failed, and then returns", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, services, relayedBy } = fixture;
    const { id } = sim.scenario.leader()!;
    await sim.wait(kv.put("a", "1"));
    services.get(id)!.simClient.process.pause();
    relayedBy.length = 0;
    for (let i = 0; i < 3; i++) await sim.wait(kv.get("a"));
    expect(relayedBy.map((each) => each === id)).toEqual([true, false, false, false]);
    await fixture.startServices([id]);
    await sim.runFor(5_000);
    relayedBy.length = 0;
    await sim.wait(kv.put("a", "2").then(() => kv.get("a")));
    expect(relayedBy).toEqual([id, id]);
  });

  it("does not report a missing store from a node that lags", async () => {
    const fixture = await SimulatedKvFixture.withoutStore();
    const { sim, kv, program, etcd } = fixture;
    const { cluster } = sim.scenario;
    const lagging = sim.scenario.follower();
    const others = [...cluster.machines.values()].filter((machine) => machine !== lagging);
    cluster.partition([lagging, program.simClient], others);
    const { id } = sim.scenario.leader()!;
    await fixture.startServices([id]);
    await etcd.put(fixture.services.get(id)!, "a", "1");
    await expect(sim.wait(kv.get("a"))).rejects.toMatchObject({ code: "NO_LEADER" });
    // The client still reaches only this follower, which is enough.
    cluster.partition([lagging], others, "heal");
    await fixture.startServices([lagging.id]);
    expect(await sim.wait(kv.get("a"))).toMatchObject({ value: "1" });
    expect(await sim.wait(kv.put("a", "2"))).toEqual({ revision: 3 });
  });
});

describe("a watch of client.kv", () => {
  it.each(["killed with its node", "frozen", "cut off"])(
    "continues elsewhere if its service is %s",
    async (fault) => {
      const fixture = await SimulatedKvFixture.start();
      const { sim, kv } = fixture;
      const watch = await fixture.watch("a");
      await sim.wait(kv.put("a", "1"));
      await sim.runFor(1_500);
      const service = fixture.services.get(fixture.servingId)!;
      if (fault === "frozen") service.simClient.process.pause();
      else if (fault === "cut off") fixture.etcd.isolate(service);
      else service.machine.kill();
      const other = (await sim.connect()).client.kv;
      await sim.wait(Promise.all([other.put("a", "2"), other.put("b", ""), other.delete("a")]));
      await sim.runFor(4_000);
      expect(watch).toMatchObject({ events: ["2 a=1", "3 a=2", "5 a"], notices: [] });
    },
  );

  it("reports the loss of the quorum, resumes, and ends when it is aborted", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv } = fixture;
    const controller = new AbortController();
    const watch = await fixture.watch("a", { signal: controller.signal });
    for (const id of [1, 2]) sim.scenario.machine(id).kill();
    await sim.until("the watch reports the outage", () => watch.notices.length > 0);
    sim.scenario.machine(1).start();
    await fixture.startServices([1]);
    await sim.wait(kv.put("a", "1"));
    expect(await watch.receive(1)).toEqual(["2 a=1"]);
    expect(watch.notices).toEqual(["NO_LEADER", "resumed"]);
    controller.abort();
    await sim.wait(watch.ended);
  });

  it("polls once a second while it is idle, and survives the compaction of other keys", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, relayedBy } = fixture;
    const watch = await fixture.watch("a");
    relayedBy.length = 0;
    await sim.runFor(4_500);
    expect(relayedBy).toHaveLength(5);
    await sim.wait(
      Promise.all([kv.put("b", ""), kv.put("b", ""), kv.compact(3), kv.put("a", "1")]),
    );
    expect(await watch.receive(1)).toEqual(["4 a=1"]);
  });

  it("fails if the store is emptied, even if its key has never existed", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv } = fixture;
    await sim.wait(kv.put("a", "old"));
    const watches = [await fixture.watch("a"), await fixture.watch("quiet")];
    const revision = await sim.wait(sim.admin.kv.clear());
    for (const { ended } of watches) expect((await sim.failure(ended)).code).toBe("COMPACTED");
    expect(await sim.wait(kv.put("b", "new"))).toEqual({ revision: revision! + 1 });
    expect(await sim.wait(kv.get("a"))).toBeNull();
  });
});

describe("KvClient.keepAlive", () => {
  it("keeps a lease while the client's other writes take longer than the TTL", async () => {
    const { sim, kv, program } = await SimulatedKvFixture.start();
    const { machines, network } = sim.scenario.cluster;
    for (const { host } of machines.values())
      network.setQuality(program.simClient.host, host, { ...network.quality, bytesPerMs: 200 });
    const { id } = await sim.wait(kv.grantLease(2_000));
    const keptAlive = kv.keepAlive(id);
    await sim.runFor(100);
    const puts = Array.from({ length: 9 }, () =>
      kv.put("a", new Uint8Array(100_000), { timeoutMs: 50_000 }),
    );
    await sim.wait(Promise.race([keptAlive, Promise.all(puts)]));
    expect(await sim.wait(kv.getLease(id))).not.toBeNull();
  });

  it("survives an election, and reports a partition before the keys expire", async () => {
    const { sim, kv, program } = await SimulatedKvFixture.start();
    const { id } = await sim.wait(kv.grantLease(3_000));
    let hasEnded = false;
    const keptAlive = kv.keepAlive(id).finally(() => (hasEnded = true));
    await sim.scenario.replaceLeader();
    await sim.runFor(8_000);
    expect(hasEnded).toBe(false);
    await sim.wait(sim.admin.kv.put("a", "1", { lease: id }));
    sim.isolate(program);
    expect((await sim.failure(keptAlive)).code).toBe("LEASE_LOST");
    expect(await sim.wait(sim.admin.kv.get("a"))).not.toBeNull();
  });
});

describe("a watch of client.kv whose revision is compacted during a restart", () => {
  it("continues if its key was quiet, and fails if its key has changed", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, etcd, services } = fixture;
    const [quiet, changed] = [await fixture.watch("quiet"), await fixture.watch("changed")];
    for (const { simClient } of services.values()) simClient.kill();
    // The client must not reach the service that makes the changes.
    sim.isolate(fixture.program);
    const other = await etcd.startServer();
    for (const key of ["changed", "other", "quiet"]) await etcd.put(other, key, "1");
    await sim.wait(other.api.compact({ revision: 3, physical: false }, DEFAULT_CALL));
    await fixture.startServices();
    sim.isolate(fixture.program, "heal");
    expect(await quiet.receive(1)).toEqual(["4 quiet=1"]);
    expect((await sim.failure(changed.ended)).code).toBe("COMPACTED");
  });
});
