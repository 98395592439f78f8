/** One order of entries on its way into the log, each entry once. A program has as many as it likes
 *  over one client: they share its socket, its connections and its datagrams, and nothing else.
 *  What one of them waits for holds up no other.
 *
 *  To the cluster a session is (client id, sequences from 1, bornAt). Calls of one turn, and
 *  whatever gathers while WINDOW requests are in flight, become one request and so one record. If a
 *  request ends without a response, the session takes nothing new. Requests that provably never
 *  entered the log move to a fresh session. The others stay, and unknown-calls.ts fills the gap
 *  before them. */

import { createHash } from "node:crypto";
import type { LogIndex, MonotonicMs } from "../base/types.ts";
import { entriesText } from "../diagnostics/format.ts";
import type { Entropy } from "../os/clock.ts";
import { type AppendRequest, encodeRequest } from "../protocol/requests.ts";
import { freeMemory } from "../transport/buffer-pool.ts";
import { toHex } from "../transport/bytes.ts";
import { type ResponseTo, Call, type Rejection, REJECTION_ACTIONS } from "./call.ts";
import { RaftError } from "./errors.ts";
import { notAppendedError, appendError } from "./failures.ts";
import { type SendOptions, SEND_OPTION_RULES } from "./options.ts";
import type { RpcClient } from "./rpc.ts";
import { validateEntries, needsOwnRequest, SendQueue, type Submission } from "./send-queue.ts";
import type { AppendResult } from "./types.ts";
import { createAppendRequest, UnknownCalls } from "./unknown-calls.ts";
import { checkArgument, checkOptions, RULES } from "./validation.ts";

/** The default timeout of an append, in the library, the command line and the HTTP gateway. */
export const DEFAULT_SEND_TIMEOUT_MS = 5_000;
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
    const canMove = isExpired || REJECTION_ACTIONS[code] !== "stop";
    // What was printed stands for copies that this process knows nothing of.
    const isGeneratedId = name !== null && parseRequestId(name).sessionStartIndex !== 0;
    if (!canMove || verdict !== "safe" || isGeneratedId) {
      for (const submission of request.submissions) this.#reject(request, submission);
    } else if (isExpired) {
      this.#group.rpc.tracker.handleSessionExpired(session.sessionStartIndex);
      session.isExpired ||= !session.isRetired;
    }
    // These two refusals mean that its sequence numbers are in use, so it leaves no gap.
    const isSequenceInUse = code === "bad request" || (code === "session expired" && !isExpired);
    this.#abandon(request, verdict === "safe" && !isSequenceInUse);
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
    this.#abandon(request, request.outcome === "safe");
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
      : later.findIndex(({ outcome: verdict }) => verdict === "safe");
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

// ---------------------------------------------------------------------------------------------
// One request for entries on its way into the log, and the calls whose entries are in it.

/** A session as the cluster knows it: a row in its table. A `Session` uses one after the other, for
 *  each gap ends one, and a request with --request-id or --if-last is one by itself. As a
 *  RequestId it is the name of its next request. */
interface ClusterSession extends SessionPosition {
  firstSequence: number;
  /** 0: it begins with the first copy of its first request. */
  sessionStartIndex: LogIndex;
  /** Requests under way. */
  requestsInFlight: number;
  /** Something in it ended without an answer: it takes nothing new. */
  isRetired: boolean;
  /** The cluster did: nothing in it has failed, so all of it moves to the next one, in order. */
  isExpired: boolean;
}

/** `name`: its caller's own, or one that was printed. */
function createClusterSession(entropy: Entropy, name: string | null = null): ClusterSession {
  const initialState = { requestsInFlight: 0, isRetired: false, isExpired: false };
  if (name !== null) return { ...parseRequestId(name), ...initialState };
  return {
    clientId: generateClientId(entropy),
    firstSequence: 1,
    sessionStartIndex: 0,
    ...initialState,
  };
}

type AppendedResponse = ResponseTo<AppendRequest>;

/** What becomes of it; a returned deadline lets it go on. */
type AppendResultHandler = (
  request: AppendCall,
  response: AppendedResponse | null,
  nowMs: MonotonicMs,
) => MonotonicMs | void;

