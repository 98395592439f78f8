/** One order of entries on its way into the log, each entry once. A program has as many as it likes
 *  over one client: they share its socket, its connections and its datagrams, and nothing else.
 *  What one of them waits for holds up no other.
 *
 *  To the cluster a session is (client id, sequences from 1, bornAt). Calls of one turn, and
 *  whatever gathers while WINDOW requests are in flight, become one request and so one record. If a
 *  request ends without a response, the session takes nothing new. Requests that provably never
 *  entered the log move to a fresh session. The others stay, and unknown-calls.ts fills the gap
 *  before them. */

import type { MonotonicMs } from "../base/types.ts";
import {
  type ClusterSession,
  createClusterSession,
  type AppendedResponse,
  type AppendResultHandler,
  AppendCall,
  firstDeadlineMs,
} from "./append-call.ts";
import { type Rejection, REJECTION_ACTIONS } from "./call.ts";
import { RaftError } from "./errors.ts";
import { appendError } from "./failures.ts";
import { type SendOptions, SEND_OPTION_RULES } from "./options.ts";
import { parseRequestId } from "./request-id.ts";
import { validateEntries, needsOwnRequest, SendQueue, type Submission } from "./send-queue.ts";
import { SessionGroup } from "./session-group.ts";
import type { AppendResult } from "./types.ts";
import { createAppendRequest } from "./unknown-calls.ts";
import { checkArgument, checkOptions, RULES } from "./validation.ts";

const UTF8 = new TextEncoder();
const NO_OPTIONS: SendOptions = {};
/** Requests of one session under way at once, in the order of their sequences. */
const MAX_SESSION_REQUESTS = 4;
/** Requests under way at once, most of them sessions of their own. */
const MAX_TOTAL_REQUESTS = 1_000;

export type Entry = string | Uint8Array;

