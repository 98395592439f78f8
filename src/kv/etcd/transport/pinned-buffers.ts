/** Measures the memory that the byte arrays of some responses keep alive. */

/**
 * The buffers that responses refer to. Each counts once, because a thousand responses with the same
 * value take no more memory than one.
 */
export class PinnedBuffers {
  readonly #references = new Map<ArrayBufferLike, number>();
  #bytes = 0;

  /** The size of the buffers, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Counts the buffers of a message at any depth, and returns the function that undoes that. */
  add(message: object): () => void {
    const buffers = new Set<ArrayBufferLike>();
    collectBuffers(message, buffers);
    for (const buffer of buffers) this.#count(buffer, 1);
    return () => buffers.forEach((buffer) => this.#count(buffer, -1));
  }

  #count(buffer: ArrayBufferLike, change: 1 | -1): void {
    const before = this.#references.get(buffer) ?? 0;
    const after = before + change;
    if (after === 0) this.#references.delete(buffer);
    else this.#references.set(buffer, after);
    if (before === 0 || after === 0) this.#bytes += change * buffer.byteLength;
  }
}

function collectBuffers(value: unknown, buffers: Set<ArrayBufferLike>): void {
  if (value instanceof Uint8Array) buffers.add(value.buffer);
  else if (typeof value === "object" && value !== null)
    for (const field of Object.values(value)) collectBuffers(field, buffers);
}
