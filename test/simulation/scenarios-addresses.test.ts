/** Nodes and clients find each other again: when machines get other addresses while they run, as
 *  from another router, or have forgotten each other. With real ones: test/e2e. */

import { describe, expect, it } from "vitest";
import type { MonotonicMs } from "../../src/base/types.ts";
import { MESSAGE_TYPE } from "../../src/transport/datagram.ts";
import { ScenarioFixture } from "../support/simulator/scenario-fixture.ts";

/** Nodes and clients listen on all addresses of their machines. */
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

/** Returns when. */
function moveAll({ cluster }: ScenarioFixture): MonotonicMs {
  const hosts = [...cluster.machines.values(), ...cluster.clients].map(({ host }) => host);
  for (const [at, host] of hosts.entries()) cluster.network.changeHost(host, `192.168.7.${at + 1}`);
  return cluster.nowMs;
}

/** Everybody follows whoever leads. */
function isWhole(stage: ScenarioFixture): boolean {
  const leaders = stage.replicas().map(({ core }) => core.leader);
  return leaders.length === 3 && leaders[0] !== null && new Set(leaders).size === 1;
}

it("machines that all get other addresses find each other within a second", async () => {
  const stage = stageThatMoves();
  const { cluster } = stage;
  await stage.runUntil("it is founded", () => isWhole(stage));
  const movedMs = moveAll(stage);
  await stage.runUntil("nobody hears anybody", () => !isWhole(stage));
  await cluster.run(movedMs + 1_000, () => isWhole(stage));
  expect(isWhole(stage)).toBe(true);
});

describe("a client that no multicast reaches, and that was told where nodes may be", () => {
  const ELSEWHERE = "192.168.7.1";

  async function connected(nodes: number) {
    const stage = stageThatMoves(nodes);
    const { cluster } = stage;
    const { network } = cluster;
    await stage.runUntil("it is founded", () => stage.replicas().length === nodes);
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

  it("finds a node that has moved within a second, however short each call is", async () => {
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

  it("sends again as soon as it has found it, however long the call has waited", async () => {
    const { stage, cluster, network, own, client, leader } = await connected(1);
    network.cut(own.host, leader.host);
    const sent = client.send("second", { timeoutMs: 10_000 });
    await cluster.run(cluster.nowMs + 2_000);
    network.changeHost(leader.host, ELSEWHERE);
    let foundMs = Infinity;
    network.recorder = (_from, _to, datagram) => {
      if (datagram[3] === MESSAGE_TYPE.response) foundMs = Math.min(foundMs, cluster.nowMs);
    };
    await stage.waitFor("it is added", sent);
    expect(cluster.nowMs - foundMs).toBeLessThan(20);
  });

  it("finds a majority that it has forgotten, though the one that it knows answers", async () => {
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

  it("says who has its entry, entrusts none to the silent, and tells whom it misses", async () => {
    const { stage, client, leader, followers } = await connected(3);
    for (const machine of [leader, followers[0]!]) machine.kill();
    await expect(stage.send(client, "second")).rejects.toThrow(`sent to node ${leader.id},`);
    const third = stage.send(client, "third");
    await expect(third).rejects.toThrow(
      /^the entry was not appended: no leader is reachable from this machine\n.* but nodes . and . are not/,
    );
    expect((await stage.waitFor("why", client.diagnoseDelay(null, 5_000)))?.summary).toMatch(
      /^no leader is reachable from this machine\n.* Node . is reachable/,
    );
  });

  it("does not call a leader silent that has lost its followers", async () => {
    const { stage, client, followers } = await connected(3);
    for (const machine of followers) machine.kill();
    await expect(stage.send(client, "second")).rejects.toThrow(
      /did not complete the request .*\nNo leader is reachable .*\n.* but nodes . and . are not/,
    );
  });
});
