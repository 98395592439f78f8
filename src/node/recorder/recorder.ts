/**
 * Records the inputs and outputs of the Raft core as events, for `raft ui`, `raft simulate` and
 * `raft up --verbose`. The recorder only reads the core and the log, so it never changes what the
 * node does. README.md describes which events are left out.
 */

import type { LogIndex, MonotonicMs, NodeId } from "../../base/types.ts";
import { TokenBucket } from "../../base/token-bucket.ts";
import type { Clock } from "../../base/os/clock.ts";
import { withLastIndex } from "../../formats/traced-message.ts";
import type { Core } from "../../raft/core.ts";
import type { RaftMessage } from "../../raft/messages.ts";
import type { CoreEvent } from "../../raft/ready.ts";
import type { DiskLog } from "../../storage/log/disk-log.ts";
import {
  MAX_CHANGES,
  MAX_LABELS,
  type NodeAction,
  type NodeState,
  type NodeTraceEvent,
  type TraceReport,
} from "../../formats/trace/events.ts";
import { EventBuffer } from "./event-buffer.ts";
import { labelsFrom } from "./labels.ts";
import { captureState } from "./node-state.ts";
import { RepeatFilter } from "./repeat-filter.ts";
import { EventSampler } from "./sampler.ts";

/** The number of labels per event while the node is busy. Labels take most of an event's memory. */
const MAX_SAMPLED_LABELS = 4;

/** The time since the last skipped event after which a node records its current state. */
const LOAD_END_DELAY_MS = 250;

/** The types of the messages that are never sampled. */
const ELECTION_MESSAGE_TYPES: ReadonlySet<RaftMessage["type"]> = new Set([
  "preVote",
  "preVoteReply",
  "vote",
  "voteReply",
  "timeoutNow",
]);

/**
 * The number of events that reports may contain at once, and per second. Encoding a flood of
 * reports would otherwise block the event loop for longer than an election timeout.
 */
const REPORT_BURST_EVENTS = 2_000;
const REPORT_EVENTS_PER_SECOND = 10_000;
/** The cost of an empty report and of a full one, as a number of events. */
const MIN_REPORT_COST = 4;
const MAX_REPORT_COST = 128;

const NONE: readonly never[] = Object.freeze([]);

/** A function that receives every event as it happens, even while the buffer gets only a sample. */
export type TraceListener = (event: NodeTraceEvent) => void;

/** The dependencies of `Recorder`. */
export interface RecorderDependencies {
  readonly id: NodeId;
  readonly core: Pick<
    Core,
    "status" | "newestTermRuns" | "pendingEvents" | "commitIndex" | "nowMs"
  >;
  readonly log: Pick<DiskLog, "lastIndex" | "readCachedRecord" | "state">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly listener: TraceListener | undefined;
}

/**
 * Turns the activity of a replica into events, and retains the most recent ones.
 *
 * Call the matching `record` method directly after each input to the core, once the log reflects
 * the input. The event then has the state after that input, and the core events that it caused.
 */
export class Recorder {
  readonly #deps: RecorderDependencies;
  readonly #buffer = new EventBuffer();
  readonly #reportLimit = new TokenBucket(REPORT_BURST_EVENTS, REPORT_EVENTS_PER_SECOND);
  readonly #sampler: EventSampler;
  readonly #sent = new RepeatFilter();
  readonly #received = new RepeatFilter();
  #state: NodeState | null = null;
  /** The number of the core's pending events that already belong to a recorded event. */
  #claimedChanges = 0;
  /** The core events that `Core.takeReady` itself has caused, until the next event claims them. */
  #readyChanges: readonly CoreEvent[] = NONE;
  #foldedForListener = 0;
  #folded = 0;
  #skipped = 0;
  #lastSkipMs: MonotonicMs = 0;

  /** Creates the recorder of a core that has just started, and records the start. */
  constructor(deps: RecorderDependencies) {
    this.#deps = deps;
    this.#sampler = new EventSampler(deps.core.nowMs);
    this.#record({ type: "start" }, NONE, true);
  }

