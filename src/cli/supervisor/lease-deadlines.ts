/** When a command that runs under a lock has to end, and what of a reader's work is written down.
 *  Pure: times come in, orders go out.
 *
 *      the last question that a majority confirmed, as it was first sent
 *      |
 *      0             T/2              4T/5     T
 *      |--- runs ----|--- SIGTERM ----|        |--- another may have the lock
 *                                     SIGKILL
 *
 *  The leader gives a lock to another T after it heard such a question, which is later than it was
 *  sent. So nothing of the command is left by then, while the rates of two clocks differ by less
 *  than a tenth and no signal is over T/10 late. */

import type { LogIndex } from "../../base/types.ts";

/** Parts of the period. How long after a question the next one is asked: */
export const ASK = 1 / 10;
export const TERMINATE = 1 / 2;
/** The share of the TTL after which the command gets SIGKILL. */
export const KILL = 4 / 5;
/** Timers stand still while a machine sleeps: one that looks again so soon after it has woken is
 *  not late by T/10. */
const LOOK = 1 / 20;

/** One run of a command. Times are those of a clock that also counts sleep. */
export class Tenure {
  readonly #periodMs: number;
  #confirmedMs = -Infinity;
  #stage: "before" | "running" | "ending" | "killed" = "before";

  /** `periodMs` Infinity: it may run for as long as it likes (`raft once`). */
  constructor(periodMs: number) {
    this.#periodMs = periodMs;
  }

  /** A majority has confirmed the question that was first sent at `askedMs`. What is ending gets no
   *  more time by that: its lock is given up. */
  confirmed(askedMs: number): void {
    const isGivenUp = this.#stage === "ending" || this.#stage === "killed";
    if (!isGivenUp) this.#confirmedMs = Math.max(this.#confirmedMs, askedMs);
  }

  /** The command has ended; what it left running has the time of one that got SIGTERM. */
  commandEnded(): void {
    if (this.#stage === "running") this.#stage = "ending";
  }

  /** What has to be done now; to be called until it is null. */
  next(nowMs: number): "start" | "SIGTERM" | "SIGKILL" | null {
    const ageMs = nowMs - this.#confirmedMs;
    if (this.#stage === "before" && ageMs < this.#periodMs * TERMINATE) {
      this.#stage = "running";
      return "start";
    }
    if (this.#stage === "running" && ageMs >= this.#periodMs * TERMINATE) {
      this.#stage = "ending";
      return "SIGTERM";
    }
    if (this.#stage === "ending" && ageMs >= this.#periodMs * KILL) {
      this.#stage = "killed";
      return "SIGKILL";
    }
    return null;
  }

  /** How long nothing new is due, unless something is confirmed; null: for ever. */
  quietMs(nowMs: number): number | null {
    const isTimed = this.#stage === "running" || this.#stage === "ending";
    if (!isTimed || this.#periodMs === Infinity) return null;
    const part = this.#stage === "running" ? TERMINATE : KILL;
    const dueMs = this.#confirmedMs + this.#periodMs * part - nowMs;
    return Math.max(0, Math.min(dueMs, this.#periodMs * LOOK));
  }
}

/** A position is written so often at most. */
export const POSITION_EVERY_MS = 1_000;
/** No entry begins while one that ended so long ago is in no position. */
const OWED_MS_MAX = 2_000;
/** Without a users' entry a position is written after so many of the cluster's own: else whoever
 *  comes back after a long time finds them let go, and cannot know that nothing was missed. */
const OWN_ENTRIES_MAX = 1_000;

/** What a reader has done, and how much of it would be done again after a crash. */
export class Progress {
  /** Everything up to it is done, or left out. */
  position: LogIndex;
  #written: LogIndex;
  /** Done entries that are in no position yet, and when they ended. */
  #owed: { readonly index: LogIndex; readonly endedMs: number }[] = [];

  constructor(position: LogIndex) {
    this.position = position;
    this.#written = position;
  }

  /** An entry of the cluster itself, or one that was left out. */
  passed(index: LogIndex): void {
    this.position = Math.max(this.position, index);
  }

  done(index: LogIndex, endedMs: number): void {
    this.passed(index);
    this.#owed.push({ index, endedMs });
  }

  written(position: LogIndex): void {
    this.#written = Math.max(this.#written, position);
    this.#owed = this.#owed.filter(({ index }) => index > position);
  }

  /** The position to write, or null when it would say nothing new. */
  get due(): LogIndex | null {
    const isDue = this.#owed.length > 0 || this.position - this.#written > OWN_ENTRIES_MAX;
    return isDue ? this.position : null;
  }

  /** Whether the next entry may begin. */
  mayBegin(nowMs: number): boolean {
    const [oldest] = this.#owed;
    return oldest === undefined || nowMs - oldest.endedMs < OWED_MS_MAX;
  }
}
