/**
 * Tests the three promises of leases on a simulated cluster: no lease expires early, an outage
 * costs no live holder its lease, and no series of outages keeps the lease of a dead holder.
 */

import { beforeEach, describe, expect, it } from "vitest";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import type { LeaseId } from "../../src/formats/kv/messages.ts";
import type { SimMachine } from "../../src/teaching/simulator/machine.ts";
import { pick } from "../../src/teaching/simulator/random-streams.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { putRequest } from "../support/etcd/store-fixture.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 3);

let fixture: SimulatedKvFixture;

beforeEach(async () => {
  fixture = await SimulatedKvFixture.start();
});

const machines = () => [...fixture.sim.scenario.cluster.machines.values()];
const leader = () => fixture.sim.scenario.leader()!;
const serviceOf = (machine: SimMachine) => fixture.etcd.services.get(machine)!;
const runFor = (ms: number) => fixture.sim.runFor(ms);

/** Creates a lease with a TTL in seconds, and attaches a key to it. */
async function hold(key: string, ttl: number, gracePeriod = true): Promise<LeaseId> {
  const { id } = await fixture.sim.wait(fixture.kv.grantLease(ttl * 1_000, { gracePeriod }));
  await fixture.sim.wait(fixture.kv.put(key, "", { lease: id }));
  return BigInt(id);
}

async function listKeys(): Promise<string[]> {
  return (await fixture.sim.wait(fixture.kv.list())).entries.map(({ key }) => key);
}

const renew = (id: LeaseId) => fixture.kv.renewLease(`${id}`);

/** Sends a renewal every half second, without waiting for the previous one. */
async function renewFor(id: LeaseId, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 500) {
    renew(id).catch(() => {});
    await runFor(500);
  }
}

/** Starts the nodes and services that are down, and waits until every service serves. */
async function heal(): Promise<void> {
  for (const machine of machines()) if (machine.process === null) machine.start();
  for (const machine of machines())
    if (!serviceOf(machine).program.process.alive) await fixture.etcd.spawnService(machine);
  await fixture.sim.until(
    "a leader, and all services",
    () => leader() !== null && machines().every((machine) => serviceOf(machine).etcd !== null),
  );
}

async function snapshotAndTrim(): Promise<void> {
  await fixture.sim.wait(fixture.kv.defragment());
  await fixture.etcd.trim();
}

/** Causes a fault, and ends it after the given time. */
type Fault = (durationMs: number) => Promise<void>;

/** The faults during which no holder can renew. */
const OUTAGES = {
  async "a loss of the quorum"(ms) {
    for (const machine of fixture.sim.scenario.cluster.others(leader())) machine.kill();
    await runFor(ms);
    await heal();
  },
  async "a restart of all services"(ms) {
    for (const machine of machines()) serviceOf(machine).kill();
    await runFor(ms);
    await heal();
  },
  async "a restart of all nodes, and of their services from a snapshot"(ms) {
    await snapshotAndTrim();
    for (const machine of machines()) machine.kill();
    await runFor(ms);
    await heal();
  },
  async "a freeze of all services"(ms) {
    for (const machine of machines()) serviceOf(machine).program.process.pause();
    await runFor(ms);
    for (const machine of machines()) serviceOf(machine).program.process.resume();
  },
  async "a partition between all nodes"(ms) {
    const { cluster } = fixture.sim.scenario;
    for (const machine of machines()) cluster.partition([machine], cluster.others(machine));
    await runFor(ms);
    cluster.network.healAll();
    await heal();
  },
} satisfies Record<string, Fault>;

/** The faults of the leader alone, after which another node may take over. */
const FAILOVERS = {
  async "a crash of the leader"(ms) {
    leader().kill();
    await runFor(ms);
    await heal();
  },
  async "a crash of the leader's service"(ms) {
    serviceOf(leader()).kill();
    await runFor(ms);
    await heal();
  },
  async "a lost pipe of the leader's service"(ms) {
    serviceOf(leader()).program.kill();
    await runFor(ms);
    await heal();
  },
  async "a freeze of the leader's service"(ms) {
    const { process } = serviceOf(leader()).program;
    process.pause();
    await runFor(ms);
    process.resume();
  },
  async "a partition of the leader"(ms) {
    const { cluster } = fixture.sim.scenario;
    cluster.partition([leader()], cluster.others(leader()));
    await runFor(ms);
    cluster.network.healAll();
    await heal();
  },
} satisfies Record<string, Fault>;

