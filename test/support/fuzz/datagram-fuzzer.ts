/** Millions of hostile datagrams against the endpoint of a node and of a client, and against the
 *  decoder of the discovery port. One seed, one run.
 *
 *  They come in rounds of one kind. After each round the honest turn passes, and what must hold is
 *  looked at: nothing was thrown, every altered datagram was counted as dropped exactly once, the
 *  tables keep to their limits, the honest conversations go on. */

import { pack } from "../../../src/base/msgpack.ts";
import { decodeDiscovery, encodeBeacon, encodeQuery } from "../../../src/discovery/beacon.ts";
import { encodeFrame } from "../../../src/transport/codec.ts";
import {
  MAX_CLIENT_CONNECTIONS,
  MAX_NODE_CONNECTIONS,
} from "../../../src/transport/connection-table.ts";
import { HEADER_BYTES, WIRE_VERSION, MESSAGE_TYPE } from "../../../src/transport/datagram.ts";
import { forged } from "../discovery/discovery-fixture.ts";
import { mutate, Rolls } from "./bytes.ts";
import { beacons, exchanges, frames, query, strangersHello } from "./sample-frames.ts";
import { disfigure, hostileValue, packHostile, type Raw } from "./malformed-msgpack.ts";
import { type Hold, WireWorld } from "./endpoint-fixture.ts";

export const ROUND = 64;

/** What a round is made of, and how often it comes. `altered`: overheard ones; `random`: half of
 *  them behind a header that passes the cheap checks; `sealed`: the seal holds; `parts`: the same
 *  in several of them. */
const SHARES = { altered: 11, random: 4, sealed: 14, parts: 1, discovery: 4 } as const;
type Kind = keyof typeof SHARES;
const KINDS = (Object.keys(SHARES) as Kind[]).flatMap((kind) =>
  Array<Kind>(SHARES[kind]).fill(kind),
);

/** One in so many goes to the client. */
const CLIENT_SHARE = 5;
/** Bytes sent at once for each byte that came in: questions for an address are the worst. */
const ANSWER_BYTES_MAX = 16;
/** A few for each field of the schema. */
const REASONS_MAX = 250;

