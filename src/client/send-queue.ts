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
const MAX_BATCH_ENTRIES = 1_000;
const MAX_BATCH_BYTES = 256 << 10;
/** The front of the list that was taken is cut off beyond this. */
const MAX_CONSUMED_SLOTS = 4_096;

/** The entries of one call. */
export interface Submission {
  /** The caller's buffers, or copies of them once the call has failed with an unknown outcome. */
  payloads: readonly Uint8Array[];
  /** Of the payloads' array. */
  readonly bytes: number;
  /** Among the calls of its session, in their order. */
  readonly order: number;
  /** Not null: a request of its own, under this name, as its caller wrote it. */
  readonly requestId: string | null;
  /** Not null: a request of its own, compared with the last entry. */
  readonly ifLast: LogIndex | null;
  /** Not null: only with others under the same lock. */
  readonly lock: HeldLock | null;
  readonly startedMs: MonotonicMs;
  /** Moved to now when the caller gives up. */
  deadlineMs: MonotonicMs;
  readonly resolve: (receipt: AppendResult) => void;
  readonly reject: (error: RaftError) => void;
  isSettled: boolean;
  /** Called when it is settled: its caller can no longer give up. */
  removeAbortListener: (() => void) | null;
}

export class SendQueue {
  readonly #clock: Clock;
  readonly #onExpired: (submission: Submission) => void;
  #submissions: Submission[] = [];
  /** Those before it were taken. */
  #firstPending = 0;
  #cancelTimer: () => void = () => undefined;
  #timerDueMs: MonotonicMs = Infinity;

  /** `onExpired`: its time was over before it left. */
  constructor(clock: Clock, onExpired: (submission: Submission) => void) {
    this.#clock = clock;
    this.#onExpired = onExpired;
  }

  get first(): Submission | undefined {
    return this.#submissions[this.#firstPending];
  }

  push(submission: Submission): void {
    this.#submissions.push(submission);
    this.#scheduleExpiry(submission.deadlineMs);
  }

  /** The calls of the next request: as many as fit together, or one that goes alone. */
  takeBatch(): Submission[] {
    const batch = this.#submissions.slice(
      this.#firstPending,
      this.#firstPending + batchLength(this.#submissions, this.#firstPending),
    );
    this.#firstPending += batch.length;
    if (this.#firstPending === this.#submissions.length) {
      this.#submissions.length = 0;
      this.#firstPending = 0;
    } else if (this.#firstPending > MAX_CONSUMED_SLOTS) this.#replace(this.#pending());
    return batch;
  }

  /** Each to its place: several requests may come back, in any order. */
  requeue(submissions: readonly Submission[]): void {
    if (submissions.length === 0) return;
    this.#replace([...submissions, ...this.#pending()].sort((a, b) => a.order - b.order));
    for (const { deadlineMs } of submissions) this.#scheduleExpiry(deadlineMs);
  }

  /** Gives back those whose time is over. */
  expire(): void {
    this.#cancelTimer();
    this.#timerDueMs = Infinity;
    const nowMs = this.#clock.monotonicMs();
    const pending = this.#pending();
    this.#replace(pending.filter(({ deadlineMs }) => deadlineMs > nowMs));
    for (const submission of pending) {
      if (submission.deadlineMs > nowMs) this.#scheduleExpiry(submission.deadlineMs);
      else this.#onExpired(submission);
    }
  }

  /** Everybody's time is over. */
  close(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const submission of this.#pending()) submission.deadlineMs = nowMs;
    this.expire();
  }

  #pending(): Submission[] {
    return this.#submissions.slice(this.#firstPending);
  }

  #replace(submissions: Submission[]): void {
    this.#submissions = submissions;
    this.#firstPending = 0;
  }

  #scheduleExpiry(deadlineMs: MonotonicMs): void {
    if (deadlineMs >= this.#timerDueMs) return;
    this.#cancelTimer();
    this.#timerDueMs = deadlineMs;
    const delayMs = Math.max(0, deadlineMs - this.#clock.monotonicMs());
    this.#cancelTimer = this.#clock.after(delayMs, () => this.expire());
  }
}

type Mergeable = Pick<Submission, "payloads" | "bytes" | "lock"> & BatchConditions;
type BatchConditions = Partial<Pick<Submission, "requestId" | "ifLast">>;

/** Returns how many calls from `calls[from]` on fit into one request: at least one. */
export function batchLength(submissions: readonly Mergeable[], from: number): number {
  const first = submissions[from]!;
  if (needsOwnRequest(first)) return 1;
  let entries = first.payloads.length;
  let { bytes } = first;
  let end = from + 1;
  for (; end < submissions.length; end++) {
    const next = submissions[end]!;
    entries += next.payloads.length;
    bytes += next.bytes;
    const fits = entries <= MAX_BATCH_ENTRIES && bytes <= MAX_BATCH_BYTES;
    if (!fits || needsOwnRequest(next) || !isSameLock(next.lock, first.lock)) break;
  }
  return end - from;
}

/** A request of its own: under a name, or compared with the last entry. */
export function needsOwnRequest({
  requestId: name = null,
  ifLast = null,
}: BatchConditions): boolean {
  return name !== null || ifLast !== null;
}

function isSameLock(a: HeldLock | null, b: HeldLock | null): boolean {
  return a === b || (a?.name === b?.name && a?.token === b?.token);
}

/** Bytes of the payloads' array; throws for what no record can hold. */
export function validateEntries(payloads: readonly Uint8Array[]): number {
  let largestBytes = 0;
  let bytes = 5;
  for (const { length } of payloads) {
    if (length > largestBytes) largestBytes = length;
    bytes += payloadBytes(length);
  }
  if (payloads.length === 0)
    throw new RaftError("INVALID_ARGUMENT", "nothing was appended: the list of entries is empty", {
      advice: "Retry with at least one entry.",
    });
  if (largestBytes > MAX_ENTRY_BYTES)
    throw new RaftError(
      "INVALID_ARGUMENT",
      `nothing was appended: an entry has ${largestBytes} bytes, but the limit is ${MAX_ENTRY_BYTES} bytes`,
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
