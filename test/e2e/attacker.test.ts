/** Somebody without a key against the executable: he comes between two nodes, uses them as a
 *  cannon, and floods them with what he has heard. He knows what everybody on the network is
 *  told. */
import { createSocket, type Socket } from "node:dgram";
import { expect, it, onTestFinished } from "vitest";
import {
  type Beacon,
  decodeDiscovery,
  encodeBeacon,
  encodeQuery,
} from "../../src/discovery/beacon.ts";
import { GROUP } from "../../src/discovery/multicast-socket.ts";
import type { RaftClient } from "../../src/index.ts";
import { kinds } from "../../src/transport/datagram.ts";
import { randomId, systemEntropy } from "../../src/transport/clock.ts";
import { median } from "../quantile.ts";
import { boundSocket } from "../sockets.ts";
import { cluster, Flow, sleep, until, type World } from "./harness.ts";

/** A machine that is busy otherwise may spoil one of them. */
const ROUNDS = 3;
const ATTACK_MS = 3_000;
const FLOOD_PER_MS = 20;
/** A sender that was held up does not make up for all of it. */
const FLOOD_AT_ONCE = 1_000;
/** To one question. */
const LIES = 300;

/** A socket of his. */
class Ear {
  said = 0;
  heard = 0;
  onHeard: (datagram: Uint8Array, port: number) => void = () => {};
  readonly #socket: Socket;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("message", (datagram, { port }) => {
      this.heard += datagram.length;
      this.onHeard(datagram, port);
    });
    socket.on("error", () => {
      // An ICMP answer to an earlier datagram: of no interest here.
    });
    onTestFinished(() => void socket.close());
  }

  static async open(): Promise<Ear> {
    return new Ear(await boundSocket("127.0.0.1"));
  }

  /** Hears what is asked of everybody. */
  static async ofEverybody(port: number): Promise<Ear> {
    const socket = createSocket({ type: "udp4", reuseAddr: true });
    await new Promise<void>((resolve) => socket.bind(port, () => resolve()));
    socket.addMembership(GROUP, "127.0.0.1");
    return new Ear(socket);
  }

  say(datagram: Uint8Array, port: number): void {
    this.said += datagram.length;
    this.#socket.send(datagram, port, "127.0.0.1");
  }

  /** A beacon like that of a node, and nobody can tell that it is none: whoever hears it looks for
   *  somebody here. */
  lure(beacon: Beacon, port: number): void {
    const { port: own } = this.#socket.address();
    this.say(encodeBeacon({ ...beacon, bootId: randomId(systemEntropy), port: own }), port);
  }
}

/** What a node tells whoever asks. */
async function beaconAt(port: number): Promise<Beacon> {
  const ear = await Ear.open();
  const question = {
    voice: randomId(systemEntropy),
    interface: "127.0.0.1",
    way: "unicast",
  } as const;
  return new Promise((resolve) => {
    ear.onHeard = (datagram) => {
      const decoded = decodeDiscovery(datagram);
      if (typeof decoded !== "string" && decoded.type === "beacon") resolve(decoded.beacon);
    };
    ear.say(encodeQuery({ ...question, beacon: null }), port);
  });
}

/** To each of two nodes it looks like the other one. */
class Relay {
  readonly near: Ear;
  readonly far: Ear;
  readonly heard: Uint8Array[] = [];

  private constructor(near: Ear, far: Ear) {
    this.near = near;
    this.far = far;
  }

  /** `handsOn`: which kinds of datagrams. */
  static async between(
    asker: number,
    asked: number,
    handsOn: (kind: number) => boolean = () => true,
  ): Promise<Relay> {
    const relay = new Relay(await Ear.open(), await Ear.open());
    const to = (ear: Ear, port: number) => (datagram: Uint8Array) => {
      relay.heard.push(Uint8Array.from(datagram));
      if (handsOn(datagram[3] ?? 0)) ear.say(datagram, port);
    };
    relay.near.onHeard = to(relay.far, asked);
    relay.far.onHeard = to(relay.near, asker);
    relay.near.lure(await beaconAt(asked), asker);
    return relay;
  }

  of(kind: number): readonly Uint8Array[] {
    return this.heard.filter((datagram) => datagram[3] === kind);
  }
}

/** Three nodes, so patient that a busy machine alone does not change the leader; the ports of the
 *  leader and of the others. */