export class Session {
  readonly #group: SessionGroup;
  readonly #queue: SendQueue;
  #clusterSession: ClusterSession;
  /** In the order of their making. Hardly ever more than four. */
  readonly #requests: AppendCall[] = [];
  /** Calls so far. */
  #nextOrder = 0;
  #isClosed = false;
  #isFlushScheduled = false;
  readonly #flushCallback = (): void => this.#flush();
  readonly #onResult: AppendResultHandler = (request, response, nowMs) => {
    if (response !== null) return this.#handleAppended(request, response, nowMs);
    const { finalRejection: endedBy } = request;
    return endedBy === null
      ? this.#handleTimeout(request, nowMs)
      : this.#handleRejected(request, endedBy);
  };

  /** Made by `RaftClient.session`. */
  constructor(group: SessionGroup) {
    this.#group = group;
    this.#clusterSession = createClusterSession(group.entropy);
    this.#queue = new SendQueue(group.rpc.clock, (submission) => this.#reject(null, submission));
    group.openSessions.add(this);
  }

  /** Adds entries, as one: all of them or none, with consecutive indexes. Calls of one session
   *  enter the log in the order of the calls as long as none of them fails. */
  send(
    entries: Entry | readonly Entry[],
    options: SendOptions = NO_OPTIONS,
  ): Promise<AppendResult> {
    return new Promise((resolve, reject) => {
      checkArgument("entries", entries, RULES.entries);
      if (options !== NO_OPTIONS) checkOptions(options, SEND_OPTION_RULES);
      const { rpc: calls, timeoutMs } = this.#group;
      calls.throwIfUnusable();
      if (this.#isClosed)
        throw new RaftError("CLOSED", "this session is closed", {
          advice: "Nothing was appended. It is safe to retry in another session.",
        });
      const payloads = toPayloads(entries);
      const startedMs = calls.clock.monotonicMs();
      const submission: Submission = {
        payloads,
        bytes: validateEntries(payloads),
        order: this.#nextOrder++,
        requestId: options.requestId ?? null,
        ifLast: options.ifLast ?? null,
        lock: options.lock ?? null,
        startedMs,
        deadlineMs: startedMs + (options.timeoutMs ?? timeoutMs),
        resolve,
        reject,
        isSettled: false,
        removeAbortListener: null,
      };
      this.#group.reserve(submission);
      this.#queue.push(submission);
      this.#scheduleFlush();
      if (options.signal !== undefined) this.#watchAbortSignal(options.signal, submission);
    });
  }

  /** Ends what is under way in it: what waits is rejected as if its time were over. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#group.openSessions.delete(this);
    for (const request of this.#requests) {
      for (const submission of request.submissions) this.#reject(request, submission);
      this.#group.rpc.cancel(request);
    }
    this.#requests.length = 0;
    this.#queue.close();
  }

  /** When the caller gives up, it is as if its time were over. */
  #watchAbortSignal(signal: AbortSignal, submission: Submission): void {
    const abort = (): void => {
      submission.deadlineMs = this.#group.rpc.clock.monotonicMs();
      const request = this.#requests.find(({ submissions }) => submissions.includes(submission));
      if (request === undefined) this.#queue.expire();
      else this.#group.rpc.setDeadline(request, submission.deadlineMs);
    };
    signal.addEventListener("abort", abort);
    submission.removeAbortListener = () => signal.removeEventListener("abort", abort);
    if (signal.aborted) abort();
  }

  /** After this turn, so that the calls of one turn become one request. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#group.defer(this.#flushCallback);
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    for (let next = this.#queue.first; next !== undefined; next = this.#queue.first) {
      if (
        needsOwnRequest(next) ? this.#requests.length >= MAX_TOTAL_REQUESTS : this.#isWindowFull()
      )
        return;
      this.#start(this.#takeRequest(next), this.#requests.length);
    }
  }

  #start(request: AppendCall, position: number): void {
    this.#requests.splice(position, 0, request);
    request.session.requestsInFlight++;
    this.#group.rpc.start(request);
  }

  /** Those left over in a broken session do not hold up the next one, unless they are about to move
   *  to it: whoever came first must not find the later ones there. */
  #isWindowFull(): boolean {
    const {
      requestsInFlight: inflight,
      isRetired: broken,
      isExpired: forgotten,
    } = this.#clusterSession;
    return broken ? forgotten && inflight > 0 : inflight >= MAX_SESSION_REQUESTS;
  }

  /** The next request, which begins with `next`. */
  #takeRequest(next: Submission): AppendCall {
    const { entropy } = this.#group;
    let session = this.#clusterSession;
    if (needsOwnRequest(next)) session = createClusterSession(entropy, next.requestId);
    else if (session.isRetired) this.#clusterSession = session = createClusterSession(entropy);
    const submissions = this.#queue.takeBatch();
    const request = this.#createRequest(session, session.firstSequence, submissions);
    session.firstSequence += request.request.count;
    return request;
  }

  #createRequest(
    session: ClusterSession,
    firstSequence: number,
    submissions: readonly Submission[],
  ): AppendCall {
    const { clientId, sessionStartIndex } = session;
    const { ifLast, lock } = submissions[0]!;
    const position = { clientId, firstSequence, sessionStartIndex };
    const request = createAppendRequest(position, entriesOf(submissions), ifLast, lock);
    return new AppendCall(request, session, submissions, this.#onResult, this.#group.unknownCalls);
  }

  #handleAppended(
    request: AppendCall,
    {
      index: firstIndex,
      term,
      timeMs,
      persistedOn: holders,
      duplicate: wasInLog,
    }: AppendedResponse,
    nowMs: MonotonicMs,
  ): void {
    this.#remove(request);
    // Without a name it is this call's own copy that was there already.
    const duplicate = request.name !== null && wasInLog;
    let index = firstIndex;
    for (const submission of request.submissions) {
      const count = submission.payloads.length;
      const tookMs = nowMs - submission.startedMs;
      if (!submission.isSettled) {
        this.#settle(submission);
        submission.resolve({ index, count, term, timeMs, duplicate, persistedOn: holders, tookMs });
      }
      index += count;
    }
    for (const other of this.#requests)
      if (other.session === request.session) this.#group.rpc.retryNow(other);
    if (this.#queue.first !== undefined) this.#scheduleFlush();
  }

  #handleRejected(request: AppendCall, { code, number }: Rejection): void {
    const { session, name, outcome: verdict } = request;
    if (
      code === "bad request" &&
      request.submissions[0]!.isSettled &&
      request.submissions.length > 1
    )
      return this.#dropFirstSubmission(request);
    // In a session that was forgotten or has a gap, and nothing of this request is open.
    const isExpired = code === "session expired" && number === null;
    const canMove = isExpired || REJECTION_ACTIONS[code] !== "fail";
    // What was printed stands for copies that this process knows nothing of.
    const isGeneratedId = name !== null && parseRequestId(name).sessionStartIndex !== 0;
    if (!canMove || verdict !== "not applied" || isGeneratedId) {
      for (const submission of request.submissions) this.#reject(request, submission);
    } else if (isExpired) {
      this.#group.rpc.tracker.handleSessionExpired(session.sessionStartIndex);
      session.isExpired ||= !session.isRetired;
    }
    // These two refusals mean that its sequence numbers are in use, so it leaves no gap.
    const isSequenceInUse = code === "bad request" || (code === "session expired" && !isExpired);
    this.#abandon(request, verdict === "not applied" && !isSequenceInUse);
  }

  /** Continues a merged request without its first call, which a retry has appended separately. The
   *  leader rejects a request that overlaps the log in part, so no copy of the old one can
   *  enter. */
  #dropFirstSubmission(request: AppendCall): void {
    const rest = request.submissions.slice(1);
    const { firstSequence } = request.positionOf(rest[0]!);
    const shorter = this.#createRequest(request.session, firstSequence, rest);
    shorter.isPinned = true;
    shorter.nodeId = request.nodeId;
    const position = this.#requests.indexOf(request);
    this.#remove(request);
    this.#start(shorter, position);
  }

  /** Some of its callers have waited long enough. */
  #handleTimeout(request: AppendCall, nowMs: MonotonicMs): MonotonicMs | void {
    for (const submission of request.submissions)
      if (submission.deadlineMs <= nowMs) this.#reject(request, submission);
    const pending = request.submissions.filter(({ isSettled: settled }) => !settled);
    if (pending.length > 0 && request.outcome === "unknown") return firstDeadlineMs(pending);
    // Those that were told "safe to retry" must not be added by this client any more.
    this.#abandon(request, request.outcome === "not applied");
  }

  /** Removes a request from its session, which then takes nothing new. If a request leaves a gap
   *  that nothing will fill, no later one can enter the log either: their callers go back to the
   *  queue for a fresh session. Later requests that certainly have not entered move for the same
   *  reason, so that they do not depend on a request whose outcome is unknown. */
  #abandon(request: AppendCall, leavesGap: boolean): void {
    const { session } = request;
    session.isRetired = true;
    const later = this.#requests
      .slice(this.#requests.indexOf(request) + 1)
      .filter((other) => other.session === session);
    const firstMoving = leavesGap
      ? 0
      : later.findIndex(({ outcome: verdict }) => verdict === "not applied");
    const moving = [request, ...(firstMoving < 0 ? [] : later.slice(firstMoving))];
    for (const moved of moving) {
      this.#group.rpc.cancel(moved);
      this.#remove(moved);
    }
    const submissions = moving.flatMap((one) => one.submissions);
    this.#queue.requeue(submissions.filter(({ isSettled: settled }) => !settled));
    this.#scheduleFlush();
  }

  #remove(request: AppendCall): void {
    const position = this.#requests.indexOf(request);
    if (position < 0) return;
    if (position === 0) this.#requests.shift();
    else this.#requests.splice(position, 1);
    request.session.requestsInFlight--;
  }

  #settle(submission: Submission): void {
    submission.isSettled = true;
    submission.removeAbortListener?.();
    this.#group.release(submission);
  }

  /** `request` null: it was never in one. */
  #reject(request: AppendCall | null, submission: Submission): void {
    if (submission.isSettled) return;
    this.#settle(submission);
    const requestId = request?.requestIdOf(submission) ?? null;
    if (request?.outcome === "unknown" && !needsOwnRequest(submission))
      this.#pin(request, submission);
    const around = this.#group.rpc.failureContext(submission.startedMs);
    submission.reject(appendError(request, submission, requestId, around));
  }

  /** Ensures that a retry under the request ID of `submission` can finish: all earlier sequence
   *  numbers of its session must reach the log. */
  #pin(request: AppendCall, submission: Submission): void {
    // The entries may be encoded again, and the caller may now reuse its buffers.
    submission.payloads = submission.payloads.map((payload) => new Uint8Array(payload));
    this.#group.unknownCalls.add(request.positionOf(submission), submission);
    for (const earlier of this.#requests) {
      if (earlier.session === request.session) earlier.isPinned = true;
      if (earlier === request) return;
    }
  }
}

function toPayloads(entries: Entry | readonly Entry[]): readonly Uint8Array[] {
  if (typeof entries === "string") return [UTF8.encode(entries)];
  if (entries instanceof Uint8Array) return [entries];
  return entries.map((entry) => (typeof entry === "string" ? UTF8.encode(entry) : entry));
}

function entriesOf(submissions: readonly Submission[]): readonly Uint8Array[] {
  const [first] = submissions;
  if (submissions.length === 1 && first !== undefined) return first.payloads;
  const entries: Uint8Array[] = [];
  for (const { payloads } of submissions) for (const payload of payloads) entries.push(payload);
  return entries;
}