class AppendCall extends Call<AppendRequest> {
  readonly session: ClusterSession;
  readonly submissions: readonly Submission[];
  readonly #ended: AppendResultHandler;
  readonly #unknownCalls: UnknownCalls;

  constructor(
    request: AppendRequest,
    session: ClusterSession,
    submissions: readonly Submission[],
    onResult: AppendResultHandler,
    unknownCalls: UnknownCalls,
  ) {
    super(request, "leader", firstDeadlineMs(submissions));
    this.session = session;
    this.submissions = submissions;
    this.#ended = onResult;
    this.#unknownCalls = unknownCalls;
  }

  /** As its caller wrote it; null: it has none. */
  get name(): string | null {
    return this.submissions[0]?.requestId ?? null;
  }

  /** The session is born with the first copy: by that a leader tells one that was forgotten from a
   *  new one, and no late copy of a call enters the log a second time. */
  override encode(sessionStart: LogIndex | null): Uint8Array | null {
    const { session, request } = this;
    session.sessionStartIndex ||= sessionStart ?? 0;
    const { sessionStartIndex } = session;
    if (sessionStartIndex === 0) return null;
    const body = encodeRequest(
      request.sessionStartIndex === sessionStartIndex ? request : { ...request, sessionStartIndex },
    );
    // The body has them.
    freeMemory(request.payloads);
    return body;
  }

  /** A session of this client may be forgotten before it began, where the first node that was met
   *  is far behind: then it begins anew, once no other copy is open. */
  override isFinalRejection(rejection: Rejection): boolean {
    const isOwnSessionExpired = rejection.code === "session expired" && this.name === null;
    return super.isFinalRejection(rejection) && (!isOwnSessionExpired || this.outcome === "safe");
  }

  override expire(nowMs: MonotonicMs): void {
    super.expire(nowMs);
    for (const submission of this.submissions) submission.deadlineMs = this.deadlineMs;
  }

  override recordRejection(attemptId: number, rejection: Rejection): void {
    super.recordRejection(attemptId, rejection);
    if (rejection.code !== "out of order" || rejection.number === null) return;
    const position = this.positionOf(this.submissions[0]!);
    this.#unknownCalls.maybeFillGap(position, rejection.number, this.deadlineMs);
  }

  handleResult(response: AppendedResponse | null, nowMs: MonotonicMs): MonotonicMs | void {
    return this.#ended(this, response, nowMs);
  }

  /** Under which the entries of one of its calls can be repeated. */
  requestIdOf(submission: Submission): string {
    return submission.requestId ?? formatRequestId(this.positionOf(submission));
  }

  /** Returns the position of one of its calls in the session. */
  positionOf(submission: Submission): SessionPosition {
    let { firstSequence } = this.request;
    for (const earlier of this.submissions) {
      if (earlier === submission) break;
      firstSequence += earlier.payloads.length;
    }
    return {
      clientId: this.session.clientId,
      firstSequence,
      sessionStartIndex: this.session.sessionStartIndex,
    };
  }
}

function entriesOf(submissions: readonly Submission[]): readonly Uint8Array[] {
  const [first] = submissions;
  if (submissions.length === 1 && first !== undefined) return first.payloads;
  const entries: Uint8Array[] = [];
  for (const { payloads } of submissions) for (const payload of payloads) entries.push(payload);
  return entries;
}

function firstDeadlineMs(submissions: readonly Submission[]): MonotonicMs {
  let firstMs = Infinity;
  for (const { deadlineMs, isSettled: settled } of submissions)
    if (!settled) firstMs = Math.min(firstMs, deadlineMs);
  return firstMs;
}

// ---------------------------------------------------------------------------------------------
// What all sessions of a client share.

/** Further calls are refused, and safe to repeat. */
const MAX_PENDING_ENTRIES = 100_000;
/** 64 MiB of entries, and at most 10 bytes around each. */
const MAX_PENDING_BYTES = 65 << 20;

