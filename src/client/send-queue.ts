/** Calls whose entries have not left yet, in order: merged into batches, each with its own
 *  deadline. */

import { MAX_ENTRIES_PER_RECORD, MAX_ENTRY_BYTES, MAX_PAYLOADS_BYTES } from "../base/limits.ts";
import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { Clock } from "../os/clock.ts";
import type { HeldLock } from "../protocol/leases.ts";
import { payloadBytes } from "../protocol/record.ts";
import { RaftError } from "./errors.ts";
import type { AppendResult } from "./types.ts";

/** What one merged request holds at most; a larger call goes alone. */
const MERGED_ENTRIES_MAX = 1_000;
const MERGED_BYTES_MAX = 256 << 10;
/** The front of the list that was taken is cut off beyond this. */
const TAKEN_MAX = 4_096;

/** The entries of one call. */
export interface Submission {
  /** The caller's buffers, or copies of them once the call has failed with an unknown outcome. */
  payloads: readonly Uint8Array[];
  /** Of the payloads' array. */
  readonly bytes: number;
  /** Among the calls of its session, in their order. */
  readonly place: number;
  /** Not null: a request of its own, under this name, as its caller wrote it. */
  readonly name: string | null;
  /** Not null: a request of its own, compared with the last entry. */
  readonly ifLast: LogIndex | null;
  /** Not null: only with others under the same lock. */
  readonly lock: HeldLock | null;
  readonly startedMs: MonotonicMs;
  /** Moved to now when the caller gives up. */
  deadlineMs: MonotonicMs;
  readonly resolve: (receipt: AppendResult) => void;
  readonly reject: (error: RaftError) => void;
  settled: boolean;
  /** Called when it is settled: its caller can no longer give up. */
  forget: (() => void) | null;
}

export class SendQueue {
  readonly #clock: Clock;
  readonly #onExpired: (submission: Submission) => void;
  #list: Submission[] = [];
  /** Those before it were taken. */
  #from = 0;
  #cancelTimer: () => void = () => undefined;
  #timerMs: MonotonicMs = Infinity;

  /** `onExpired`: its time was over before it left. */
  constructor(clock: Clock, onExpired: (submission: Submission) => void) {
    this.#clock = clock;
    this.#onExpired = onExpired;
  }

  get first(): Submission | undefined {
    return this.#list[this.#from];
  }

  push(submission: Submission): void {
    this.#list.push(submission);
    this.#arm(submission.deadlineMs);
  }

  /** The calls of the next request: as many as fit together, or one that goes alone. */
  takeBatch(): Submission[] {
    const batch = this.#list.slice(this.#from, this.#from + batchLength(this.#list, this.#from));
    this.#from += batch.length;
    if (this.#from === this.#list.length) {
      this.#list.length = 0;
      this.#from = 0;
    } else if (this.#from > TAKEN_MAX) this.#replace(this.#waiting());
    return batch;
  }

  /** Each to its place: several requests may come back, in any order. */
  putBack(submissions: readonly Submission[]): void {
    if (submissions.length === 0) return;
    this.#replace([...submissions, ...this.#waiting()].sort((a, b) => a.place - b.place));
    for (const { deadlineMs } of submissions) this.#arm(deadlineMs);
  }

  /** Gives back those whose time is over. */
  expire(): void {
    this.#cancelTimer();
    this.#timerMs = Infinity;
    const nowMs = this.#clock.monotonicMs();
    const waiting = this.#waiting();
    this.#replace(waiting.filter(({ deadlineMs }) => deadlineMs > nowMs));
    for (const submission of waiting) {
      if (submission.deadlineMs > nowMs) this.#arm(submission.deadlineMs);
      else this.#onExpired(submission);
    }
  }

  /** Everybody's time is over. */
  close(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const submission of this.#waiting()) submission.deadlineMs = nowMs;
    this.expire();
  }

  #waiting(): Submission[] {
    return this.#list.slice(this.#from);
  }

  #replace(list: Submission[]): void {
    this.#list = list;
    this.#from = 0;
  }

  #arm(deadlineMs: MonotonicMs): void {
    if (deadlineMs >= this.#timerMs) return;
    this.#cancelTimer();
    this.#timerMs = deadlineMs;
    const delayMs = Math.max(0, deadlineMs - this.#clock.monotonicMs());
    this.#cancelTimer = this.#clock.after(delayMs, () => this.expire());
  }
}

type Mergeable = Pick<Submission, "payloads" | "bytes" | "lock"> & Conditions;
type Conditions = Partial<Pick<Submission, "name" | "ifLast">>;

/** Returns how many calls from `calls[from]` on fit into one request: at least one. */
export function batchLength(calls: readonly Mergeable[], from: number): number {
  const first = calls[from]!;
  if (isAlone(first)) return 1;
  let entries = first.payloads.length;
  let { bytes } = first;
  let end = from + 1;
  for (; end < calls.length; end++) {
    const next = calls[end]!;
    entries += next.payloads.length;
    bytes += next.bytes;
    const fits = entries <= MERGED_ENTRIES_MAX && bytes <= MERGED_BYTES_MAX;
    if (!fits || isAlone(next) || !isSameLock(next.lock, first.lock)) break;
  }
  return end - from;
}

/** A request of its own: under a name, or compared with the last entry. */
export function isAlone({ name = null, ifLast = null }: Conditions): boolean {
  return name !== null || ifLast !== null;
}

function isSameLock(one: HeldLock | null, other: HeldLock | null): boolean {
  return one === other || (one?.name === other?.name && one?.token === other?.token);
}

/** Bytes of the payloads' array; throws for what no record can hold. */
export function checkEntries(payloads: readonly Uint8Array[]): number {
  let largest = 0;
  let bytes = 5;
  for (const { length } of payloads) {
    if (length > largest) largest = length;
    bytes += payloadBytes(length);
  }
  if (payloads.length === 0)
    throw new RaftError("INVALID_ARGUMENT", "nothing was appended: the list of entries is empty", {
      advice: "Retry with at least one entry.",
    });
  if (largest > MAX_ENTRY_BYTES)
    throw new RaftError(
      "INVALID_ARGUMENT",
      `nothing was appended: an entry has ${largest} bytes, but the limit is ${MAX_ENTRY_BYTES} bytes`,
      { advice: "Retrying will not help. Split the entry into smaller entries." },
    );
  if (payloads.length > MAX_ENTRIES_PER_RECORD || bytes > MAX_PAYLOADS_BYTES) {
    throw new RaftError(
      "INVALID_ARGUMENT",
      `nothing was appended: the request has ${payloads.length} entries and ${bytes} bytes, but the limits are ${MAX_ENTRIES_PER_RECORD} entries and ${MAX_PAYLOADS_BYTES} bytes`,
      { advice: "Retrying will not help. Send the entries in several smaller requests." },
    );
  }
  return bytes;
}
