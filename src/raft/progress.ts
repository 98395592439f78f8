/** What a leader knows of one peer's log, and what is under way to it (§5.3; nextIndex and
 *  matchIndex of Figure 2). */

import { buggify } from "../base/buggify.ts";
import { RttEstimator } from "../base/rtt-estimator.ts";
import type { Incarnation, LogIndex, MonotonicMs, NodeId } from "../base/types.ts";

/** Bounds and first guess of the retry timer, which follows measured round trips. */
export const RETRY_MIN_MS = 5;
export const RETRY_MAX_MS = 250;
const RETRY_FIRST_MS = 100;

/** How long a snapshot may be under way before it is ordered again; its chunks have retries of
 *  their own. */
export const SNAPSHOT_RETRY_MS = 1000;

/**          reply matched                      entries gone here
 *   probe ----------------> replicate     any -------------------> snapshot
 *     ^   <----------------     |                                      |
 *     |   conflict, silence,    |                                      |
 *     |   new boot              | lower durable index: lost data       | matched
 *     +-------------------------+ other chain: diverged                +---> replicate        */
export interface Progress {
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  state: "probe" | "replicate" | "snapshot" | "diverged" | "lost data";
  /** Verified against this log and durable there. Never falls within a leadership. */
  matchIndex: LogIndex;
  /** The newest round when matchIndex rose. Only an answer to a later one was surely made after
   *  that acknowledgement, whichever process of this peer gave it, and can tell of lost data. */
  matchRound: number;
  /** What a peer that lost data had acknowledged, to this leader or to an earlier one. */
  lostIndex: LogIndex;
  /** The round of catching up that is under way (thesis §4.2.1): when it began, and the last entry
   *  that there was then. */
  catchUp: { readonly toIndex: LogIndex; readonly sinceMs: MonotonicMs };
  nextIndex: LogIndex;
  /** Sent and not acknowledged. */
  readonly inflight: Inflight;
  readonly pace: CatchUpPace;
  /** Old records wait until then for their pace; Infinity: none do. */
  pacedUntilMs: MonotonicMs;
  /** The order the node has not answered by `sent` yet. */
  order: { readonly round: number; readonly fromIndex: LogIndex } | null;
  /** The prevIndex of the probe under way, or null. */
  probePrevIndex: LogIndex | null;
  /** Conflicts answering this round or an older one were caused before the last step back. */
  stepBackRound: number;
  /** The highest round that a reply of this leadership echoed. */
  ackedRound: number;
  /** The round that asked what arrived; Infinity: none. One of an earlier trouble may be left: it
   *  counts only from the second retry on. */
  askedRound: number;
  lastContactMs: MonotonicMs;
  /** The commit index last told to this peer. */
  commitTold: LogIndex;
  /** When to send again; Infinity when nothing is under way. */
  retryAtMs: MonotonicMs;
  /** Retries since something was heard of this peer that asks for more haste. */
  retries: number;
  /** The time from sending an entry to its acknowledgment, including the peer's disk sync. */
  readonly rtt: RttEstimator;
  /** The entry whose acknowledgement is being timed, since it was first sent; null when none is. */
  timed: Timed | null;
}

interface Timed {
  readonly lastIndex: LogIndex;
  readonly sentMs: MonotonicMs;
  /** Something was sent again meanwhile: the time may tell of a loss and not of the way. */
  isRepeated: boolean;
  /** The peer had it all the while, and its disk was slow. */
  isSlow: boolean;
}

export function createProgress(
  peer: { readonly id: NodeId; readonly incarnation: Incarnation },
  nextIndex: LogIndex,
  nowMs: MonotonicMs,
): Progress {
  return {
    id: peer.id,
    incarnation: peer.incarnation,
    state: "probe",
    matchIndex: 0,
    matchRound: 0,
    lostIndex: 0,
    catchUp: { toIndex: nextIndex, sinceMs: nowMs },
    nextIndex,
    inflight: new Inflight(),
    pace: new CatchUpPace(),
    pacedUntilMs: Infinity,
    order: null,
    probePrevIndex: null,
    stepBackRound: 0,
    ackedRound: 0,
    askedRound: Infinity,
    lastContactMs: nowMs,
    commitTold: 0,
    retryAtMs: Infinity,
    retries: 0,
    rtt: new RttEstimator(),
    timed: null,
  };
}

/** How long to wait for an acknowledgement: smoothed round trip plus four deviations, doubled with
 *  every retry that met silence; a peer that is heard lost a datagram and needs no mercy. An
 *  acknowledgement waits for the peer's disk, so the measured round trips hold its write as
 *  well. */
