/**
 * Tests running nodes against an attacker who relays their traffic, tries to use them for traffic
 * amplification, floods them, and forges discovery responses.
 */
import { afterEach, describe, expect, it } from "vitest";
import { decodeDiscovery, encodeBeacon } from "../../src/network/discovery/beacon.ts";
import type { RaftClient } from "../../src/index.ts";
import { randomId, systemEntropy } from "../../src/base/os/entropy.ts";
import { MESSAGE_TYPE } from "../../src/network/transport/datagram.ts";
import { queryBeacon, AttackerSocket, flood, Relay } from "../support/e2e/attacker.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import { startCluster, sleep, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { median } from "../support/quantile.ts";

/**
 * The number of relay attempts. The test takes the median, because a busy machine may spoil one.
 */
const ROUNDS = 3;
const ATTACK_DURATION_MS = 3_000;
/** The number of forged leader beacons with which the attacker responds to each discovery query. */
const FORGED_BEACONS_PER_QUERY = 300;

afterEach(AttackerSocket.closeAll);

/**
 * Starts three nodes with an election timeout so long that a busy machine alone causes no election.
 * Returns the fixture, a client, and the nodes' ports with the leader's first.
 */
async function startVictimCluster(): Promise<{
  fixture: ProcessFixture;
  client: RaftClient;
  ports: readonly [leader: number, follower: number, ...others: number[]];
}> {
  const fixture = await startCluster(3, "--election-timeout", "2s");
  const client = await fixture.client();
  const { nodes, leader } = await client.status();
  const leaderFirst = nodes.toSorted((a, b) => Number(b.id === leader) - Number(a.id === leader));
  const [first = 0, second = 0, ...others] = leaderFirst.map(({ address }) => address?.port ?? 0);
  return { fixture, client, ports: [first, second, ...others] };
}

describe("an attacker on the network", () => {
  it("receives no data by relaying the connection handshake between two nodes", async () => {
    const { fixture, client, ports } = await startVictimCluster();
    const before = await fixture.leader();
    const relayedDataCounts: number[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      const relay = await Relay.between(ports[1], ports[0]);
      await until(
        "the nodes connect through the relay",
        () => relay.capturedOfType(MESSAGE_TYPE.response).length > 0,
      );
      for (let entry = 0; entry < 50; entry++) await client.send(`entry ${entry}`);
      relayedDataCounts.push(relay.capturedOfType(MESSAGE_TYPE.data).length);
    }
    expect(median(relayedDataCounts), relayedDataCounts.join(" ")).toBe(0);
    expect(await fixture.leader()).toEqual(before);
  });

  it("cannot use the nodes to amplify traffic with replayed or forged datagrams", async () => {
    const { ports } = await startVictimCluster();
    const relay = await Relay.between(ports[1], ports[0]);
    await until(
      "the nodes connect through the relay",
      () => relay.capturedOfType(MESSAGE_TYPE.response).length > 0,
    );
    const beacon = await queryBeacon(ports[0]);
    const sockets: AttackerSocket[] = [];
    for (const port of ports) {
      for (const datagram of [null, ...relay.captured]) {
        const socket = await AttackerSocket.open();
        if (datagram === null) socket.sendForgedBeacon(beacon, port);
        else socket.send(datagram, port);
        sockets.push(socket);
      }
    }
    // Wait long enough to receive any retransmissions from the nodes.
    await sleep(ATTACK_DURATION_MS);
    const counts = sockets.map(({ sentBytes, receivedBytes }) => ({ sentBytes, receivedBytes }));
    expect(counts.filter((count) => count.receivedBytes > 0).length).toBeGreaterThanOrEqual(
      ports.length,
    );
    expect(counts.filter((count) => count.receivedBytes > count.sentBytes)).toEqual([]);
  });

  it("cannot cause an election or stop appends by flooding the leader with datagrams", async () => {
    const { fixture, client, ports } = await startVictimCluster();
    const before = await fixture.leader();
    const writer = new BackgroundWriter(client);
    const datagramCount = await flood(ports[0], ports[1], ATTACK_DURATION_MS);
    await writer.stop();
    expect(
      await fixture.leader(),
      `${datagramCount} datagrams\n${fixture.formatNodeOutput()}`,
    ).toEqual(before);
    const sent = [...writer.acknowledged.keys()];
    expect(sent).not.toEqual([]);
    expect(await fixture.mustRun(["log", "--raw"])).toBe(
      sent.map((entry) => `${entry}\n`).join(""),
    );
  });

  it("cannot keep a client from the leader by forging responses to discovery queries", async () => {
    const { fixture, ports } = await startVictimCluster();
    const before = await fixture.leader();
    const beacons = await Promise.all(ports.map(queryBeacon));
    const attacker = await AttackerSocket.joinMulticast(fixture.multicastPort);
    let queryCount = 0;
    attacker.onDatagram = (datagram, port) => {
      const decoded = decodeDiscovery(datagram);
      if (typeof decoded === "string" || decoded.type !== "query") return;
      queryCount++;
      for (const beacon of beacons)
        attacker.send(encodeBeacon({ ...beacon, isShuttingDown: true }), port);
      for (let i = 0; i < FORGED_BEACONS_PER_QUERY; i++) {
        const state = { type: "leader", term: 2 ** 40 } as const;
        const forgedFields = { bootId: randomId(systemEntropy), port: 1_024 + i, state };
        attacker.send(encodeBeacon({ ...beacons[i % 3]!, ...forgedFields }), port);
      }
    };
    const client = await fixture.client();
    await client.send("entry");
    expect(queryCount).toBeGreaterThan(0);
    expect(await client.leader()).toMatchObject(before);
    expect(await fixture.mustRun(["log", "--raw"])).toBe("entry\n");
  });
});
