/** Inflight. */

import { buggify } from "../base/buggify.ts";
import type { LogIndex } from "../base/types.ts";

/** Ranges before the head are dropped in bulk. */
const MAX_DROPPED_RANGES = 1024;

interface SentRange {
  readonly firstIndex: LogIndex;
  lastIndex: LogIndex;
  bytes: number;
  round: number;
  state: "travelling" | "due" | "held" | "verified" | "acknowledged";
}

export class Inflight {
  /** In log order, from #head on. */
  #ranges: SentRange[] = [];
  #start = 0;
  #bytes = 0;
  /** By round, the oldest first. */
  readonly #inTransit = new Map<number, SentRange>();
  #lost: SentRange[] = [];

  /** Of all that is not acknowledged, wherever it is. */
  get bytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#start === this.#ranges.length;
  }

  /** Sent for the first time. */
  push(firstIndex: LogIndex, lastIndex: LogIndex, bytes: number, round: number): void {
    const range: SentRange = { firstIndex, lastIndex, bytes, round, state: "travelling" };
    this.#ranges.push(range);
    this.#inTransit.set(round, range);
    this.#bytes += bytes;
  }

  /** Sent in an earlier state: the peer has it, up to `lastIndex`, and has not synced it yet, as it
   *  said in its reply to `round`. */
  pushVerified(firstIndex: LogIndex, lastIndex: LogIndex, round: number): void {
    this.#ranges.push({ firstIndex, lastIndex, bytes: 0, round, state: "verified" });
  }

  /** What must be sent again next, or null. */
  nextLost(): { readonly firstIndex: LogIndex; readonly bytes: number } | null {
    while (this.#lost.length > 0 && this.#lost[0]?.state !== "due") this.#lost.shift();
    return this.#lost[0] ?? null;
  }

  /** The range that was due next was sent again up to `lastIndex`; the rest of it, if any, stays
   *  due. */
  markRetransmitted(firstIndex: LogIndex, lastIndex: LogIndex, bytes: number, round: number): void {
    const range = this.#lost[0];
    if (range?.state !== "due" || range.firstIndex !== firstIndex) return;
    this.#bytes -= range.bytes;
    if (lastIndex < range.lastIndex) {
      const restBytes = Math.max(0, range.bytes - bytes);
      const rest: SentRange = { ...range, firstIndex: lastIndex + 1, bytes: restBytes };
      this.#bytes += restBytes;
      this.#ranges.splice(this.#ranges.indexOf(range, this.#start) + 1, 0, rest);
      range.lastIndex = lastIndex;
      this.#lost[0] = rest;
    } else {
      this.#lost.shift();
    }
    range.bytes = bytes;
    this.#bytes += bytes;
    range.round = round;
    range.state = "travelling";
    this.#inTransit.set(round, range);
  }

  /** A reply: the peer had heard `round`, and its log agreed up to `verifiedIndex`. `isBuffered`: it
   *  refused the append of that very round, for there is a gap before it. */
  handleReply(round: number, verifiedIndex: LogIndex, isBuffered: boolean): void {
    for (const [sentRound, range] of this.#inTransit) {
      if (sentRound > round) break;
      if (range.lastIndex <= verifiedIndex) {
        this.#inTransit.delete(sentRound);
        range.state = "verified";
        range.round = round;
      } else if (sentRound < round) {
        this.#markLost(range);
      } else if (isBuffered) {
        this.#inTransit.delete(sentRound);
        range.state = "held";
      }
    }
    // Were it still held there, it would have been taken when the gap before it closed. And where
    // there is a gap now, nothing behind it is in the log, whatever an older reply said: that one
    // came from the process before this one.
    const next = this.#rangeAt(verifiedIndex + 1);
    const isLost = ({ state: fate, round: stateRound }: SentRange): boolean =>
      stateRound < round && (fate === "held" || (isBuffered && fate === "verified"));
    if (next === undefined || !isLost(next)) return;
    for (const range of this.#ranges.slice(this.#start)) {
      if (range.lastIndex > verifiedIndex && isLost(range)) this.#markLost(range);
    }
  }

  /** Bytes of the first range that is not known to have arrived; null: all have. */
  get firstUnconfirmedBytes(): number | null {
    return this.#firstUnconfirmed()?.bytes ?? null;
  }

  /** Nothing was heard in time: the first range that is not known to have arrived is due. */
  markFirstUnconfirmedLost(): void {
    const range = this.#firstUnconfirmed();
    if (range !== undefined && range.state !== "due") this.#markLost(range);
  }

  /** Drops every range that ends at or below `index`. */
  dropThrough(index: LogIndex): void {
    for (let range = this.#ranges[this.#start]; range !== undefined && range.lastIndex <= index;) {
      this.#bytes -= range.bytes;
      if (range.state === "travelling") this.#inTransit.delete(range.round);
      range.state = "acknowledged";
      this.#start += 1;
      range = this.#ranges[this.#start];
    }
    if (this.isEmpty) this.clear();
    else if (this.#start > MAX_DROPPED_RANGES || buggify("early trim")) {
      this.#ranges = this.#ranges.slice(this.#start);
      this.#start = 0;
    }
  }

  clear(): void {
    this.#ranges.length = 0;
    this.#start = 0;
    this.#bytes = 0;
    this.#inTransit.clear();
    this.#lost.length = 0;
  }

  #firstUnconfirmed(): SentRange | undefined {
    for (let position = this.#start; position < this.#ranges.length; position++) {
      const range = this.#ranges[position];
      if (range?.state !== "verified") return range;
    }
    return undefined;
  }

  #markLost(range: SentRange): void {
    if (range.state === "travelling") this.#inTransit.delete(range.round);
    range.state = "due";
    this.#lost.push(range);
  }

  /** The range that holds `index`, by halving. */
  #rangeAt(index: LogIndex): SentRange | undefined {
    let low = this.#start;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#ranges[middle]?.lastIndex ?? 0) < index) low = middle + 1;
      else high = middle;
    }
    const range = this.#ranges[low];
    return range !== undefined && range.firstIndex <= index ? range : undefined;
  }
}
