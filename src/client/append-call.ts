/** Defines the call that appends a batch of entries, and the session to which the call belongs. */

import type { LogIndex, MonotonicMs } from "../base/types.ts";
import type { Entropy } from "../base/os/entropy.ts";
import { encodeRequest } from "../formats/request-codec.ts";
import type { AppendRequest } from "../formats/requests.ts";
import type { Rejection } from "../formats/responses.ts";
import { freeMemory } from "../network/transport/buffer-pool.ts";
import { type ResponseTo, Call } from "./call.ts";
import type { GapFiller } from "./gap-filler.ts";
import {
  type SessionPosition,
  generateClientId,
  formatRequestId,
  parseRequestId,
} from "./request-id.ts";
import type { Submission } from "./send-queue.ts";

/**
 * The time after which a busy leader ends a call with a chosen request ID. A leader that cannot
 * tell whether the ID is new is busy until any earlier use is a minute old, and then appends the
 * entries. A retry that starts within 30 s of the first attempt must not wait for that.
 */
const MAX_BUSY_WITH_REQUEST_ID_MS = 20_000;

/** A call that appends the entries of one or more `send` calls as a single record. */
export class AppendCall extends Call<AppendRequest> {
  readonly session: ClusterSession;
  /** The `send` calls whose entries the request contains, in order. */
  readonly submissions: readonly Submission[];
  readonly #onResult: AppendResultHandler;
  readonly #gapFiller: GapFiller;

  constructor(
    request: AppendRequest,
    session: ClusterSession,
    submissions: readonly Submission[],
    onResult: AppendResultHandler,
    gapFiller: GapFiller,
  ) {
    super(request, "leader", firstDeadlineMs(submissions));
    this.session = session;
    this.submissions = submissions;
    this.#onResult = onResult;
    this.#gapFiller = gapFiller;
    if (this.requestId !== null && session.sessionStartIndex === 0)
      this.traits = { busyDeadlineMs: submissions[0]!.startedMs + MAX_BUSY_WITH_REQUEST_ID_MS };
  }

  /** The request ID that the caller supplied, or null if the caller supplied none. */
  get requestId(): string | null {
    return this.submissions[0]?.requestId ?? null;
  }

  /**
   * Encodes the request, and fixes the session's start index if this is the session's first
   * request.
   *
   * The start index lets a leader distinguish an expired session from a new one, so that a delayed
   * attempt is never appended a second time.
   */
  override encode(currentStartIndex: LogIndex | null): Uint8Array | null {
    const { session, request } = this;
    session.sessionStartIndex ||= currentStartIndex ?? 0;
    const { sessionStartIndex } = session;
    if (sessionStartIndex === 0) return null;
    const body = encodeRequest(
      request.sessionStartIndex === sessionStartIndex ? request : { ...request, sessionStartIndex },
    );
    // Free the payloads, because the encoded body now contains a copy of them.
    freeMemory(request.payloads);
    return body;
  }

  /**
   * Reports whether a rejection ends the call.
   *
   * A new session can be rejected as expired if its start index came from a lagging node. The call
   * then waits until no attempt is open, so that it can safely move to another session.
   *
   * A call that is blocked by a gap in a retired session also moves as soon as no attempt is open.
   * The gap may never be filled, and all later calls are waiting for this one.
   */
  override isFinalRejection(rejection: Rejection): boolean {
    if (rejection.code === "out of order")
      return this.session.isRetired && this.outcome === "not applied";
    const isOwnSessionExpired = rejection.code === "session expired" && this.requestId === null;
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
    if (this.isFinalRejection(rejection)) return;
    const position = this.positionOf(this.submissions[0]!);
    this.#gapFiller.maybeFillGap(position, rejection.number, this.deadlineMs);
  }

  handleResult(response: AppendedResponse | null, nowMs: MonotonicMs): MonotonicMs | void {
    const isStillBusy =
      this.lastRejection?.code === "busy" && nowMs >= (this.traits.busyDeadlineMs ?? Infinity);
    if (response === null && isStillBusy) this.expire(nowMs);
    return this.#onResult(this, response, nowMs);
  }

  /** Returns the request ID under which the user can retry one of this call's submissions. */
  requestIdOf(submission: Submission): string {
    return submission.requestId ?? formatRequestId(this.positionOf(submission));
  }

  /** Returns the position in the session of one of this call's submissions. */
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

/** The leader's response to an append that it has committed. */
export type AppendedResponse = ResponseTo<AppendRequest>;

/**
 * Receives the response to an append, or null after a rejection or timeout. After a timeout, the
 * handler can return a new deadline to continue the call.
 */
export type AppendResultHandler = (
  request: AppendCall,
  response: AppendedResponse | null,
  nowMs: MonotonicMs,
) => MonotonicMs | void;

/**
 * A session as the cluster sees it: one client ID with its sequence numbers.
 *
 * A `Session` starts a new `ClusterSession` after each failed request. A request with a request ID
 * or `ifLast` has a `ClusterSession` to itself.
 */
export interface ClusterSession extends SessionPosition {
  /** The sequence number of the first entry of the next request. */
  firstSequence: number;
  /**
   * A commit index from the time when the session started. 0 until the first request is encoded.
   */
  sessionStartIndex: LogIndex;
  /** The number of this session's requests that have not finished. */
  requestsInFlight: number;
  /**
   * Whether a request of this session has failed. A retired session gets no new requests, and the
   * next session starts only when this one has no request in flight.
   */
  isRetired: boolean;
}

/**
 * Creates the session that `requestId` identifies, or a session with a random client ID if
 * `requestId` is null.
 */
export function createClusterSession(
  entropy: Entropy,
  requestId: string | null = null,
): ClusterSession {
  const initialState = { requestsInFlight: 0, isRetired: false };
  if (requestId !== null) return { ...parseRequestId(requestId), ...initialState };
  return {
    clientId: generateClientId(entropy),
    firstSequence: 1,
    sessionStartIndex: 0,
    ...initialState,
  };
}

/**
 * Returns the earliest deadline among the unsettled submissions, or Infinity if all are settled.
 */
export function firstDeadlineMs(submissions: readonly Submission[]): MonotonicMs {
  let firstMs = Infinity;
  for (const { deadlineMs, isSettled } of submissions)
    if (!isSettled) firstMs = Math.min(firstMs, deadlineMs);
  return firstMs;
}
