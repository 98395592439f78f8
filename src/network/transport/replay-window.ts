/** Replay protection with a sliding window of counters, as in WireGuard and RFC 6479. */

/**
 * The number of recent counters that the window tracks. A datagram whose counter is at least this
 * far below the highest counter is dropped.
 */
export const REPLAY_WINDOW_SIZE = 4_096;
/**
 * The size of the bitmap in 32-bit words. One extra word is needed because the window usually
 * starts and ends in the middle of a word.
 */
const BITMAP_WORDS = REPLAY_WINDOW_SIZE / 32 + 1;

/**
 * Records which counters a session has received, in a circular bitmap. Gaps are normal, because the
 * sender uses one counter for all of its sessions.
 */
export class ReplayWindow {
  #highest = 0;
  readonly #seen = new Uint32Array(BITMAP_WORDS);

  /**
   * Reports whether `counter` is new and not too old. This does not record the counter, because an
   * attacker can put any counter into a datagram that has not been authenticated yet.
   */
  isFresh(counter: number): boolean {
    if (counter > this.#highest) return true;
    if (counter === 0 || counter + REPLAY_WINDOW_SIZE <= this.#highest) return false;
    return (this.#seen[wordIndex(counter) % BITMAP_WORDS]! & (1 << (counter % 32))) === 0;
  }

  /** Marks `counter` as received. Call this only after the datagram has been authenticated. */
  record(counter: number): void {
    const word = wordIndex(counter);
    const cleared = Math.max(wordIndex(this.#highest), word - BITMAP_WORDS);
    for (let next = cleared + 1; next <= word; next++) this.#seen[next % BITMAP_WORDS] = 0;
    this.#highest = Math.max(this.#highest, counter);
    this.#seen[word % BITMAP_WORDS]! |= 1 << (counter % 32);
  }
}

function wordIndex(counter: number): number {
  return Math.floor(counter / 32);
}
