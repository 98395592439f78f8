/**
 * Sets up the targets of the datagram fuzzer: a node and a client that are both connected to an
 * honest second node. An attacker who has the cluster key can connect to both targets and encrypt
 * arbitrary bytes.
 */

import type { Address } from "../../../src/base/hosts.ts";
import type { Frame } from "../../../src/formats/frames.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import { decodeRequest, decodeResponse } from "../../../src/formats/request-codec.ts";
import type { SecureSession } from "../../../src/network/transport/secure-session.ts";
import type { Connection } from "../../../src/network/transport/types.ts";
import {
  FakeNetwork,
  type TestProcess,
  type AddressedDatagram,
} from "../transport/fake-network.ts";
import { type FakePeer, FAKE_PEER_HOST } from "../transport/fake-peer.ts";
import type { FuzzRandom } from "./bytes.ts";
import { randomHello } from "./sample-frames.ts";

const MAX_CAPTURED_DATAGRAMS = 256;

/** A session that the attacker has established with one target process. */
export interface AttackerSession {
  readonly session: SecureSession;
  readonly target: TestProcess;
  /** The attacker's address on this session. */
  readonly from: Address;
}

/** Two nodes and a client on a fake network, with counters for the effects of an attack. */
export class EndpointFixture {
  readonly random: FuzzRandom;
  readonly network = new FakeNetwork({ delayMs: [0.1, 0.1] });
  readonly node = this.network.node({ id: 1, boot: 1 });
  readonly honestNode = this.network.node({ id: 2, boot: 2 });
  readonly client = this.network.client({ boot: 3 });
  readonly processes: readonly TestProcess[] = [this.node, this.honestNode, this.client];
  /** The number of bytes that the endpoints have sent to the attacker's addresses. */
  bytesToAttacker = 0;
  /** The number of the attacker's frames that an endpoint passed to its application. */
  delivered = 0;
  /** The number of the attacker's requests and responses that decoded successfully. */
  decoded = 0;
  /** A random sample of the honest datagrams, which the fuzzer mutates and resends. */
  readonly captured: AddressedDatagram[] = [];
  #responseCount = 0;

  constructor(random: FuzzRandom) {
    const { network, node, honestNode, client } = this;
    this.random = random;
    network.filter = (datagram, from, to) => this.#capture({ datagram, from, to });
    for (const process of this.processes)
      process.onFrame = (connection, frame) => this.#handleFrame(process, connection, frame);
    network.connect(honestNode, node);
    network.connect(client, honestNode);
  }

  get nowMs(): number {
    return this.network.nowMs;
  }

  /**
   * Connects the attacker to the target node, as a node with the given hello, or as a client if
   * `hello` is null.
   */
  connectAttackerToNode(hello: NodeHello | null): AttackerSession {
    return attackerSessionOf(this.network.fakePeer(this.node.address, hello), this.node);
  }

  /** Makes the target client dial the attacker, which responds as a node. */
  connectClientToAttacker(): AttackerSession {
    const hello = randomHello(this.random, 3 + this.random.below(5));
    const attacker = this.network.fakePeer(this.client.address, hello);
    this.client.endpoint.dial(attacker.address, this.nowMs);
    this.network.run(5);
    return attackerSessionOf(attacker, this.client);
  }

  /**
   * Sends one request from the honest node to the target node, and one from the client to the
   * honest node.
   *
   * @returns True if both requests received a response.
   */
  checkHonestTraffic(): boolean {
    this.#responseCount = 0;
    const body = new Uint8Array(20);
    for (const [{ endpoint }, id] of [
      [this.honestNode, 1],
      [this.client, 2],
    ] as const) {
      const to = endpoint.nodeConnection(id);
      if (to === undefined) return false;
      endpoint.send(to, { type: "request", attemptId: 1, hops: 0, caller: null, body });
    }
    this.network.run(6);
    return this.#responseCount === 2;
  }

  #handleFrame(process: TestProcess, connection: Connection, frame: Frame): void {
    if (connection.remote.address.host === FAKE_PEER_HOST) return this.#handleAttackerFrame(frame);
    if (frame.type === "response") this.#responseCount++;
    if (frame.type !== "request") return;
    const body = new Uint8Array(frame.body);
    process.endpoint.send(connection, { type: "response", attemptId: frame.attemptId, body });
  }

  /** Decodes the request or response in an attacker's frame, as a real node or client would. */
  #handleAttackerFrame(frame: Frame): void {
    this.delivered++;
    if (frame.type !== "request" && frame.type !== "response") return;
    const { body } = frame;
    const decoded = frame.type === "request" ? decodeRequest(body) : decodeResponse(body);
    if (typeof decoded !== "string") this.decoded++;
  }

  #capture(sent: AddressedDatagram): true {
    const { captured, network } = this;
    network.sent.length = 0;
    if (sent.to.host === FAKE_PEER_HOST) this.bytesToAttacker += sent.datagram.length;
    else if (captured.length < MAX_CAPTURED_DATAGRAMS) captured.push(sent);
    else captured[this.random.below(MAX_CAPTURED_DATAGRAMS)] = sent;
    return true;
  }
}

function attackerSessionOf(
  { sessions: [session], address }: FakePeer,
  local: TestProcess,
): AttackerSession {
  if (session === undefined) throw new Error("the attacker did not establish a session");
  return { session, target: local, from: address };
}
