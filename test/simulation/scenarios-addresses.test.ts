/**
 * Tests that nodes and clients find each other again after an IP address changes or a connection
 * expires. test/e2e/network-changes.test.ts tests address changes on a real network stack.
 */

import { describe, expect, it } from "vitest";
import type { MonotonicMs } from "../../src/base/types.ts";
import { MESSAGE_TYPE } from "../../src/transport/datagram.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

/** Starts a cluster whose sockets are bound to 0.0.0.0, so that they survive an address change. */
function stageThatMoves(nodes = 3): ScenarioFixture {
  const stage = new ScenarioFixture({ nodes });
  const { network } = stage.cluster;
  const open = network.openUdpSocket.bind(network);
  network.openUdpSocket = async (...wish) => {
    const opened = await open(...wish);
    if (!opened.ok) return opened;
    const address = { host: "0.0.0.0", port: opened.socket.address.port };
    return { ok: true, socket: { ...opened.socket, address } };
  };
  for (const machine of stage.cluster.machines.values()) machine.start();
  return stage;
}

/** Gives every node and client a new IP address. Returns the time of the change. */
function moveAll({ cluster }: ScenarioFixture): MonotonicMs {
  const hosts = [...cluster.machines.values(), ...cluster.clients].map(({ host }) => host);
  for (const [at, host] of hosts.entries()) cluster.network.changeHost(host, `192.168.7.${at + 1}`);
  return cluster.nowMs;
}

/** Returns true if all three nodes recognize the same leader. */
function isWhole(stage: ScenarioFixture): boolean {
  const leaders = stage.replicas().map(({ core }) => core.leader);
  return leaders.length === 3 && leaders[0] !== null && new Set(leaders).size === 1;
}

describe("a cluster whose machines all get new IP addresses", () => {
  it("has a leader that all nodes recognize within a second", async () => {
    const stage = stageThatMoves();
    const { cluster } = stage;
    await stage.runUntil("the cluster is bootstrapped", () => isWhole(stage));
    const movedMs = moveAll(stage);
    await stage.runUntil("the nodes lose contact", () => !isWhole(stage));
    await cluster.run(movedMs + 1_000, () => isWhole(stage));
    expect(isWhole(stage)).toBe(true);
  });
});

describe("a client that has a list of peer addresses and no multicast", () => {
  const ELSEWHERE = "192.168.7.1";

  async function connected(nodes: number) {
    const stage = stageThatMoves(nodes);
    const { cluster } = stage;
    const { network } = cluster;
    await stage.runUntil("the cluster is bootstrapped", () => stage.replicas().length === nodes);
    const peers = [...cluster.machines.values()].flatMap(({ host }) =>
      [host, ELSEWHERE].map((one) => `${one}:${network.listeningAddresses(host)[0]!.port}`),
    );
    const own = cluster.addClient({ timeoutMs: 1_500, peers, multicastPort: 1 });
    const client = await stage.waitFor("a client", own.connect());
    await stage.send(client, "first");
    await cluster.run(cluster.nowMs + 15_000);
    const leader = stage.leader()!;
    const followers = [...cluster.machines.values()].filter((one) => one !== leader);
    return { stage, cluster, network, own, client, leader, followers };
  }

  it("finds a node at its new address within a second, even if each call is aborted early", async () => {
    const { stage, cluster, network, own, client, leader } = await connected(1);
    network.changeHost(leader.host, ELSEWHERE);
    const movedMs = cluster.nowMs;
    for (let isAdded = false; !isAdded; expect(cluster.nowMs - movedMs).toBeLessThan(1_000)) {
      const caller = new AbortController();
      void own.sleep(300).then(() => caller.abort());
      const sent = client.send("short", { signal: caller.signal });
      isAdded = (await stage.waitFor("a call", sent).catch(() => null)) !== null;
    }
  });

  it("retransmits a long-pending request as soon as it finds the node's new address", async () => {
    const { stage, cluster, network, own, client, leader } = await connected(1);
    network.cut(own.host, leader.host);
    const sent = client.send("second", { timeoutMs: 10_000 });
    await cluster.run(cluster.nowMs + 2_000);
    network.changeHost(leader.host, ELSEWHERE);
    let foundMs = Infinity;
    network.recorder = (_from, _to, datagram) => {
      if (datagram[3] === MESSAGE_TYPE.response) foundMs = Math.min(foundMs, cluster.nowMs);
    };
    await stage.waitFor("the entry is appended", sent);
    expect(cluster.nowMs - foundMs).toBeLessThan(20);
  });

  it("reconnects to a majority whose connections have expired, even though one node still responds", async () => {
    const { stage, cluster, network, own, client, leader, followers } = await connected(5);
    const [near, ...far] = followers.map(({ host }) => host);
    for (const host of far) network.cut(own.host, host);
    await cluster.run(cluster.nowMs + 70_000);
    network.healAll();
    await cluster.run(cluster.nowMs + 30_000);
    leader.kill();
    for (const host of far) network.cut(host, near!);
    expect(await stage.send(client, "second")).toBeGreaterThan(0);
  });

  it("names the node that it sent an entry to, sends no more to that dead node, and lists the unreachable nodes", async () => {
    const { stage, client, leader, followers } = await connected(3);
    for (const machine of [leader, followers[0]!]) machine.kill();
    await expect(stage.send(client, "second")).rejects.toThrow(`sent to node ${leader.id},`);
    const third = stage.send(client, "third");
    await expect(third).rejects.toThrow(
      /^the entry was not appended: no leader is reachable from this machine\n.* but nodes . and . are not/,
    );
    expect(
      (await stage.waitFor("a diagnosis", client.diagnoseDelay(null, 5_000)))?.summary,
    ).toMatch(/^no leader is reachable from this machine\n.* Node . is reachable/);
  });

  it("reports the followers as unreachable, not the leader, if the leader has lost its quorum", async () => {
    const { stage, client, followers } = await connected(3);
    for (const machine of followers) machine.kill();
    await expect(stage.send(client, "second")).rejects.toThrow(
      /did not complete the request .*\nNo leader is reachable .*\n.* but nodes . and . are not/,
    );
  });
});