async function victims(): Promise<{
  made: World;
  client: RaftClient;
  ports: readonly [leader: number, follower: number, ...others: number[]];
}> {
  const made = await cluster(3, "--election", "2s");
  const client = await made.client();
  const { rows, leader } = await client.status();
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
    await until("they meet through it", () => relay.of(kinds.accept).length > 0);
    for (let entry = 0; entry < 50; entry++) await client.send(`entry ${entry}`);
    data.push(relay.of(kinds.data).length);
  }
  expect(median(data), data.join(" ")).toBe(0);
  expect(await made.leader()).toEqual(before);
});

it("nobody is sent more than was said in his name, whatever that was", async () => {
  const { ports } = await victims();
  const relay = await Relay.between(ports[1], ports[0]);
  await until("they meet through it", () => relay.of(kinds.accept).length > 0);
  const beacon = await beaconAt(ports[0]);
  const framed: Ear[] = [];
  for (const port of ports) {
    for (const datagram of [null, ...relay.heard]) {
      const ear = await Ear.open();
      if (datagram === null) ear.lure(beacon, port);
      else ear.say(datagram, port);
      framed.push(ear);
    }
  }
  // Whatever a node sends again comes within this time.
  await sleep(ATTACK_MS);
  const counts = framed.map(({ said, heard }) => ({ said, heard }));
  expect(counts.filter(({ heard }) => heard > 0).length).toBeGreaterThanOrEqual(ports.length);
  expect(counts.filter(({ said, heard }) => heard > said)).toEqual([]);
});

it("a flood of copies, forged seals, beacons and noise changes no leader and stops no entry", async () => {
  const { made, client, ports } = await victims();
  const before = await made.leader();
  const [leader, follower] = ports;
  const beacon = await beaconAt(follower);
  // The handshake stays unfinished, so that its cookie is good for each of the changed copies.
  const relay = await Relay.between(follower, leader, (kind) => kind !== kinds.open);
  await until("an OPEN", () => relay.of(kinds.open).length > 0);
  const [ask, open] = [relay.of(kinds.ask)[0]!, relay.of(kinds.open)[0]!];
  const flow = new Flow(client);
  let flooded = 0;
  const sinceMs = performance.now();
  for (let passedMs = 0; passedMs < ATTACK_MS; passedMs = performance.now() - sinceMs) {
    const due = Math.min(passedMs * FLOOD_PER_MS, flooded + FLOOD_AT_ONCE);
    for (; flooded < due; flooded++) {
      const place = open.length - 1 - (flooded % 100);
      const forged = open.with(place, open[place]! ^ 1);
      const noise = systemEntropy(flooded % 200);
      relay.far.say([ask, forged, forged.with(3, kinds.data), noise][flooded % 4]!, leader);
    }
    relay.near.lure(beacon, leader);
    await sleep(1);
  }
  await flow.stop();
  expect(await made.leader(), `${flooded} datagrams\n${made.printed()}`).toEqual(before);
  const sent = [...flow.acknowledged.keys()];
  expect(sent).not.toEqual([]);
  expect(await made.must(["log", "--raw"])).toBe(sent.map((entry) => `${entry}\n`).join(""));
});

it("whoever answers all questions with leaders and goodbyes of his own keeps no client from the leader", async () => {
  const { made, ports } = await victims();
  const before = await made.leader();
  const beacons = await Promise.all(ports.map(beaconAt));
  const liar = await Ear.ofEverybody(made.multicastPort);
  let questions = 0;
  liar.onHeard = (datagram, port) => {
    const decoded = decodeDiscovery(datagram);
    if (typeof decoded === "string" || decoded.type !== "query") return;
    questions++;
    for (const beacon of beacons) liar.say(encodeBeacon({ ...beacon, bye: true }), port);
    for (let at = 0; at < LIES; at++) {
      const state = { type: "leader", term: 2 ** 40 } as const;
      const lie = { bootId: randomId(systemEntropy), port: 1_024 + at, state };
      liar.say(encodeBeacon({ ...beacons[at % 3]!, ...lie }), port);
    }
  };
  const client = await made.client();
  await client.send("entry");
  expect(questions).toBeGreaterThan(0);
  expect(await client.leader()).toMatchObject(before);
  expect(await made.must(["log", "--raw"])).toBe("entry\n");
});