export class SessionGroup {
  readonly rpc: RpcClient;
  readonly entropy: Entropy;
  /** Of one call, ms. */
  readonly timeoutMs: number;
  readonly unknownCalls: UnknownCalls;
  /** Those that are not closed. */
  readonly openSessions = new Set<Session>();
  #deferred: (() => void)[] = [];
  /** Held for the callers: what waits and what is under way, until its call is answered. */
  #pendingEntries = 0;
  #pendingBytes = 0;

  constructor(calls: RpcClient, entropy: Entropy, timeoutMs = DEFAULT_SEND_TIMEOUT_MS) {
    this.rpc = calls;
    this.entropy = entropy;
    this.unknownCalls = new UnknownCalls(calls);
    this.timeoutMs = timeoutMs;
  }

  /** Calls `run` once after everything that has already arrived was taken in, in the order of the
   *  asking. What all sessions gathered leaves together, and one order to the clock serves them
   *  all. */
  defer(run: () => void): void {
    if (this.#deferred.push(run) > 1) return;
    this.rpc.clock.defer(() => {
      const pending = this.#deferred;
      this.#deferred = [];
      for (const callback of pending) callback();
    });
  }

  /** Throws when there is no room; otherwise it is counted until its release. */
  reserve(submission: Submission): void {
    const { payloads, bytes } = submission;
    const entries = this.#pendingEntries + payloads.length;
    if (entries > MAX_PENDING_ENTRIES || this.#pendingBytes + bytes > MAX_PENDING_BYTES)
      throw notAppendedError(
        new RaftError(
          "QUEUE_FULL",
          `this client's send queue is full (${entriesText(this.#pendingEntries)} not acknowledged yet)`,
        ),
        submission,
      );
    this.#pendingEntries = entries;
    this.#pendingBytes += bytes;
  }

  release({ payloads, bytes }: Submission): void {
    this.#pendingEntries -= payloads.length;
    this.#pendingBytes -= bytes;
  }
}

// ---------------------------------------------------------------------------------------------
// Names.

/** The name of one request, the same in every process that repeats it: who sent it, its place in
 *  that client's order, and when the client was born.
 *
 *      9f2c81d07a6b5c4d-1-2s        16 hex digits of the client id, then sequence and bornAt in base 36 */
interface SessionPosition {
  /** 32 hex digits. */
  readonly clientId: string;
  readonly firstSequence: number;
  /** 0: a name that a user chose, remembered while its client is among the last 65,536. Each call
   *  gives it a `sessionStartIndex` of its own before it leaves. */
  readonly sessionStartIndex: LogIndex;
}

/** 64 random bits are enough for a client id and short enough to be typed; the rest of it is
 *  zero. */
const CLIENT_ID_HEX_DIGITS = 16;
const GENERATED_ID_PATTERN = new RegExp(
  `^([0-9a-f]{${CLIENT_ID_HEX_DIGITS}})-([0-9a-z]{1,11})-([0-9a-z]{1,11})$`,
);

/** A client id for a new session. */
export function generateClientId(entropy: Entropy): string {
  return toHex(entropy(CLIENT_ID_HEX_DIGITS / 2)).padEnd(32, "0");
}

/** What a person copies to finish a request without adding it twice. */
export function formatRequestId({
  clientId,
  firstSequence,
  sessionStartIndex,
}: SessionPosition): string {
  return `${clientId.slice(0, CLIENT_ID_HEX_DIGITS)}-${firstSequence.toString(36)}-${sessionStartIndex.toString(36)}`;
}

/** Reads a printed request id; any other text is a user's own name and is hashed to a client id. */
export function parseRequestId(text: string): SessionPosition {
  const match = GENERATED_ID_PATTERN.exec(text);
  const firstSequence = Number.parseInt(match?.[2] ?? "", 36);
  const sessionStartIndex = Number.parseInt(match?.[3] ?? "", 36);
  if (match !== null && isPositiveInteger(firstSequence) && isPositiveInteger(sessionStartIndex)) {
    return { clientId: (match[1] ?? "").padEnd(32, "0"), firstSequence, sessionStartIndex };
  }
  const clientId = createHash("sha256").update(text).digest("hex").slice(0, 32);
  return { clientId, firstSequence: 1, sessionStartIndex: 0 };
}

function isPositiveInteger(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1;
}
