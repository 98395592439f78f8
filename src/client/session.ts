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
import { type AnswerTo, Call, type Refusal, REFUSALS } from "./call.ts";
import { RaftError } from "./errors.ts";
import { notAppendedError, appendError } from "./failures.ts";
import type { SendOptions } from "./options.ts";
import type { Calls } from "./rpc.ts";
import { checkEntries, isAlone, SendQueue, type Submission } from "./send-queue.ts";
import type { AppendResult } from "./types.ts";
import { appendRequest, UnknownCalls } from "./unknown-calls.ts";

/** The default timeout of an append, in the library, the command line and the HTTP gateway. */
export const DEFAULT_SEND_TIMEOUT_MS = 5_000;
const UTF8 = new TextEncoder();
const NO_OPTIONS: SendOptions = {};

/** Requests of one session under way at once, in the order of their sequences. */
const WINDOW = 4;
/** Requests under way at once, most of them sessions of their own. */
const REQUESTS_MAX = 1_000;

export type Entry = string | Uint8Array;

export class Session {
  readonly #shared: Sessions;
  readonly #queue: SendQueue;
  #session: ClusterSession;
  /** In the order of their making. Hardly ever more than four. */
  readonly #requests: AppendCall[] = [];
  /** Calls so far. */
  #calls = 0;
  #closed = false;
  #pumpSoon = false;
  readonly #pumpNow = (): void => this.#pump();
  readonly #ended: Ended = (request, answer, nowMs) => {
    if (answer !== null) return this.#landed(request, answer, nowMs);
    const { endedBy } = request;
    return endedBy === null ? this.#late(request, nowMs) : this.#refused(request, endedBy);
  };

  /** Made by `RaftClient.session`. */
  constructor(shared: Sessions) {
    this.#shared = shared;
    this.#session = newSession(shared.entropy);
    this.#queue = new SendQueue(shared.calls.clock, (submission) => this.#reject(null, submission));
    shared.open.add(this);
  }

  /** Adds entries, as one: all of them or none, with consecutive indexes. Calls of one session
   *  enter the log in the order of the calls as long as none of them fails. */
  send(
    entries: Entry | readonly Entry[],
    options: SendOptions = NO_OPTIONS,
  ): Promise<AppendResult> {
    return new Promise((resolve, reject) => {
      const { calls, timeoutMs } = this.#shared;
      calls.check();
      if (this.#closed)
        throw new RaftError("CLOSED", "this session is closed", {
          advice: "Nothing was appended. It is safe to retry in another session.",
        });
      const payloads = payloadsOf(entries);
      const startedMs = calls.clock.monotonicMs();
      const submission: Submission = {
        payloads,
        bytes: checkEntries(payloads),
        place: this.#calls++,
        name: options.requestId ?? null,
        ifLast: options.ifLast ?? null,
        lock: options.lock ?? null,
        startedMs,
        deadlineMs: startedMs + (options.timeoutMs ?? timeoutMs),
        resolve,
        reject,
        settled: false,
        forget: null,
      };
      this.#shared.hold(submission);
      this.#queue.push(submission);
      this.#wake();
      if (options.signal !== undefined) this.#heed(options.signal, submission);
    });
  }

  /** Ends what is under way in it: what waits is rejected as if its time were over. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#shared.open.delete(this);
    for (const request of this.#requests) {
      for (const submission of request.submissions) this.#reject(request, submission);
      this.#shared.calls.cancel(request);
    }
    this.#requests.length = 0;
    this.#queue.close();
  }

  /** When the caller gives up, it is as if its time were over. */
  #heed(signal: AbortSignal, submission: Submission): void {
    const abandon = (): void => {
      submission.deadlineMs = this.#shared.calls.clock.monotonicMs();
      const request = this.#requests.find(({ submissions }) => submissions.includes(submission));
      if (request === undefined) this.#queue.expire();
      else this.#shared.calls.setDeadline(request, submission.deadlineMs);
    };
    signal.addEventListener("abort", abandon);
    submission.forget = () => signal.removeEventListener("abort", abandon);
    if (signal.aborted) abandon();
  }

  /** After this turn, so that the calls of one turn become one request. */
  #wake(): void {
    if (this.#pumpSoon) return;
    this.#pumpSoon = true;
    this.#shared.afterTurn(this.#pumpNow);
  }

  #pump(): void {
    this.#pumpSoon = false;
    for (let next = this.#queue.first; next !== undefined; next = this.#queue.first) {
      if (isAlone(next) ? this.#requests.length >= REQUESTS_MAX : this.#windowIsFull()) return;
      this.#start(this.#take(next), this.#requests.length);
    }
  }

  #start(request: AppendCall, at: number): void {
    this.#requests.splice(at, 0, request);
    request.session.inflight++;
    this.#shared.calls.start(request);
  }

  /** Those left over in a broken session do not hold up the next one, unless they are about to move
   *  to it: whoever came first must not find the later ones there. */
  #windowIsFull(): boolean {
    const { inflight, broken, forgotten } = this.#session;
    return broken ? forgotten && inflight > 0 : inflight >= WINDOW;
  }

  /** The next request, which begins with `next`. */
  #take(next: Submission): AppendCall {
    const { entropy } = this.#shared;
    let session = this.#session;
    if (isAlone(next)) session = newSession(entropy, next.name);
    else if (session.broken) this.#session = session = newSession(entropy);
    const submissions = this.#queue.takeBatch();
    const request = this.#newRequest(session, session.firstSequence, submissions);
    session.firstSequence += request.request.count;
    return request;
  }

  #newRequest(
    session: ClusterSession,
    firstSequence: number,
    submissions: readonly Submission[],
  ): AppendCall {
    const { clientId, bornAt } = session;
    const { ifLast, lock } = submissions[0]!;
    const position = { clientId, firstSequence, bornAt };
    const request = appendRequest(position, entriesOf(submissions), ifLast, lock);
    return new AppendCall(request, session, submissions, this.#ended, this.#shared.unknownCalls);
  }

  #landed(
    request: AppendCall,
    { index: firstIndex, term, timeMs, holders, duplicate: wasThere }: Appended,
    nowMs: MonotonicMs,
  ): void {
    this.#leave(request);
    // Without a name it is this call's own copy that was there already.
    const duplicate = request.name !== null && wasThere;
    let index = firstIndex;
    for (const submission of request.submissions) {
      const count = submission.payloads.length;
      const tookMs = nowMs - submission.startedMs;
      if (!submission.settled) {
        this.#settle(submission);
        submission.resolve({ index, count, term, timeMs, duplicate, persistedOn: holders, tookMs });
      }
      index += count;
    }
    for (const other of this.#requests)
      if (other.session === request.session) this.#shared.calls.nudge(other);
    if (this.#queue.first !== undefined) this.#wake();
  }

  #refused(request: AppendCall, { code, number }: Refusal): void {
    const { session, name, verdict } = request;
    if (code === "bad request" && request.submissions[0]!.settled && request.submissions.length > 1)
      return this.#dropFirstCall(request);
    // In a session that was forgotten or has a gap, and nothing of this request is open.
    const isForgotten = code === "forgotten" && number === null;
    const moves = isForgotten || REFUSALS[code] !== "stop";
    // What was printed stands for copies that this process knows nothing of.
    const isPrinted = name !== null && parseRequestId(name).bornAt !== 0;
    if (!moves || verdict !== "safe" || isPrinted) {
      for (const submission of request.submissions) this.#reject(request, submission);
    } else if (isForgotten) {
      this.#shared.calls.finder.forgot(session.bornAt);
      session.forgotten ||= !session.broken;
    }
    // These two refusals mean that its sequence numbers are in use, so it leaves no gap.
    const isTaken = code === "bad request" || (code === "forgotten" && !isForgotten);
    this.#dissolve(request, verdict === "safe" && !isTaken);
  }

  /** Continues a merged request without its first call, which a retry has appended separately. The
   *  leader rejects a request that overlaps the log in part, so no copy of the old one can
   *  enter. */
  #dropFirstCall(request: AppendCall): void {
    const rest = request.submissions.slice(1);
    const { firstSequence } = request.positionOf(rest[0]!);
    const shorter = this.#newRequest(request.session, firstSequence, rest);
    shorter.isPinned = true;
    shorter.node = request.node;
    const at = this.#requests.indexOf(request);
    this.#leave(request);
    this.#start(shorter, at);
  }

  /** Some of its callers have waited long enough. */
  #late(request: AppendCall, nowMs: MonotonicMs): MonotonicMs | void {
    for (const submission of request.submissions)
      if (submission.deadlineMs <= nowMs) this.#reject(request, submission);
    const waiting = request.submissions.filter(({ settled }) => !settled);
    if (waiting.length > 0 && request.verdict === "unknown") return firstDeadlineMs(waiting);
    // Those that were told "safe to retry" must not be added by this client any more.
    this.#dissolve(request, request.verdict === "safe");
  }

  /** Removes a request from its session, which then takes nothing new. If a request leaves a gap
   *  that nothing will fill, no later one can enter the log either: their callers go back to the
   *  queue for a fresh session. Later requests that certainly have not entered move for the same
   *  reason, so that they do not depend on a request whose outcome is unknown. */
  #dissolve(request: AppendCall, leavesGap: boolean): void {
    const { session } = request;
    session.broken = true;
    const later = this.#requests
      .slice(this.#requests.indexOf(request) + 1)
      .filter((other) => other.session === session);
    const firstMoving = leavesGap ? 0 : later.findIndex(({ verdict }) => verdict === "safe");
    const moving = [request, ...(firstMoving < 0 ? [] : later.slice(firstMoving))];
    for (const one of moving) {
      this.#shared.calls.cancel(one);
      this.#leave(one);
    }
    const submissions = moving.flatMap((one) => one.submissions);
    this.#queue.putBack(submissions.filter(({ settled }) => !settled));
    this.#wake();
  }

  #leave(request: AppendCall): void {
    const at = this.#requests.indexOf(request);
    if (at < 0) return;
    if (at === 0) this.#requests.shift();
    else this.#requests.splice(at, 1);
    request.session.inflight--;
  }

  #settle(submission: Submission): void {
    submission.settled = true;
    submission.forget?.();
    this.#shared.release(submission);
  }

  /** `request` null: it was never in one. */
  #reject(request: AppendCall | null, submission: Submission): void {
    if (submission.settled) return;
    this.#settle(submission);
    const requestId = request?.idOf(submission) ?? null;
    if (request?.verdict === "unknown" && !isAlone(submission)) this.#pin(request, submission);
    const around = this.#shared.calls.around(submission.startedMs);
    submission.reject(appendError(request, submission, requestId, around));
  }

  /** Ensures that a retry under the request ID of `submission` can finish: all earlier sequence
   *  numbers of its session must reach the log. */
  #pin(request: AppendCall, submission: Submission): void {
    // The entries may be encoded again, and the caller may now reuse its buffers.
    submission.payloads = submission.payloads.map((payload) => new Uint8Array(payload));
    this.#shared.unknownCalls.add(request.positionOf(submission), submission);
    for (const earlier of this.#requests) {
      if (earlier.session === request.session) earlier.isPinned = true;
      if (earlier === request) return;
    }
  }
}

