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

import { EntryTracker } from "./entry-tracker.ts";
import { ClosedLoop, type Loop, OpenLoop } from "./loops.ts";
import type { LoadOptions, LoadStats } from "./types.ts";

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

/** The phase of a running load, as shown in progress messages. */
export type LoadPhase = "warming up" | "measuring" | "waiting for the last acknowledgments";

const DEFAULT_WARM_UP_SECONDS = 1;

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
