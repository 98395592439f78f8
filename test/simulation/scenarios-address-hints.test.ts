/**
 * Tests that nodes find each other through one reachable node on a network without multicast.
 * test/e2e/without-multicast.test.ts tests the same on a real network stack.
 */

import { describe, expect, it } from "vitest";
import { type Address, defaultPort, formatAddress } from "../../src/base/hosts.ts";
import { KEEP_ALIVE_INTERVAL_MS } from "../../src/node/peers.ts";
import type { AddressHint } from "../../src/formats/frames.ts";
import { HEALTHY_LINK } from "../../src/teaching/simulator/network.ts";
import { entropyOf } from "../../src/teaching/simulator/random-streams.ts";
import { IDLE_TIMEOUT_MS } from "../../src/network/transport/endpoint.ts";
import { generateKey } from "../../src/network/transport/key.ts";
import type { Connection } from "../../src/network/transport/types.ts";
import type { FaultyMachine } from "../support/simulator/faulty-machine.ts";
import type { RunPlan } from "../support/simulator/plan.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";
import { stub } from "../support/stub.ts";

/** The address of node 1, which is all that the other nodes are given. */
const SEED_HOST = "10.0.0.1";

/** Creates a cluster whose network delivers neither multicast nor broadcast. */
function createWithoutMulticast(
  ...args: ConstructorParameters<typeof ScenarioFixture>
): ScenarioFixture {
  const fixture = new ScenarioFixture(...args);
  const { network, machines } = fixture.cluster;
  const environmentFor = network.environmentFor.bind(network);
  network.environmentFor = (...environmentArgs) => {
    const environment = environmentFor(...environmentArgs);
    const { openLan } = environment.discovery;
    environment.discovery.openLan = async (options) => ({
      ...(await openLan(options)),
      multicast: () => {},
      broadcast: () => true,
    });
    return environment;
  };
  for (const machine of machines.values()) machine.overrides.peers = [SEED_HOST];
  return fixture;
}

/** Starts all nodes of `fixture`, and waits until they are members and have a leader. */
async function bootstrap(fixture: ScenarioFixture): Promise<ScenarioFixture> {
  const { machines } = fixture.cluster;
  for (const machine of machines.values()) machine.start();
  await fixture.runUntil(
    "the cluster is bootstrapped",
    () => fixture.replicas().length === machines.size && fixture.leader() !== null,
    200,
  );
  return fixture;
}

function startWithoutMulticast(plan: Partial<RunPlan> = {}): Promise<ScenarioFixture> {
  return bootstrap(createWithoutMulticast(plan));
}

/** Kills `lost`, and waits until all of the `survivors` follow one of them. */
async function expectFailover(
  lost: readonly FaultyMachine[],
  survivors: readonly FaultyMachine[],
  fixture: ScenarioFixture,
): Promise<void> {
  for (const machine of lost) machine.kill();
  await fixture.runUntil("the remaining nodes have a leader", () => {
    const leaders = new Set(survivors.map(({ node }) => node?.replica?.core.leader));
    return leaders.size === 1 && survivors.some(({ id }) => leaders.has(id));
  });
}

/** Gives `machine` hints about unknown processes, as a malicious node at `fromHost` could. */
function forgeHints(machine: FaultyMachine, fromHost: string, addresses: readonly Address[]): void {
  const { process, node } = machine;
  const hints: AddressHint[] = addresses.map((address) => ({ bootId: "ab".repeat(16), address }));
  const identity = { id: 1, bootId: "cd".repeat(16) };
  const sender = stub<Connection>({
    remote: { kind: "node", identity, address: { host: fromHost, port: 1 } },
  });
  node!.dispatcher.handleFrame(
    sender,
    { type: "addressHints", hints },
    process!.clock.monotonicMs(),
  );
}

/** Starts to count the datagrams for each destination host. */
function countByDestination({ cluster }: ScenarioFixture): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  cluster.network.recorder = (_from, { host }) => counts.set(host, (counts.get(host) ?? 0) + 1);
  return counts;
}

/** Returns the addresses that the node on `machine` dials after a restart. */
async function addressesAfterRestart(
  fixture: ScenarioFixture,
  machine: FaultyMachine,
): Promise<string[]> {
  const { cluster } = fixture;
  const dialed = new Set<string>();
  machine.kill();
  machine.overrides.peers = [];
  const others = [...cluster.others(machine), ...cluster.outsiders];
  cluster.partition([machine], others);
  cluster.network.recorder = (from, to) => {
    if (from.host === machine.host && from.port === defaultPort(machine.id))
      dialed.add(formatAddress(to));
  };
  machine.start();
  await fixture.runFor(2);
  return [...dialed].toSorted();
}