describe.each(Object.entries(OUTAGES))("a lease after %s", (_, outage) => {
  it("waits for a holder that backs off as gRPC does, and expires if its holder is dead", async () => {
    const id = await hold("live", 3);
    await hold("dead", 3);
    await renewFor(id, 2_000);
    await outage(15_000);
    await runFor(15_000);
    await renewFor(id, 15_000);
    expect(await listKeys()).toEqual(["live"]);
  });

  it("expires within its TTL if it has no grace period", async () => {
    await hold("patient", 5);
    await renewFor(await hold("strict", 5, false), 2_000);
    await outage(15_000);
    await runFor(6_000);
    expect(await listKeys()).toEqual(["patient"]);
  });

  it("expires although the outage recurs more often than its TTL", async () => {
    await hold("dead", 10);
    await hold("long", 100);
    for (let count = 0; count < 10; count++) {
      await outage(2_000);
      await runFor(3_000);
    }
    expect(await listKeys()).toEqual(["long"]);
  });
});

describe.each(Object.entries(FAILOVERS))("a lease during %s", (_, failover) => {
  it("is renewed through another node, and expires there if its holder is dead", async () => {
    const id = await hold("live", 2);
    await hold("dead", 2);
    let hasEnded = false;
    let renewals = 0;
    const isFaulty = (): boolean => !hasEnded;
    void (async () => {
      for (; isFaulty(); await fixture.program.simClient.sleep(500))
        renewals += await renew(id).then(
          () => 1,
          () => 0,
        );
    })();
    await failover(15_000);
    hasEnded = true;
    expect(renewals).toBeGreaterThan(20);
    expect(await listKeys()).toEqual(["live"]);
  });
});

describe("the lease of a dead holder", () => {
  it.each([400, 1_000, 3_000])("expires although each leader lasts only %i ms", async (termMs) => {
    await hold("dead", 4);
    for (let elapsedMs = 0; (await listKeys()).length > 0; elapsedMs += termMs) {
      // Each leader records at least half of its time, and the grace period is a few seconds.
      expect(elapsedMs).toBeLessThan(25_000);
      await fixture.sim.scenario.replaceLeader();
      await heal();
      await runFor(termMs);
    }
  });
});

describe("the grace period of an old lease", () => {
  /** Returns a lease of 5 s for which the log has had no command for half a minute. */
  async function holdOldLease(): Promise<LeaseId> {
    const id = await hold("old", 5);
    await renewFor(id, 30_000);
    return id;
  }

  async function restartEachNode(): Promise<void> {
    for (const machine of [...fixture.sim.scenario.cluster.others(leader()), leader()]) {
      machine.kill();
      await heal();
    }
  }

  it.each([
    ["the leader's service", () => FAILOVERS["a crash of the leader's service"](0)],
    ["all services", () => OUTAGES["a restart of all services"](0)],
    ["one node after the other", restartEachNode],
  ])("is short after a restart of %s", async (_, restart) => {
    await holdOldLease();
    await restart();
    await runFor(12_000);
    expect(await listKeys()).toEqual([]);
  });

  it("covers an outage of all services, during which the nodes keep their quorum", async () => {
    const id = await holdOldLease();
    await OUTAGES["a restart of all services"](20_000);
    await runFor(25_000);
    expect(await fixture.sim.wait(fixture.kv.getLease(`${id}`))).not.toBeNull();
    await runFor(8_000);
    expect(await listKeys()).toEqual([]);
  });

  it("covers an outage that is followed by a short leadership", async () => {
    await holdOldLease();
    await OUTAGES["a freeze of all services"](20_000);
    await runFor(2_000);
    await FAILOVERS["a crash of the leader"](1_000);
    await runFor(20_000);
    expect(await listKeys()).toEqual(["old"]);
  });

  it("is not canceled if the leader's service restarts while it lasts", async () => {
    await holdOldLease();
    await OUTAGES["a freeze of all services"](30_000);
    await runFor(8_000);
    await OUTAGES["a restart of all services"](0);
    await runFor(22_000);
    expect(await listKeys()).toEqual(["old"]);
  });
});

describe("leases under faults that never end", () => {
  const TTL_MS = 4_000;
  const FAULTS = [...Object.entries(OUTAGES), ...Object.entries(FAILOVERS)];

  it.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
    "keep all three promises (seed %i)",
    async (seed) => {
      const random = fixture.sim.scenario.cluster.randomStream(`lease faults ${seed}`);
      const live = await hold("live", TTL_MS / 1_000);
      const erratic = await hold("erratic", TTL_MS / 1_000);
      await hold("dead", TTL_MS / 1_000);
      const history: string[] = [];
      for (let keys = await listKeys(); keys.includes("dead"); keys = await listKeys()) {
        expect(history.length, history.join(", ")).toBeLessThan(60);
        const [name, fault] = pick(random, FAULTS);
        history.push(name);
        await fault(random() * 2_500);
        await fixture.sim.wait(renew(live));
        // This holder gets as old as the dead one, and renews only when it is about to expire.
        const remainingMs = (await fixture.sim.wait(fixture.kv.getLease(`${erratic}`)))!
          .remainingMs;
        if (remainingMs < TTL_MS) await fixture.sim.wait(renew(erratic));
        await runFor(300 + random() * 1_200);
      }
      expect(await listKeys(), history.join(", ")).toEqual(["erratic", "live"]);
    },
  );
});

