/**
 * Generates load on a cluster and measures throughput and latency.
 *
 * A closed loop keeps a fixed number of entries in flight. Each acknowledgment triggers the next
 * append, so a slow cluster also slows the load down.
 *
 * An open loop sends at a fixed rate, regardless of the responses. It measures latency from the
 * time at which an entry was due, so a pause affects every entry that should have been sent during
 * the pause. Otherwise the pause would be counted only once, an error known as coordinated
 * omission.
 */
import { exponentialBounds, Histogram } from "../base/histogram.ts";
import type { LogIndex, MonotonicMs, Term } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";
import { type EntryFormat, EntryTracker } from "./entries.ts";

/** The part of an append result that the benchmark uses. Only some systems report a term. */
interface Acknowledgment {
  readonly index: LogIndex;
  readonly term?: Term;
}

/** A client session through which the benchmark appends entries. */
export interface LoadTarget {
  send(entry: Uint8Array, options: { readonly timeoutMs: number }): Promise<Acknowledgment>;
}

/** The dependencies and limits of a load generator. */
interface LoadOptions {
  readonly targets: readonly LoadTarget[];
  readonly format: EntryFormat;
  readonly clock: Clock;
  /** The timeout for appending one entry. Defaults to 30 seconds. */
  readonly timeoutMs?: number;
  /** The number of entries after which the load stops early. Defaults to 50 million. */
  readonly maxEntries?: number;
}

/** The duration of a load. */
interface LoadDuration {
  /** The duration of the measurement, excluding the warm-up. */
  readonly seconds: number;
  /**
   * The time before the measurement, during which sessions open, code is compiled and send windows
   * fill. Defaults to 1 second, and is capped at half of `seconds`.
   */
  readonly warmUpSeconds?: number;
}

interface ClosedLoopOptions extends LoadDuration {
  /** The total number of entries in flight, which is divided evenly among the client sessions. */
  readonly outstanding: number;
}

interface OpenLoopOptions extends LoadDuration {
  /** The total number of entries to send per second. */
  readonly rate: number;
}

/**
 * The measurements of one load. In a closed loop, latency is the time from an append to its
 * acknowledgment.
 */
export interface LoadStats extends Percentiles, PauseStats {
  /** The duration of the measurement. Shorter than requested if the load stopped early. */
  readonly seconds: number;
  /** The number of entries that were acknowledged during the measurement. */
  readonly entries: number;
  readonly entriesPerSecond: number;
  readonly bytesPerSecond: number;
  /**
   * The number of latencies from which the percentiles were calculated. A closed loop samples every entry that was in
   * flight during the measurement, and an open loop every entry that was due.
   */
  readonly latencySamples: number;
  /**
   * The number of entries that were due but never sent, because the open loop was stopped or fell
   * too far behind. The time that such an entry had waited counts as its latency.
   */
  readonly unsent: number;
  /**
   * The median delay from when an entry was due until the open loop sent it. Some delay is
   * unavoidable, because timers have a resolution of one millisecond.
   */
  readonly sendDelayP50Us: number;
  /** The error that stopped the load early, or null if no append failed. */
  readonly failure: Error | null;
}

/** The phase of a running load, as shown in progress messages. */
export type LoadPhase = "warming up" | "measuring" | "waiting for the last acknowledgments";

const DEFAULT_APPEND_TIMEOUT_MS = 30_000;
const DEFAULT_WARM_UP_SECONDS = 1;
/**
 * The maximum number of unacknowledged entries in an open loop. Further entries wait in the load
 * generator, and the wait counts toward their latency.
 */
const MAX_IN_FLIGHT_ENTRIES = 50_000;
/** The maximum total size of the unacknowledged entries in an open loop. */
const MAX_IN_FLIGHT_BYTES = 48 << 20;

/** Runs closed-loop and open-loop loads against a cluster, one at a time. */
export class LoadGenerator {
  /**
   * The record of sent and acknowledged entries, for verifying all loads of this generator at once.
   */
  readonly tracker: EntryTracker;
  /** A callback that is invoked at the start of each phase. */
  onPhase: (phase: LoadPhase) => void = () => undefined;
  readonly #options: LoadOptions;
  #loop: Loop | null = null;

  constructor(options: LoadOptions) {
    this.#options = options;
    this.tracker = new EntryTracker(options.format, options.maxEntries);
  }

  /**
   * Keeps a fixed number of entries in flight. A failed append stops the load and is reported in
   * `failure`.
   */
  runClosedLoop(options: ClosedLoopOptions): Promise<LoadStats> {
    return this.#run(options, new ClosedLoop(this.#options, this.tracker, options.outstanding));
  }

  /** Sends entries at a fixed rate. A failed append stops the load and is reported in `failure`. */
  runOpenLoop(options: OpenLoopOptions): Promise<LoadStats> {
    return this.#run(options, new OpenLoop(this.#options, this.tracker, options.rate));
  }

  /** Stops the running load early. Its statistics then cover the time measured so far. */
  stop(): void {
    this.#loop?.stop();
  }