describe("nodes without multicast that all name node 1", () => {
  const cases = [3, 5].flatMap((nodes) =>
    Array.from({ length: nodes }, (_, at) => ({ nodes, id: at + 1 })),
  );

  it.each(cases)("survive the loss of node $id of $nodes", async ({ nodes, id }) => {
    const fixture = await startWithoutMulticast({ nodes });
    const lost = fixture.machine(id);
    await expectFailover([lost], fixture.cluster.others(lost), fixture);
  });

  it.each([1, 2, 3, 4, 5, 6])("find each other on a lossy network (seed %i)", async (seed) => {
    const linkQuality = { ...HEALTHY_LINK, loss: 0.3, duplicate: 0.1, reorder: 0.2 };
    const fixture = await startWithoutMulticast({ seed, nodes: 5, linkQuality });
    await fixture.cluster.run(fixture.cluster.nowMs + 4 * KEEP_ALIVE_INTERVAL_MS);
    const [first, second, ...survivors] = fixture.cluster.machines.values();
    await expectFailover([first!, second!], survivors, fixture);
  });

  it("find each other after a restart of all nodes except node 1", async () => {
    const fixture = await startWithoutMulticast();
    await fixture.runFor(5);
    const survivors = fixture.cluster.others(fixture.machine(1));
    for (const machine of fixture.cluster.machines.values()) machine.powerOff();
    for (const machine of survivors) machine.start();
    await expectFailover([], survivors, fixture);
  });

  it("find each other without node 1 if the power fails as soon as they are members", async () => {
    const fixture = createWithoutMulticast();
    const { cluster } = fixture;
    const survivors = cluster.others(fixture.machine(1));
    // Node 1 must not complete the bootstrap before the other two have met.
    cluster.partition([fixture.machine(1)], survivors);
    fixture.machine(3).overrides.peers = [SEED_HOST, fixture.machine(2).host];
    for (const machine of cluster.machines.values()) machine.start();
    await fixture.runFor(5);
    cluster.network.healAll();
    await fixture.runUntil("all are members", () => fixture.replicas().length === 3);
    for (const machine of cluster.machines.values()) machine.powerOff();
    fixture.machine(3).overrides.peers = [SEED_HOST];
    for (const machine of survivors) machine.start();
    await expectFailover([], survivors, fixture);
  });

  it("find each other again after nodes 2 and 3 have both changed their addresses", async () => {
    const fixture = await startWithoutMulticast();
    const seed = fixture.machine(1);
    const moved = fixture.cluster.others(seed);
    for (const { id, host } of moved) fixture.cluster.network.changeHost(host, `192.168.7.${id}`);
    await fixture.runFor(5);
    await expectFailover([seed], moved, fixture);
  });

  it("connect to a replacement that names only one follower", async () => {
    const fixture = await bootstrap(createWithoutMulticast({}, []));
    const { cluster } = fixture;
    const leader = fixture.leader()!;
    const [named, broken] = cluster.others(leader) as [FaultyMachine, FaultyMachine];
    broken.kill();
    const spare = cluster.addOutsider(broken.id, "10.0.0.99", cluster.key);
    spare.overrides.peers = [named.host];
    spare.start();
    await fixture.runFor(5);
    const client = await fixture.connectClient(leader.host, { peers: [leader.host] });
    await fixture.waitFor("the replacement", client.replaceMember(broken.id));
    await fixture.runFor(5);
    await expectFailover([named], [leader, spare], fixture);
  });

  it("save the address of a replacement even if they learn of the replacement late", async () => {
    const fixture = await bootstrap(createWithoutMulticast({ nodes: 5 }, []));
    const { cluster } = fixture;
    const leader = fixture.leader()!;
    const [late, broken] = cluster.others(leader) as [FaultyMachine, FaultyMachine];
    broken.kill();
    const spare = cluster.addOutsider(broken.id, "10.0.0.99", cluster.key);
    spare.overrides.peers = [late.host];
    spare.start();
    await fixture.runFor(5);
    const client = await fixture.connectClient(leader.host, { peers: [leader.host] });
    cluster.partition([late], [leader]);
    await fixture.waitFor("the replacement", client.replaceMember(broken.id));
    await fixture.runFor(5);
    cluster.network.healAll();
    await fixture.runFor(10);
    const address = `${spare.host}:${defaultPort(spare.id)}`;
    expect(await addressesAfterRestart(fixture, late)).toContain(address);
  });
});

