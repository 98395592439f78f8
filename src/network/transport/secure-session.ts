/** A secure session: the keys and the replay protection that result from one handshake. */

import type { KeyObject } from "node:crypto";
import type { Address } from "../../base/hosts.ts";
import type { MonotonicMs } from "../../base/types.ts";
import type { SessionKeys } from "./crypto.ts";
import {
  type DatagramHeader,
  decryptDatagram,
  type InitiationFields,
  encryptDatagram,
} from "./datagram.ts";
import type { ClusterKey } from "./key.ts";
import { ReplayWindow } from "./replay-window.ts";

/**
 * The age at which a session expires and its keys are discarded (WireGuard's `Reject-After-Time`).
 */
const SESSION_LIFETIME_MS = 180_000;

interface SessionParameters {
  /** True if this process initiated the handshake, and false if it was the responder. */
  readonly isInitiator: boolean;
  /** The index by which this process identifies the session in incoming datagrams. */
  readonly localIndex: number;
  /** The index by which the remote process identifies the session. Outgoing datagrams carry it. */
  readonly remoteIndex: number;
  /**
   * The destination of all outgoing datagrams on the session. It is the address that the initiator
   * dialed, or the source address that the responder verified with a cookie.
   */
  readonly address: Address;
  /** Whether the initiator authenticated with the node key rather than the client key. */
  readonly hasNodeKey: boolean;
  /** The cluster key of the handshake. The session ends when the process drops that key. */
  readonly key: ClusterKey;
  readonly createdMs: MonotonicMs;
}

/**
 * The nonce counter that all sessions of a process share. Sharing it means that no nonce is ever
 * reused, and that a receiver can order datagrams that arrive on different sessions.
 */
interface SendCounter {
  last: number;
}

/**
 * Encrypts and decrypts the datagrams of one session, and rejects replayed datagrams.
 *
 * @typeParam Peer - The type of the object that represents the remote process.
 */
export class SecureSession<Peer = unknown> {
  readonly parameters: SessionParameters;
  /** The remote process that the session belongs to, or null until the endpoint has assigned it. */
  peer: Peer | null = null;
  /** The arrival time of the latest data message on this session, or 0 if there has been none. */
  lastDataMs: MonotonicMs = 0;
  /**
   * Whether the connection has moved from this session to another. A retired session never becomes
   * the current session again (WIRE.md, rule 7).
   */
  isRetired = false;
  readonly #sendKey: KeyObject;
  readonly #receiveKey: KeyObject;
  readonly #counter: SendCounter;
  readonly #replayWindow = new ReplayWindow();

  constructor(parameters: SessionParameters, keys: SessionKeys, counter: SendCounter) {
    this.parameters = parameters;
    [this.#sendKey, this.#receiveKey] = parameters.isInitiator ? keys : [keys[1], keys[0]];
    this.#counter = counter;
  }

  /** The destination of the datagrams that are sent on this session. It never changes. */
  get address(): Address {
    return this.parameters.address;
  }

  /** Reports whether the session has reached its maximum lifetime. */
  isExpired(nowMs: MonotonicMs): boolean {
    return nowMs - this.parameters.createdMs >= SESSION_LIFETIME_MS;
  }

  /**
   * Encrypts `body` with the next counter and returns the complete datagram.
   *
   * @param type - One of the values of `MESSAGE_TYPE`.
   * @param initiation - The additional fields of a handshake initiation; null for other types.
   */
  encrypt(type: number, body: Uint8Array, initiation: InitiationFields | null = null): Uint8Array {
    const header = {
      type,
      sessionIndex: this.parameters.remoteIndex,
      counter: ++this.#counter.last,
    };
    return encryptDatagram(this.#sendKey, header, body, initiation);
  }

  /** Reports whether the session would still accept a message with the given counter. */
  isFresh(counter: number): boolean {
    return this.#replayWindow.isFresh(counter);
  }

  /**
   * Decrypts a datagram and records its counter. Returns the plaintext, or the reason for dropping
   * the datagram if it is replayed or fails authentication.
   */
  decrypt(datagram: Uint8Array, header: DatagramHeader): Uint8Array | string {
    if (!this.#replayWindow.isFresh(header.counter)) return "replayed";
    const body = decryptDatagram(this.#receiveKey, datagram, header);
    if (body === null) return "decryption failed";
    this.#replayWindow.record(header.counter);
    return body;
  }
}