describe("a lease without a grace period", () => {
  const TTL_MS = 5_000;
  const FAULTS = [...Object.values(OUTAGES), ...Object.values(FAILOVERS)];
  const nowMs = () => fixture.etcd.nowMs;

  /** Resolves with the time at which a watch reports the deletion of a key. */
  async function timeOfDeletion(key: string): Promise<number> {
    for await (const { type } of fixture.kv.watch(key, { from: 1 })) if (type === "delete") break;
    return nowMs();
  }

  it.each([
    ["its holder dies", async () => {}],
    ["the leader dies with its holder", async () => leader().kill()],
    [
      "the leader's service dies with its holder",
      () => FAILOVERS["a crash of the leader's service"](0),
    ],
  ])("expires about one TTL after %s", async (_, fault) => {
    const id = await hold("strict", TTL_MS / 1_000, false);
    const deletion = timeOfDeletion("strict");
    await renewFor(id, 8_000);
    const sentMs = nowMs();
    await fixture.sim.wait(renew(id));
    await fault();
    const lifetimeMs = (await fixture.sim.wait(deletion)) - sentMs;
    expect(lifetimeMs).toBeGreaterThanOrEqual(TTL_MS);
    expect(lifetimeMs).toBeLessThan(TTL_MS + 1_200);
  });

  it.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
    "lasts for a TTL after its last confirmed renewal, under random faults (seed %i)",
    async (seed) => {
      const random = fixture.sim.scenario.cluster.randomStream(`strict lease faults ${seed}`);
      let sentMs = nowMs();
      const id = await hold("strict", TTL_MS / 1_000, false);
      const deletion = timeOfDeletion("strict");
      for (let count = 0; count < 12; count++) {
        await pick(random, FAULTS)(random() * 500);
        await runFor(random() * 1_500);
        const attemptMs = nowMs();
        // Skipped renewals let several leaders in a row record the age of the lease.
        if (count < 8 && random() < 0.5)
          sentMs = await fixture.sim.wait(
            renew(id).then(
              () => attemptMs,
              () => sentMs,
            ),
          );
      }
      expect((await fixture.sim.wait(deletion)) - sentMs).toBeGreaterThanOrEqual(TTL_MS);
    },
  );
});

describe("the recorded age of a lease", () => {
  /** Returns a lease of 10 s that a new leader has inherited, and has recorded as 8 s old. */
  async function holdAgedLease(): Promise<LeaseId> {
    const id = await hold("aged", 10);
    await FAILOVERS["a crash of the leader"](1_000);
    await runFor(8_000);
    return id;
  }

  const remainingMs = async (id: LeaseId) =>
    (await fixture.sim.wait(fixture.kv.getLease(`${id}`)))!.remainingMs;

  it("shortens the lease under the next leader", async () => {
    const id = await holdAgedLease();
    await FAILOVERS["a crash of the leader"](1_000);
    expect(await remainingMs(id)).toBeLessThan(7_000);
  });

  it("is reset by a renewal, so that the next leader grants the full TTL", async () => {
    const id = await holdAgedLease();
    await fixture.sim.wait(renew(id));
    await FAILOVERS["a crash of the leader"](1_000);
    expect(await remainingMs(id)).toBe(10_000);
  });

  it("keeps a renewal from being confirmed until its reset is committed", async () => {
    const id = await holdAgedLease();
    for (const each of machines())
      each.diskQuality = { ...each.diskQuality, minSyncMs: 2_500, maxSyncMs: 2_500 };
    const { lastIndex } = fixture.etcd;
    await fixture.sim.wait(renew(id));
    expect(fixture.sim.scenario.replica(leader().id).core.commitIndex).toBeGreaterThan(lastIndex);
  });
});

