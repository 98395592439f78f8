/** A test double for a remote process that holds a key but need not send valid frames. */

import type { Address } from "../../../src/base/hosts.ts";
import type { NodeHello } from "../../../src/formats/hello.ts";
import { Handshake, type HandshakeOptions } from "../../../src/network/transport/handshake.ts";
import { unauthenticatedKey } from "../../../src/network/transport/key.ts";
import type { SecureSession } from "../../../src/network/transport/secure-session.ts";
import { peerInfoOf } from "./sample-hellos.ts";

/** The host address of every `FakePeer`. Real endpoints are on other hosts. */
export const FAKE_PEER_HOST = "10.0.0.9";

/**
 * A peer that performs a correct handshake and then exposes its sessions, so that a test can
 * encrypt arbitrary bytes with valid keys.
 */
export class FakePeer {
  readonly address: Address;
  /** The sessions that this peer has established, oldest first. */
  readonly sessions: SecureSession[] = [];
  readonly #handshake: Handshake;

  constructor(
    address: Address,
    dependencies: Pick<HandshakeOptions, "entropy" | "transmit">,
    hello: NodeHello | null,
    key = unauthenticatedKey("test"),
  ) {
    const peerInfo = peerInfoOf(hello);
    this.address = address;
    this.#handshake = new Handshake({
      ...dependencies,
      key,
      isNode: hello !== null,
      peerInfo: () => peerInfo,
      countDrop: () => {},
      onEstablished: (session) => {
        this.sessions.push(session);
        if (!session.parameters.isInitiator) this.#handshake.sendResponse(session);
      },
      onProbe: () => {},
      onData: () => {},
    });
  }

  /** Starts a handshake with the process at `address`. */
  dial(address: Address, nowMs: number): void {
    this.#handshake.initiate(address, nowMs);
  }

  /** Passes a received datagram to the handshake. The contents of data messages are ignored. */
  receive(datagram: Uint8Array, from: Address, nowMs: number): void {
    this.#handshake.receive(datagram, from, nowMs);
  }
}
