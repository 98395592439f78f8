/**
 * Sends hostile datagrams to the endpoints of a node and a client, and to the discovery decoder. A
 * seed determines the whole run.
 *
 * The datagrams are sent in rounds of one kind, and the network runs briefly after each round. The
 * fuzzer checks that nothing throws, that every altered datagram is counted as dropped exactly
 * once, that tables stay within their limits, and that honest traffic continues.
 */

import { pack } from "../../../src/base/msgpack.ts";
import {
  decodeDiscovery,
  encodeBeacon,
  encodeQuery,
} from "../../../src/network/discovery/beacon.ts";
import { encodeFrame } from "../../../src/network/transport/codec.ts";
import {
  MAX_CLIENT_CONNECTIONS,
  MAX_NODE_CONNECTIONS,
} from "../../../src/network/transport/connection-table.ts";
import {
  HEADER_BYTES,
  WIRE_VERSION,
  MESSAGE_TYPE,
} from "../../../src/network/transport/datagram.ts";
import { splitMessage } from "../../../src/network/transport/fragments.ts";
import { forgeDiscoveryDatagram } from "../discovery/discovery-fixture.ts";
import { mutate, FuzzRandom } from "./bytes.ts";
import { beacons, query, randomHello } from "./sample-frames.ts";
import { mutateStructure, hostileValue, packHostile } from "./malformed-msgpack.ts";
import { FRAME_FIELDS, malformedBody } from "./malformed-bodies.ts";
import { type AttackerSession, EndpointFixture } from "./endpoint-fixture.ts";

/** The number of datagrams that one call of `DatagramFuzzer.next` sends. */
export const DATAGRAMS_PER_ROUND = 64;

/**
 * The relative frequency of each kind of fuzzing round:
 *
 * - `altered`: captured datagrams that are mutated or truncated.
 * - `random`: random bytes, half of them after a header that passes the checks before decryption.
 * - `encrypted`: malformed bodies that are encrypted with valid session keys.
 * - `chunked`: malformed frames that are split into chunks and encrypted with valid session keys.
 * - `fragmented`: runs of chunks in fragments, some of which are missing or have a mutated copy.
 * - `discovery`: malformed beacons and queries.
 */
const ROUND_WEIGHTS = {
  altered: 11,
  random: 4,
  encrypted: 14,
  chunked: 1,
  fragmented: 1,
  discovery: 4,
} as const;
type RoundKind = keyof typeof ROUND_WEIGHTS;
const WEIGHTED_KINDS = (Object.keys(ROUND_WEIGHTS) as RoundKind[]).flatMap((kind) =>
  Array<RoundKind>(ROUND_WEIGHTS[kind]).fill(kind),
);

/** The client receives one in this many random datagrams, and the node receives the rest. */
const CLIENT_ONE_IN = 5;
/**
 * The most bytes that an endpoint may send immediately for each byte that it receives. The worst
 * case is a datagram that makes the endpoint send cookie requests.
 */
const MAX_AMPLIFICATION = 16;
/**
 * The maximum number of distinct drop reasons that an endpoint may count. Each schema field has a
 * few. More would mean that the reasons contain text from the network.
 */
const MAX_DROP_REASONS = 250;

/**
 * Attacks the endpoints of an `EndpointFixture`, one round at a time, and collects the failures.
 */
