/** Somebody without a key, who knows what everybody on the network is told. */
import { createSocket, type Socket } from "node:dgram";
import {
  type Beacon,
  decodeDiscovery,
  encodeBeacon,
  encodeQuery,
} from "../../../src/discovery/beacon.ts";
import { MULTICAST_GROUP } from "../../../src/discovery/multicast-socket.ts";
import { randomId, systemEntropy } from "../../../src/os/entropy.ts";
import { MESSAGE_TYPE } from "../../../src/transport/datagram.ts";
import { boundSocket } from "../sockets.ts";
import { sleep, until } from "./process-fixture.ts";

const FLOOD_PER_MS = 20;
/** A sender that was held up makes up for it by so many at a time. */
const FLOOD_AT_ONCE = 1_000;

/** A socket of his. */
export class Ear {
  static readonly #open: Socket[] = [];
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
    Ear.#open.push(socket);
  }

  static closeAll(this: void): void {
    for (const socket of Ear.#open.splice(0)) socket.close();
  }

  static async open(): Promise<Ear> {
    return new Ear(await boundSocket("127.0.0.1"));
  }

  /** Hears what is asked of everybody. */
  static async ofEverybody(port: number): Promise<Ear> {
    const socket = createSocket({ type: "udp4", reuseAddr: true });
    await new Promise<void>((resolve) => socket.bind(port, () => resolve()));
    socket.addMembership(MULTICAST_GROUP, "127.0.0.1");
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
export async function beaconAt(port: number): Promise<Beacon> {
  const ear = await Ear.open();
  const question = {
    senderId: randomId(systemEntropy),
    interface: "127.0.0.1",
    method: "unicast",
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
export class Relay {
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

/** Copies of a follower's handshake, forged seals, beacons and noise to the leader's port, 20,000 a
 *  second. Returns how many. */
export async function flood(leader: number, follower: number, forMs: number): Promise<number> {
  const beacon = await beaconAt(follower);
  // The handshake stays unfinished, so that its cookie is good for each of the changed copies.
  const relay = await Relay.between(follower, leader, (kind) => kind !== MESSAGE_TYPE.initiation);
  await until("an OPEN", () => relay.of(MESSAGE_TYPE.initiation).length > 0);
  const [ask, open] = [
    relay.of(MESSAGE_TYPE.cookieRequest)[0]!,
    relay.of(MESSAGE_TYPE.initiation)[0]!,
  ];
  let flooded = 0;
  const sinceMs = performance.now();
  for (let passedMs = 0; passedMs < forMs; passedMs = performance.now() - sinceMs) {
    const due = Math.min(passedMs * FLOOD_PER_MS, flooded + FLOOD_AT_ONCE);
    for (; flooded < due; flooded++) {
      const place = open.length - 1 - (flooded % 100);
      const forged = open.with(place, open[place]! ^ 1);
      const noise = systemEntropy(flooded % 200);
      relay.far.say([ask, forged, forged.with(3, MESSAGE_TYPE.data), noise][flooded % 4]!, leader);
    }
    relay.near.lure(beacon, leader);
    await sleep(1);
  }
  return flooded;
}
