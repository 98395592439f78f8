/**
 * Sends the store's committed records, and no others, from the log to this node's store service.
 *
 * The feed is only a position in the log. If the service is slow, the position falls behind, and
 * the records stay on disk instead of in a queue.
 */

import { assert } from "../../base/assert.ts";
import type { LogIndex, MonotonicMs } from "../../base/types.ts";
import { FEED_WINDOW_BYTES, type NodeMessage } from "../../formats/kv/pipe-messages.ts";
import {
  committedPrefix,
  payloadsOf,
  RECORD_KIND,
  recordBytesAt,
  recordKindAt,
} from "../../formats/record.ts";
import {
  decodeChunk,
  incompleteReasonOf,
  isStoreUsed,
  lastIncludedIndexOf,
  loadedIndexOf,
  type StoreState,
} from "../../formats/store-log.ts";
import type { Replica } from "../replica/replica.ts";
import type { Respond } from "../responses.ts";
import type { LoopScheduler } from "../scheduler.ts";

/** The most bytes of the log that one iteration of the event loop examines. */
const MAX_BYTES_PER_ITERATION = 1 << 20;
/** The size of one read. A service applies one read while the node sends the next. */
const READ_BYTES = FEED_WINDOW_BYTES / 2;
/** The pause before the feed asks for another read index, if it has not got one to start with. */
const START_RETRY_MS = 50;
/** The time after which a caller of `afterCommitted` stops waiting for the feed. */
const MAX_WAIT_MS = 2_000;
/** The kinds of record of which the service gets all. At a successor record, it skips revisions. */
const FED_KINDS: readonly number[] = [
  RECORD_KIND.command,
  RECORD_KIND.snapshot,
  RECORD_KIND.successor,
];

/** The parts of a replica that the feed reads. */
export type FeedSource = Pick<Replica, "core" | "log" | "reads">;

/** Returns the state of the store as far as it is committed. */
export function committedStoreOf({ core, log }: Pick<Replica, "core" | "log">): StoreState {
  return log.state.summaryAt(core.commitIndex).store;
}

/** The progress of the feed since it has sent `load`. */
interface Position {
  /** The store as it was then. */
  readonly store: StoreState;
  /** False if there is nothing to send, because the log lacks the start of the store. */
  readonly isUsable: boolean;
  /** The last index that the feed has sent or left out. */
  index: LogIndex;
  /** The last index of which the service knows. It is lower after records that were left out. */
  reportedIndex: LogIndex;
  /** The size of the records left out since `reportedIndex`, not counting chunks. */
  otherBytes: number;
  /** True if a chunk of the store has been left out since `reportedIndex`. */
  hasChunk: boolean;
  /** True once the feed has reached the commit index, and has sent `loaded`. */
  isLoaded: boolean;
  /** A commit index that the loaded feed is timed against, and the time at which it was current. */
  target: { readonly index: LogIndex; readonly sinceMs: MonotonicMs } | null;
  /** The time that the feed has needed to reach its previous target. */
  lagMs: number;
}

interface Waiter {
  readonly index: LogIndex;
  readonly deadlineMs: MonotonicMs;
  readonly run: (isFed: boolean) => void;
}

/** The feed of one process of the service. */
export class StoreFeed {
  readonly #send: (message: NodeMessage) => void;
  readonly #scheduler: Pick<LoopScheduler, "schedule">;
  /**
   * The progress of the start, and then the position of the running feed:
   *
   *     idle --> subscribed --> confirming --> confirmed --> Position
   *
   * The service subscribes, the node asks for a read index and reaches it, and the feed sends
   * `load`. Without the read index, a node that has just restarted would load an old snapshot, or
   * serve an empty store. A rejected read and `restart` lead back to "subscribed".
   */
  #phase: "idle" | "subscribed" | "confirming" | "confirmed" | Position = "idle";
  #nextStartMs: MonotonicMs = 0;
  /** The log's oldest readable entry at the time at which the feed last asked for a read index. */
  #confirmedFirstIndex: LogIndex = 1;
  #unacknowledgedBytes = 0;
  /** The callers that wait for the feed, in the order of their indexes and deadlines. */
  #waiters: Waiter[] = [];

  /** @param send - Sends a message. It must not retain the bytes of records. */
  constructor(send: (message: NodeMessage) => void, scheduler: Pick<LoopScheduler, "schedule">) {
    this.#send = send;
    this.#scheduler = scheduler;
  }