export class DatagramFuzzer {
  readonly random: FuzzRandom;
  readonly fixture: EndpointFixture;
  /**
   * The checks that have failed. The last element gives the seed and position for reproducing the
   * run.
   */
  readonly failures: string[] = [];
  /** The number of hostile datagrams sent so far. */
  total = 0;
  /** The real time that the slowest fuzzing round took. */
  slowestMs = 0;
  readonly #seed: number;
  readonly #discoveryDatagrams = beacons.flatMap((beacon) => [
    encodeBeacon(beacon, zeroEntropy),
    encodeQuery({ ...query, beacon }, zeroEntropy),
  ]);
  readonly #senders: Readonly<Record<RoundKind, () => void>> = {
    altered: () => this.#sendAltered(),
    random: () => this.#sendRandom(),
    encrypted: () => this.#sendEncrypted(),
    chunked: () => this.#sendChunked(),
    fragmented: () => this.#sendFragmented(),
    discovery: () => this.#fuzzDiscovery(),
  };
  #attackerSessions: AttackerSession[] = [];

  constructor(seed: number) {
    this.#seed = seed;
    this.random = new FuzzRandom(seed);
    this.fixture = new EndpointFixture(this.random);
    this.#reconnectAttacker();
    if (!this.fixture.checkHonestTraffic())
      this.failures.push("the honest processes did not connect");
  }

  /** Runs one round of a randomly chosen kind. Returns false if any check has failed. */
  next(): boolean {
    const kind = this.random.pick(WEIGHTED_KINDS);
    const startedMs = performance.now();
    try {
      this.#runRound(kind);
      if (this.random.oneIn(16)) this.#checkInvariants();
      if (this.random.oneIn(64)) this.#reconnectAttacker();
    } catch (error) {
      this.failures.push(error instanceof Error ? (error.stack ?? error.message) : String(error));
    }
    this.total += DATAGRAMS_PER_ROUND;
    this.slowestMs = Math.max(this.slowestMs, performance.now() - startedMs);
    if (this.failures.length === 0) return true;
    this.failures.push(`seed ${this.#seed}, ${this.total} datagrams, ${kind}`);
    return false;
  }

  #runRound(kind: RoundKind): void {
    const { fixture } = this;
    const before = totalDrops(fixture);
    for (let i = 0; i < DATAGRAMS_PER_ROUND; i++) this.#senders[kind]();
    const dropped = totalDrops(fixture) - before;
    if ((kind === "altered" || kind === "random") && dropped !== DATAGRAMS_PER_ROUND)
      this.failures.push(`${DATAGRAMS_PER_ROUND} altered datagrams, ${dropped} counted as dropped`);
    fixture.network.run(this.random.below(40));
  }

  #sendRandom(): void {
    const { random, fixture } = this;
    const bytes = random.bytes(random.below(random.oneIn(16) ? 1_200 : 120));
    if (bytes.length > 10 && random.oneIn(2)) {
      bytes.set([0x72, 0x46, WIRE_VERSION, 1 + random.below(MESSAGE_TYPE.fragment)]);
      bytes.fill(0, 8, 10);
    }
    const target = random.oneIn(CLIENT_ONE_IN) ? fixture.client : fixture.node;
    target.endpoint.receive(bytes, SPOOFED_ADDRESS, fixture.nowMs);
  }

  /**
   * Mutates or truncates a captured datagram and delivers it with its original addresses. The copy
   * often gets an unused counter, so that it passes the replay check and reaches decryption.
   */
  #sendAltered(): void {
    const { random, fixture } = this;
    const { datagram, from, to } = random.pick(fixture.captured);
    const target = fixture.processes.find(({ address }) => address.port === to.port)!;
    const mutated = datagram.slice(0, random.oneIn(4) ? random.below(datagram.length) : undefined);
    const preservesHeader = mutated.length > 2 * HEADER_BYTES && !random.oneIn(4);
    if (preservesHeader && mutated[3]! >= MESSAGE_TYPE.initiation)
      mutated[10] = 1 + (random.u32() & 127);
    mutate(random, mutated, preservesHeader ? HEADER_BYTES : 0, mutated.length);
    target.endpoint.receive(mutated, from, fixture.nowMs);
  }

  #sendEncrypted(): void {
    const { random, fixture } = this;
    const { session, target, from } = random.pick(this.#attackerSessions);
    const datagram = session.encrypt(MESSAGE_TYPE.data, malformedBody(random));
    const sentBefore = fixture.bytesToAttacker;
    target.endpoint.receive(datagram, random.oneIn(64) ? SPOOFED_ADDRESS : from, fixture.nowMs);
    if (fixture.bytesToAttacker - sentBefore > MAX_AMPLIFICATION * (datagram.length + 100))
      this.failures.push(
        `${datagram.length} bytes caused more than ${MAX_AMPLIFICATION} times as many bytes to be sent`,
      );
  }

  /**
   * Sends a malformed frame in up to three chunks. Sometimes a chunk is omitted or states the wrong
   * total size.
   */
  #sendChunked(): void {
    const { random, fixture } = this;
    const { session, target, from } = random.pick(this.#attackerSessions);
    const encoded = packHostile(mutateStructure(random, random.pick(FRAME_FIELDS)));
    const chunkBytes = Math.max(64, Math.ceil(encoded.length / (1 + random.below(3))));
    const stream = random.oneIn(64)
      ? random.pick([0, 2 ** 32, 2 ** 53 - 1])
      : random.below(100_000);
    for (let index = 0; index * chunkBytes < encoded.length; index++) {
      if (random.oneIn(16)) continue;
      const bytes = encoded.subarray(index * chunkBytes, (index + 1) * chunkBytes);
      const totalBytes = random.oneIn(32) ? 1 + random.below(2_621_440) : encoded.length;
      const chunk = { type: "chunk" as const, stream, totalBytes, chunkBytes, index, bytes };
      const body = pack([7, null, encodeFrame(chunk)]);
      target.endpoint.receive(session.encrypt(MESSAGE_TYPE.data, body), from, fixture.nowMs);
    }
  }

  /** Sends a run of chunks, which may not fit its stream, as fragments among forged copies. */
  #sendFragmented(): void {
    const { random, fixture } = this;
    const { session, target, from } = random.pick(this.#attackerSessions);
    const body = random.bytes(200 + random.below(1_000));
    const bytes = pack(encodeFrame({ type: "request", attemptId: 1, hops: 0, caller: null, body }));
    const run = encodeFrame({
      type: "chunk",
      stream: random.below(100_000),
      totalBytes: random.oneIn(4) ? 1 + random.below(2_000) : bytes.length,
      chunkBytes: 64 + random.below(64),
      index: random.oneIn(4) ? random.below(20) : 0,
      bytes,
    });
    const batch = splitMessage(session.encrypt(MESSAGE_TYPE.data, pack([7, null, run])), 200);
    for (let start = 0; start < batch.bytes.length; start += batch.datagramBytes) {
      const fragment = batch.bytes.slice(start, start + batch.datagramBytes);
      if (random.oneIn(4)) {
        const forged = fragment.slice();
        mutate(random, forged, HEADER_BYTES, HEADER_BYTES + 8);
        target.endpoint.receive(forged, SPOOFED_ADDRESS, fixture.nowMs);
      }
      if (!random.oneIn(16)) target.endpoint.receive(fragment, from, fixture.nowMs);
    }
  }

  #fuzzDiscovery(): void {
    const { random } = this;
    const mutated = random.pick(this.#discoveryDatagrams).slice();
    const choice = random.below(4);
    if (choice === 0) {
      mutate(random, mutated, 0, mutated.length);
      if (typeof decodeDiscovery(mutated) !== "string")
        this.failures.push("a mutated discovery datagram was accepted");
    } else if (choice === 1) {
      mutated.set(random.bytes(mutated.length - 4), 4);
      decodeDiscovery(mutated);
    } else {
      const items = Array.from({ length: 11 }, () => hostileValue(random));
      decodeDiscovery(forgeDiscoveryDatagram(packHostile(items).subarray(0, 900), mutated[3]!));
    }
  }

  /**
   * Opens new attacker sessions to the node and the client. The endpoints eventually expire the
   * attacker's old sessions.
   */
  #reconnectAttacker(): void {
    const { fixture, random } = this;
    fixture.network.listeners.clear();
    const nodes = [0, 1, 2].map(() =>
      fixture.connectAttackerToNode(randomHello(random, 3 + random.below(7))),
    );
    this.#attackerSessions = [
      ...nodes,
      fixture.connectAttackerToNode(null),
      fixture.connectClientToAttacker(),
      fixture.connectClientToAttacker(),
    ];
  }

  #checkInvariants(): void {
    const { fixture } = this;
    for (const { endpoint } of fixture.processes) {
      if (endpoint.connections().length > MAX_NODE_CONNECTIONS + MAX_CLIENT_CONNECTIONS)
        this.failures.push("the connection limit was exceeded");
      if (!Number.isFinite(endpoint.nextDeadlineMs()) && endpoint.nextDeadlineMs() !== Infinity)
        this.failures.push("the next deadline is not a valid time");
      if (Object.keys(endpoint.counters.dropped).length > MAX_DROP_REASONS)
        this.failures.push("too many distinct drop reasons");
    }
    if (!fixture.checkHonestTraffic()) this.failures.push("honest traffic stopped");
  }
}

const zeroEntropy = (count: number): Uint8Array => new Uint8Array(count);
const SPOOFED_ADDRESS = { host: "10.0.0.9", port: 9 };

function totalDrops(fixture: EndpointFixture): number {
  let sum = 0;
  for (const { endpoint } of fixture.processes) {
    const { dropped } = endpoint.counters;
    for (const reason in dropped) sum += dropped[reason]!;
  }
  return sum;
}