function payloadsOf(entries: Entry | readonly Entry[]): readonly Uint8Array[] {
  if (typeof entries === "string") return [UTF8.encode(entries)];
  if (entries instanceof Uint8Array) return [entries];
  return entries.map((entry) => (typeof entry === "string" ? UTF8.encode(entry) : entry));
}

// ---------------------------------------------------------------------------------------------
// One request for entries on its way into the log, and the calls whose entries are in it.

/** A session as the cluster knows it: a row in its table. A `Session` uses one after the other, for
 *  each gap ends one, and a request with --request-id or --if-last is one by itself. As a
 *  RequestId it is the name of its next request. */
interface ClusterSession extends RequestId {
  firstSequence: number;
  /** 0: it begins with the first copy of its first request. */
  bornAt: LogIndex;
  /** Requests under way. */
  inflight: number;
  /** Something in it ended without an answer: it takes nothing new. */
  broken: boolean;
  /** The cluster did: nothing in it has failed, so all of it moves to the next one, in order. */
  forgotten: boolean;
}

/** `name`: its caller's own, or one that was printed. */
function newSession(entropy: Entropy, name: string | null = null): ClusterSession {
  const fresh = { inflight: 0, broken: false, forgotten: false };
  if (name !== null) return { ...parseRequestId(name), ...fresh };
  return { clientId: newClientId(entropy), firstSequence: 1, bornAt: 0, ...fresh };
}