export function retryMs(progress: Progress): number {
  const base = progress.rtt.timeoutMs(4) ?? RETRY_FIRST_MS;
  const bounded = Math.max(RETRY_MIN_MS, base) * 2 ** Math.min(progress.retries, 5);
  return Math.min(RETRY_MAX_MS, bounded);
}

/** How long to wait before asking a peer what arrived of what was sent in advance. That costs two
 *  small datagrams, so the timer is a tight one. */
export function askMs(progress: Progress): number {
  const bounded = Math.max(RETRY_MIN_MS, progress.rtt.timeoutMs(1) ?? RETRY_FIRST_MS);
  return Math.min(RETRY_MAX_MS, bounded * 2 ** Math.min(progress.retries, 5));
}

/** Times one entry at a time, from its first sending: a peer whose disk is slower than the timer
 *  must be able to slow the timer down, or every entry would be sent twice for ever. Such a peer
 *  answers the second sending by saying that it has the entry and has not synced it; without that
 *  the first one was lost, and the time is not counted (Karn). */
export function startTiming(progress: Progress, lastIndex: LogIndex, nowMs: MonotonicMs): void {
  if (progress.timed === null && lastIndex > progress.matchIndex) {
    progress.timed = { lastIndex, sentMs: nowMs, isRepeated: false, isSlow: false };
  }
}

export function maybeFinishTiming(progress: Progress, nowMs: MonotonicMs): void {
  if (progress.timed === null || progress.matchIndex < progress.timed.lastIndex) return;
  const { sentMs, isRepeated, isSlow } = progress.timed;
  progress.timed = null;
  if (isRepeated && !isSlow) return;
  progress.rtt.addSample(Math.min(RETRY_MAX_MS, nowMs - sentMs));
}

/** Where to probe a peer that fell silent or began anew: behind what is known to be there, however
 *  much was sent in advance. A probe keeps its place: while nothing is known of a peer, index 1
 *  would send it the whole log again. */
export function probeIndex({ state, matchIndex, nextIndex }: Progress): LogIndex {
  return state === "probe" ? nextIndex : matchIndex + 1;
}

/** One message at a time from `nextIndex` on, until one is matched. */
export function becomeProbe(progress: Progress, nextIndex: LogIndex): void {
  progress.state = "probe";
  progress.nextIndex = Math.max(nextIndex, progress.matchIndex + 1);
  progress.inflight.clear();
  progress.order = null;
  progress.probePrevIndex = null;
  progress.timed = null;
  progress.retryAtMs = Infinity;
}

/** Sends without waiting from `nextIndex` on. */
export function becomeReplicate(progress: Progress, nextIndex: LogIndex): void {
  progress.state = "replicate";
  progress.nextIndex = Math.max(nextIndex, progress.matchIndex + 1);
  progress.inflight.clear();
  progress.order = null;
  progress.probePrevIndex = null;
}

/** Nothing more is sent to this peer but heartbeats. */
export function becomeSilent(progress: Progress, state: "diverged" | "lost data"): void {
  progress.state = state;
  progress.inflight.clear();
  progress.order = null;
  progress.probePrevIndex = null;
  progress.timed = null;
  progress.retryAtMs = Infinity;
}

// ---------------------------------------------------------------------------------------------
// Catching up.

/** What was not used, and what was sent too much, counts for so long. */
const UNUSED_MS = 64;
const OWED_MS = 100;
/** What the log grew by and was not used melts away: a step of so many ms takes all that is left, a
 *  shorter one its share. */
const GROWN_MS = 1_000;

/** How fast a follower that is behind catches up while the cluster commits without it.
 *
 *  Old records cost the leader what clients' new ones need: unchecked, a follower that catches up
 *  takes three quarters of it. So while entries are being committed, a follower is sent what is
 *  committed already out of an allowance (a token bucket that may go below zero): it grows by a
 *  fixed number of bytes a millisecond and by every byte that the log itself grows, and every byte
 *  that is sent to the follower comes out of it. So it always gains on the log, however fast that
 *  grows; and when nothing is committed, or commitment waits for this very follower, there is no
 *  bound. What is not used soon is lost: else a follower whose disk was slow for an hour would be
 *  sent what that hour brought without a bound.
 *
 *  Nothing depends on it but speed: an order that has to wait is not given, so no timer of an order
 *  runs meanwhile. */
export class CatchUpPace {
  /** What may be sent now; below 0: what has to be made up for first. */
  #allowedBytes = 0;
  #atMs: MonotonicMs = 0;
  #grownBytes = 0;

