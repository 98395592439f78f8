/**
 * Gives each replica its own `Date` and `Math.random` while a function of the user's state machine
 * runs. Replicas in one process would otherwise read the same time, especially under fake timers,
 * and a failure that depends on random numbers could not be repeated.
 */

import type { Random } from "../base/random.ts";
import { between, createRandomStream } from "../sim/random-streams.ts";

const YEAR_MS = 365 * 86_400_000;
/** The longest time that passes between two readings of a replica's clock. */
const MAX_CLOCK_STEP_MS = 1_000;

/** The clock and the random numbers of one replica. */
export class ReplicaGlobals {
  readonly #random: Random;
  #nowMs: number;
  #lastCall: string | null = null;

  /** @param number - The number of the replica, which is unique within a run. */
  constructor(seed: number, number: number) {
    this.#random = createRandomStream(seed, `globals ${number}`);
    // Alternate between 1980 and 2170, so that replicas disagree on whether a deadline has passed.
    this.#nowMs = (number % 2 === 1 ? 10 : 200) * YEAR_MS + between(this.#random, 0, YEAR_MS);
  }

  /** Returns and forgets the latest use of a replaced global, such as "Date.now()", or null. */
  takeLastCall(): string | null {
    const call = this.#lastCall;
    this.#lastCall = null;
    return call;
  }

  /** Replaces the globals while `action` runs. It is synchronous, so no other test sees them. */
  run<T>(action: () => T): T {
    const { random } = Math;
    const OriginalDate = Date;
    Math.random = () => {
      this.#lastCall = "Math.random()";
      return this.#random();
    };
    globalThis.Date = new Proxy(OriginalDate, {
      get: (target, key): unknown =>
        key === "now" ? () => this.#readClock("Date.now()") : Reflect.get(target, key),
      apply: () => new OriginalDate(this.#readClock("Date()")).toString(),
      construct: (target, args, subclass) =>
        Reflect.construct(
          target,
          args.length > 0 ? args : [this.#readClock("new Date()")],
          subclass,
        ) as Date,
    });
    try {
      return action();
    } finally {
      Math.random = random;
      globalThis.Date = OriginalDate;
    }
  }

  #readClock(call: string): number {
    this.#lastCall = call;
    return (this.#nowMs += between(this.#random, 1, MAX_CLOCK_STEP_MS));
  }
}
