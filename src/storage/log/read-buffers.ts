/**
 * Reuses the buffers into which records are read from disk.
 *
 * A follower that catches up can make the leader read the whole log. Allocating new memory would
 * cost several times as much as the read from the page cache, because the kernel zeroes each memory
 * page on first use.
 */

/** The minimum size of a read from a segment file, and of a pooled buffer. */
export const READ_WINDOW_BYTES = 65_536;
/** The limit on the total size of the buffers that the pool retains for reuse. */
const MAX_POOLED_BYTES = 4 << 20;

/** A pool of read buffers that are borrowed for one event loop iteration. */
export class ReadBufferPool {
  /** The available buffers, keyed by their size, which is a power of two. */
  readonly #free = new Map<number, Uint8Array[]>();
  #freeBytes = 0;
  /** The borrowed buffers that `releaseAll` will return to the pool. */
  #borrowed: Uint8Array[] = [];
  #borrowedBytes = 0;

  /**
   * Returns an uninitialized buffer of at least `bytes` bytes, which is valid until `releaseAll` is
   * called.
   */
  borrow(bytes: number): Uint8Array {
    let size = READ_WINDOW_BYTES;
    while (size < bytes) size *= 2;
    const pooled = this.#free.get(size)?.pop();
    if (pooled !== undefined) this.#freeBytes -= size;
    // Skip the zeroing of a new buffer, because the caller overwrites it.
    const buffer = pooled ?? new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
    if (this.#freeBytes + this.#borrowedBytes + size <= MAX_POOLED_BYTES) {
      this.#borrowedBytes += size;
      this.#borrowed.push(buffer);
    }
    return buffer;
  }

  /**
   * Makes all borrowed buffers available for reuse. The callers of `borrow` must no longer use
   * them.
   */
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
