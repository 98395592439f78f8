/**
 * Tracks a leader's view of one follower's log (§5.3; nextIndex and matchIndex in Figure 2), and
 * computes the retransmission timeouts for that follower.
 */

import { RttEstimator } from "../base/rtt-estimator.ts";
import type { BootId, Incarnation, LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import { CatchUpLimiter } from "./catch-up-limiter.ts";
import { Inflight } from "./inflight.ts";

/** The shortest retransmission timeout. */
export const MIN_RETRY_MS = 5;
/** The longest retransmission timeout. */
export const MAX_RETRY_MS = 250;
/** The retransmission timeout until the first round-trip time has been measured. */
const INITIAL_RETRY_MS = 100;

/**
 * The time after which the leader sends an unacknowledged snapshot again. The transport retransmits
 * lost chunks of the snapshot on its own.
 */
export const SNAPSHOT_RETRY_MS = 1000;

/**
 * The leader's replication state for one follower. The first three states are those of etcd.
 *
 * - "probe": the leader does not know where the two logs match, and sends one message at a time. A
 *   successful reply leads to "replicate".
 * - "replicate": the leader sends entries without waiting for replies. A conflict, repeated
 *   timeouts or a restart of the follower lead back to "probe".
 * - "snapshot": the follower needs trimmed entries, so the leader sends a snapshot. Its
 *   acknowledgment leads to "replicate".
 * - "diverged": the follower's log differs at a committed index. It receives only heartbeats.
 * - "lost data": the follower lost acknowledged entries. It receives no more entries and does not
 *   count toward a quorum. If it reports corruption as the cause, it returns to "probe".
 */
export interface Progress {
  readonly id: NodeId;
  readonly incarnation: Incarnation;
  state: "probe" | "replicate" | "snapshot" | "diverged" | "lost data";
  /**
   * The last index that the follower has synced and that matches the leader's log (Figure 2). It
   * never decreases during a term, unless corruption makes the follower lose entries.
   */
  matchIndex: LogIndex;
  /**
   * The leader's round (request sequence number) when `matchIndex` last advanced. Only a reply to a
   * later round is certain to be newer than that acknowledgment, and can prove data loss.
   */
  matchRound: number;
  /** The last index that the follower had acknowledged to any leader before it lost data. */
  lostIndex: LogIndex;
  /**
   * The target and start time of a joining member's current catch-up round (thesis §4.2.1). The
   * target is the leader's last index at the start of the round.
   */
  catchUpRound: { readonly targetIndex: LogIndex; readonly startedMs: MonotonicMs };
  /** The index of the next entry to send to the follower (Figure 2). */
  nextIndex: LogIndex;
  /** The ranges of entries that were sent to the follower and are not acknowledged yet. */
  readonly inflight: Inflight;
  /**
   * The bytes that probes have removed from `inflight`, and that may still be unsynced. They
   * count toward the in-flight limit, because a follower that cannot sync keeps them in memory.
   */
  unsyncedBytes: number;
  /** The rate limiter for sending committed entries to the follower while it is lagging. */
  readonly catchUpLimiter: CatchUpLimiter;
  /** The time until which the catch-up limiter delays sending. Infinity if there is no delay. */
  throttledUntilMs: MonotonicMs;
  /** The `SendAction` that the caller has not reported as sent yet. Null if there is none. */
  pendingSend: { readonly round: number; readonly fromIndex: LogIndex } | null;
  /** The `prevLogIndex` of the probe that awaits a reply. Null if there is no such probe. */
  probePrevLogIndex: LogIndex | null;
  /**
   * The leader's round (request sequence number) when it last fell back to probing. Rejections of
   * requests up to this round are outdated.
   */
  backtrackRound: number;
  /** The highest round (request sequence number) that the follower has replied to in this term. */
  ackedRound: number;
  /**
   * The round of the heartbeat that the leader sent to find out which entries have arrived, or
   * Infinity if there is none. The value may be left over from an earlier timeout, so the first
   * retry ignores it.
   */
  pollRound: number;
  /** The time of the follower's last reply to a new round, or of the creation of this record. */
  lastContactMs: MonotonicMs;
  /** The process that sent the last reply. Null until the follower's current process replies. */
  bootId: BootId | null;
  /** The follower's last process that has announced its shutdown. Null if none has. */
  stoppedBootId: BootId | null;
  /** The highest commit index that the leader has sent to the follower. */
  sentCommitIndex: LogIndex;
  /** The time at which to send a commit notice (heartbeat.ts). Infinity if none is needed. */
  commitNoticeAtMs: MonotonicMs;
  /**
   * True if the leader sent the latest new entries just after a commit. It then expects further
   * entries just after the next commit, and delays the commit notice.
   */
  isBackToBack: boolean;
  /** The time of the next retry. Infinity if the leader is not waiting for an acknowledgment. */
  retryAtMs: MonotonicMs;
  /**
   * The number of consecutive timeouts, which determines the backoff. It is reset when a reply
   * shows progress or a lost message.
   */
  retries: number;
  /** The time from sending an entry to its acknowledgment, including the peer's disk sync. */
  readonly rtt: RttEstimator;
  /** The round-trip measurement in progress. Null if there is none. */
  rttSample: RttSample | null;
}

/** A measurement of the time from the first transmission of an entry to its acknowledgment. */
interface RttSample {
  readonly lastIndex: LogIndex;
  readonly sentMs: MonotonicMs;
  /** True if the leader retried during the measurement, so the time may include a lost message. */
  wasRetransmitted: boolean;
  /** True if the follower reported that it had the entry but had not synced it yet. */
  isAwaitingSync: boolean;
}

/** Creates the replication state for a follower, which starts by probing at `nextIndex`. */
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
    unsyncedBytes: 0,
    catchUpLimiter: new CatchUpLimiter(),
    throttledUntilMs: Infinity,
    pendingSend: null,
    probePrevLogIndex: null,
    backtrackRound: 0,
    ackedRound: 0,
    pollRound: Infinity,
    lastContactMs: nowMs,
    bootId: null,
    stoppedBootId: null,
    sentCommitIndex: 0,
    commitNoticeAtMs: Infinity,
    isBackToBack: false,
    retryAtMs: Infinity,
    retries: 0,
    rtt: new RttEstimator(),
    rttSample: null,
  };
}

