/** Tests what a node sends to its store service, and what it does when that service fails. */

import { describe, expect, it } from "vitest";
import { decode } from "../../src/base/schema.ts";
import { DEFAULT_CALL } from "../../src/kv/etcd/server/failures.ts";
import { MAX_SERVICE_PAUSE_MS } from "../../src/node/store/link.ts";
import {
  FEED_WINDOW_BYTES,
  type NodeMessage,
  nodeMessages,
} from "../../src/formats/kv/pipe-messages.ts";
import { RECORD_KIND, recordHeadersOf } from "../../src/formats/record.ts";
import type { SimMachine } from "../../src/teaching/simulator/machine.ts";
import type { SimStoreService } from "../../src/teaching/test-cluster/store-service.ts";
import { SimulatedKvFixture } from "../support/etcd/simulated-kv-fixture.ts";
import { putRequest } from "../support/etcd/store-fixture.ts";

const LARGE_VALUE = "x".repeat(100_000);
/** The time within which clients must be served again: the node's patience, and a transfer. */
const FAILOVER_MS = MAX_SERVICE_PAUSE_MS + 2_500;

describe("the feed", () => {
  it("sends the store's records, and no others", async () => {
    const { sim, kv, program, services } = await SimulatedKvFixture.start();
    const messages = observeRecords(services.get(sim.scenario.follower().id)!.service);
    await sim.wait(program.client.send("entry"));
    await sim.wait(kv.put("a", "1"));
    await sim.wait(program.client.send("entry"));
    await sim.runFor(2_000);
    const headers = messages.flatMap(({ runs }) =>
      runs.flatMap((run) => [...recordHeadersOf(run)]),
    );
    expect(headers.map(({ kind }) => kind)).toEqual([RECORD_KIND.command]);
  });

  it("wakes an idle service about once a second, however many entries are appended", async () => {
    const { sim, program, services } = await SimulatedKvFixture.start();
    const messages = observeRecords(services.get(sim.scenario.leader()!.id)!.service);
    const { cluster } = sim.scenario;
    const startMs = cluster.nowMs;
    for (let count = 0; count < 300; count++) await sim.wait(program.client.send("entry"));
    expect(messages.length).toBeLessThanOrEqual(2 * Math.ceil((cluster.nowMs - startMs) / 1_000));
  });

  it("keeps no more than its window in the pipe of a service that does not read", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, services } = fixture;
    const server = services.get(sim.scenario.follower().id)!;
    server.simClient.process.pause();
    await fill(fixture, 50);
    let queuedBytes = 0;
    // The messages that have waited in the pipe arrive before the next pause takes effect.
    observeRecords(server.service, ({ runs }) => {
      for (const { length } of runs) queuedBytes += length;
      server.simClient.process.pause();
    });
    server.simClient.process.resume();
    await sim.runFor(100);
    expect(queuedBytes).toBeGreaterThan(FEED_WINDOW_BYTES / 2);
    expect(queuedBytes).toBeLessThan(2 * FEED_WINDOW_BYTES);
  });

  it("holds a read back until the records before it have passed the window", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, etcd, services } = fixture;
    const machine = sim.scenario.follower();
    const server = services.get(machine.id)!;
    server.simClient.process.pause();
    await fill(fixture, 50);
    slowDown(server.service, machine, 100, () => true);
    server.simClient.process.resume();
    expect(await etcd.list(server)).toHaveLength(50);
  });

  it("does not let a service report that it serves while it is seconds behind", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, services } = fixture;
    const machine = sim.scenario.follower();
    const { service } = services.get(machine.id)!;
    slowDown(service, machine, 900, () => true);
    await fill(fixture, 70);
    await sim.runFor(4_000);
    expect(service.runner.status().state).toBe("loading");
    await sim.until("it has caught up", () => service.runner.status().state === "serving");
  });

  it("lets a slow service finish loading, although the log is trimmed meanwhile", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, etcd } = fixture;
    await fill(fixture, 50);
    const { service, loads } = await startSlowly(fixture, sim.scenario.follower(), 2_000);
    await sim.until("the service begins to load", () => loads.length > 0);
    await sim.wait(kv.put("later", ""));
    await sim.wait(kv.defragment());
    await etcd.trim();
    expect(service.etcd).toBeNull();
    await sim.until("the service serves", () => service.etcd !== null);
    expect(loads).toHaveLength(1);
  });

  it("makes a service load again if a trim has overtaken it", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, etcd, services } = fixture;
    const server = services.get(sim.scenario.follower().id)!;
    server.simClient.process.pause();
    await fill(fixture, 30);
    await sim.wait(kv.defragment());
    await etcd.trim();
    await sim.runFor(2_000);
    server.simClient.process.resume();
    await sim.until("it serves again", () => ![null, server.api].includes(server.service.etcd));
    expect(server.events).toContainEqual({ type: "reloading", cause: "trimmed" });
    expect(await etcd.list({ ...server, api: server.service.etcd! })).toHaveLength(30);
  });
});

describe("a write through a follower's service", () => {
  it("is applied once if its response is lost, and the node then rejects the retries", async () => {
    const { sim, kv, etcd, services } = await SimulatedKvFixture.start();
    const { network } = sim.scenario.cluster;
    const follower = sim.scenario.follower();
    const leader = sim.scenario.leader()!;
    const { lastIndex } = etcd;
    network.cut(leader.host, follower.host);
    const put = services.get(follower.id)!.api.put(putRequest("a", "1"), DEFAULT_CALL);
    await sim.until("the leader appends it", () => etcd.lastIndex > lastIndex);
    const { core } = sim.scenario.replica(follower.id);
    await sim.until("the follower knows no leader", () => core.leader === null);
    await sim.runFor(1_000);
    network.heal(leader.host, follower.host);
    await sim.wait(put);
    await sim.runFor(1_000);
    expect(await sim.wait(kv.get("a"))).toMatchObject({ version: 1 });
  });
});

