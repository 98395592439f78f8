/** Read buffers. */

export const READ_WINDOW_BYTES = 65_536;
/** Kept for later, of all sizes together. */
const MAX_POOLED_BYTES = 4 << 20;

/** Memory that old records are read into, used again when the turn in which they were read is over.
 *  A follower that catches up makes its leader read the whole log, and fresh memory costs several
 *  times what reading from the page cache does: the kernel clears every page that is touched for
 *  the first time. */
export class ReadBufferPool {
  /** By size, a power of two. */
  readonly #free = new Map<number, Uint8Array[]>();
  #freeBytes = 0;
  /** What of this turn is kept for later. */
  #borrowed: Uint8Array[] = [];
  #borrowedBytes = 0;

  /** At least `bytes` bytes of any content, until the turn ends. */
  borrow(bytes: number): Uint8Array {
    let size = READ_WINDOW_BYTES;
    while (size < bytes) size *= 2;
    const pooled = this.#free.get(size)?.pop();
    if (pooled !== undefined) this.#freeBytes -= size;
    // Not zeroed first.
    const buffer = pooled ?? new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
    if (this.#freeBytes + this.#borrowedBytes + size <= MAX_POOLED_BYTES) {
      this.#borrowedBytes += size;
      this.#borrowed.push(buffer);
    }
    return buffer;
  }

  /** Nobody looks any more at what was read. */
  releaseAll(): void {
    if (this.#borrowed.length === 0) return;
    for (const buffer of this.#borrowed) {
      const sameSize = this.#free.get(buffer.length);
      if (sameSize === undefined) this.#free.set(buffer.length, [buffer]);
      else sameSize.push(buffer);
    }
    this.#freeBytes += this.#borrowedBytes;
    this.#borrowedBytes = 0;
    this.#borrowed = [];
  }
}