  /** `grownBytes`: what the log grew by in this leadership, here and below. */
  begin(grownBytes: number, nowMs: MonotonicMs): void {
    this.#allowedBytes = 0;
    this.#atMs = nowMs - UNUSED_MS;
    this.#grownBytes = grownBytes;
  }

  /** `bytes` of old records have left. */
  sent(bytes: number, bytesPerMs: number, grownBytes: number, nowMs: MonotonicMs): void {
    this.#fill(bytesPerMs, grownBytes, nowMs);
    this.#allowedBytes = Math.max(this.#allowedBytes - bytes, -OWED_MS * bytesPerMs);
  }

  /** When more may be sent: now, or later, unless the log grows before that. */
  readyAtMs(bytesPerMs: number, grownBytes: number, nowMs: MonotonicMs): MonotonicMs {
    this.#fill(bytesPerMs, grownBytes, nowMs);
    return this.#allowedBytes >= 0 ? nowMs : nowMs - this.#allowedBytes / bytesPerMs;
  }

  #fill(bytesPerMs: number, grownBytes: number, nowMs: MonotonicMs): void {
    const passedMs = nowMs - this.#atMs;
    const mostBytes = UNUSED_MS * bytesPerMs;
    const filled = Math.min(this.#allowedBytes + passedMs * bytesPerMs, mostBytes);
    const unusedBytes = Math.max(0, this.#allowedBytes - mostBytes);
    const keptBytes = unusedBytes * Math.max(0, 1 - passedMs / GROWN_MS);
    this.#allowedBytes = filled + keptBytes + grownBytes - this.#grownBytes;
    this.#atMs = nowMs;
    this.#grownBytes = grownBytes;
  }
}

// ---------------------------------------------------------------------------------------------
// What was sent to one peer and is not acknowledged, and what became of it: a scoreboard as of
// selective acknowledgement (RFC 6675), kept by the round of each sending (RFC 8985).
//
//                    a reply to a later sending came       sent()
//     travelling ------------------------------> due ---------------> travelling, in a new round
//         | refused for a gap before it: the peer keeps it for later
//         +-------------------------------------> held ---+ the gap is closed and it is not there
//         | the peer's log agrees up to its end           +---> due
//         +-------------------------------------> verified
//
// Rounds rise with every sending, so each reply tells which sendings came before it, however
// datagrams are overtaken. What is wrongly taken for lost is sent once more and does no harm.

/** Ranges before the head are dropped in bulk. */
const HEAD_MAX = 1024;

interface Range {
  readonly firstIndex: LogIndex;
  lastIndex: LogIndex;
  bytes: number;
  round: number;
  fate: "travelling" | "due" | "held" | "verified" | "acknowledged";
}

export class Inflight {
  /** In log order, from #head on. */
  #ranges: Range[] = [];
  #head = 0;
  #bytes = 0;
  /** By round, the oldest first. */
  readonly #travelling = new Map<number, Range>();
  #due: Range[] = [];

  /** Of all that is not acknowledged, wherever it is. */
  get bytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#head === this.#ranges.length;
  }

  /** Sent for the first time. */
  push(firstIndex: LogIndex, lastIndex: LogIndex, bytes: number, round: number): void {
    const range: Range = { firstIndex, lastIndex, bytes, round, fate: "travelling" };
    this.#ranges.push(range);
    this.#travelling.set(round, range);
    this.#bytes += bytes;
  }

  /** Sent in an earlier state: the peer has it, up to `lastIndex`, and has not synced it yet, as it
   *  said in its reply to `round`. */
  pushVerified(firstIndex: LogIndex, lastIndex: LogIndex, round: number): void {
    this.#ranges.push({ firstIndex, lastIndex, bytes: 0, round, fate: "verified" });
  }