  async #run(
    { seconds, warmUpSeconds = DEFAULT_WARM_UP_SECONDS }: LoadDuration,
    loop: Loop,
  ): Promise<LoadStats> {
    const { clock } = this.#options;
    const warmUpMs = Math.min(warmUpSeconds, seconds / 2) * 1_000;
    const lastPhase: LoadPhase = "waiting for the last acknowledgments";
    let isInLastPhase = false;
    const enterPhase = (phase: LoadPhase): void => {
      isInLastPhase = phase === lastPhase;
      this.onPhase(phase);
    };
    enterPhase("warming up");
    const cancels = [
      clock.after(warmUpMs, () => enterPhase("measuring")),
      clock.after(warmUpMs + seconds * 1_000, () => enterPhase(lastPhase)),
    ];
    this.#loop = loop;
    try {
      return await loop.run(warmUpMs, seconds * 1_000);
    } finally {
      for (const cancel of cancels) cancel();
      // The load may have finished before the timer for the last phase fired.
      if (!isInLastPhase) enterPhase(lastPhase);
      this.#loop = null;
    }
  }
}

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
abstract class Loop {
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
class ClosedLoop extends Loop {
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
      this.latencies.add(nowMs - slot.startMs);
    this.stopped ||= nowMs >= this.untilMs;
    if (!this.stopped) this.send(slot, nowMs);
  }

  protected stopSending(): void {
    this.stopped = true;
  }
}

/** A loop that sends entries on a fixed schedule, regardless of acknowledgments. */
class OpenLoop extends Loop {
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
      this.latencies.add(nowMs - slot.startMs);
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
      if (dueMs >= this.fromMs) this.latencies.add(nowMs - dueMs);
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
      this.sendDelays.add(nowMs - dueMs);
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

// ---------------------------------------------------------------------------------------------
// When receipts stood still, and how often another leader gave them: beside latencies, where all
// that a change of leaders leaves is the largest one.

/**
 * Statistics about pauses and leader changes. They complement the latencies, in which a leader
 * change may show only as a high maximum.
 */
interface PauseStats {
  /** The number of times that an acknowledgment had a higher term than all earlier ones. */
  readonly leaderChanges: number;
  /**
   * The longest time without an acknowledgment that began during the measurement. The pause may end
   * after the measurement.
   */
  readonly longestPauseMs: number;
  /** The start of the longest pause, relative to the start of the measurement. */
  readonly longestPauseAtMs: number;
}

/** Finds the longest time without an acknowledgment, and counts leader changes. */
class PauseTracker {
  #term: Term = 0;
  #leaderChanges = 0;
  #lastAcknowledgmentMs: MonotonicMs = 0;
  #longestMs = 0;
  #longestFromMs: MonotonicMs = 0;

  /** Records an acknowledgment. `fromMs` and `untilMs` are the start and end of the measurement. */
  recordAcknowledgment(
    nowMs: MonotonicMs,
    term: Term | undefined,
    fromMs: MonotonicMs,
    untilMs: MonotonicMs,
  ): void {
    if (nowMs >= fromMs && this.#lastAcknowledgmentMs < untilMs) this.#recordPause(nowMs, fromMs);
    this.#lastAcknowledgmentMs = nowMs;
    if (term === undefined || term <= this.#term) return;
    if (this.#term > 0 && nowMs >= fromMs) this.#leaderChanges++;
    this.#term = term;
  }

  /** Returns the statistics of a measurement that lasted from `fromMs` to `untilMs`. */
  stats(fromMs: MonotonicMs, untilMs: MonotonicMs): PauseStats {
    if (this.#lastAcknowledgmentMs < untilMs) this.#recordPause(untilMs, fromMs);
    return {
      leaderChanges: this.#leaderChanges,
      longestPauseMs: this.#longestMs,
      longestPauseAtMs: this.#longestMs === 0 ? 0 : this.#longestFromMs - fromMs,
    };
  }

  #recordPause(nowMs: MonotonicMs, fromMs: MonotonicMs): void {
    const startMs = this.#lastAcknowledgmentMs > fromMs ? this.#lastAcknowledgmentMs : fromMs;
    const durationMs = nowMs - startMs;
    if (durationMs <= this.#longestMs) return;
    this.#longestMs = durationMs;
    this.#longestFromMs = startMs;
  }
}

// ---------------------------------------------------------------------------------------------
// Latency percentiles.

/** Latency percentiles and the maximum, in microseconds with one decimal place. */
interface Percentiles {
  readonly p50Us: number;
  readonly p90Us: number;
  readonly p99Us: number;
  readonly p999Us: number;
  readonly maxUs: number;
}

/**
 * Creates a histogram of milliseconds that is accurate to 0.1% from one microsecond to one hour.
 */
export function createLatencyHistogram(): Histogram {
  return new Histogram(exponentialBounds(0.001, 3_600_000, 1.001));
}

/** Returns the percentiles of a histogram of milliseconds. All are 0 if the histogram is empty. */
export function percentilesOf(latenciesMs: Histogram): Percentiles {
  const quantileUs = (fraction: number): number =>
    Math.round(latenciesMs.quantile(fraction) * 10_000) / 10;
  return {
    p50Us: quantileUs(0.5),
    p90Us: quantileUs(0.9),
    p99Us: quantileUs(0.99),
    p999Us: quantileUs(0.999),
    maxUs: quantileUs(1),
  };
}
