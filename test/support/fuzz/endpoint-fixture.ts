/** What fuzzed datagrams are thrown at: a node and a client, each talking to an honest node all the
 *  while, and an enemy who holds the key, meets both, and seals what he likes. */

import type { Address } from "../../../src/base/hosts.ts";
import type { Frame } from "../../../src/protocol/frames.ts";
import type { NodeHello } from "../../../src/protocol/hello.ts";
import { decodeRequest, decodeResponse } from "../../../src/protocol/request-codec.ts";
import type { SecureSession } from "../../../src/transport/secure-session.ts";
import type { Connection } from "../../../src/transport/types.ts";
import {
  Network,
  type Party,
  type Said,
  type Stranger,
  STRANGERS,
} from "../transport/transport-fixture.ts";
import type { Rolls } from "./bytes.ts";
import { strangersHello } from "./sample-frames.ts";

const OVERHEARD_MAX = 256;

/** An enemy's conversation with one party. */
export interface Hold {
  readonly session: SecureSession;
  readonly party: Party;
  readonly from: Address;
}

export class WireWorld {
  readonly rolls: Rolls;
  readonly network = new Network({ delayMs: [0.1, 0.1] });
  readonly node = this.network.node({ id: 1, boot: 1 });
  readonly friend = this.network.node({ id: 2, boot: 2 });
  readonly client = this.network.client({ boot: 3 });
  readonly parties: readonly Party[] = [this.node, this.friend, this.client];
  /** Bytes that the parties sent to the enemy's addresses. */
  bytesToEnemy = 0;
  /** Frames of the enemy that came through, and requests and responses in them that could be
   *  read. */
  delivered = 0;
  decoded = 0;
  /** Datagrams of honest parties, kept to be mutated: to whom, and where from. */
  readonly overheard: Said[] = [];
  #answered = 0;

  constructor(rolls: Rolls) {
    const { network, node, friend, client } = this;
    this.rolls = rolls;
    network.filter = (datagram, from, to) => this.#overhear({ datagram, from, to });
    for (const party of this.parties)
      party.take = (connection, frame) => this.#take(party, connection, frame);
    network.meet(friend, node);
    network.meet(client, friend);
  }

  get nowMs(): number {
    return this.network.nowMs;
  }

  /** The enemy meets a node as `hello` (null: a client) and has a conversation with it. */
  holdNode(hello: NodeHello | null): Hold {
    return holdOf(this.network.stranger(this.node.address, hello), this.node);
  }

  /** The client asks the enemy, who answers as a node. */
  holdClient(): Hold {
    const hello = strangersHello(this.rolls, 3 + this.rolls.below(5));
    const stranger = this.network.stranger(this.client.address, hello);
    this.client.endpoint.dial(stranger.address, this.nowMs);
    this.network.run(5);
    return holdOf(stranger, this.client);
  }

  /** True when a request of the honest node reaches the node and its answer comes back, and the
   *  same for the client at the honest node. */
  honestWork(): boolean {
    this.#answered = 0;
    const body = new Uint8Array(20);
    for (const [{ endpoint }, id] of [
      [this.friend, 1],
      [this.client, 2],
    ] as const) {
      const to = endpoint.nodeConnection(id);
      if (to === undefined) return false;
      endpoint.send(to, { type: "request", requestId: 1, hops: 0, body });
    }
    this.network.run(6);
    return this.#answered === 2;
  }

  #take(party: Party, connection: Connection, frame: Frame): void {
    if (connection.remote.address.host === STRANGERS) return this.#takeHostile(frame);
    if (frame.type === "response") this.#answered++;
    if (frame.type !== "request") return;
    const body = new Uint8Array(frame.body);
    party.endpoint.send(connection, { type: "response", requestId: frame.requestId, body });
  }

  /** As the node's service and the client's calls do with what comes in. */
  #takeHostile(frame: Frame): void {
    this.delivered++;
    if (frame.type !== "request" && frame.type !== "response") return;
    const { body } = frame;
    const decoded = frame.type === "request" ? decodeRequest(body) : decodeResponse(body);
    if (typeof decoded !== "string") this.decoded++;
  }

  #overhear(said: Said): true {
    const { overheard, network } = this;
    network.seen.length = 0;
    if (said.to.host === STRANGERS) this.bytesToEnemy += said.datagram.length;
    else if (overheard.length < OVERHEARD_MAX) overheard.push(said);
    else overheard[this.rolls.below(OVERHEARD_MAX)] = said;
    return true;
  }
}

function holdOf({ sessions: [session], address }: Stranger, party: Party): Hold {
  if (session === undefined) throw new Error("the enemy met nobody");
  return { session, party, from: address };
}