  /** What must be sent again next, or null. */
  nextDue(): { readonly firstIndex: LogIndex; readonly bytes: number } | null {
    while (this.#due.length > 0 && this.#due[0]?.fate !== "due") this.#due.shift();
    return this.#due[0] ?? null;
  }

  /** The range that was due next was sent again up to `lastIndex`; the rest of it, if any, stays
   *  due. */
  sentAgain(firstIndex: LogIndex, lastIndex: LogIndex, bytes: number, round: number): void {
    const range = this.#due[0];
    if (range?.fate !== "due" || range.firstIndex !== firstIndex) return;
    this.#bytes -= range.bytes;
    if (lastIndex < range.lastIndex) {
      const restBytes = Math.max(0, range.bytes - bytes);
      const rest: Range = { ...range, firstIndex: lastIndex + 1, bytes: restBytes };
      this.#bytes += restBytes;
      this.#ranges.splice(this.#ranges.indexOf(range, this.#head) + 1, 0, rest);
      range.lastIndex = lastIndex;
      this.#due[0] = rest;
    } else {
      this.#due.shift();
    }
    range.bytes = bytes;
    this.#bytes += bytes;
    range.round = round;
    range.fate = "travelling";
    this.#travelling.set(round, range);
  }

  /** A reply: the peer had heard `round`, and its log agreed up to `verifiedIndex`. `isHeld`: it
   *  refused the append of that very round, for there is a gap before it. */
  heard(round: number, verifiedIndex: LogIndex, isHeld: boolean): void {
    for (const [sentRound, range] of this.#travelling) {
      if (sentRound > round) break;
      if (range.lastIndex <= verifiedIndex) {
        this.#travelling.delete(sentRound);
        range.fate = "verified";
        range.round = round;
      } else if (sentRound < round) {
        this.#makeDue(range);
      } else if (isHeld) {
        this.#travelling.delete(sentRound);
        range.fate = "held";
      }
    }
    // Were it still held there, it would have been taken when the gap before it closed. And where
    // there is a gap now, nothing behind it is in the log, whatever an older reply said: that one
    // came from the process before this one.
    const next = this.#rangeAt(verifiedIndex + 1);
    const isGone = ({ fate, round: known }: Range): boolean =>
      known < round && (fate === "held" || (isHeld && fate === "verified"));
    if (next === undefined || !isGone(next)) return;
    for (const range of this.#ranges.slice(this.#head)) {
      if (range.lastIndex > verifiedIndex && isGone(range)) this.#makeDue(range);
    }
  }

  /** Bytes of the first range that is not known to have arrived; null: all have. */
  get firstUnknownBytes(): number | null {
    return this.#firstUnknown()?.bytes ?? null;
  }

  /** Nothing was heard in time: the first range that is not known to have arrived is due. */
  retryFirst(): void {
    const range = this.#firstUnknown();
    if (range !== undefined && range.fate !== "due") this.#makeDue(range);
  }

  /** Drops every range that ends at or below `index`. */
  dropThrough(index: LogIndex): void {
    for (let range = this.#ranges[this.#head]; range !== undefined && range.lastIndex <= index;) {
      this.#bytes -= range.bytes;
      if (range.fate === "travelling") this.#travelling.delete(range.round);
      range.fate = "acknowledged";
      this.#head += 1;
      range = this.#ranges[this.#head];
    }
    if (this.isEmpty) this.clear();
    else if (this.#head > HEAD_MAX || buggify("early trim")) {
      this.#ranges = this.#ranges.slice(this.#head);
      this.#head = 0;
    }
  }

  clear(): void {
    this.#ranges.length = 0;
    this.#head = 0;
    this.#bytes = 0;
    this.#travelling.clear();
    this.#due.length = 0;
  }

  #firstUnknown(): Range | undefined {
    for (let at = this.#head; at < this.#ranges.length; at++) {
      const range = this.#ranges[at];
      if (range?.fate !== "verified") return range;
    }
    return undefined;
  }

  #makeDue(range: Range): void {
    if (range.fate === "travelling") this.#travelling.delete(range.round);
    range.fate = "due";
    this.#due.push(range);
  }

  /** The range that holds `index`, by halving. */
  #rangeAt(index: LogIndex): Range | undefined {
    let low = this.#head;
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

/** Ranges of entries in log order that nobody has to be asked about, such as what is uncommitted: a
 *  queue of (last index, bytes) that knows the sum of its bytes. */
export class RangeQueue {
  #lasts: LogIndex[] = [];
  #sizes: number[] = [];
  #head = 0;
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  get isEmpty(): boolean {
    return this.#head === this.#lasts.length;
  }

  push(lastIndex: LogIndex, bytes: number): void {
    this.#lasts.push(lastIndex);
    this.#sizes.push(bytes);
    this.#bytes += bytes;
  }

  /** Drops every range that ends at or below `index`. */
  dropThrough(index: LogIndex): void {
    while (this.#head < this.#lasts.length && (this.#lasts[this.#head] ?? 0) <= index) {
      this.#bytes -= this.#sizes[this.#head] ?? 0;
      this.#head += 1;
    }
    if (this.#head === this.#lasts.length) this.clear();
    else if (this.#head > HEAD_MAX) {
      this.#lasts = this.#lasts.slice(this.#head);
      this.#sizes = this.#sizes.slice(this.#head);
      this.#head = 0;
    }
  }

  clear(): void {
    this.#lasts.length = 0;
    this.#sizes.length = 0;
    this.#head = 0;
    this.#bytes = 0;
  }
}
