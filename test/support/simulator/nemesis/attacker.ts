/** Somebody on the network who has no key. He sees what is sent and says it again: later, changed,
 *  to others, back, in another's name; he makes beacons, and hands on what is said to addresses of
 *  his own. Nothing may come of it but what transport/WIRE.md grants him. */

import { type Address, formatAddress, isSameAddress } from "../../../../src/base/hosts.ts";
import type { Random } from "../../../../src/base/random.ts";
import { encodeBeacon, isDiscoveryDatagram } from "../../../../src/discovery/beacon.ts";
import type { RaftNode } from "../../../../src/node/node.ts";
import { randomId } from "../../../../src/os/entropy.ts";
import { between, entropyOf, pick } from "../../../../src/sim/random-streams.ts";
import { HEADER_BYTES, MESSAGE_TYPE } from "../../../../src/transport/datagram.ts";
import type { Said } from "../../transport/transport-fixture.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import { scheduleInFaultPhase, type Nemesis } from "./nemesis.ts";

/** In one strike. */
const ACTIONS_PER_ATTACK = 100;
/** Copies that are said at once, now and then. */
const FLOOD_COPIES = 100;
/** Of each kind of datagram. */
const MAX_CAPTURED_PER_TYPE = 32;
/** Handshakes and heartbeats are smaller, most entries larger. */
const SMALL_DATAGRAM_BYTES = 500;

/** What he makes of something that has arrived. `other`: another node's address. */
const REPLAY_VARIANTS: readonly ((packet: Said, other: Address, random: Random) => Said)[] = [
  (packet) => packet,
  (packet, other) => ({ ...packet, to: other }),
  ({ from, to, datagram }) => ({ from: to, to: from, datagram }),
  (packet, _, random) => ({ ...packet, datagram: flipRandomBit(packet.datagram, random) }),
];

export const attacker: Nemesis = {
  name: "attacker",
  meanIntervalElections: 15,
  inject(cluster, random) {
    if (cluster.network.recorder !== null) return;
    new Attack(cluster, random).start();
    cluster.recordFault("attacker", "somebody without a key is on the network");
  },
  heal(cluster) {
    cluster.network.recorder = null;
  },
};

class Attack {
  readonly #cluster: FaultyCluster;
  readonly #random: Random;
  /** What has arrived, by kind. */
  readonly #captured = new Map<number, Said[]>();
  /** From where and to whom he hands on what is said to an address of his. */
  readonly #relays = new Map<string, Omit<Said, "datagram"> & { readonly maxBytes: number }>();
  /** What may still be sent to an address in whose name he spoke, bytes. */
  readonly #spoofedBytes = new Map<string, number>();
  readonly #host: string;
  #port = 0;

  constructor(cluster: FaultyCluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
    this.#host = `10.6.${between(random, 0, 255)}.${between(random, 1, 254)}`;
  }

