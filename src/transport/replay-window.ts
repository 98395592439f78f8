/** Split from a larger file. */

/** Datagrams that may arrive late and still count; older ones are dropped. */
export const REPLAY_WINDOW_SIZE = 4_096;
/** Of 32 bits: the window begins within one and ends within another. */
const BITMAP_WORDS = REPLAY_WINDOW_SIZE / 32 + 1;

/** Which counters of one connection have been seen: a bitmap over the last REPLAY_WINDOW. A process
 *  counts for all its connections, so each of them sees many gaps. */
export class ReplayWindow {
  #highest = 0;
  readonly #seen = new Uint32Array(BITMAP_WORDS);

  /** Before the seal is opened; nothing is recorded yet, because anybody can write a counter. */
  isFresh(counter: number): boolean {
    if (counter > this.#highest) return true;
    if (counter === 0 || counter + REPLAY_WINDOW_SIZE <= this.#highest) return false;
    return (this.#seen[wordIndex(counter) % BITMAP_WORDS]! & (1 << (counter % 32))) === 0;
  }

  /** After the seal held. */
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
