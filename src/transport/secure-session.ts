/** Split from a larger file. */

import type { KeyObject } from "node:crypto";
import type { Address } from "../base/hosts.ts";
import type { MonotonicMs } from "../base/types.ts";
import type { ConnectionKeys } from "./crypto.ts";
import { type Header, openDatagram, type Opening, sealDatagram } from "./datagram.ts";
import { ReplayWindow } from "./replay-window.ts";

/** Its keys seal and open nothing more. */
const OVER_MS = 180_000;

interface SessionStart {
  /** True on the side that asked. */
  readonly opened: boolean;
  /** Both ends' numbers of the connection. */
  readonly local: number;
  readonly remote: number;
  /** Where this side asked, or where the other proved that it hears. It never changes. */
  readonly address: Address;
  /** The opener proved that it has the node key. */
  readonly hasNodeKey: boolean;
  readonly madeMs: MonotonicMs;
}

/** Counts all that a process seals: no nonce comes twice, and of two datagrams the later is
 *  known. */
interface SealCounter {
  last: number;
}

export class Session<Peer = unknown> {
  readonly start: SessionStart;
  /** null: nobody has been met on it yet. */
  peer: Peer | null = null;
  /** Data came then; 0: none yet. */
  dataMs: MonotonicMs = 0;
  /** Data went there, and goes elsewhere since. */
  isLeft = false;
  readonly #sendKey: KeyObject;
  readonly #receiveKey: KeyObject;
  readonly #counter: SealCounter;
  readonly #window = new ReplayWindow();

  constructor(start: SessionStart, keys: ConnectionKeys, counter: SealCounter) {
    this.start = start;
    [this.#sendKey, this.#receiveKey] = start.opened ? keys : [keys[1], keys[0]];
    this.#counter = counter;
  }

  get address(): Address {
    return this.start.address;
  }

  isOver(nowMs: MonotonicMs): boolean {
    return nowMs - this.start.madeMs >= OVER_MS;
  }

  seal(kind: number, body: Uint8Array, opening: Opening | null = null): Uint8Array {
    const header = { kind, connection: this.start.remote, counter: ++this.#counter.last };
    return sealDatagram(this.#sendKey, header, body, opening);
  }

  /** The body, or the reason to drop the datagram. */
  open(datagram: Uint8Array, header: Header): Uint8Array | string {
    if (!this.#window.isFresh(header.counter)) return "replayed";
    const body = openDatagram(this.#receiveKey, datagram, header);
    if (body === null) return "seal";
    this.#window.record(header.counter);
    return body;
  }
}