  /** Starts the feed from the latest snapshot, whatever it has sent so far. */
  restart(): void {
    if (this.#phase !== "confirming") this.#phase = "subscribed";
    this.#failWaiters();
  }

  /** Ends the feed, because the service has exited. */
  close(source: FeedSource | null): void {
    source?.log.pin(null);
    this.#failWaiters();
  }

  /** Lets the feed send `bytes` further bytes. */
  handleAck(bytes: number): void {
    this.#unacknowledgedBytes -= bytes;
  }

  /**
   * Calls `run` with true once the feed has sent every record that is committed now. Calls it with
   * false if the service is loading, or if that takes too long.
   */
  afterCommitted({ core }: FeedSource, nowMs: MonotonicMs, run: (isFed: boolean) => void): void {
    if (typeof this.#phase === "string" || !this.#phase.isLoaded) return run(false);
    this.#waiters.push({ index: core.commitIndex, deadlineMs: nowMs + MAX_WAIT_MS, run });
  }

  /** Returns the time for which a committed record waits, once the service has loaded the store. */
  lagMs(nowMs: MonotonicMs): number {
    const position = this.#phase;
    if (typeof position === "string" || position.target === null) return 0;
    return Math.max(position.lagMs, nowMs - position.target.sinceMs);
  }

  /** Sends newly committed records. Call this method in every iteration of the event loop. */
  tick(source: FeedSource, store: StoreState, nowMs: MonotonicMs): void {
    const { core, log } = source;
    if (typeof this.#phase !== "string" && isObsolete(this.#phase, store, log)) this.restart();
    if (this.#phase === "subscribed" && nowMs >= this.#nextStartMs) this.#confirm(source, nowMs);
    // After a restart, the state can be ahead of the commit index (see `summaryAt`).
    const isCommitted = log.isStateKnown && loadedIndexOf(store) <= core.commitIndex;
    if (this.#phase === "confirmed" && isCommitted) this.#start(store, source);
    const position = this.#phase;
    const isLoading = typeof position !== "string" && position.isUsable && !position.isLoaded;
    // A trim that overtook a loading service would make it start again, possibly forever. A full
    // disk needs the trim more.
    const isPinned = isLoading && log.acceptsEntries && isStoreUsed(position.store);
    log.pin(isPinned ? lastIncludedIndexOf(position.store) + 1 : null);
    if (typeof position === "string" || !position.isUsable) return;
    this.#advance(source, position);
    if (isLoading && position.index >= core.commitIndex) {
      position.isLoaded = true;
      this.reportPosition(source);
      this.#send({ type: "loaded" });
    }
    if (position.isLoaded) measureLag(position, core.commitIndex, nowMs);
    if (this.#waiters.length > 0) this.#runWaiters(source, position, nowMs);
  }

  /** Tells the service how far the feed has come, if it has left out the latest records. */
  reportPosition({ core }: FeedSource): void {
    const position = this.#phase;
    if (typeof position !== "string" && position.reportedIndex < position.index)
      this.#sendRecords(core, position, []);
  }

  #confirm({ log, reads }: FeedSource, nowMs: MonotonicMs): void {
    this.#phase = "confirming";
    this.#confirmedFirstIndex = log.firstReadableIndex;
    this.#nextStartMs = nowMs + START_RETRY_MS;
    const respond: Respond = ({ type }) => {
      this.#phase = type === "rejected" ? "subscribed" : "confirmed";
      if (type !== "rejected") this.#scheduler.schedule();
    };
    reads.awaitCurrent(respond, nowMs);
  }

  #start(store: StoreState, { core, log }: FeedSource): void {
    const { firstReadableIndex: firstIndex } = log;
    const reportedIndex = lastIncludedIndexOf(store);
    // No committed record belongs to an unused store.
    const index = isStoreUsed(store) ? reportedIndex : core.commitIndex;
    const isUsable = incompleteReasonOf(store, firstIndex) === null;
    // A node that is catching up can learn of a trim that is later than its read index. The
    // snapshot that allowed the trim is then still to come, and the store only seems incomplete.
    if (!isUsable && firstIndex > this.#confirmedFirstIndex) return this.restart();
    const progress = { otherBytes: 0, hasChunk: false, isLoaded: false, target: null, lagMs: 0 };
    this.#phase = { store, isUsable, index, reportedIndex, ...progress };
    this.#send({ type: "load", store, firstIndex });
  }

  #advance({ core, log }: FeedSource, position: Position): void {
    for (let examinedBytes = 0; position.index < core.commitIndex;) {
      if (this.#unacknowledgedBytes >= FEED_WINDOW_BYTES) return;
      if (examinedBytes >= MAX_BYTES_PER_ITERATION) return this.#scheduler.schedule();
      const read = log.read(position.index + 1, READ_BYTES);
      // The log is locating or repairing the record, and runs further iterations for that.
      if (read === null) return;
      const { bytes, lastIndex } = committedPrefix(read, core.commitIndex);
      if (bytes.length === 0) return;
      assert(lastIndex <= core.commitIndex, "the feed has read a record that is not committed");
      assert(
        read.firstIndex <= position.index + 1 && position.index < lastIndex,
        "the feed has skipped or repeated a record",
      );
      examinedBytes += bytes.length;
      const runs = selectRuns(bytes, position, read.firstIndex <= loadedIndexOf(position.store));
      position.index = lastIndex;
      if (runs.length > 0) this.#sendRecords(core, position, runs);
    }
  }

  #sendRecords(core: FeedSource["core"], position: Position, runs: readonly Uint8Array[]): void {
    const { index: lastIndex, otherBytes, hasChunk } = position;
    const lastTerm = core.termAt(lastIndex) ?? 0;
    this.#send({ type: "records", runs, lastIndex, lastTerm, otherBytes, hasChunk });
    for (const { length } of runs) this.#unacknowledgedBytes += length;
    position.reportedIndex = lastIndex;
    position.otherBytes = 0;
    position.hasChunk = false;
  }

  #runWaiters(source: FeedSource, { index }: Position, nowMs: MonotonicMs): void {
    const waiters = this.#waiters;
    const end = waiters.findIndex((waiter) => waiter.index > index && waiter.deadlineMs > nowMs);
    if (end === 0) return;
    this.reportPosition(source);
    for (const waiter of waiters.splice(0, end < 0 ? waiters.length : end))
      waiter.run(waiter.index <= index);
  }

  #failWaiters(): void {
    for (const { run } of this.#waiters.splice(0)) run(false);
  }
}

/** Sets the next target once the feed has reached the previous one, unless it has caught up. */
function measureLag(position: Position, commitIndex: LogIndex, nowMs: MonotonicMs): void {
  const { index, target } = position;
  if (target !== null && index < target.index) return;
  position.lagMs = target === null ? 0 : nowMs - target.sinceMs;
  position.target = index < commitIndex ? { index: commitIndex, sinceMs: nowMs } : null;
}

/** Reports whether the store has been emptied, or a trim has overtaken the feed. */
function isObsolete(position: Position, store: StoreState, log: FeedSource["log"]): boolean {
  const isCleared = position.store.clear?.index !== store.clear?.index;
  return isCleared || (position.isUsable && position.index < log.baseIndex);
}

/**
 * Returns the sequences of records in `bytes` that the service needs, and records the others in
 * `position.otherBytes` and `position.hasChunk`.
 *
 * @param mayLoad - Whether the records may include chunks of the snapshot that the service loads.
 */
function selectRuns(bytes: Uint8Array, position: Position, mayLoad: boolean): Uint8Array[] {
  const { snapshot } = position.store;
  const runs: Uint8Array[] = [];
  let start = 0;
  for (let offset = 0, end = 0; offset < bytes.length; offset = end) {
    end = offset + recordBytesAt(bytes, offset);
    const kind = recordKindAt(bytes, offset);
    if (kind === RECORD_KIND.chunk) {
      const isOfSnapshot = (payload: Uint8Array): boolean =>
        decodeChunk(payload)?.attemptId === snapshot?.attemptId;
      if (mayLoad && payloadsOf(bytes, offset)?.some(isOfSnapshot) === true) continue;
      position.hasChunk = true;
    } else if (FED_KINDS.includes(kind)) continue;
    else if (kind !== RECORD_KIND.copy) position.otherBytes += end - offset;
    if (start < offset) runs.push(bytes.subarray(start, offset));
    start = end;
  }
  if (start < bytes.length) runs.push(bytes.subarray(start));
  return runs;
}