type Appended = AnswerTo<AppendRequest>;

/** What becomes of it; a returned deadline lets it go on. */
type Ended = (
  request: AppendCall,
  answer: Appended | null,
  nowMs: MonotonicMs,
) => MonotonicMs | void;

class AppendCall extends Call<AppendRequest> {
  readonly session: ClusterSession;
  readonly submissions: readonly Submission[];
  readonly #ended: Ended;
  readonly #unknownCalls: UnknownCalls;

  constructor(
    request: AppendRequest,
    session: ClusterSession,
    submissions: readonly Submission[],
    ended: Ended,
    unknownCalls: UnknownCalls,
  ) {
    super(request, "leader", firstDeadlineMs(submissions));
    this.session = session;
    this.submissions = submissions;
    this.#ended = ended;
    this.#unknownCalls = unknownCalls;
  }

  /** As its caller wrote it; null: it has none. */
  get name(): string | null {
    return this.submissions[0]?.name ?? null;
  }

  /** The session is born with the first copy: by that a leader tells one that was forgotten from a
   *  new one, and no late copy of a call enters the log a second time. */
  override encode(sessionStart: LogIndex | null): Uint8Array | null {
    const { session, request } = this;
    session.bornAt ||= sessionStart ?? 0;
    const { bornAt } = session;
    if (bornAt === 0) return null;
    const body = encodeRequest(request.bornAt === bornAt ? request : { ...request, bornAt });
    // The body has them.
    freeMemory(request.payloads);
    return body;
  }

