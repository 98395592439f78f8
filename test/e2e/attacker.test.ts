/** Somebody without a key against the executable: he comes between two nodes, uses them as a
 *  cannon, and floods them with what he has heard. */
import { afterEach, expect, it } from "vitest";
import { decodeDiscovery, encodeBeacon } from "../../src/discovery/beacon.ts";
import type { RaftClient } from "../../src/index.ts";
import { randomId, systemEntropy } from "../../src/os/entropy.ts";
import { MESSAGE_TYPE } from "../../src/transport/datagram.ts";
import { queryBeacon, AttackerSocket, flood, Relay } from "../support/e2e/attacker.ts";
import { BackgroundWriter } from "../support/e2e/background-writer.ts";
import { startCluster, sleep, until, type ProcessFixture } from "../support/e2e/cluster-fixture.ts";
import { median } from "../support/quantile.ts";

/** A machine that is busy otherwise may spoil one of them. */
const ROUNDS = 3;
const ATTACK_MS = 3_000;
/** To one question. */
const LIES = 300;

afterEach(AttackerSocket.closeAll);

/** Three nodes, so patient that a busy machine alone does not change the leader; the ports of the
 *  leader and of the others. */
async function victims(): Promise<{
  made: ProcessFixture;
  client: RaftClient;
  ports: readonly [leader: number, follower: number, ...others: number[]];
}> {
  const made = await startCluster(3, "--election-timeout", "2s");
  const client = await made.client();
  const { nodes: rows, leader } = await client.status();
  const inOrder = rows.toSorted((a, b) => Number(b.id === leader) - Number(a.id === leader));
  const [first = 0, second = 0, ...others] = inOrder.map(({ address }) => address?.port ?? 0);
  return { made, client, ports: [first, second, ...others] };
}

it("a relay that comes between two nodes hands on their handshake, and never their data", async () => {
  const { made, client, ports } = await victims();
  const before = await made.leader();
  const data: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const relay = await Relay.between(ports[1], ports[0]);
    await until(
      "they meet through it",
      () => relay.capturedOfType(MESSAGE_TYPE.response).length > 0,
    );
    for (let entry = 0; entry < 50; entry++) await client.send(`entry ${entry}`);
    data.push(relay.capturedOfType(MESSAGE_TYPE.data).length);
  }
  expect(median(data), data.join(" ")).toBe(0);
  expect(await made.leader()).toEqual(before);
});

it("nobody is sent more than was said in his name, whatever that was", async () => {
  const { ports } = await victims();
  const relay = await Relay.between(ports[1], ports[0]);
  await until("they meet through it", () => relay.capturedOfType(MESSAGE_TYPE.response).length > 0);
  const beacon = await queryBeacon(ports[0]);
  const framed: AttackerSocket[] = [];
  for (const port of ports) {
    for (const datagram of [null, ...relay.captured]) {
      const ear = await AttackerSocket.open();
      if (datagram === null) ear.sendForgedBeacon(beacon, port);
      else ear.send(datagram, port);
      framed.push(ear);
    }
  }
  // Whatever a node sends again comes within this time.
  await sleep(ATTACK_MS);
  const counts = framed.map(({ sentBytes: said, receivedBytes: heard }) => ({ said, heard }));
  expect(counts.filter(({ heard }) => heard > 0).length).toBeGreaterThanOrEqual(ports.length);
  expect(counts.filter(({ said, heard }) => heard > said)).toEqual([]);
});

it("a flood of copies, forged seals, beacons and noise changes no leader and stops no entry", async () => {
  const { made, client, ports } = await victims();
  const before = await made.leader();
  const flow = new BackgroundWriter(client);
  const flooded = await flood(ports[0], ports[1], ATTACK_MS);
  await flow.stop();
  expect(await made.leader(), `${flooded} datagrams\n${made.formatNodeOutput()}`).toEqual(before);
  const sent = [...flow.acknowledged.keys()];
  expect(sent).not.toEqual([]);
  expect(await made.mustRun(["log", "--raw"])).toBe(sent.map((entry) => `${entry}\n`).join(""));
});

it("whoever answers all questions with leaders and goodbyes of his own keeps no client from the leader", async () => {
  const { made, ports } = await victims();
  const before = await made.leader();
  const beacons = await Promise.all(ports.map(queryBeacon));
  const liar = await AttackerSocket.joinMulticast(made.multicastPort);
  let questions = 0;
  liar.onDatagram = (datagram, port) => {
    const decoded = decodeDiscovery(datagram);
    if (typeof decoded === "string" || decoded.type !== "query") return;
    questions++;
    for (const beacon of beacons)
      liar.send(encodeBeacon({ ...beacon, isShuttingDown: true }), port);
    for (let at = 0; at < LIES; at++) {
      const state = { type: "leader", term: 2 ** 40 } as const;
      const lie = { bootId: randomId(systemEntropy), port: 1_024 + at, state };
      liar.send(encodeBeacon({ ...beacons[at % 3]!, ...lie }), port);
    }
  };
  const client = await made.client();
  await client.send("entry");
  expect(questions).toBeGreaterThan(0);
  expect(await client.leader()).toMatchObject(before);
  expect(await made.mustRun(["log", "--raw"])).toBe("entry\n");
});
