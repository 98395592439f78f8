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

const FLOOD_DATAGRAMS_PER_MS = 20;
/** A sender that was held up makes up for it by so many at a time. */
const MAX_FLOOD_BURST = 1_000;

/** A socket of his. */
export class AttackerSocket {
  static readonly #openSockets: Socket[] = [];
  sentBytes = 0;
  receivedBytes = 0;
  onDatagram: (datagram: Uint8Array, port: number) => void = () => {};
  readonly #socket: Socket;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("message", (datagram, { port }) => {
      this.receivedBytes += datagram.length;
      this.onDatagram(datagram, port);
    });
    socket.on("error", () => {
      // An ICMP answer to an earlier datagram: of no interest here.
    });
    AttackerSocket.#openSockets.push(socket);
  }

  static closeAll(this: void): void {
    for (const socket of AttackerSocket.#openSockets.splice(0)) socket.close();
  }

  static async open(): Promise<AttackerSocket> {
    return new AttackerSocket(await boundSocket("127.0.0.1"));
  }

  /** Hears what is asked of everybody. */
  static async joinMulticast(port: number): Promise<AttackerSocket> {
    const socket = createSocket({ type: "udp4", reuseAddr: true });
    await new Promise<void>((resolve) => socket.bind(port, () => resolve()));
    socket.addMembership(MULTICAST_GROUP, "127.0.0.1");
    return new AttackerSocket(socket);
  }

  send(datagram: Uint8Array, port: number): void {
    this.sentBytes += datagram.length;
    this.#socket.send(datagram, port, "127.0.0.1");
  }

  /** A beacon like that of a node, and nobody can tell that it is none: whoever hears it looks for
   *  somebody here. */
  sendForgedBeacon(beacon: Beacon, port: number): void {
    const { port: localPort } = this.#socket.address();
    this.send(encodeBeacon({ ...beacon, bootId: randomId(systemEntropy), port: localPort }), port);
  }
}

/** What a node tells whoever asks. */
export async function queryBeacon(port: number): Promise<Beacon> {
  const socket = await AttackerSocket.open();
  const query = {
    senderId: randomId(systemEntropy),
    interface: "127.0.0.1",
    method: "unicast",
  } as const;
  return new Promise((resolve) => {
    socket.onDatagram = (datagram) => {
      const decoded = decodeDiscovery(datagram);
      if (typeof decoded !== "string" && decoded.type === "beacon") resolve(decoded.beacon);
    };
    socket.send(encodeQuery({ ...query, beacon: null }), port);
  });
}

/** To each of two nodes it looks like the other one. */
export class Relay {
  readonly initiatorSide: AttackerSocket;
  readonly responderSide: AttackerSocket;
  readonly captured: Uint8Array[] = [];

  private constructor(initiatorSide: AttackerSocket, responderSide: AttackerSocket) {
    this.initiatorSide = initiatorSide;
    this.responderSide = responderSide;
  }

  /** `shouldForward`: which kinds of datagrams. */
  static async between(
    initiatorPort: number,
    responderPort: number,
    shouldForward: (type: number) => boolean = () => true,
  ): Promise<Relay> {
    const relay = new Relay(await AttackerSocket.open(), await AttackerSocket.open());
    const forwardTo = (socket: AttackerSocket, port: number) => (datagram: Uint8Array) => {
      relay.captured.push(Uint8Array.from(datagram));
      if (shouldForward(datagram[3] ?? 0)) socket.send(datagram, port);
    };
    relay.initiatorSide.onDatagram = forwardTo(relay.responderSide, responderPort);
    relay.responderSide.onDatagram = forwardTo(relay.initiatorSide, initiatorPort);
    relay.initiatorSide.sendForgedBeacon(await queryBeacon(responderPort), initiatorPort);
    return relay;
  }

  capturedOfType(type: number): readonly Uint8Array[] {
    return this.captured.filter((datagram) => datagram[3] === type);
  }
}

/** Copies of a follower's handshake, forged seals, beacons and noise to the leader's port, 20,000 a
 *  second. Returns how many. */
export async function flood(
  leaderPort: number,
  followerPort: number,
  durationMs: number,
): Promise<number> {
  const beacon = await queryBeacon(followerPort);
  // The handshake stays unfinished, so that its cookie is good for each of the changed copies.
  const relay = await Relay.between(
    followerPort,
    leaderPort,
    (type) => type !== MESSAGE_TYPE.initiation,
  );
  await until("an OPEN", () => relay.capturedOfType(MESSAGE_TYPE.initiation).length > 0);
  const [cookieRequest, open] = [
    relay.capturedOfType(MESSAGE_TYPE.cookieRequest)[0]!,
    relay.capturedOfType(MESSAGE_TYPE.initiation)[0]!,
  ];
  let sentCount = 0;
  const startMs = performance.now();
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs = performance.now() - startMs) {
    const due = Math.min(elapsedMs * FLOOD_DATAGRAMS_PER_MS, sentCount + MAX_FLOOD_BURST);
    for (; sentCount < due; sentCount++) {
      const offset = open.length - 1 - (sentCount % 100);
      const forged = open.with(offset, open[offset]! ^ 1);
      const noise = systemEntropy(sentCount % 200);
      relay.responderSide.send(
        [cookieRequest, forged, forged.with(3, MESSAGE_TYPE.data), noise][sentCount % 4]!,
        leaderPort,
      );
    }
    relay.initiatorSide.sendForgedBeacon(beacon, leaderPort);
    await sleep(1);
  }
  return sentCount;
}
