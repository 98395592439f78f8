/** Simulates a network attacker who has no cluster key and knows only what discovery reveals. */
import { createSocket, type Socket } from "node:dgram";
import {
  type Beacon,
  decodeDiscovery,
  encodeBeacon,
  encodeQuery,
} from "../../../src/network/discovery/beacon.ts";
import { MULTICAST_GROUPS } from "../../../src/network/discovery/multicast-socket.ts";
import { randomId, systemEntropy } from "../../../src/base/os/entropy.ts";
import { MESSAGE_TYPE } from "../../../src/network/transport/datagram.ts";
import { boundSocket } from "../sockets.ts";
import { sleep, until } from "./wait.ts";

const FLOOD_DATAGRAMS_PER_MS = 20;
/** The maximum number of datagrams that `flood` sends in one burst to catch up after a delay. */
const MAX_FLOOD_BURST = 1_000;

/** A UDP socket of the attacker. It counts the bytes that it sends and receives. */
export class AttackerSocket {
  static readonly #openSockets: Socket[] = [];
  sentBytes = 0;
  receivedBytes = 0;
  /** Called for each received datagram, with the source port. */
  onDatagram: (datagram: Uint8Array, port: number) => void = () => {};
  readonly #socket: Socket;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("message", (datagram, { port }) => {
      this.receivedBytes += datagram.length;
      this.onDatagram(datagram, port);
    });
    socket.on("error", () => {
      // Ignore ICMP errors that earlier datagrams caused.
    });
    AttackerSocket.#openSockets.push(socket);
  }

  /** Closes every attacker socket that is open. */
  static closeAll(this: void): void {
    for (const socket of AttackerSocket.#openSockets.splice(0)) socket.close();
  }

  /** Opens a socket on a free port of the loopback interface. */
  static async open(): Promise<AttackerSocket> {
    return new AttackerSocket(await boundSocket("127.0.0.1"));
  }

  /** Opens a socket that receives the discovery queries sent to the multicast group on `port`. */
  static async joinMulticast(port: number): Promise<AttackerSocket> {
    const socket = createSocket({ type: "udp4", reuseAddr: true });
    await new Promise<void>((resolve) => socket.bind(port, () => resolve()));
    socket.addMembership(MULTICAST_GROUPS.IPv4, "127.0.0.1");
    return new AttackerSocket(socket);
  }

  /** Sends a datagram to `port` on the loopback interface. */
  send(datagram: Uint8Array, port: number): void {
    this.sentBytes += datagram.length;
    this.#socket.send(datagram, port, "127.0.0.1");
  }

  /**
   * Sends a copy of a node's discovery beacon that advertises this socket's port. Beacons are not
   * authenticated, so the receiver tries to connect to this socket.
   */
  sendForgedBeacon(beacon: Beacon, port: number): void {
    const { port: localPort } = this.#socket.address();
    this.send(encodeBeacon({ ...beacon, bootId: randomId(systemEntropy), port: localPort }), port);
  }
}

/** Sends a discovery query to the node on `port`, and returns the beacon that it responds with. */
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

/** A man in the middle between two nodes. Each node takes the relay for the other node. */
export class Relay {
  readonly initiatorSide: AttackerSocket;
  readonly responderSide: AttackerSocket;
  /** Copies of all datagrams that the relay has received from either node. */
  readonly captured: Uint8Array[] = [];

  private constructor(initiatorSide: AttackerSocket, responderSide: AttackerSocket) {
    this.initiatorSide = initiatorSide;
    this.responderSide = responderSide;
  }

  /**
   * Creates a relay, and sends a forged beacon that makes the initiator connect through it.
   *
   * @param shouldForward - Decides by message type which datagrams the relay forwards.
   */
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

  /** Returns the captured datagrams that have the given `MESSAGE_TYPE`. */
  capturedOfType(type: number): readonly Uint8Array[] {
    return this.captured.filter((datagram) => datagram[3] === type);
  }
}

/**
 * Floods the leader with 20,000 datagrams per second: replayed and altered handshake messages of a
 * follower, forged data messages and random bytes. Also sends forged beacons.
 *
 * @returns The number of datagrams sent, without the beacons.
 */
export async function flood(
  leaderPort: number,
  followerPort: number,
  durationMs: number,
): Promise<number> {
  const beacon = await queryBeacon(followerPort);
  // Keep the handshake unfinished, so that its cookie stays valid for every altered copy.
  const relay = await Relay.between(
    followerPort,
    leaderPort,
    (type) => type !== MESSAGE_TYPE.initiation,
  );
  await until(
    "a handshake initiation is captured",
    () => relay.capturedOfType(MESSAGE_TYPE.initiation).length > 0,
  );
  const [cookieRequest, initiation] = [
    relay.capturedOfType(MESSAGE_TYPE.cookieRequest)[0]!,
    relay.capturedOfType(MESSAGE_TYPE.initiation)[0]!,
  ];
  let sentCount = 0;
  const startMs = performance.now();
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs = performance.now() - startMs) {
    const due = Math.min(elapsedMs * FLOOD_DATAGRAMS_PER_MS, sentCount + MAX_FLOOD_BURST);
    for (; sentCount < due; sentCount++) {
      const offset = initiation.length - 1 - (sentCount % 100);
      const forged = initiation.with(offset, initiation[offset]! ^ 1);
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