export class WireFuzz {
  readonly rolls: Rolls;
  readonly world: WireWorld;
  /** Empty until something has failed; the last one says how to repeat it. */
  readonly failures: string[] = [];
  /** Datagrams so far. */
  total = 0;
  /** The longest round of ROUND datagrams and one turn. */
  slowestMs = 0;
  readonly #seed: number;
  readonly #fields = [...frames, ...exchanges].map(encodeFrame);
  readonly #frames: readonly Raw[] = this.#fields.map((fields) => ({ raw: pack(fields) }));
  readonly #discovery = beacons.flatMap((beacon) => [
    encodeBeacon(beacon, noEntropy),
    encodeQuery({ ...query, beacon }, noEntropy),
  ]);
  readonly #throwOne: Readonly<Record<Kind, () => void>> = {
    altered: () => this.#altered(),
    random: () => this.#random(),
    sealed: () => this.#sealed(),
    parts: () => this.#inParts(),
    discovery: () => this.#discover(),
  };
  #holds: Hold[] = [];

  constructor(seed: number) {
    this.#seed = seed;
    this.rolls = new Rolls(seed);
    this.world = new WireWorld(this.rolls);
    this.#meet();
    if (!this.world.honestWork()) this.failures.push("the honest parties never met");
  }

  /** A round of one kind; false after a failure. */
  next(): boolean {
    const kind = this.rolls.pick(KINDS);
    const startedMs = performance.now();
    try {
      this.#throwRound(kind);
      if (this.rolls.oneIn(16)) this.#look();
      if (this.rolls.oneIn(64)) this.#meet();
    } catch (error) {
      this.failures.push(error instanceof Error ? (error.stack ?? error.message) : String(error));
    }
    this.total += ROUND;
    this.slowestMs = Math.max(this.slowestMs, performance.now() - startedMs);
    if (this.failures.length === 0) return true;
    this.failures.push(`seed ${this.#seed}, ${this.total} datagrams, ${kind}`);
    return false;
  }

  #throwRound(kind: Kind): void {
    const { world } = this;
    const before = droppedBy(world);
    for (let i = 0; i < ROUND; i++) this.#throwOne[kind]();
    const dropped = droppedBy(world) - before;
    if ((kind === "altered" || kind === "random") && dropped !== ROUND)
      this.failures.push(`${ROUND} altered datagrams, ${dropped} counted as dropped`);
    world.network.run(this.rolls.below(40));
  }

  #random(): void {
    const { rolls, world } = this;
    const bytes = rolls.bytes(rolls.below(rolls.oneIn(16) ? 1_200 : 120));
    if (bytes.length > 10 && rolls.oneIn(2)) {
      bytes.set([0x72, 0x46, WIRE_VERSION, 1 + rolls.below(5)]);
      bytes.fill(0, 8, 10);
    }
    const party = rolls.oneIn(CLIENT_SHARE) ? world.client : world.node;
    party.endpoint.receive(bytes, ANYWHERE, world.nowMs);
  }

  /** Something overheard, changed or cut, to whom it was for. It keeps the address it came from,
   *  and often a counter that was never used, so that it gets as far as the seal. */
  #altered(): void {
    const { rolls, world } = this;
    const { datagram, from, to } = rolls.pick(world.overheard);
    const party = world.parties.find(({ address }) => address.port === to.port)!;
    const made = datagram.slice(0, rolls.oneIn(4) ? rolls.below(datagram.length) : undefined);
    const isDeep = made.length > 2 * HEADER_BYTES && !rolls.oneIn(4);
    if (isDeep && made[3]! >= MESSAGE_TYPE.initiation) made[10] = 1 + (rolls.u32() & 127);
    mutate(rolls, made, isDeep ? HEADER_BYTES : 0, made.length);
    party.endpoint.receive(made, from, world.nowMs);
  }

  /** Some frames, or now and then one as often as a datagram holds it. */
  #mutatedBody(): Uint8Array {
    const { rolls } = this;
    const frame = rolls.pick(this.#frames);
    if (rolls.oneIn(4_096)) {
      const length = Math.floor((rolls.oneIn(2) ? 1_100 : 60_000) / frame.raw.length);
      return packHostile([7, null, ...Array.from({ length }, () => frame)]);
    }
    const others = Array.from({ length: rolls.u32() & rolls.u32() & 7 }, () =>
      rolls.pick(this.#frames),
    );
    const body = packHostile([4_097, 128, frame, ...others]);
    if (!rolls.oneIn(4)) mutate(rolls, body, rolls.oneIn(8) ? 0 : 6, body.length);
    return body.subarray(0, rolls.oneIn(32) ? rolls.below(body.length) : body.length);
  }

  #disfiguredBody(): Uint8Array {
    const { rolls } = this;
    const count = 1 + (rolls.u32() & 1);
    const made = Array.from({ length: count }, () => disfigure(rolls, rolls.pick(this.#fields)));
    const times = rolls.oneIn(16) ? [hostileValue(rolls), hostileValue(rolls)] : [7, null];
    return packHostile([...times, ...made]);
  }

  #madeUpBody(): Uint8Array {
    const { rolls } = this;
    const items = Array.from({ length: rolls.below(20) }, () => hostileValue(rolls));
    return packHostile(rolls.oneIn(2) ? [7, null, [1 + rolls.below(14), ...items]] : items);
  }

  #sealed(): void {
    const { rolls, world } = this;
    const { session, party, from } = rolls.pick(this.#holds);
    const how = rolls.below(7);
    const body =
      how < 4 ? this.#mutatedBody() : how < 6 ? this.#disfiguredBody() : this.#madeUpBody();
    const datagram = session.encrypt(MESSAGE_TYPE.data, body);
    const sentBefore = world.bytesToEnemy;
    party.endpoint.receive(datagram, rolls.oneIn(64) ? ANYWHERE : from, world.nowMs);
    if (world.bytesToEnemy - sentBefore > ANSWER_BYTES_MAX * (datagram.length + 100))
      this.failures.push(`${datagram.length} bytes made ${ANSWER_BYTES_MAX} times as many`);
  }

  /** A hostile frame in two or three parts; sometimes one is missing or does not fit. */
  #inParts(): void {
    const { rolls, world } = this;
    const { session, party, from } = rolls.pick(this.#holds);
    const whole = packHostile(disfigure(rolls, rolls.pick(this.#fields)));
    const chunkBytes = Math.max(64, Math.ceil(whole.length / (1 + rolls.below(3))));
    const stream = rolls.oneIn(64) ? rolls.pick([0, 2 ** 32, 2 ** 53 - 1]) : rolls.below(100_000);
    for (let part = 0; part * chunkBytes < whole.length; part++) {
      if (rolls.oneIn(16)) continue;
      const bytes = whole.subarray(part * chunkBytes, (part + 1) * chunkBytes);
      const totalBytes = rolls.oneIn(32) ? 1 + rolls.below(2_621_440) : whole.length;
      const chunk = { type: "chunk" as const, stream, totalBytes, chunkBytes, index: part, bytes };
      const body = pack([7, null, encodeFrame(chunk)]);
      party.endpoint.receive(session.encrypt(MESSAGE_TYPE.data, body), from, world.nowMs);
    }
  }

  #discover(): void {
    const { rolls } = this;
    const made = rolls.pick(this.#discovery).slice();
    const choice = rolls.below(4);
    if (choice === 0) {
      mutate(rolls, made, 0, made.length);
      if (typeof decodeDiscovery(made) !== "string")
        this.failures.push("a changed beacon was read");
    } else if (choice === 1) {
      made.set(rolls.bytes(made.length - 4), 4);
      decodeDiscovery(made);
    } else {
      const items = Array.from({ length: 11 }, () => hostileValue(rolls));
      decodeDiscovery(forged(packHostile(items).subarray(0, 900), made[3]!));
    }
  }

  /** New conversations; old ones are forgotten by their owners in time. */
  #meet(): void {
    const { world, rolls } = this;
    world.network.ears.clear();
    const nodes = [0, 1, 2].map(() => world.holdNode(strangersHello(rolls, 3 + rolls.below(7))));
    this.#holds = [...nodes, world.holdNode(null), world.holdClient(), world.holdClient()];
  }

  #look(): void {
    const { world } = this;
    for (const { endpoint } of world.parties) {
      if (endpoint.connections().length > MAX_NODE_CONNECTIONS + MAX_CLIENT_CONNECTIONS)
        this.failures.push("more connections than there may be");
      if (!Number.isFinite(endpoint.nextDeadlineMs()) && endpoint.nextDeadlineMs() !== Infinity)
        this.failures.push("a deadline that is no time");
      if (Object.keys(endpoint.counters.dropped).length > REASONS_MAX)
        this.failures.push("reasons come from the wire");
    }
    if (!world.honestWork()) this.failures.push("an honest conversation stopped");
  }
}

const noEntropy = (count: number): Uint8Array => new Uint8Array(count);
const ANYWHERE = { host: "10.0.0.9", port: 9 };

function droppedBy(world: WireWorld): number {
  let sum = 0;
  for (const { endpoint } of world.parties) {
    const { dropped } = endpoint.counters;
    for (const reason in dropped) sum += dropped[reason]!;
  }
  return sum;
}
