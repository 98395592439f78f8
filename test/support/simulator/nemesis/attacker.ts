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
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../host.ts";
import { later, type Nemesis } from "./nemesis.ts";

/** In one strike. */
const ACTS = 100;
/** Copies that are said at once, now and then. */
const FLOOD = 100;
/** Of each kind of datagram. */
const KEPT_MAX = 32;
/** Handshakes and heartbeats are smaller, most entries larger. */
const SMALL_BYTES = 500;

/** What he makes of something that has arrived. `other`: another node's address. */
const TRICKS: readonly ((said: Said, other: Address, random: Random) => Said)[] = [
  (said) => said,
  (said, other) => ({ ...said, to: other }),
  ({ from, to, datagram }) => ({ from: to, to: from, datagram }),
  (said, _, random) => ({ ...said, datagram: changed(said.datagram, random) }),
];

export const attacker: Nemesis = {
  name: "attacker",
  everyElections: 15,
  strike(cluster, random) {
    if (cluster.network.recorder !== null) return;
    new Attack(cluster, random).begin();
    cluster.count("attacker", "somebody without a key is on the network");
  },
  relent(cluster) {
    cluster.network.recorder = null;
  },
};

class Attack {
  readonly #cluster: Cluster;
  readonly #random: Random;
  /** What has arrived, by kind. */
  readonly #kept = new Map<number, Said[]>();
  /** From where and to whom he hands on what is said to an address of his. */
  readonly #ways = new Map<string, Omit<Said, "datagram"> & { readonly bytesMax: number }>();
  /** What may still be sent to an address in whose name he spoke, bytes. */
  readonly #owed = new Map<string, number>();
  readonly #host: string;
  #port = 0;

  constructor(cluster: Cluster, random: Random) {
    this.#cluster = cluster;
    this.#random = random;
    this.#host = `10.6.${between(random, 0, 255)}.${between(random, 1, 254)}`;
  }