  /** A session of this client may be forgotten before it began, where the first node that was met
   *  is far behind: then it begins anew, once no other copy is open. */
  override isEndedBy(refusal: Refusal): boolean {
    const isOwn = refusal.code === "forgotten" && this.name === null;
    return super.isEndedBy(refusal) && (!isOwn || this.verdict === "safe");
  }

  override expire(nowMs: MonotonicMs): void {
    super.expire(nowMs);
    for (const submission of this.submissions) submission.deadlineMs = this.deadlineMs;
  }

  override refused(copy: number, refusal: Refusal): void {
    super.refused(copy, refusal);
    if (refusal.code !== "expected" || refusal.number === null) return;
    const position = this.positionOf(this.submissions[0]!);
    this.#unknownCalls.maybeFillGap(position, refusal.number, this.deadlineMs);
  }

  ended(answer: Appended | null, nowMs: MonotonicMs): MonotonicMs | void {
    return this.#ended(this, answer, nowMs);
  }

  /** Under which the entries of one of its calls can be repeated. */
  idOf(submission: Submission): string {
    return submission.name ?? renderRequestId(this.positionOf(submission));
  }

  /** Returns the position of one of its calls in the session. */
  positionOf(submission: Submission): RequestId {
    let { firstSequence } = this.request;
    for (const before of this.submissions) {
      if (before === submission) break;
      firstSequence += before.payloads.length;
    }
    return { clientId: this.session.clientId, firstSequence, bornAt: this.session.bornAt };
  }
}

function entriesOf(submissions: readonly Submission[]): readonly Uint8Array[] {
  const [first] = submissions;
  if (submissions.length === 1 && first !== undefined) return first.payloads;
  const all: Uint8Array[] = [];
  for (const { payloads } of submissions) for (const payload of payloads) all.push(payload);
  return all;
}

function firstDeadlineMs(submissions: readonly Submission[]): MonotonicMs {
  let firstMs = Infinity;
  for (const { deadlineMs, settled } of submissions)
    if (!settled) firstMs = Math.min(firstMs, deadlineMs);
  return firstMs;
}

// ---------------------------------------------------------------------------------------------
// What all sessions of a client share.

