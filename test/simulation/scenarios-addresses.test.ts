/**
 * Tests that nodes and clients find each other again after an IP address changes or a connection
 * expires. test/e2e/network-changes.test.ts tests address changes on a real network stack.
 */

import { describe, expect, it } from "vitest";
import type { MonotonicMs } from "../../src/base/types.ts";
import { MESSAGE_TYPE } from "../../src/network/transport/datagram.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

/** Starts a cluster whose sockets are bound to 0.0.0.0, so that they survive an address change. */
function startMovableCluster(nodes = 3): ScenarioFixture {
  const fixture = new ScenarioFixture({ nodes });
  const { network } = fixture.cluster;
  const open = network.openUdpSocket.bind(network);
  network.openUdpSocket = async (...args) => {
    const opened = await open(...args);
    if (!opened.ok) return opened;
    const address = { host: "0.0.0.0", port: opened.socket.address.port };
    return { ok: true, socket: { ...opened.socket, address } };
  };
  for (const machine of fixture.cluster.machines.values()) machine.start();
  return fixture;
}

/** Gives every node and client a new IP address. Returns the time of the change. */
function changeAllAddresses({ cluster }: ScenarioFixture): MonotonicMs {
  const hosts = [...cluster.machines.values(), ...cluster.clients].map(({ host }) => host);
  for (const [i, host] of hosts.entries()) cluster.network.changeHost(host, `192.168.7.${i + 1}`);
  return cluster.nowMs;
}

/** Returns true if all three nodes recognize the same leader. */
function agreesOnLeader(fixture: ScenarioFixture): boolean {
  const leaders = fixture.replicas().map(({ core }) => core.leader);
  return leaders.length === 3 && leaders[0] !== null && new Set(leaders).size === 1;
}

describe("a cluster whose machines all get new IP addresses", () => {
  it("has a leader that all nodes recognize within a second", async () => {
    const fixture = startMovableCluster();
    const { cluster } = fixture;
    await fixture.runUntil("the cluster is bootstrapped", () => agreesOnLeader(fixture));
    const movedMs = changeAllAddresses(fixture);
    await fixture.runUntil("the nodes lose contact", () => !agreesOnLeader(fixture));
    await cluster.run(movedMs + 1_000, () => agreesOnLeader(fixture));
    expect(agreesOnLeader(fixture)).toBe(true);
  });
});

describe("a client on a network without multicast", () => {
  const NEW_ADDRESS = "192.168.7.1";

  async function startWithClient(nodes: number) {
    const fixture = startMovableCluster(nodes);
    const { cluster } = fixture;
    const { network } = cluster;
    await fixture.runUntil(
      "the cluster is bootstrapped",
      () => fixture.replicas().length === nodes,
    );
    const peers = [...cluster.machines.values()].flatMap(({ host }) =>
      [host, NEW_ADDRESS].map(
        (candidate) => `${candidate}:${network.listeningAddresses(host)[0]!.port}`,
      ),
    );
    const clientHost = cluster.addClient({ timeoutMs: 1_500, peers, multicastPort: 1 });
    const client = await fixture.waitFor("a client", clientHost.connect());
    await fixture.send(client, "first");
    await cluster.run(cluster.nowMs + 15_000);
    const leader = fixture.leader()!;
    const followers = [...cluster.machines.values()].filter((candidate) => candidate !== leader);
    return { fixture, cluster, network, clientHost, client, leader, followers };
  }

  it("finds a node at its new IP address within a second, even if the application aborts each call after 300 ms", async () => {
    const { fixture, cluster, network, clientHost, client, leader } = await startWithClient(1);
    network.changeHost(leader.host, NEW_ADDRESS);
    const movedMs = cluster.nowMs;
    for (let isAppended = false; !isAppended; expect(cluster.nowMs - movedMs).toBeLessThan(1_000)) {
      const caller = new AbortController();
      void clientHost.sleep(300).then(() => caller.abort());
      const sent = client.send("short", { signal: caller.signal });
      isAppended = (await fixture.waitFor("a call", sent).catch(() => null)) !== null;
    }
  });

  it("resends a pending request as soon as it finds a node's new IP address", async () => {
    const { fixture, cluster, network, clientHost, client, leader } = await startWithClient(1);
    network.cut(clientHost.host, leader.host);
    const sent = client.send("second", { timeoutMs: 10_000 });
    await cluster.run(cluster.nowMs + 2_000);
    network.changeHost(leader.host, NEW_ADDRESS);
    let foundMs = Infinity;
    network.recorder = (_from, _to, datagram) => {
      if (datagram[3] === MESSAGE_TYPE.response) foundMs = Math.min(foundMs, cluster.nowMs);
    };
    await fixture.waitFor("the entry is appended", sent);
    expect(cluster.nowMs - foundMs).toBeLessThan(20);
  });

  it("finds the new leader after a long idle period, even if its connections to most nodes have expired", async () => {
    const { fixture, cluster, network, clientHost, client, leader, followers } =
      await startWithClient(5);
    const [known, ...expired] = followers.map(({ host }) => host);
    for (const host of expired) network.cut(clientHost.host, host);
    await cluster.run(cluster.nowMs + 70_000);
    network.healAll();
    await cluster.run(cluster.nowMs + 30_000);
    leader.kill();
    for (const host of expired) network.cut(host, known!);
    expect(await fixture.send(client, "second")).toBeGreaterThan(0);
  });

  it("names the unreachable nodes in the append error after two of three nodes crash", async () => {
    const { fixture, client, leader, followers } = await startWithClient(3);
    for (const machine of [leader, followers[0]!]) machine.kill();
    await expect(fixture.send(client, "second")).rejects.toThrow(`sent to node ${leader.id},`);
    const third = fixture.send(client, "third");
    await expect(third).rejects.toThrow(
      /^the entry was not appended: no leader is reachable from this machine\nNodes . and . /,
    );
    expect((await fixture.waitFor("a diagnosis", client.diagnoseDelay(null, 5_000)))?.summary).toBe(
      "no leader is reachable from this machine",
    );
  });

  it("reports the followers as unreachable, not the leader, if the leader has lost its quorum", async () => {
    const { fixture, client, followers } = await startWithClient(3);
    for (const machine of followers) machine.kill();
    await expect(fixture.send(client, "second")).rejects.toThrow(
      /did not complete the request .*\nNodes . and . have not responded/,
    );
  });
});
