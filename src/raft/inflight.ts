/** Tracks the entries that a leader has sent to one follower, and detects which were lost. */

import { assert } from "../base/assert.ts";
import { buggify } from "../base/buggify.ts";
import type { LogIndex } from "../base/types.ts";

/** The number of acknowledged ranges that may accumulate before the array is compacted. */
const MAX_DROPPED_RANGES = 1024;

/** The entries that the leader sent in one AppendEntries message. */
interface SentRange {
  readonly firstIndex: LogIndex;
  lastIndex: LogIndex;
  bytes: number;
  /** The round of the latest transmission, or of the reply that moved the range to "verified". */
  round: number;
  state: "in transit" | "lost" | "buffered" | "verified" | "acknowledged";
}

/**
 * The unacknowledged ranges of entries that a leader has sent to one follower.
 *
 * The class is a scoreboard like that of TCP's selective acknowledgment (RFC 6675). It detects loss
 * from the order of transmissions (RFC 8985). Every transmission has a higher round (sequence
 * number) than the previous one, so a reply shows which ranges should have arrived. If a range was
 * only reordered, it is retransmitted needlessly, which is harmless.
 *
 * A range is in one of these states:
 * - "in transit": the range was sent, and no reply has covered it.
 * - "lost": the range must be retransmitted, which puts it in transit again.
 * - "buffered": the follower received the range, but cannot append it until earlier entries arrive.
 * - "verified": the range is in the follower's log, but the follower has not synced it to disk.
 * - "acknowledged": the follower has synced the range to disk.
 */
export class Inflight {
  /** The sent ranges in log order. The elements before `#start` are already acknowledged. */
  #ranges: SentRange[] = [];
  #start = 0;
  #bytes = 0;
  /** The ranges that are in transit, keyed by the round in which they were sent, oldest first. */
  readonly #inTransit = new Map<number, SentRange>();
  /** The ranges to retransmit. `nextLost` skips elements whose state has since changed. */
  #lost: SentRange[] = [];

  /** The total size of all unacknowledged ranges. */
  get bytes(): number {
    return this.#bytes;
  }

  /** True if the follower has acknowledged every range. */
  get isEmpty(): boolean {
    return this.#start === this.#ranges.length;
  }

  /** Adds a range of entries that the leader has sent for the first time. */
  push(firstIndex: LogIndex, lastIndex: LogIndex, bytes: number, round: number): void {
    const range: SentRange = { firstIndex, lastIndex, bytes, round, state: "in transit" };
    this.#ranges.push(range);
    this.#inTransit.set(round, range);
    this.#bytes += bytes;
  }

  /**
   * Adds a range that the follower already has in its log but has not synced. The range was sent
   * before tracking started, so its size is unknown and counts as 0.
   *
   * @param round - The round of the reply in which the follower reported the range.
   */
  pushVerified(firstIndex: LogIndex, lastIndex: LogIndex, round: number): void {
    this.#ranges.push({ firstIndex, lastIndex, bytes: 0, round, state: "verified" });
  }

  /** Returns the next range to retransmit, or null if no range is lost. */
  nextLost(): { readonly firstIndex: LogIndex; readonly bytes: number } | null {
    while (this.#lost.length > 0 && this.#lost[0]?.state !== "lost") this.#lost.shift();
    return this.#lost[0] ?? null;
  }

  /**
   * Records that the range returned by `nextLost` was retransmitted up to `lastIndex`. Any
   * remainder of the range is still marked as lost.
   */
  markRetransmitted(firstIndex: LogIndex, lastIndex: LogIndex, bytes: number, round: number): void {
    const range = this.#lost[0];
    if (range?.state !== "lost" || range.firstIndex !== firstIndex) return;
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
    range.state = "in transit";
    this.#inTransit.set(round, range);
  }

  /**
   * Updates the states of the ranges from a follower's reply. A range that was sent before the
   * replied-to round, and that the follower does not have, is marked as lost.
   *
   * @param round - The round that the reply echoes.
   * @param verifiedIndex - The index up to which the follower's log matches the leader's.
   * @param isBuffered - True if the follower rejected the message of `round` because earlier
   *   entries are missing. The follower keeps such a message until they arrive.
   */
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
        range.state = "buffered";
      }
    }
    // The follower appends a buffered range when the gap closes, and sends no reply to its round.
    for (let position = this.#start; position < this.#ranges.length; position++) {
      const range = this.#ranges[position]!;
      if (range.lastIndex > verifiedIndex) break;
      if (range.state !== "buffered") continue;
      range.state = "verified";
      range.round = round;
    }
    // Check whether the follower has dropped ranges that it reported earlier. It would have
    // appended a buffered range that directly follows `verifiedIndex`, so such a range is lost. If
    // the follower reports missing entries, then later "verified" ranges are lost too, because the
    // follower must have restarted since it reported them.
    const next = this.#rangeAt(verifiedIndex + 1);
    const isLost = ({ state, round: stateRound }: SentRange): boolean =>
      stateRound < round && (state === "buffered" || (isBuffered && state === "verified"));
    if (next === undefined || !isLost(next)) return;
    for (const range of this.#ranges.slice(this.#start)) {
      if (range.lastIndex > verifiedIndex && isLost(range)) this.#markLost(range);
    }
  }

  /**
   * The size of the first range that is not known to be in the follower's log. Null if the follower
   * has every range.
   */
  get firstUnconfirmedBytes(): number | null {
    return this.#firstUnconfirmed()?.bytes ?? null;
  }

  /**
   * Schedules the retransmission of the first range that is not known to be in the follower's log.
   */
  markFirstUnconfirmedLost(): void {
    const range = this.#firstUnconfirmed();
    if (range !== undefined && range.state !== "lost") this.#markLost(range);
  }

  /** Removes the ranges that end at or before `index`, which the follower has acknowledged. */
  dropThrough(index: LogIndex): void {
    for (let range = this.#ranges[this.#start]; range !== undefined && range.lastIndex <= index;) {
      this.#bytes -= range.bytes;
      if (range.state === "in transit") this.#inTransit.delete(range.round);
      range.state = "acknowledged";
      this.#start += 1;
      range = this.#ranges[this.#start];
    }
    assert(
      !this.isEmpty || (this.#bytes === 0 && this.#inTransit.size === 0),
      "acknowledged entries still count as in flight",
    );
    if (this.isEmpty) this.clear();
    else if (this.#start > MAX_DROPPED_RANGES || buggify("early discard")) {
      this.#ranges = this.#ranges.slice(this.#start);
      this.#start = 0;
    }
  }

  /** Removes all ranges. */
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
    if (range.state === "in transit") this.#inTransit.delete(range.round);
    range.state = "lost";
    this.#lost.push(range);
  }

  /** Finds the range that contains `index` by binary search, faster than `partitionRange`. */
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