  start(): void {
    const { network, electionTimeoutMs } = this.#cluster;
    const recorder: typeof network.recorder = (from, to, datagram) =>
      this.#handleSend({ from, to, datagram });
    network.recorder = recorder;
    const intervalMs = (electionTimeoutMs * pick(this.#random, [1, 5, 25])) / ACTIONS_PER_ATTACK;
    let remaining = ACTIONS_PER_ATTACK;
    const act = (): void => {
      if (network.recorder !== recorder) return;
      this.#act();
      if (--remaining === 0) network.recorder = null;
      else scheduleInFaultPhase(this.#cluster, 2 * intervalMs * this.#random(), act);
    };
    act();
  }

  /** Whatever is sent, to whomever. */
  #handleSend(packet: Said): void {
    const { to, datagram } = packet;
    if (isDiscoveryDatagram(datagram)) return;
    const at = formatAddress(to);
    const allowedBytes = this.#spoofedBytes.get(at);
    const relay = this.#relays.get(at);
    if (allowedBytes !== undefined) {
      if (allowedBytes < datagram.length)
        this.#reportBreach(`${at} was sent more than was said in its name`);
      this.#spoofedBytes.set(at, allowedBytes - datagram.length);
    } else if (relay !== undefined) {
      const label = datagram[3] === MESSAGE_TYPE.data ? "data" : "handshake";
      this.#cluster.recordFault(`${label} by way of a stranger`);
      if (datagram.length <= relay.maxBytes)
        this.#cluster.network.inject(relay.from, relay.to, datagram);
    } else this.#maybeCapture(packet);
  }

  /** He is faster than the network, and at times says it in another's name first. From then on it
   *  has arrived, and no copy of it is news. */
  #maybeCapture({ from, to, datagram }: Said): void {
    const { network } = this.#cluster;
    const kind = datagram[3] ?? 0;
    const sameType = this.#captured.get(kind) ?? [];
    const isFull = sameType.length === MAX_CAPTURED_PER_TYPE;
    if (isFull && this.#random() < 0.98) return;
    // Nobody may be there, or stand still.
    const machine = this.#machineAt(to);
    const isListening = network
      .listeningAddresses(to.host)
      .some((address) => isSameAddress(address, to));
    if (!isListening || machine?.node === null || machine?.process?.paused === true) return;
    if (this.#random() < 0.5)
      network.inject(this.#newSpoofedAddress(datagram.length), to, datagram);
    network.inject(from, to, datagram);
    const slot = isFull ? between(this.#random, 0, MAX_CAPTURED_PER_TYPE - 1) : sameType.length;
    sameType[slot] = { from, to, datagram: datagram.slice() };
    this.#captured.set(kind, sameType);
  }

  #act(): void {
    const random = this.#random;
    const running = [...this.#cluster.machines.values()].flatMap(({ node }) => node ?? []);
    if (running.length === 0) return;
    const [target, other] = [pick(random, running), pick(random, running)];
    const roll = random();
    if (roll < 0.05) return this.#interpose(target, other);
    if (roll < 0.1) {
      const victim = this.#freshAddress();
      this.#spoofedBytes.set(formatAddress(victim), this.#sendForgedBeacon(target, other, victim));
      return;
    }
    const captured = [...this.#captured.values()];
    if (captured.length === 0) return;
    const replay = pick(random, REPLAY_VARIANTS)(
      pick(random, pick(random, captured)),
      other.address,
      random,
    );
    const times = random() < 0.05 ? FLOOD_COPIES : 1;
    const isSpoofed = random() < 0.3;
    const from = isSpoofed ? this.#newSpoofedAddress(times * replay.datagram.length) : replay.from;
    this.#replay({ ...replay, from }, times);
  }

  /** Looks whether whoever hears it knows anything more of others by it. */
  #replay({ from, to, datagram }: Said, times: number): void {
    const { network, scheduler, nowMs } = this.#cluster;
    const node = this.#machineAt(to)?.node ?? null;
    const before = peerStateOf(node);
    for (let time = 0; time < times; time++) network.inject(from, to, datagram);
    scheduler.at(nowMs, () => {
      if (peerStateOf(node) === before) return;
      this.#reportBreach(
        `${formatAddress(to)} believed a stranger's datagram of kind ${datagram[3]}`,
      );
    });
  }

  /** To each of the two he looks like the other one. */
  #interpose(target: RaftNode, other: RaftNode): void {
    const [near, far] = [this.#freshAddress(), this.#freshAddress()];
    const maxBytes = pick(this.#random, [SMALL_DATAGRAM_BYTES, Infinity]);
    this.#relays.set(formatAddress(near), { from: far, to: other.address, maxBytes });
    this.#relays.set(formatAddress(far), { from: near, to: target.address, maxBytes });
    this.#sendForgedBeacon(target, other, near);
  }

  /** Anybody can make a beacon: `target` hears that a process like `other` is there. Gives back its
   *  length. */
  #sendForgedBeacon(target: RaftNode, other: RaftNode, source: Address): number {
    const entropy = entropyOf(this.#random);
    const forged = { bootId: randomId(entropy), port: source.port, isShuttingDown: false };
    const beacon = encodeBeacon({ ...other.beacon(), ...forged }, entropy);
    this.#cluster.network.inject(source, target.address, beacon);
    return beacon.length;
  }

  /** Somebody who hears nothing of all this, and in whose name so many bytes are said. */
  #newSpoofedAddress(bytes: number): Address {
    const address = this.#freshAddress();
    this.#spoofedBytes.set(formatAddress(address), bytes);
    return address;
  }

  #freshAddress(): Address {
    return { host: this.#host, port: ++this.#port };
  }

  #machineAt({ host }: Address): FaultyMachine | undefined {
    return [...this.#cluster.machines.values()].find((machine) => machine.host === host);
  }

  #reportBreach(message: string): void {
    this.#cluster.securityBreach ??= message;
  }
}

/** Everything that a datagram which is believed changes: who is there, where, and heard when. */
function peerStateOf(node: RaftNode | null): string {
  const connections = node?.replica?.sizes.connections;
  return JSON.stringify([node?.report().peers, connections]);
}

/** In one bit, half the time of its header. */
function flipRandomBit(datagram: Uint8Array, random: Random): Uint8Array {
  const bytes = datagram.slice();
  const at = between(random, 0, pick(random, [HEADER_BYTES, bytes.length]) - 1);
  bytes[at] = (bytes[at] ?? 0) ^ (1 << between(random, 0, 7));
  return bytes;
}