describe("the first put into a new cluster", () => {
  it("appends no entry besides itself", async () => {
    const { sim, kv, etcd } = await SimulatedKvFixture.withoutStore();
    const { lastIndex } = etcd;
    const put = kv.put("a", "1");
    await sim.runFor(100);
    for (const machine of sim.scenario.cluster.machines.values()) await etcd.spawnService(machine);
    expect(await sim.wait(put)).toEqual({ revision: 2 });
    await sim.runFor(10_000);
    expect(etcd.lastIndex - lastIndex).toBe(1);
  });
});

describe.each(["killed", "frozen", "loading"] as const)("a leader whose service is %s", (fault) => {
  async function inject(fixture: SimulatedKvFixture, machine: SimMachine): Promise<void> {
    const { service } = fixture.services.get(machine.id)!;
    if (fault === "killed") service.kill();
    else if (fault === "frozen") service.program.process.pause();
    else await startSlowly(fixture, machine, 1_500);
  }

  it("hands over to the voter whose service is ready", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, etcd, services } = fixture;
    await fill(fixture, fault === "loading" ? 80 : 1);
    const leader = sim.scenario.leader()!;
    const [withoutService, ready] = sim.scenario.cluster.others(leader);
    services.get(withoutService!.id)!.service.kill();
    await sim.runFor(FAILOVER_MS);
    const causes: string[] = [];
    sim.scenario.onEvent = (event) =>
      void (event.type === "handing over" && causes.push(event.cause));
    const startMs = etcd.nowMs;
    await inject(fixture, leader);
    await sim.wait(kv.put("native", "1"));
    await etcd.put(services.get(ready!.id)!, "etcd", "1");
    await sim.until("the ready voter leads", () => sim.scenario.leader() === ready);
    expect(etcd.nowMs - startMs).toBeLessThan(FAILOVER_MS);
    expect(causes).toEqual(["store service"]);
    const { message } = await sim.failure(sim.admin.transferLeadership(leader.id));
    expect(message).toContain(`the store service of node ${leader.id} is down or loading`);
  });

  it("keeps leading, and appends entries, if no other service is ready", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, program } = fixture;
    await fill(fixture, fault === "loading" ? 120 : 1);
    const leader = sim.scenario.leader()!;
    const { term } = sim.scenario.replica(leader.id).core;
    for (const machine of sim.scenario.cluster.machines.values()) await inject(fixture, machine);
    for (let round = 0; round < 8; round++) {
      await sim.runFor(1_000);
      await sim.wait(program.client.send("entry", { timeoutMs: 500 }));
    }
    const { core } = sim.scenario.replica(leader.id);
    expect([core.role, core.term]).toEqual(["leader", term]);
  });
});

describe("a leader whose service responds, but is far behind the log", () => {
  it("hands over to a voter whose service keeps up, so that renewals continue", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { sim, kv, etcd } = fixture;
    const { id } = await sim.wait(kv.grantLease(60_000));
    await fixture.stallFeeds([sim.scenario.leader()!]);
    const startMs = etcd.nowMs;
    await sim.wait(kv.renewLease(id));
    expect(etcd.nowMs - startMs).toBeLessThan(FAILOVER_MS);
  });

  it("keeps leading if the other services are behind too", async () => {
    const fixture = await SimulatedKvFixture.start();
    const { scenario } = fixture.sim;
    const { core } = scenario.replica(scenario.leader()!.id);
    const { term } = core;
    await fixture.stallFeeds([...scenario.cluster.machines.values()]);
    await fixture.sim.runFor(10_000);
    expect([core.role, core.term]).toEqual(["leader", term]);
  });
});

/** Writes `count` keys of 100 kB. */
async function fill({ sim, kv }: SimulatedKvFixture, count: number): Promise<void> {
  for (let at = 0; at < count; at++) await sim.wait(kv.put(`key ${at}`, LARGE_VALUE));
}

/** Replaces the service of a machine with one that stops for `pauseMs` after each window. */
async function startSlowly({ etcd }: SimulatedKvFixture, machine: SimMachine, pauseMs: number) {
  const { service } = await etcd.spawnService(machine);
  const loads: NodeMessage[] = [];
  observe(service, (message) => void (message.type === "load" && loads.push(message)));
  slowDown(service, machine, pauseMs, () => service.etcd === null);
  return { service, loads };
}

/** Makes a service stop for `pauseMs` after each window of records, while `isSlow` returns true. */
function slowDown(
  service: SimStoreService,
  machine: SimMachine,
  pauseMs: number,
  isSlow: () => boolean,
): void {
  const { process } = service.program;
  observeRecords(service, () => {
    if (!isSlow() || process.paused) return;
    process.pause();
    machine.process!.clock.after(pauseMs, () => process.resume());
  });
}

/** Collects the messages with records that a service receives from now on. */
function observeRecords(
  service: SimStoreService,
  onRecords: (message: NodeMessage<"records">) => void = () => {},
): NodeMessage<"records">[] {
  const messages: NodeMessage<"records">[] = [];
  observe(service, (message) => {
    if (message.type !== "records") return;
    messages.push(message);
    onRecords(message);
  });
  return messages;
}

/** Calls `onMessage` after the service has handled each message of its node. */
function observe({ runner }: SimStoreService, onMessage: (message: NodeMessage) => void): void {
  const handleMessage = runner.handleMessage.bind(runner);
  runner.handleMessage = (bytes) => {
    handleMessage(bytes);
    onMessage(decode(nodeMessages, new Uint8Array(bytes)) as NodeMessage);
  };
}
