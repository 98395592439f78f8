/** Split from a larger file. */

import type { KeyObject } from "node:crypto";
import type { Address } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { SessionKeys } from "./crypto.ts";
import {
  type DatagramHeader,
  decryptDatagram,
  type InitiationFields,
  encryptDatagram,
} from "./datagram.ts";
import { ReplayWindow } from "./replay-window.ts";

/** Its keys seal and open nothing more. */
const SESSION_LIFETIME_MS = 180_000;

interface SessionParameters {
  /** True on the side that asked. */
  readonly isInitiator: boolean;
  /** Both ends' numbers of the connection. */
  readonly localIndex: number;
  readonly remoteIndex: number;
  /** Where this side asked, or where the other proved that it hears. It never changes. */
  readonly address: Address;
  /** The opener proved that it has the node key. */
  readonly hasNodeKey: boolean;
  readonly createdMs: MonotonicMs;
}

/** Counts all that a process seals: no nonce comes twice, and of two datagrams the later is
 *  known. */
interface SendCounter {
  last: number;
}

export class SecureSession<Peer = unknown> {
  readonly parameters: SessionParameters;
  /** null: nobody has been met on it yet. */
  peer: Peer | null = null;
  /** Data came then; 0: none yet. */
  lastDataMs: MonotonicMs = 0;
  /** Data went there, and goes elsewhere since. */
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

  get address(): Address {
    return this.parameters.address;
  }

  isExpired(nowMs: MonotonicMs): boolean {
    return nowMs - this.parameters.createdMs >= SESSION_LIFETIME_MS;
  }

  encrypt(type: number, body: Uint8Array, initiation: InitiationFields | null = null): Uint8Array {
    const header = {
      type,
      sessionIndex: this.parameters.remoteIndex,
      counter: ++this.#counter.last,
    };
    return encryptDatagram(this.#sendKey, header, body, initiation);
  }

  /** The body, or the reason to drop the datagram. */
  decrypt(datagram: Uint8Array, header: DatagramHeader): Uint8Array | string {
    if (!this.#replayWindow.isFresh(header.counter)) return "replayed";
    const body = decryptDatagram(this.#receiveKey, datagram, header);
    if (body === null) return "decryption failed";
    this.#replayWindow.record(header.counter);
    return body;
  }
}