/** Checks whether a follower has announced its shutdown, and no other process has replied since. */
export function hasShutDown({ bootId, stoppedBootId }: Progress): boolean {
  return stoppedBootId !== null && (bootId ?? stoppedBootId) === stoppedBootId;
}

/**
 * Returns how long the leader waits for an acknowledgment before it retransmits.
 *
 * The timeout is the smoothed round-trip time plus four deviations (RFC 6298), doubled for each
 * consecutive timeout. The round-trip time includes the follower's disk sync.
 */
export function retryTimeoutMs(progress: Progress): number {
  const timeoutMs = progress.rtt.timeoutMs(4) ?? INITIAL_RETRY_MS;
  const boundedMs = Math.max(MIN_RETRY_MS, timeoutMs) * 2 ** Math.min(progress.retries, 5);
  return Math.min(MAX_RETRY_MS, boundedMs);
}

/**
 * Returns how long the leader waits for an acknowledgment before it sends a heartbeat to find out
 * which entries have arrived. The delay is short because that costs only two small datagrams.
 */
export function pollDelayMs(progress: Progress): number {
  const boundedMs = Math.max(MIN_RETRY_MS, progress.rtt.timeoutMs(1) ?? INITIAL_RETRY_MS);
  return Math.min(MAX_RETRY_MS, boundedMs * 2 ** Math.min(progress.retries, 5));
}

/**
 * Starts to measure the round-trip time of the entry at `lastIndex`, unless another measurement is
 * in progress.
 */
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

/**
 * Completes the round-trip measurement if the follower has acknowledged the measured entry.
 *
 * A measurement that includes a retry is discarded (Karn's algorithm), unless the follower reported
 * that it was waiting for its disk. Without that exception, a disk that is slower than the timeout
 * could never lengthen the timeout, and every entry would be sent twice.
 */
export function maybeFinishRttSample(progress: Progress, nowMs: MonotonicMs): void {
  if (progress.rttSample === null || progress.matchIndex < progress.rttSample.lastIndex) return;
  const { sentMs, wasRetransmitted, isAwaitingSync } = progress.rttSample;
  progress.rttSample = null;
  if (wasRetransmitted && !isAwaitingSync) return;
  progress.rtt.addSample(Math.min(MAX_RETRY_MS, nowMs - sentMs));
}

/**
 * Returns the index from which to probe a follower that has timed out or restarted.
 *
 * That is normally the index after `matchIndex`. A follower that is already being probed keeps its
 * `nextIndex`, because its `matchIndex` may still be 0 and the whole log would be sent again.
 */
export function probeIndex({ state, matchIndex, nextIndex }: Progress): LogIndex {
  return state === "probe" ? nextIndex : matchIndex + 1;
}

/** Switches a follower to the "probe" state, in which the leader sends one message at a time. */
export function becomeProbe(progress: Progress, nextIndex: LogIndex): void {
  progress.state = "probe";
  progress.nextIndex = Math.max(nextIndex, progress.matchIndex + 1);
  progress.unsyncedBytes += progress.inflight.bytes;
  progress.inflight.clear();
  progress.pendingSend = null;
  progress.probePrevLogIndex = null;
  progress.rttSample = null;
  progress.retryAtMs = Infinity;
}

/** Switches a follower to the "replicate" state, in which the leader pipelines its messages. */
export function becomeReplicate(progress: Progress, nextIndex: LogIndex): void {
  progress.state = "replicate";
  progress.nextIndex = Math.max(nextIndex, progress.matchIndex + 1);
  progress.inflight.clear();
  progress.pendingSend = null;
  progress.probePrevLogIndex = null;
}

/** Stops sending entries to a follower whose log is unusable. Heartbeats continue. */
export function stopReplication(progress: Progress, state: "diverged" | "lost data"): void {
  progress.state = state;
  progress.inflight.clear();
  progress.pendingSend = null;
  progress.probePrevLogIndex = null;
  progress.rttSample = null;
  progress.retryAtMs = Infinity;
}
