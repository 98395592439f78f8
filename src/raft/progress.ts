/** What a leader knows of one peer's log, and what is under way to it (§5.3; nextIndex and
 *  matchIndex of Figure 2). */

import { RttEstimator } from "../base/rtt-estimator.ts";
import type { Incarnation, LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import { CatchUpLimiter } from "./catch-up-limiter.ts";
import { Inflight } from "./inflight.ts";

/** Bounds and first guess of the retry timer, which follows measured round trips. */
export const MIN_RETRY_MS = 5;
export const MAX_RETRY_MS = 250;
const INITIAL_RETRY_MS = 100;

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
  catchUpRound: { readonly targetIndex: LogIndex; readonly startedMs: MonotonicMs };
  nextIndex: LogIndex;
  /** Sent and not acknowledged. */
  readonly inflight: Inflight;
  readonly catchUpLimiter: CatchUpLimiter;
  /** Old records wait until then for their pace; Infinity: none do. */
  throttledUntilMs: MonotonicMs;
  /** The order the node has not answered by `sent` yet. */
  pendingSend: { readonly round: number; readonly fromIndex: LogIndex } | null;
  /** The prevIndex of the probe under way, or null. */
  probePrevLogIndex: LogIndex | null;
  /** Conflicts answering this round or an older one were caused before the last step back. */
  backtrackRound: number;
  /** The highest round that a reply of this leadership echoed. */
  ackedRound: number;
  /** The round that asked what arrived; Infinity: none. One of an earlier trouble may be left: it
   *  counts only from the second retry on. */
  pollRound: number;
  lastContactMs: MonotonicMs;
  /** The commit index last told to this peer. */
  sentCommitIndex: LogIndex;
  /** When to send again; Infinity when nothing is under way. */
  retryAtMs: MonotonicMs;
  /** Retries since something was heard of this peer that asks for more haste. */
  retries: number;
  /** The time from sending an entry to its acknowledgment, including the peer's disk sync. */
  readonly rtt: RttEstimator;
  /** The entry whose acknowledgement is being timed, since it was first sent; null when none is. */
  rttSample: RttSample | null;
}

interface RttSample {
  readonly lastIndex: LogIndex;
  readonly sentMs: MonotonicMs;
  /** Something was sent again meanwhile: the time may tell of a loss and not of the way. */
  wasRetransmitted: boolean;
  /** The peer had it all the while, and its disk was slow. */
  isAwaitingSync: boolean;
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
    catchUpRound: { targetIndex: nextIndex, startedMs: nowMs },
    nextIndex,
    inflight: new Inflight(),
    catchUpLimiter: new CatchUpLimiter(),
    throttledUntilMs: Infinity,
    pendingSend: null,
    probePrevLogIndex: null,
    backtrackRound: 0,
    ackedRound: 0,
    pollRound: Infinity,
    lastContactMs: nowMs,
    sentCommitIndex: 0,
    retryAtMs: Infinity,
    retries: 0,
    rtt: new RttEstimator(),
    rttSample: null,
  };
}

/** How long to wait for an acknowledgement: smoothed round trip plus four deviations, doubled with
 *  every retry that met silence; a peer that is heard lost a datagram and needs no mercy. An
 *  acknowledgement waits for the peer's disk, so the measured round trips hold its write as
 *  well. */
export function retryTimeoutMs(progress: Progress): number {
  const timeoutMs = progress.rtt.timeoutMs(4) ?? INITIAL_RETRY_MS;
  const boundedMs = Math.max(MIN_RETRY_MS, timeoutMs) * 2 ** Math.min(progress.retries, 5);
  return Math.min(MAX_RETRY_MS, boundedMs);
}

/** How long to wait before asking a peer what arrived of what was sent in advance. That costs two
 *  small datagrams, so the timer is a tight one. */
export function pollDelayMs(progress: Progress): number {
  const boundedMs = Math.max(MIN_RETRY_MS, progress.rtt.timeoutMs(1) ?? INITIAL_RETRY_MS);
  return Math.min(MAX_RETRY_MS, boundedMs * 2 ** Math.min(progress.retries, 5));
}

/** Times one entry at a time, from its first sending: a peer whose disk is slower than the timer
 *  must be able to slow the timer down, or every entry would be sent twice for ever. Such a peer
 *  answers the second sending by saying that it has the entry and has not synced it; without that
 *  the first one was lost, and the time is not counted (Karn). */
export function maybeStartRttSample(
  progress: Progress,
  lastIndex: LogIndex,
  nowMs: MonotonicMs,
): void {
  if (progress.rttSample === null && lastIndex > progress.matchIndex) {
    progress.rttSample = {
      lastIndex,
      sentMs: nowMs,
      wasRetransmitted: false,
      isAwaitingSync: false,
    };
  }
}

export function maybeFinishRttSample(progress: Progress, nowMs: MonotonicMs): void {
  if (progress.rttSample === null || progress.matchIndex < progress.rttSample.lastIndex) return;
  const { sentMs, wasRetransmitted: isRepeated, isAwaitingSync: isSlow } = progress.rttSample;
  progress.rttSample = null;
  if (isRepeated && !isSlow) return;
  progress.rtt.addSample(Math.min(MAX_RETRY_MS, nowMs - sentMs));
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
  progress.pendingSend = null;
  progress.probePrevLogIndex = null;
  progress.rttSample = null;
  progress.retryAtMs = Infinity;
}

/** Sends without waiting from `nextIndex` on. */
export function becomeReplicate(progress: Progress, nextIndex: LogIndex): void {
  progress.state = "replicate";
  progress.nextIndex = Math.max(nextIndex, progress.matchIndex + 1);
  progress.inflight.clear();
  progress.pendingSend = null;
  progress.probePrevLogIndex = null;
}

/** Nothing more is sent to this peer but heartbeats. */
export function stopReplication(progress: Progress, state: "diverged" | "lost data"): void {
  progress.state = state;
  progress.inflight.clear();
  progress.pendingSend = null;
  progress.probePrevLogIndex = null;
  progress.rttSample = null;
  progress.retryAtMs = Infinity;
}