  /**
   * Records a message that has been queued for a connected peer.
   *
   * @param lastIndex - The last index in an AppendEntries message. Null for other messages.
   */
  recordSend(to: NodeId, message: RaftMessage, lastIndex: LogIndex | null = null): void {
    if (this.#sent.shouldFold(to, message, lastIndex)) return this.#countFolded();
    const isKept = ELECTION_MESSAGE_TYPES.has(message.type) || this.#admit(message.round);
    if (!this.#isWanted(isKept)) return;
    this.#record({ type: "send", to, message: withLastIndex(message, lastIndex) }, NONE, isKept);
  }

  /**
   * Records a message that the core has handled.
   *
   * @param lastIndex - The last index in an AppendEntries message. Null for other messages.
   * @param appendedFrom - The first index that the message added to the log, or null.
   */
  recordReceive(
    from: NodeId,
    message: RaftMessage,
    lastIndex: LogIndex | null = null,
    appendedFrom: LogIndex | null = null,
  ): void {
    const changes = this.#takeChanges();
    const isElection = ELECTION_MESSAGE_TYPES.has(message.type);
    // The same message can have a different effect, which makes it worth recording again.
    const detail = isElection ? voteReasonIn(changes) : (lastIndex ?? this.#deps.core.commitIndex);
    if (this.#received.shouldFold(from, message, detail) && appendedFrom === null)
      return this.#countFolded();
    const isKept = isElection || changes.length > 0 || this.#admit(message.round);
    if (!this.#isWanted(isKept)) return;
    const action = { type: "receive", from, message: withLastIndex(message, lastIndex) } as const;
    this.#record(action, changes, isKept, appendedFrom);
  }

  /** Records that this leader has appended the entries from `firstIndex` to the end of its log. */
  recordAppend(firstIndex: LogIndex): void {
    const changes = this.#takeChanges();
    const isKept = changes.length > 0 || this.#admit(null);
    if (!this.#isWanted(isKept)) return;
    const { lastIndex } = this.#deps.log;
    this.#record({ type: "append", firstIndex, lastIndex }, changes, isKept, firstIndex);
  }

  /** Records that the core has learned of a completed write. */
  recordSync(what: "log" | "vote"): void {
    const changes = this.#takeChanges();
    const isKept = what === "vote" || changes.length > 0 || this.#admit(null);
    if (this.#isWanted(isKept)) this.#record({ type: "sync", what }, changes, isKept);
  }

  /** Records that the core has processed its timers, if that caused a core event. */
  recordTimer(): void {
    const changes = this.#takeChanges();
    if (changes.length > 0) this.#record({ type: "timer" }, changes, true);
  }

  /**
   * Records the core events of the rare inputs that have no `record` method, such as a request to
   * transfer leadership. Call this method before each message, timer, sync and `Core.takeReady`, so
   * that these core events are not attributed to the wrong input.
   */
  recordOtherChanges(): void {
    const changes = this.#takeChanges();
    if (changes.length > 0) this.#record({ type: "change" }, changes, true);
  }

  /** Notes that `Core.takeReady` has returned `events`, which are thus no longer pending. */
  handleReady(events: readonly CoreEvent[]): void {
    if (events.length > this.#claimedChanges)
      this.#readyChanges = events.slice(this.#claimedChanges);
    this.#claimedChanges = 0;
  }

  /** Stops folding the next messages to and from a peer that has established a new connection. */
  handleNewConnection(peer: NodeId): void {
    this.#sent.forget(peer);
    this.#received.forget(peer);
  }

  /**
   * Applies the rate limit for trace requests. Returns true if the node may send the report that
   * starts at `fromSequence` now, and then deducts the report's cost from the limit.
   */
  admitReport(fromSequence: number, nowMs: MonotonicMs): boolean {
    const cost = MIN_REPORT_COST + this.#buffer.countFrom(fromSequence);
    return this.#reportLimit.tryConsume(nowMs, Math.min(cost, MAX_REPORT_COST));
  }

  /** Returns the current state, the newest entries and one page of events from `fromSequence`. */
  report(fromSequence: number): Omit<TraceReport, "node" | "bootId" | "isAdmin"> {
    const { core, log, clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    const state = captureState(core, nowMs, null);
    const tail = labelsFrom(log, log.lastIndex - MAX_LABELS + 1);
    return { nowMs, state, tail, ...this.#buffer.read(fromSequence) };
  }

  /**
   * Returns the core events that belong to no event yet. After a change of state, no message counts
   * as a repeat of an earlier one, so the message that caused the change is never folded.
   */
  #takeChanges(): readonly CoreEvent[] {
    const pending = this.#deps.core.pendingEvents;
    if (pending.length === this.#claimedChanges && this.#readyChanges === NONE) return NONE;
    const changes = [...this.#readyChanges, ...pending.slice(this.#claimedChanges)];
    this.#readyChanges = NONE;
    this.#claimedChanges = pending.length;
    if (changes.some(({ type }) => type !== "vote" && type !== "yield")) {
      this.#sent.clear();
      this.#received.clear();
    }
    if (changes.some((change) => change.type === "leader" && change.leader !== null))
      this.#sampler.handleLeaderChange();
    return changes.slice(-MAX_CHANGES);
  }

  /** Asks the sampler whether the buffer gets a replication event, and counts the event if not. */
  #admit(round: number | null): boolean {
    // The core's time is recent enough for this purpose, and costs less than reading the clock.
    const { nowMs } = this.#deps.core;
    if (this.#sampler.admit(round, nowMs)) return true;
    this.#skipped += 1;
    this.#lastSkipMs = nowMs;
    return false;
  }

  /** Reports whether an event must be created, either for the buffer or for the listener. */
  #isWanted(isKept: boolean): boolean {
    return isKept || this.#deps.listener !== undefined;
  }

  #countFolded(): void {
    this.#folded += 1;
    this.#foldedForListener += 1;
    // An idle node records nothing, so its last event would otherwise show a state during the load.
    if (this.#skipped > 0 && this.#deps.core.nowMs - this.#lastSkipMs >= LOAD_END_DELAY_MS)
      this.#record({ type: "change" }, NONE, true);
  }

  /**
   * Creates an event, passes it to the listener, and adds it to the buffer if `isKept` is true.
   *
   * @param appendedFrom - The first index that the event added to the log, or null.
   */
  #record(
    action: NodeAction,
    changes: readonly CoreEvent[],
    isKept: boolean,
    appendedFrom: LogIndex | null = null,
  ): void {
    const { id: node, core, log, clock, listener } = this.#deps;
    const timeMs = clock.monotonicMs();
    const state = captureState(core, timeMs, this.#state);
    this.#state = state;
    this.#sampler.setPeerCount(replicationPeerCount(state));
    const isBusy = this.#sampler.isSampling && listener === undefined;
    const minLabelIndex = log.lastIndex - (isBusy ? MAX_SAMPLED_LABELS : MAX_LABELS) + 1;
    const entries =
      appendedFrom === null ? NONE : labelsFrom(log, Math.max(appendedFrom, minLabelIndex));
    const event = { ...action, node, timeMs, state, changes, entries };
    if (isKept) {
      this.#buffer.push({ ...event, folded: this.#folded, skipped: this.#skipped });
      this.#folded = 0;
      this.#skipped = 0;
    }
    listener?.({ ...event, folded: this.#foldedForListener, skipped: 0 });
    this.#foldedForListener = 0;
  }
}

/** Returns the number of followers of a leader, but at least 1. Other roles have only one peer. */
function replicationPeerCount({ role, voters, learners }: NodeState): number {
  return role === "leader" ? Math.max(1, voters.length + learners.length - 1) : 1;
}

/** Returns the reason for the vote decision among `changes`, or null if there is no decision. */
function voteReasonIn(changes: readonly CoreEvent[]): string | null {
  return changes.find((change) => change.type === "vote")?.reason ?? null;
}
