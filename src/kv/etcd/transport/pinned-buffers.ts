/** Measures the memory that the byte arrays of some responses keep alive. */

import type { Pool, PoolUser } from "../../../service/pool.ts";

/**
 * The buffers that responses refer to. Each counts once, because a thousand responses with the same
 * value take no more memory than one. Only a limited name counts its buffers by itself, so that it
 * cannot keep them at the expense of another user.
 */
export class PinnedBuffers {
  readonly #pool: Pool;
  /** The buffers of each limited user by its label, and those of all other users under "". */
  readonly #groups = new Map<string, Map<ArrayBufferLike, Pin>>();

  /** @param pool - The pool in which the sizes of the buffers count. */
  constructor(pool: Pool) {
    this.#pool = pool;
  }

  /** Counts the buffers of a message at any depth, and returns the function that undoes that. */
  add(user: PoolUser, message: object): () => void {
    const buffers = new Set<ArrayBufferLike>();
    collectBuffers(message, buffers);
    for (const buffer of buffers) this.#count(user, buffer, 1);
    return () => buffers.forEach((buffer) => this.#count(user, buffer, -1));
  }

  #count(user: PoolUser, buffer: ArrayBufferLike, change: 1 | -1): void {
    const group = user.isLimited ? user.label : "";
    const pins = this.#groups.get(group) ?? new Map<ArrayBufferLike, Pin>();
    const pin = pins.get(buffer) ?? { user, references: 0 };
    if (pin.references === 0) {
      this.#groups.set(group, pins.set(buffer, pin));
      this.#pool.add(pin.user, buffer.byteLength);
    }
    pin.references += change;
    if (pin.references > 0) return;
    this.#pool.remove(pin.user, buffer.byteLength);
    pins.delete(buffer);
    if (pins.size === 0) this.#groups.delete(group);
  }
}

interface Pin {
  /** The user of the first response that referred to the buffer. */
  readonly user: PoolUser;
  references: number;
}

function collectBuffers(value: unknown, buffers: Set<ArrayBufferLike>): void {
  if (value instanceof Uint8Array) buffers.add(value.buffer);
  else if (typeof value === "object" && value !== null)
    for (const field of Object.values(value)) collectBuffers(field, buffers);
}
