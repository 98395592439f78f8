/**
 * Shares the time for decoding and starting requests among the clients of a listener. It measures
 * that time, because the size of a request does not predict it.
 */

import type { Readable } from "node:stream";
import type { Clock } from "../../../base/os/clock.ts";

/** The time that one client may use in each pass of the event loop. */
const TURN_MS = 5;
/** The most that one step can cost a client. A longer step was interrupted by the system. */
const MAX_STEP_MS = 250;
/** The input that one step passes to HTTP/2. It can open about 1,000 calls. */
const SLICE_BYTES = 16 << 10;

/** Handles at most one request or slice of input. Returns true if more may remain. Never throws. */
type Step = () => boolean;

interface Account {
  /** The rest of the client's turn. It is negative if a step has taken longer than that. */
  remainingMs: number;
  /** The waiting steps of each connection. The next connection and its next step come first. */
  readonly waiting: Map<object, Set<Step>>;
}

/**
 * Runs the steps of each client at once until it has used up its turn, and the others in later
 * passes of the event loop. A client that has exceeded its turn skips as many turns as it has taken
 * (deficit round robin). Its connections get its turns in rotation, and so do their calls, so that
 * more of either gain it nothing.
 */
export class RequestTurns {
  readonly #clock: Clock;
  readonly #accounts = new Map<string, Account>();
  readonly #paced = new WeakSet<object>();
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Calls `step` until it returns false.
   *
   * @param name - The client's `PoolUser.label`, which all of its connections share.
   */
  run(name: string, connection: object, step: Step): void {
    let account = this.#accounts.get(name);
    if (account === undefined)
      this.#accounts.set(name, (account = { remainingMs: TURN_MS, waiting: new Map() }));
    while (account.remainingMs > 0) if (!this.#runStep(account, step)) return;
    account.waiting.set(connection, (account.waiting.get(connection) ?? new Set()).add(step));
    this.#schedule();
  }

  /**
   * Makes the input of a connection emit its `data` events only in the turns of its client, and
   * only while none of its calls waits for a turn. See {@link run}.
   */
  pace(name: string, connection: object, input: Readable): void {
    this.#paced.add(connection);
    const step = (): boolean =>
      Boolean(this.#accounts.get(name)?.waiting.get(connection)?.size) ||
      input.read(input.readableLength > SLICE_BYTES ? SLICE_BYTES : undefined) !== null;
    // A stream with a listener for this event emits only the data that `read` returns.
    input.on("readable", () => this.run(name, connection, step));
  }

  /** Reports whether {@link pace} holds back the input of a connection. */
  isPaced(connection: object): boolean {
    return this.#paced.has(connection);
  }

  /** Forgets the clients that have time left, and so no waiting steps. Call it periodically. */
  expire(): void {
    for (const [name, { remainingMs }] of this.#accounts)
      if (remainingMs > 0) this.#accounts.delete(name);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.defer(() => {
      this.#isScheduled = false;
      for (const account of this.#accounts.values()) this.#runTurn(account);
    });
  }

  #runTurn(account: Account): void {
    const { waiting } = account;
    account.remainingMs = Math.min(account.remainingMs, 0) + TURN_MS;
    for (const [connection, steps] of waiting) {
      if (account.remainingMs <= 0) break;
      for (const step of steps) {
        steps.delete(step);
        if (this.#runStep(account, step)) steps.add(step);
        if (account.remainingMs <= 0) break;
      }
      waiting.delete(connection);
      if (steps.size > 0) waiting.set(connection, steps);
    }
    if (account.remainingMs <= 0) this.#schedule();
  }

  #runStep(account: Account, step: Step): boolean {
    const startMs = this.#clock.monotonicMs();
    // Read this first, so that a step which runs within this one does not count twice.
    const { remainingMs } = account;
    const hasMore = step();
    account.remainingMs = remainingMs - Math.min(this.#clock.monotonicMs() - startMs, MAX_STEP_MS);
    return hasMore;
  }
}
