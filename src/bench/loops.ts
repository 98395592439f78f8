/**
 * The closed loop and the open loop, which decide when the benchmark sends each entry.
 *
 * The benchmark may share its CPUs with the nodes that it measures, so sending an entry must be
 * cheap. A loop only writes a sequence number into a reused buffer and reads the clock.
 */

import type { MonotonicMs } from "../base/types.ts";
import type { EntryTracker } from "./entry-tracker.ts";
import { createLatencyHistogram, percentilesOf, recordLatency } from "./latency.ts";
import { PauseTracker } from "./pause-tracker.ts";
import type { Acknowledgment, LoadOptions, LoadStats, LoadTarget } from "./types.ts";

const DEFAULT_APPEND_TIMEOUT_MS = 30_000;
/**
 * The maximum number of unacknowledged entries in an open loop. Further entries wait in the load
 * generator, and the wait counts toward their latency.
 */
const MAX_IN_FLIGHT_ENTRIES = 50_000;
/** The maximum total size of the unacknowledged entries in an open loop. */
const MAX_IN_FLIGHT_BYTES = 48 << 20;

/** The state of one entry in flight. A slot and its buffer are reused after the acknowledgment. */
interface Slot {
  readonly entry: Uint8Array;
  readonly target: LoadTarget;
  sequence: number;
  /** The time from which the latency of the entry is measured. */
  startMs: MonotonicMs;
  readonly onAcknowledged: (acknowledgment: Acknowledgment) => void;
  readonly onFailed: (error: unknown) => void;
}

/** The logic that closed and open loops share: sending entries and collecting statistics. */
export abstract class Loop {
  #entries = 0;
  protected readonly options: LoadOptions;
  protected readonly latencies = createLatencyHistogram();
  protected readonly sendDelays = createLatencyHistogram();
  /** The start of the measurement, which is the end of the warm-up. */
  protected fromMs: MonotonicMs = 0;
  /** The end of the measurement. */
  protected untilMs: MonotonicMs = 0;
  protected inFlight = 0;
  protected unsent = 0;
  protected stopped = false;
  readonly #tracker: EntryTracker;
  readonly #sendOptions: { readonly timeoutMs: number };
  readonly #pauses = new PauseTracker();
  #failure: Error | null = null;
  readonly #finished = Promise.withResolvers<void>();

  constructor(options: LoadOptions, tracker: EntryTracker) {
    this.options = options;
    this.#tracker = tracker;
    this.#sendOptions = { timeoutMs: options.timeoutMs ?? DEFAULT_APPEND_TIMEOUT_MS };
  }

  /** Sends the first entries. */
  protected abstract startSending(nowMs: MonotonicMs): void;

  /** Records the latency of an acknowledged entry, then reuses or releases its slot. */
  protected abstract continueAfterAcknowledgment(slot: Slot, nowMs: MonotonicMs): void;

  /** Stops sending entries. */
  protected abstract stopSending(nowMs: MonotonicMs): void;

  /** True if the loop has no more entries to send. */
  protected abstract get isDoneSending(): boolean;

  /** Runs the warm-up and the measurement, and resolves once no entry is in flight. */
  async run(warmUpMs: number, measureMs: number): Promise<LoadStats> {
    const startMs = this.options.clock.monotonicMs();
    this.fromMs = startMs + warmUpMs;
    this.untilMs = this.fromMs + measureMs;
    this.startSending(startMs);
    await this.#finished.promise;
    return this.#stats();
  }

  /** Ends the measurement now and stops sending. Entries in flight are still awaited. */
  stop(): void {
    const nowMs = this.options.clock.monotonicMs();
    this.untilMs = Math.min(this.untilMs, Math.max(this.fromMs, nowMs));
    this.fromMs = Math.min(this.fromMs, this.untilMs);
    this.stopSending(nowMs);
    this.maybeFinish();
  }

  protected maybeFinish(): void {
    if (this.inFlight === 0 && this.isDoneSending) this.#finished.resolve();
  }

  protected createSlot(target: LoadTarget): Slot {
    const slot: Slot = {
      entry: this.options.format.createEntry(),
      target,
      sequence: 0,
      startMs: 0,
      onAcknowledged: (acknowledgment) => this.#handleAcknowledgment(slot, acknowledgment),
      onFailed: (error) => this.#handleFailure(error),
    };
    return slot;
  }

  protected send(slot: Slot, fromMs: MonotonicMs): void {
    slot.startMs = fromMs;
    slot.sequence = this.#tracker.assignSequence(slot.entry);
    this.inFlight++;
    slot.target.send(slot.entry, this.#sendOptions).then(slot.onAcknowledged, slot.onFailed);
  }

  #handleAcknowledgment(slot: Slot, { index, term }: Acknowledgment): void {
    const nowMs = this.options.clock.monotonicMs();
    this.#tracker.acknowledge(slot.sequence, index);
    this.#pauses.recordAcknowledgment(nowMs, term, this.fromMs, this.untilMs);
    if (nowMs >= this.fromMs && nowMs < this.untilMs) this.#entries++;
    this.inFlight--;
    if (this.#tracker.isFull) this.stop();
    this.continueAfterAcknowledgment(slot, nowMs);
    this.maybeFinish();
  }

  #handleFailure(error: unknown): void {
    this.inFlight--;
    this.#failure ??= error instanceof Error ? error : new Error(String(error));
    this.stop();
  }