describe("a member", () => {
  it("does not dial a non-member again once that has stopped", async () => {
    const fixture = await startWithoutMulticast();
    const { cluster } = fixture;
    const outsider = cluster.addOutsider(4, "10.0.0.66", cluster.key);
    outsider.overrides.peers = [SEED_HOST];
    outsider.start();
    await fixture.runFor(5);
    outsider.kill();
    await cluster.run(cluster.nowMs + IDLE_TIMEOUT_MS + 10_000);
    const counts = countByDestination(fixture);
    await cluster.run(cluster.nowMs + 20_000);
    expect(counts.get(outsider.host)).toBeUndefined();
    expect(await addressesAfterRestart(fixture, fixture.machine(1))).toEqual([
      "10.0.0.2:7402",
      "10.0.0.3:7403",
    ]);
  });
});

describe("address hints", () => {
  it("do not name a node that has stopped responding", async () => {
    const fixture = await startWithoutMulticast({ nodes: 5 });
    const { cluster } = fixture;
    const dead = fixture.machine(5);
    dead.kill();
    await fixture.runFor(5);
    const newcomer = cluster.addOutsider(6, "10.0.0.6", cluster.key);
    newcomer.overrides.peers = [SEED_HOST];
    const dialed = new Set<string>();
    cluster.network.recorder = (from, to) => from.host === newcomer.host && dialed.add(to.host);
    newcomer.start();
    await cluster.run(cluster.nowMs + 2 * KEEP_ALIVE_INTERVAL_MS);
    expect([...dialed].toSorted()).toEqual(["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"]);
  });

  it("cause one datagram if they are false or stale, and leave nothing behind", async () => {
    const fixture = await startWithoutMulticast();
    const { cluster } = fixture;
    const foreignKey = generateKey(
      cluster.key.cluster,
      entropyOf(cluster.randomStream("other key")),
    );
    cluster.addOutsider(3, "10.0.0.66", foreignKey).start();
    await fixture.runFor(5);
    const counts = countByDestination(fixture);
    const victim = fixture.machine(2);
    forgeHints(
      victim,
      SEED_HOST,
      ["10.0.0.66", "10.0.0.77"].map((host) => ({ host, port: 7_403 })),
    );
    await cluster.run(cluster.nowMs + 60_000);
    expect([counts.get("10.0.0.66"), counts.get("10.0.0.77")]).toEqual([1, 1]);
    expect(await addressesAfterRestart(fixture, victim)).toEqual([
      "10.0.0.1:7401",
      "10.0.0.3:7403",
    ]);
  });

  it("neither flood a third machine nor disturb the cluster if thousands are false", async () => {
    const fixture = await startWithoutMulticast();
    const counts = countByDestination(fixture);
    const seed = fixture.machine(1);
    const survivors = fixture.cluster.others(seed);
    for (let frame = 0; frame < 100; frame++) {
      const addresses = Array.from({ length: 64 }, (_, at) => ({
        host: "10.0.0.77",
        port: 1 + 64 * frame + at,
      }));
      for (const machine of survivors) forgeHints(machine, "10.0.0.66", addresses);
      await fixture.cluster.run(fixture.cluster.nowMs + 10);
    }
    // Each of the two nodes allows a burst of 64 handshakes, and 64 more per second.
    expect(counts.get("10.0.0.77")).toBeLessThanOrEqual(2 * 128);
    await expectFailover([seed], survivors, fixture);
  });

  it("do not replace a member's address with that of another process with its ID", async () => {
    const fixture = await bootstrap(createWithoutMulticast({}, []));
    const { cluster } = fixture;
    await fixture.runFor(5);
    const restarted = fixture.machine(2);
    for (const machine of [restarted, fixture.machine(3)]) machine.kill();
    const impostor = cluster.addOutsider(3, "10.0.0.66", cluster.key);
    impostor.overrides.peers = [SEED_HOST];
    const counts = countByDestination(fixture);
    for (const machine of [impostor, restarted]) machine.start();
    await fixture.runFor(10);
    expect(counts.get(impostor.host)).toBeGreaterThan(0);
    expect(await addressesAfterRestart(fixture, restarted)).toEqual([
      "10.0.0.1:7401",
      "10.0.0.3:7403",
    ]);
  });
});
