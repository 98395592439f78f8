/**
 * Simulates an attacker on the network who does not have the cluster key.
 *
 * The attacker captures datagrams and replays them later, modified, to other nodes, back to their
 * sender, or from a spoofed address. The attacker also forges discovery beacons and relays traffic
 * between nodes. None of this may have any effect beyond what src/network/transport/WIRE.md allows.
 */

import { type Address, formatAddress, isSameAddress } from "../../../../src/base/hosts.ts";
import type { Random } from "../../../../src/base/random.ts";
import { encodeBeacon, isDiscoveryDatagram } from "../../../../src/network/discovery/beacon.ts";
import type { RaftNode } from "../../../../src/node/node.ts";
import { randomId } from "../../../../src/base/os/entropy.ts";
import { between, entropyOf, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { HEADER_BYTES, MESSAGE_TYPE } from "../../../../src/network/transport/datagram.ts";
import type { AddressedDatagram } from "../../transport/fake-network.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import { scheduleInFaultPhase, type Nemesis } from "./nemesis.ts";

/** The number of replays and forgeries in one attack. */
const ACTIONS_PER_ATTACK = 100;
/** The number of copies that the attacker sends at once when it floods a node with a datagram. */
const FLOOD_COPIES = 100;
/** The maximum number of captured datagrams that the attacker keeps for each message type. */
const MAX_CAPTURED_PER_TYPE = 32;
/** A size limit for relays that lets handshakes and heartbeats through, but blocks most entries. */
const SMALL_DATAGRAM_BYTES = 500;

/**
 * The ways to replay a captured datagram: unchanged, to the node at `other`, back to its sender, or
 * with one bit flipped.
 */
const REPLAY_VARIANTS: readonly ((
  packet: AddressedDatagram,
  other: Address,
  random: Random,
) => AddressedDatagram)[] = [
  (packet) => packet,
  (packet, other) => ({ ...packet, to: other }),
  ({ from, to, datagram }) => ({ from: to, to: from, datagram }),
  (packet, _, random) => ({ ...packet, datagram: flipRandomBit(packet.datagram, random) }),
];

/** Starts an attack by a host without the cluster key, unless an attack is already in progress. */
export const attacker: Nemesis = {
  name: "attacker",
  meanIntervalElections: 15,
  inject(cluster, random) {
    if (cluster.network.recorder !== null) return;
    new Attack(cluster, random).start();
    cluster.recordFault("attacker", "an attacker without the key is on the network");
  },
  heal(cluster) {
    cluster.network.recorder = null;
  },
};

class Attack {
  readonly #cluster: FaultyCluster;
  readonly #random: Random;
  /** The captured datagrams, by message type. Each has already been delivered to its receiver. */
  readonly #captured = new Map<number, AddressedDatagram[]>();
  /**
   * The relay rules, by attacker address. A datagram that is sent to such an address is forwarded
   * with the rule's source and destination, unless it is larger than `maxBytes`.
   */
  readonly #relays = new Map<
    string,
    Omit<AddressedDatagram, "datagram"> & { readonly maxBytes: number }
  >();
  /**
   * The number of bytes that nodes may still send to each spoofed address. Sending more than the
   * attacker sent from that address would be traffic amplification.
   */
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

  /** Inspects a datagram that any host sends, and counts, relays or captures it. */
  #handleSend(packet: AddressedDatagram): void {
    const { to, datagram } = packet;
    if (isDiscoveryDatagram(datagram)) return;
    const at = formatAddress(to);
    const allowedBytes = this.#spoofedBytes.get(at);
    const relay = this.#relays.get(at);
    if (allowedBytes !== undefined) {
      if (allowedBytes < datagram.length)
        this.#reportBreach(`${at} was sent more bytes than the attacker spoofed from that address`);
      this.#spoofedBytes.set(at, allowedBytes - datagram.length);
    } else if (relay !== undefined) {
      const label = datagram[3]! >= MESSAGE_TYPE.data ? "data" : "handshake";
      this.#cluster.recordFault(`${label} relayed by the attacker`);
      if (datagram.length <= relay.maxBytes)
        this.#cluster.network.inject(relay.from, relay.to, datagram);
    } else this.#maybeCapture(packet);
  }

  /**
   * May capture a datagram for later replays. The attacker delivers the datagram ahead of the
   * network, sometimes from a spoofed address first. Any later copy is therefore a duplicate that
   * the receiver must ignore.
   */
  #maybeCapture({ from, to, datagram }: AddressedDatagram): void {
    const { network } = this.#cluster;
    const kind = datagram[3] ?? 0;
    const sameType = this.#captured.get(kind) ?? [];
    const isFull = sameType.length === MAX_CAPTURED_PER_TYPE;
    if (isFull && this.#random() < 0.98) return;
    // Do not capture the datagram if its receiver is absent or paused and cannot handle it now.
    const machine = this.#machineAt(to);
    const isListening = network
      .listeningAddresses(to.host)
      .some((address) => isSameAddress(address, to));
    if (!isListening || machine?.node === null || machine?.process?.paused === true) return;
    if (kind === MESSAGE_TYPE.fragment) return this.#maybeForgeFragment({ from, to, datagram });
    if (this.#random() < 0.5)
      network.inject(this.#newSpoofedAddress(datagram.length), to, datagram);
    network.inject(from, to, datagram);
    const slot = isFull ? between(this.#random, 0, MAX_CAPTURED_PER_TYPE - 1) : sameType.length;
    sameType[slot] = { from, to, datagram: datagram.slice() };
    this.#captured.set(kind, sameType);
  }

  /**
   * May deliver a copy of a fragment, intact or altered, ahead of the network (WIRE.md, rule 14).
   * Fragments are not captured for `#replay`, because a late copy may rightly complete a message.
   */
  #maybeForgeFragment({ to, datagram }: AddressedDatagram): void {
    if (this.#random() < 0.8) return;
    const copy = pick(this.#random, [datagram.slice(), flipRandomBit(datagram, this.#random)]);
    this.#cluster.network.inject(this.#newSpoofedAddress(0), to, copy);
    this.#cluster.recordFault("fragment forged by the attacker");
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

  /**
   * Sends `times` copies of a datagram, and reports a breach if the receiver's view of its peers
   * changes.
   */
  #replay({ from, to, datagram }: AddressedDatagram, times: number): void {
    const { network, scheduler, nowMs } = this.#cluster;
    const node = this.#machineAt(to)?.node ?? null;
    const before = peerStateOf(node);
    for (let time = 0; time < times; time++) network.inject(from, to, datagram);
    scheduler.at(nowMs, () => {
      if (peerStateOf(node) === before) return;
      this.#reportBreach(
        `${formatAddress(to)} accepted an attacker's datagram of type ${datagram[3]}`,
      );
    });
  }

  /**
   * Places the attacker between two nodes, so that each node sees the attacker as the other node.
   */
  #interpose(target: RaftNode, other: RaftNode): void {
    const [near, far] = [this.#freshAddress(), this.#freshAddress()];
    const maxBytes = pick(this.#random, [SMALL_DATAGRAM_BYTES, Infinity]);
    this.#relays.set(formatAddress(near), { from: far, to: other.address, maxBytes });
    this.#relays.set(formatAddress(far), { from: near, to: target.address, maxBytes });
    this.#sendForgedBeacon(target, other, near);
  }

  /**
   * Sends `target` a discovery beacon which claims that a node like `other` is at `source`. Forging
   * a beacon needs no key. Returns the size of the beacon in bytes.
   */
  #sendForgedBeacon(target: RaftNode, other: RaftNode, source: Address): number {
    const entropy = entropyOf(this.#random);
    const forged = { bootId: randomId(entropy), port: source.port, isShuttingDown: false };
    const beacon = encodeBeacon({ ...other.beacon(), ...forged }, entropy);
    this.#cluster.network.inject(source, target.address, beacon);
    return beacon.length;
  }

  /**
   * Returns a new address to spoof, and allows nodes to send up to `bytes` bytes to that address.
   */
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

/**
 * Returns the state that changes if a node accepts a datagram, as text. This state includes the
 * node's peers, their addresses and the times of last contact.
 */
function peerStateOf(node: RaftNode | null): string {
  const connections = node?.replica?.sizes.connections;
  return JSON.stringify([node?.report().peers, connections]);
}

/**
 * Returns a copy of `datagram` with one bit flipped. At least half of the flips are in the header.
 */
function flipRandomBit(datagram: Uint8Array, random: Random): Uint8Array {
  const bytes = datagram.slice();
  const at = between(random, 0, pick(random, [HEADER_BYTES, bytes.length]) - 1);
  bytes[at] = (bytes[at] ?? 0) ^ (1 << between(random, 0, 7));
  return bytes;
}