/** Further calls are refused, and safe to repeat. */
const HELD_ENTRIES_MAX = 100_000;
/** 64 MiB of entries, and at most 10 bytes around each. */
const HELD_BYTES_MAX = 65 << 20;

export class Sessions {
  readonly calls: Calls;
  readonly entropy: Entropy;
  /** Of one call, ms. */
  readonly timeoutMs: number;
  readonly unknownCalls: UnknownCalls;
  /** Those that are not closed. */
  readonly open = new Set<Session>();
  #afterTurn: (() => void)[] = [];
  /** Held for the callers: what waits and what is under way, until its call is answered. */
  #entries = 0;
  #bytes = 0;

  constructor(calls: Calls, entropy: Entropy, timeoutMs = DEFAULT_SEND_TIMEOUT_MS) {
    this.calls = calls;
    this.entropy = entropy;
    this.unknownCalls = new UnknownCalls(calls);
    this.timeoutMs = timeoutMs;
  }

  /** Calls `run` once after everything that has already arrived was taken in, in the order of the
   *  asking. What all sessions gathered leaves together, and one order to the clock serves them
   *  all. */
  afterTurn(run: () => void): void {
    if (this.#afterTurn.push(run) > 1) return;
    this.calls.clock.defer(() => {
      const waiting = this.#afterTurn;
      this.#afterTurn = [];
      for (const each of waiting) each();
    });
  }

  /** Throws when there is no room; otherwise it is counted until its release. */
  hold(submission: Submission): void {
    const { payloads, bytes } = submission;
    const entries = this.#entries + payloads.length;
    if (entries > HELD_ENTRIES_MAX || this.#bytes + bytes > HELD_BYTES_MAX)
      throw notAppendedError(
        new RaftError(
          "QUEUE_FULL",
          `this client's send queue is full (${entriesText(this.#entries)} not acknowledged yet)`,
        ),
        submission,
      );
    this.#entries = entries;
    this.#bytes += bytes;
  }

  release({ payloads, bytes }: Submission): void {
    this.#entries -= payloads.length;
    this.#bytes -= bytes;
  }
}

// ---------------------------------------------------------------------------------------------
// Names.

/** The name of one request, the same in every process that repeats it: who sent it, its place in
 *  that client's order, and when the client was born.
 *
 *      9f2c81d07a6b5c4d-1-2s        16 hex digits of the client id, then sequence and bornAt in base 36 */
interface RequestId {
  /** 32 hex digits. */
  readonly clientId: string;
  readonly firstSequence: number;
  /** 0: a name that a user chose, remembered while its client is among the last 65,536. Each call
   *  gives it a `bornAt` of its own before it leaves. */
  readonly bornAt: LogIndex;
}

/** 64 random bits are enough for a client id and short enough to be typed; the rest of it is
 *  zero. */
const CLIENT_HEX = 16;
const PRINTED = new RegExp(`^([0-9a-f]{${CLIENT_HEX}})-([0-9a-z]{1,11})-([0-9a-z]{1,11})$`);

/** A client id for a new session. */
export function newClientId(entropy: Entropy): string {
  return toHex(entropy(CLIENT_HEX / 2)).padEnd(32, "0");
}

/** What a person copies to finish a request without adding it twice. */
export function renderRequestId({ clientId, firstSequence, bornAt }: RequestId): string {
  return `${clientId.slice(0, CLIENT_HEX)}-${firstSequence.toString(36)}-${bornAt.toString(36)}`;
}

/** Reads a printed request id; any other text is a user's own name and is hashed to a client id. */
export function parseRequestId(text: string): RequestId {
  const match = PRINTED.exec(text);
  const firstSequence = Number.parseInt(match?.[2] ?? "", 36);
  const bornAt = Number.parseInt(match?.[3] ?? "", 36);
  if (match !== null && isPlace(firstSequence) && isPlace(bornAt)) {
    return { clientId: (match[1] ?? "").padEnd(32, "0"), firstSequence, bornAt };
  }
  const clientId = createHash("sha256").update(text).digest("hex").slice(0, 32);
  return { clientId, firstSequence: 1, bornAt: 0 };
}

function isPlace(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 1;
}