describe("the lease of a live holder", () => {
  it.each([500, 1_000, 1_500, 2_000])(
    "survives if the quorum is lost for %i ms just before its TTL ends",
    async (outageMs) => {
      const id = await hold("live", 2);
      await runFor(1_800);
      await OUTAGES["a loss of the quorum"](outageMs);
      await runFor(1_200 + outageMs);
      await renewFor(id, 1_000);
      expect(await listKeys()).toEqual(["live"]);
    },
  );

  it("gets a grace period after all services have been far behind the log", async () => {
    const id = await hold("live", 5);
    await hold("dead", 5);
    await fixture.stallFeeds(machines());
    await runFor(20_000);
    fixture.resumeFeeds();
    await runFor(10_000);
    await renewFor(id, 20_000);
    expect(await listKeys()).toEqual(["backlog", "live"]);
  });

  it("keeps its grace period if the leader changes again some time after the outage", async () => {
    const id = await hold("live", 2);
    await OUTAGES["a loss of the quorum"](20_000);
    await runFor(6_000);
    await FAILOVERS["a crash of the leader"](1_000);
    await runFor(11_000);
    await renewFor(id, 1_000);
    expect(await listKeys()).toEqual(["live"]);
  });

  it("survives while full disks reject its first renewal after a leader change", async () => {
    const id = await hold("live", 15);
    for (const { disk } of machines()) disk.capacityBytes = 500_000;
    await renewFor(id, 3_000);
    // Each put has its own key, because the cluster would reclaim the space of overwritten values.
    let count = 0;
    const fill = () => fixture.kv.put(`fill ${count++}`, ".".repeat(8_000), { timeoutMs: 500 });
    while (await fixture.sim.wait(fill().then(Boolean, () => false)));
    await OUTAGES["a restart of all services"](0);
    expect(await fixture.sim.failure(renew(id))).toMatchObject({ code: "DISK_FULL" });
    await runFor(40_000);
    expect(await fixture.sim.failure(fill())).toMatchObject({ code: "DISK_FULL" });
    for (const { disk } of machines()) disk.capacityBytes = 1e12;
    await runFor(20_000);
    await renewFor(id, 1_000);
    expect(await listKeys()).toContain("live");
  });

  it.each([false, true])(
    "survives while every sync takes as long as its TTL (inherited: %s)",
    async (isInherited) => {
      const id = await hold("live", 2);
      await hold("dead", 2);
      if (isInherited) await OUTAGES["a restart of all services"](0);
      const fast = machines()[0]!.diskQuality;
      for (const each of machines())
        each.diskQuality = { ...fast, minSyncMs: 2_000, maxSyncMs: 2_000 };
      await renewFor(id, 15_000);
      for (const each of machines()) each.diskQuality = fast;
      await renewFor(id, 30_000);
      expect(await listKeys()).toEqual(["live"]);
    },
  );

  it("survives while it is renewed through a server with a long queue of writes", async () => {
    const { scenario } = fixture.sim;
    const server = fixture.services.get(scenario.follower().id)!;
    const id = await hold("live", 2);
    const { network } = scenario.cluster;
    network.setQuality(server.machine.host, leader().host, {
      ...network.quality,
      bytesPerMs: 2_500,
    });
    // These writes take about five seconds.
    const request = putRequest("large", "x".repeat(140_000));
    for (let i = 0; i < 80; i++) server.api.put(request, DEFAULT_CALL).catch(() => {});
    for (let count = 0; count < 9; count++) {
      fixture.etcd.keepAlive(server).handler.handleRequest({ id });
      await runFor(500);
    }
    expect(await fixture.sim.wait(fixture.kv.getLease(`${id}`))).toMatchObject({ ttlMs: 2_000 });
  });
});

describe("a lease whose expiry is in the leader's log", () => {
  it("is not renewed, although the expiry is not committed yet", async () => {
    const id = await hold("late", 2);
    for (const each of machines())
      each.diskQuality = { ...each.diskQuality, minSyncMs: 500, maxSyncMs: 500 };
    const { lastIndex } = fixture.etcd;
    await fixture.sim.until("the expiry is appended", () => fixture.etcd.lastIndex > lastIndex);
    expect(await fixture.sim.failure(renew(id))).toMatchObject({ code: "LEASE_NOT_FOUND" });
  });
});

describe("a leader that is cut off", () => {
  it("appends no expiry, which it would commit if it were elected again", async () => {
    await hold("live", 2);
    await runFor(1_980);
    const { id } = leader();
    const { lastIndex } = fixture.etcd;
    fixture.etcd.isolate(fixture.services.get(id)!);
    await runFor(2_000);
    expect(fixture.sim.scenario.replica(id).log.lastIndex).toBe(lastIndex);
  });

  it("confirms no renewal", async () => {
    const id = await hold("live", 60);
    const server = fixture.services.get(leader().id)!;
    fixture.etcd.isolate(server);
    const { stream, handler } = fixture.etcd.keepAlive(server);
    handler.handleRequest({ id });
    await runFor(8_000);
    expect(stream.responses).toEqual([]);
  });
});