  #stats(): LoadStats {
    const seconds = Math.round(this.untilMs - this.fromMs) / 1_000;
    const entriesPerSecond = seconds > 0 ? this.#entries / seconds : 0;
    return {
      ...percentilesOf(this.latencies),
      ...this.#pauses.stats(this.fromMs, this.untilMs),
      seconds,
      entries: this.#entries,
      entriesPerSecond,
      bytesPerSecond: entriesPerSecond * this.options.format.size,
      latencySamples: this.latencies.count,
      unsent: this.unsent,
      sendDelayP50Us: percentilesOf(this.sendDelays).p50Us,
      failure: this.#failure,
    };
  }
}

/** A loop that sends the next entry whenever an entry is acknowledged. */
export class ClosedLoop extends Loop {
  readonly #outstanding: number;

  constructor(options: LoadOptions, tracker: EntryTracker, outstanding: number) {
    super(options, tracker);
    this.#outstanding = outstanding;
  }

  protected get isDoneSending(): boolean {
    return this.stopped;
  }

  protected startSending(nowMs: MonotonicMs): void {
    const { targets } = this.options;
    for (let i = 0; i < this.#outstanding; i++) {
      const target = targets[i % targets.length];
      if (target !== undefined) this.send(this.createSlot(target), nowMs);
    }
  }

  /**
   * Records the latency of every entry that was in flight during the measurement, even if its
   * acknowledgment arrives afterward, so that a pause at the end is counted.
   */
  protected continueAfterAcknowledgment(slot: Slot, nowMs: MonotonicMs): void {
    if (nowMs >= this.fromMs && slot.startMs < this.untilMs)
      recordLatency(this.latencies, nowMs - slot.startMs);
    this.stopped ||= nowMs >= this.untilMs;
    if (!this.stopped) this.send(slot, nowMs);
  }

  protected stopSending(): void {
    this.stopped = true;
  }
}

/** A loop that sends entries on a fixed schedule, regardless of acknowledgments. */
export class OpenLoop extends Loop {
  readonly #rate: number;
  readonly #maxInFlight: number;
  readonly #freeSlots: Slot[] = [];
  #startMs: MonotonicMs = 0;
  /**
   * The number of entries sent so far, which is also the position of the next entry in the
   * schedule.
   */
  #sent = 0;
  /** The time at which the loop abandons the overdue entries that it has not yet sent. */
  #giveUpMs: MonotonicMs = Infinity;
  #cancelTick: () => void = () => undefined;

  constructor(options: LoadOptions, tracker: EntryTracker, rate: number) {
    super(options, tracker);
    this.#rate = rate;
    const maxEntriesBySize = Math.floor(MAX_IN_FLIGHT_BYTES / options.format.size);
    this.#maxInFlight = Math.max(1, Math.min(MAX_IN_FLIGHT_ENTRIES, maxEntriesBySize));
  }

  protected get isDoneSending(): boolean {
    return this.stopped || this.#dueMs(this.#sent) >= this.untilMs;
  }

  protected startSending(nowMs: MonotonicMs): void {
    this.#startMs = nowMs;
    this.#giveUpMs = this.untilMs + (this.untilMs - this.fromMs);
    this.#tick();
  }

  protected continueAfterAcknowledgment(slot: Slot, nowMs: MonotonicMs): void {
    if (slot.startMs >= this.fromMs && slot.startMs < this.untilMs)
      recordLatency(this.latencies, nowMs - slot.startMs);
    this.#freeSlots.push(slot);
    // No timer runs while the loop is at its limit of entries in flight, so resume sending here.
    if (this.inFlight === this.#maxInFlight - 1) this.#tick();
  }

  /** Stops sending, and records the waiting time of each overdue, unsent entry as its latency. */
  protected stopSending(nowMs: MonotonicMs): void {
    if (this.stopped) return;
    this.stopped = true;
    this.#cancelTick();
    for (; this.#dueMs(this.#sent + this.unsent) < this.untilMs; this.unsent++) {
      const dueMs = this.#dueMs(this.#sent + this.unsent);
      if (dueMs >= this.fromMs) recordLatency(this.latencies, nowMs - dueMs);
    }
  }

  #dueMs(position: number): MonotonicMs {
    return this.#startMs + (position * 1_000) / this.#rate;
  }

  #tick(): void {
    this.#cancelTick();
    const { clock } = this.options;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#giveUpMs) this.stopSending(nowMs);
    while (!this.isDoneSending && this.inFlight < this.#maxInFlight) {
      const dueMs = this.#dueMs(this.#sent);
      if (dueMs > nowMs) {
        this.#cancelTick = clock.after(dueMs - nowMs, () => this.#tick());
        return;
      }
      recordLatency(this.sendDelays, nowMs - dueMs);
      this.send(this.#acquireSlot(), dueMs);
      this.#sent++;
    }
    this.maybeFinish();
  }

  #acquireSlot(): Slot {
    const { targets } = this.options;
    const freeSlot = this.#freeSlots.pop();
    if (freeSlot !== undefined) return freeSlot;
    const target = targets[this.#sent % targets.length];
    if (target === undefined) throw new RangeError("the benchmark has no clients");
    return this.createSlot(target);
  }
}
