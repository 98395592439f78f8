/**
 * Defines a call: one request, together with the state of all attempts to deliver it.
 *
 * An attempt is one transmission of the request. The client can never know that an attempt was
 * lost, so an attempt stays open until a node rejects that very attempt. A forwarded attempt stays
 * open until the rejection returns through the forwarding node. An error reports that a retry is
 * safe only if no attempt is open.
 */

import type { LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import { encodeRequest } from "../formats/request-codec.ts";
import type { Request } from "../formats/requests.ts";
import type { Rejection, RejectionCode, Response } from "../formats/responses.ts";
import type { NodeConnection, Remote } from "../network/transport/types.ts";

/**
 * The effect of a call that has not succeeded. "not applied" means that no attempt has taken effect
 * or can take effect later. "unknown" means that an attempt may have taken effect, or still may.
 */
export type CallOutcome = "not applied" | "unknown";

/**
 * The client's reaction to each rejection code:
 *
 * - `redirect`: Look for the leader, because this node accepts no writes now.
 * - `retry`: Send the request again after a backoff, because the cause may be temporary.
 * - `fail`: Give up, because a retry would get the same rejection.
 */
export const REJECTION_ACTIONS: Readonly<Record<RejectionCode, "redirect" | "retry" | "fail">> = {
  "not leader": "redirect",
  "no leader": "redirect",
  "not bootstrapped": "redirect",
  "not member": "redirect",
  transferring: "redirect",
  stopping: "redirect",
  busy: "retry",
  "out of order": "retry",
  "disk full": "retry",
  unknown: "retry",
  corrupt: "retry",
  "session expired": "fail",
  "last index mismatch": "fail",
  "too large": "fail",
  "configuration changed": "fail",
  outdated: "fail",
  forbidden: "fail",
  trimmed: "fail",
  "bad request": "fail",
};

/** The type of the successful response to each type of request. */
const RESPONSE_TYPES = {
  append: "appended",
  read: "records",
  readIndex: "readIndex",
  status: "status",
  leader: "leader",
  stop: "done",
  transfer: "done",
  members: "done",
  retention: "retained",
  trim: "retained",
  sessions: "sessions",
  readEntries: "entries",
  resume: "done",
  reportBackup: "done",
  revocations: "revocations",
  changeRevocations: "done",
  storeState: "storeState",
  clearStore: "storeState",
  serviceAppend: "appended",
  storeAppend: "applied",
  trace: "trace",
  store: "store",
} as const satisfies Record<Request["type"], Response["type"]>;

type ResponsesByRequestType = {
  readonly [T in Request["type"]]: Extract<Response, { readonly type: (typeof RESPONSE_TYPES)[T] }>;
};
/** The successful response to a request of type `R`. */
export type ResponseTo<R extends Request> = ResponsesByRequestType[R["type"]];

/** The node that must handle a call: the current leader, any node, or the node with a given ID. */
export type CallTarget = "leader" | "any" | NodeId;

/**
 * The time that several requests share, because they are the steps of one operation. If a step
 * times out, its error reports the wait since `startedMs`, and not the time that was left for it.
 */
export interface TimeLimit {
  readonly startedMs: MonotonicMs;
  readonly deadlineMs: MonotonicMs;
  /** The caller's signal, which ends the time early. The error then reports the abort. */
  readonly signal?: AbortSignal | undefined;
}

/** What the routing and the retries must know about a request, apart from its target. */
export interface CallTraits {
  /**
   * True if only a node of the client's current cluster may respond, and not one that a restored or
   * recovered cluster has superseded.
   */
  readonly needsCurrentCluster?: boolean;
  /** True if a call for any node should try the leader first. */
  readonly prefersLeader?: boolean;
  /** True if the call should neither retransmit nor time out while a large response arrives. */
  readonly hasLargeResponse?: boolean;
  /**
   * True if a long poll for any node stays with the node that has received it, although the route
   * of its next attempt has moved on to another node.
   */
  readonly waitsAtReceiver?: boolean;
  /** The time from which the rejection "busy" ends the call, if no other attempt is open. */
  readonly busyDeadlineMs?: MonotonicMs;
}

/** One transmission of a call's request. */
export interface Attempt {
  readonly call: Call;
  readonly sentMs: MonotonicMs;
  readonly to: NodeConnection;
  /**
   * The value of `to.remote` at the time of sending. The transport replaces that object when it
   * starts to reach the node at another address.
   */
  readonly remote: Remote;
  /** The time for which the request is known to have been uploading. It is 0 on a fast link. */
  uploadMs: number;
}

/** The size from which a needless copy of a request costs more than a late retransmission. */
const LARGE_REQUEST_BYTES = 16_384;

const NO_TRAITS: CallTraits = {};

/**
 * The state of one request that `RpcClient` is delivering. A subclass decides what to do with the
 * result.
 */
export abstract class Call<R extends Request = Request> {
  readonly request: R;
  readonly target: CallTarget;
  /** The time at which the call times out. Infinity if the call runs until it is canceled. */
  deadlineMs: MonotonicMs;
  /** The encoded request, which all attempts share. Null until the first attempt is prepared. */
  body: Uint8Array | null = null;
  traits = NO_TRAITS;
  /** The number of attempts since the last response or rejection, or since the route changed. */
  unansweredAttempts = 0;
  /**
   * The time at which the call started. The older a call is, the longer it waits between attempts.
   */
  startedMs: MonotonicMs = 0;
  /** The number of rejections after which the call has backed off. */
  rejections = 0;
  /** The ID of the most recent attempt, or 0 before the first attempt. */
  lastAttemptId = 0;
  /**
   * The node that was sent the oldest open attempt, or that rejected the call if no attempt is
   * open. Null before the first attempt.
   */
  nodeId: NodeId | null = null;
  /**
   * Whether the latest attempt is a large request that had not fully reached the node at the last
   * check.
   */
  isUploading = false;
  /**
   * The most recent rejection, which explains the failure if the call times out. Null if there was
   * none.
   */
  lastRejection: Rejection | null = null;
  /** The rejection that made the call fail. Null if no rejection has ended the call. */
  finalRejection: Rejection | null = null;
  /** Whether an attempt was still open when a later attempt was most recently rejected. */
  hasEarlierOpenAttempt = false;
  /**
   * Whether a retry by the user may still append this call's entries, even if all of the call's own
   * attempts were rejected. The outcome of a pinned call is reported as unknown, and the call stays
   * in its session.
   */
  isPinned = false;
  /**
   * The term of the newest leader that the call has tried. The call follows a redirect to a later
   * term immediately, and any other redirect only after a backoff.
   */
  attemptedTerm = 0;
  /** Whether the call is waiting to retry after a rejection, or is waiting for a route. */
  isBackingOff = false;
  /** Whether the call has finished or was canceled. */
  isDone = false;
  /** The time at which the next attempt is due. */
  nextAttemptMs: MonotonicMs = Infinity;
  /**
   * The IDs of the attempts that have not been rejected and may still succeed. There is rarely more
   * than one.
   */
  openAttemptIds: number[] = [];
  /**
   * Whether a rejection has proved that no attempt can take effect, not even an attempt that is
   * still open.
   */
  #canNeverApply = false;

  constructor(request: R, target: CallTarget, deadlineMs: MonotonicMs) {
    this.request = request;
    this.target = target;
    this.deadlineMs = deadlineMs;
  }

  /**
   * Receives the result of the call.
   *
   * @param response - The successful response, or null if the call was rejected or has timed out.
   * @returns After a timeout, a new deadline if the call should continue.
   */
  abstract handleResult(response: ResponseTo<R> | null, nowMs: MonotonicMs): MonotonicMs | void;

  /**
   * Encodes the request before the first attempt.
   *
   * @param _sessionStartIndex - A committed index at which a new session can start, or null if the
   *   client knows none yet.
   * @returns The encoded request, or null if the call must wait for `_sessionStartIndex`.
   */
  encode(_sessionStartIndex: LogIndex | null): Uint8Array | null {
    return encodeRequest(this.request);
  }

  /** Moves the deadline of the call, and of every caller that waits for it, to `nowMs`. */
  expire(nowMs: MonotonicMs): void {
    this.deadlineMs = Math.min(this.deadlineMs, nowMs);
  }

  /** Reports whether `response` has the type that this call's request expects. */
  isAnsweredBy(response: Response): response is ResponseTo<R> {
    return response.type === RESPONSE_TYPES[this.request.type];
  }

  /** Records that an attempt was sent to node `to`. */
  recordAttempt(attemptId: number, to: NodeId): void {
    if (this.openAttemptIds.push(attemptId) === 1) this.nodeId = to;
    this.lastAttemptId = attemptId;
  }

  /**
   * Records the rejection of an attempt, and closes the attempt. The code "unknown" leaves the
   * attempt open, because its entries may be in the log.
   */
  recordRejection(attemptId: number, rejection: Rejection): void {
    this.lastRejection = rejection;
    this.hasEarlierOpenAttempt = this.openAttemptIds.some((other) => other < attemptId);
    if (rejection.code === "unknown") return;
    // If an entry after the index `ifLast` is committed, then no other attempt can succeed either.
    const ifLast = "ifLast" in this.request ? this.request.ifLast : null;
    const isConditionOutdated =
      rejection.code === "last index mismatch" &&
      ifLast !== null &&
      (rejection.number ?? 0) > ifLast;
    if (isConditionOutdated) this.#canNeverApply = true;
    this.openAttemptIds = this.openAttemptIds.filter((other) => other !== attemptId);
  }

  /** Reports whether a rejection ends the call, even if other attempts are still open. */
  isFinalRejection({ code }: Rejection): boolean {
    return REJECTION_ACTIONS[code] === "fail";
  }

  /** Whether a copy of the request would take a noticeable share of a slow link. */
  get isLarge(): boolean {
    return (this.body?.length ?? 0) >= LARGE_REQUEST_BYTES;
  }

  /** The effect that the call has had if it fails now. */
  get outcome(): CallOutcome {
    return this.#canNeverApply || (this.openAttemptIds.length === 0 && !this.isPinned)
      ? "not applied"
      : "unknown";
  }
}
