/** Defines the call that appends a batch of entries, and the session to which the call belongs. */

import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { Entropy } from "../os/entropy.ts";
import { encodeRequest } from "../protocol/request-codec.ts";
import type { AppendRequest } from "../protocol/requests.ts";
import { freeMemory } from "../transport/buffer-pool.ts";
import { type ResponseTo, Call, type Rejection } from "./call.ts";
import {
  type SessionPosition,
  generateClientId,
  formatRequestId,
  parseRequestId,
} from "./request-id.ts";
import type { Submission } from "./send-queue.ts";
import { UnknownCalls } from "./unknown-calls.ts";

export class AppendCall extends Call<AppendRequest> {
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
    return (
      super.isFinalRejection(rejection) && (!isOwnSessionExpired || this.outcome === "not applied")
    );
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

export type AppendedResponse = ResponseTo<AppendRequest>;

/** What becomes of it; a returned deadline lets it go on. */
export type AppendResultHandler = (
  request: AppendCall,
  response: AppendedResponse | null,
  nowMs: MonotonicMs,
) => MonotonicMs | void;

/** A session as the cluster knows it: a row in its table. A `Session` uses one after the other, for
 *  each gap ends one, and a request with --request-id or --if-last is one by itself. As a
 *  RequestId it is the name of its next request. */
export interface ClusterSession extends SessionPosition {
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
export function createClusterSession(entropy: Entropy, name: string | null = null): ClusterSession {
  const initialState = { requestsInFlight: 0, isRetired: false, isExpired: false };
  if (name !== null) return { ...parseRequestId(name), ...initialState };
  return {
    clientId: generateClientId(entropy),
    firstSequence: 1,
    sessionStartIndex: 0,
    ...initialState,
  };
}

export function firstDeadlineMs(submissions: readonly Submission[]): MonotonicMs {
  let firstMs = Infinity;
  for (const { deadlineMs, isSettled: settled } of submissions)
    if (!settled) firstMs = Math.min(firstMs, deadlineMs);
  return firstMs;
}