  begin(): void {
    const { network, electionMs } = this.#cluster;
    const recorder: typeof network.recorder = (from, to, datagram) =>
      this.#hear({ from, to, datagram });
    network.recorder = recorder;
    const everyMs = (electionMs * pick(this.#random, [1, 5, 25])) / ACTS;
    let left = ACTS;
    const act = (): void => {
      if (network.recorder !== recorder) return;
      this.#act();
      if (--left === 0) network.recorder = null;
      else later(this.#cluster, 2 * everyMs * this.#random(), act);
    };
    act();
  }

  /** Whatever is sent, to whomever. */
  #hear(said: Said): void {
    const { to, datagram } = said;
    if (isDiscoveryDatagram(datagram)) return;
    const at = formatAddress(to);
    const owed = this.#owed.get(at);
    const way = this.#ways.get(at);
    if (owed !== undefined) {
      if (owed < datagram.length) this.#achieve(`${at} was sent more than was said in its name`);
      this.#owed.set(at, owed - datagram.length);
    } else if (way !== undefined) {
      const what = datagram[3] === MESSAGE_TYPE.data ? "data" : "handshake";
      this.#cluster.count(`${what} by way of a stranger`);
      if (datagram.length <= way.bytesMax) this.#cluster.network.inject(way.from, way.to, datagram);
    } else this.#keep(said);
  }

  /** He is faster than the network, and at times says it in another's name first. From then on it
   *  has arrived, and no copy of it is news. */
  #keep({ from, to, datagram }: Said): void {
    const { network } = this.#cluster;
    const kind = datagram[3] ?? 0;
    const alike = this.#kept.get(kind) ?? [];
    const isFull = alike.length === KEPT_MAX;
    if (isFull && this.#random() < 0.98) return;
    // Nobody may be there, or stand still.
    const machine = this.#machineAt(to);
    const isThere = network.earsOf(to.host).some((ear) => isSameAddress(ear, to));
    if (!isThere || machine?.process === null || machine?.life?.paused === true) return;
    if (this.#random() < 0.5) network.inject(this.#victim(datagram.length), to, datagram);
    network.inject(from, to, datagram);
    const place = isFull ? between(this.#random, 0, KEPT_MAX - 1) : alike.length;
    alike[place] = { from, to, datagram: datagram.slice() };
    this.#kept.set(kind, alike);
  }

  #act(): void {
    const random = this.#random;
    const running = [...this.#cluster.machines.values()].flatMap(({ process }) => process ?? []);
    if (running.length === 0) return;
    const [one, other] = [pick(random, running), pick(random, running)];
    const chance = random();
    if (chance < 0.05) return this.#comeBetween(one, other);
    if (chance < 0.1) {
      const victim = this.#freshAddress();
      this.#owed.set(formatAddress(victim), this.#lure(one, other, victim));
      return;
    }
    const kept = [...this.#kept.values()];
    if (kept.length === 0) return;
    const again = pick(random, TRICKS)(pick(random, pick(random, kept)), other.address, random);
    const times = random() < 0.05 ? FLOOD : 1;
    const isNamed = random() < 0.3;
    const from = isNamed ? this.#victim(times * again.datagram.length) : again.from;
    this.#say({ ...again, from }, times);
  }

  /** Looks whether whoever hears it knows anything more of others by it. */
  #say({ from, to, datagram }: Said, times: number): void {
    const { network, schedule, nowMs } = this.#cluster;
    const process = this.#machineAt(to)?.process ?? null;
    const before = knownTo(process);
    for (let time = 0; time < times; time++) network.inject(from, to, datagram);
    schedule.at(nowMs, () => {
      if (knownTo(process) === before) return;
      this.#achieve(`${formatAddress(to)} believed a stranger's datagram of kind ${datagram[3]}`);
    });
  }

  /** To each of the two he looks like the other one. */
  #comeBetween(one: RaftNode, other: RaftNode): void {
    const [near, far] = [this.#freshAddress(), this.#freshAddress()];
    const bytesMax = pick(this.#random, [SMALL_BYTES, Infinity]);
    this.#ways.set(formatAddress(near), { from: far, to: other.address, bytesMax });
    this.#ways.set(formatAddress(far), { from: near, to: one.address, bytesMax });
    this.#lure(one, other, near);
  }

  /** Anybody can make a beacon: `whom` hears that a process like `other` is there. Gives back its
   *  length. */
  #lure(whom: RaftNode, other: RaftNode, there: Address): number {
    const entropy = entropyOf(this.#random);
    const mine = { bootId: randomId(entropy), port: there.port, isShuttingDown: false };
    const beacon = encodeBeacon({ ...other.beacon(), ...mine }, entropy);
    this.#cluster.network.inject(there, whom.address, beacon);
    return beacon.length;
  }

  /** Somebody who hears nothing of all this, and in whose name so many bytes are said. */
  #victim(bytes: number): Address {
    const address = this.#freshAddress();
    this.#owed.set(formatAddress(address), bytes);
    return address;
  }

  #freshAddress(): Address {
    return { host: this.#host, port: ++this.#port };
  }

  #machineAt({ host }: Address): Machine | undefined {
    return [...this.#cluster.machines.values()].find((machine) => machine.host === host);
  }

  #achieve(sentence: string): void {
    this.#cluster.breach ??= sentence;
  }
}

/** Everything that a datagram which is believed changes: who is there, where, and heard when. */
function knownTo(process: RaftNode | null): string {
  const connections = process?.replica?.sizes.connections;
  return JSON.stringify([process?.report().peers, connections]);
}

/** In one bit, half the time of its header. */
function changed(datagram: Uint8Array, random: Random): Uint8Array {
  const bytes = datagram.slice();
  const at = between(random, 0, pick(random, [HEADER_BYTES, bytes.length]) - 1);
  bytes[at] = (bytes[at] ?? 0) ^ (1 << between(random, 0, 7));
  return bytes;
}
