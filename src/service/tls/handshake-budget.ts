/**
 * Limits the time that a port spends on clients that it does not admit. An attacker chooses how
 * costly a handshake is, and need not finish it. So every step of a handshake is timed and charged
 * at once, and the charge is refunded if the client is admitted.
 *
 * A step may run while the charges of its account and those of the whole port add up to less than
 * `BUDGET_MS`. One account thus gets half as much as all together, and cheaper accounts go first.
 */

import type { MonotonicMs } from "../../base/types.ts";
import type { Clock } from "../../base/os/clock.ts";

/** The sum of the charges at which all steps wait. */
export const BUDGET_MS = 1_000;
/** The time constant with which charges fade. With `BUDGET_MS`, it allows 25% of the time. */
const DECAY_MS = 4_000;
/** The part of the budget that is reserved for addresses from which a client was admitted. */
const RESERVE_MS = 100;
/**
 * The precision with which accounts are compared. Among equal ones, the oldest handshake goes
 * first, so that the charge for its own first step does not put it after every new one.
 */
const PRECISION_MS = 10;
/**
 * The size from which a handshake is charged to a second account of its address. Only a large one
 * can be very costly, and should not delay the ordinary clients on the same machine.
 */
const LARGE_HANDSHAKE_BYTES = 4_096;
/** The time after which no further step starts in the same iteration of the event loop. */
const SLICE_MS = 10;
/** The number of accounts, and of addresses with admitted clients, that are remembered. */
const MAX_REMEMBERED = 4_096;

/** A sum of durations that fade exponentially. */
class Charges {
  #sumMs = 0;
  #atMs: MonotonicMs = 0;

  sumAt(nowMs: MonotonicMs): number {
    return this.#sumMs * Math.exp((this.#atMs - nowMs) / DECAY_MS);
  }

  add(durationMs: number, nowMs: MonotonicMs): void {
    this.#sumMs = Math.max(0, this.sumAt(nowMs) + durationMs);
    this.#atMs = nowMs;
  }
}

/** One handshake's use of a {@link HandshakeBudget}. */
export interface HandshakeAttempt {
  readonly host: string;
  /** The position of the handshake in the order of arrival. */
  readonly number: number;
  /** The charges of the handshake in each account, or null once they have been refunded. */
  charges: Map<Charges, Charges> | null;
}

interface Step {
  readonly account: Charges;
  readonly run: () => void;
}

interface RankedStep {
  readonly attempt: HandshakeAttempt;
  readonly step: Step;
  /** The charges by which the step is compared with those of other accounts. */
  readonly rankMs: number;
}

/** Decides when the steps of one port's handshakes run. */
export class HandshakeBudget {
  readonly #clock: Clock;
  readonly #total = new Charges();
  /** The accounts, the most recently used one last. */
  readonly #accounts = new Map<string, Charges>();
  /** The addresses from which a client was admitted, the most recent one last. */
  readonly #admittedHosts = new Map<string, null>();
  readonly #waiting = new Map<HandshakeAttempt, Step>();
  #attempts = 0;
  #isScheduled = false;
  #cancelTimer = (): void => {};

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Registers a new handshake with a client at `host`. */
  open(host: string): HandshakeAttempt {
    return { host, number: this.#attempts++, charges: new Map() };
  }

  /**
   * Calls `run` when the budget allows it, and charges the time that it takes. A handshake can have
   * only one step waiting.
   *
   * @param bytes - The number of bytes that the client has sent, including those for this step.
   */
  enqueue(attempt: HandshakeAttempt, bytes: number, run: () => void): void {
    const name = `${attempt.host} ${bytes < LARGE_HANDSHAKE_BYTES ? "small" : "large"}`;
    const account = this.#accounts.get(name) ?? new Charges();
    remember(this.#accounts, name, account);
    this.#waiting.set(attempt, { account, run });
    this.#schedule();
  }

  /** Drops the step that a handshake has waiting, and returns true if there was one. */
  cancel(attempt: HandshakeAttempt): boolean {
    const wasWaiting = this.#waiting.delete(attempt);
    if (this.#waiting.size === 0) this.#cancelTimer();
    return wasWaiting;
  }

  /** Takes back the charges of a handshake whose client was admitted. */
  refund(attempt: HandshakeAttempt): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [account, own] of attempt.charges ?? [])
      for (const charges of [account, this.#total]) charges.add(-own.sumAt(nowMs), nowMs);
    attempt.charges = null;
    remember(this.#admittedHosts, attempt.host, null);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#cancelTimer();
    this.#clock.defer(() => {
      this.#isScheduled = false;
      this.#runSlice();
    });
  }

  #runSlice(): void {
    const startMs = this.#clock.monotonicMs();
    for (let nowMs = startMs; nowMs - startMs < SLICE_MS; nowMs = this.#clock.monotonicMs()) {
      const next = this.#findNext(nowMs);
      if (next === null) return;
      const usedMs = next.rankMs + this.#total.sumAt(nowMs);
      if (usedMs >= BUDGET_MS) {
        const delayMs = 1 + DECAY_MS * Math.log(usedMs / BUDGET_MS);
        this.#cancelTimer();
        this.#cancelTimer = this.#clock.after(delayMs, () => this.#schedule());
        return;
      }
      this.#waiting.delete(next.attempt);
      next.step.run();
      this.#charge(next.attempt, next.step.account, nowMs);
    }
    this.#schedule();
  }

  /** Returns the waiting step whose account has the lowest charges. */
  #findNext(nowMs: MonotonicMs): RankedStep | null {
    let next: RankedStep | null = null;
    for (const [attempt, step] of this.#waiting) {
      // Thousands of steps can wait in one account, and they all have the same rank.
      if (step.account === next?.step.account && attempt.number > next.attempt.number) continue;
      const chargedMs: number = Math.floor(step.account.sumAt(nowMs) / PRECISION_MS) * PRECISION_MS;
      const rankMs: number = chargedMs + (this.#admittedHosts.has(attempt.host) ? 0 : RESERVE_MS);
      if (next === null || (rankMs - next.rankMs || attempt.number - next.attempt.number) < 0)
        next = { attempt, step, rankMs };
    }
    return next;
  }

  #charge(attempt: HandshakeAttempt, account: Charges, startMs: MonotonicMs): void {
    if (attempt.charges === null) return;
    const own = attempt.charges.get(account) ?? new Charges();
    attempt.charges.set(account, own);
    const nowMs = this.#clock.monotonicMs();
    for (const charges of [own, account, this.#total]) charges.add(nowMs - startMs, nowMs);
  }
}

/** Makes an entry the newest one of its map, and forgets the oldest if there are too many. */
function remember<Value>(map: Map<string, Value>, key: string, value: Value): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > MAX_REMEMBERED) map.delete(map.keys().next().value!);
}
