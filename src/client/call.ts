/** One request under way, and what can be said of it at any moment, from the fates of its copies.
 *
 *  A copy is one frame handed to the wire. Whether it was lost is never known, so a copy is open
 *  until a refusal of that very copy came back; a copy that another node hands on is open until the
 *  refusal of that one came back through it. An error says that a retry is safe only if no copy is
 *  open. */

import type { LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import { encodeRequest } from "../protocol/request-codec.ts";
import type { Request } from "../protocol/requests.ts";
import type { RejectionCode, Response } from "../protocol/responses.ts";

/** safe: none of its copies is in the log or can enter it any more (exit code 4); unknown: 5. */
export type CallOutcome = "not applied" | "unknown";

export type Rejection = Extract<Response, { type: "rejected" }>;

/** elsewhere: whoever says so takes no entries now, and another node may already lead; after:
 *  repeat this copy, as the situation may change; stop: repeating would change nothing. */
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
  "lock lost": "fail",
};

/** What each request is answered with, unless it is refused. */
const RESPONSE_TYPES = {
  append: "appended",
  lockedAppend: "appended",
  read: "records",
  readIndex: "readIndex",
  status: "status",
  leader: "leader",
  stop: "done",
  transfer: "done",
  members: "done",
  retention: "retained",
  trim: "retained",
  leases: "leases",
  sessions: "sessions",
  readEntries: "entries",
  resume: "done",
  // It is sent without a call, and only older nodes respond.
  caller: "rejected",
} as const satisfies Record<Request["type"], Response["type"]>;

type ResponsesByRequestType = {
  readonly [T in Request["type"]]: Extract<Response, { readonly type: (typeof RESPONSE_TYPES)[T] }>;
};
export type ResponseTo<R extends Request> = ResponsesByRequestType[R["type"]];

export type CallTarget = "leader" | "any" | NodeId;

export abstract class Call<R extends Request = Request> {
  readonly request: R;
  readonly target: CallTarget;
  /** Infinity: until it is cancelled. */
  deadlineMs: MonotonicMs;
  /** What its copies carry; null: none has left. */
  body: Uint8Array | null = null;
  /** A copy follows after this, ms, however often there was no answer; null: they become rarer. */
  retryIntervalMs: number | null = null;
  /** Since the last answer of any kind. */
  unansweredAttempts = 0;
  /** Its age says how much is asked around for it. */
  startedMs: MonotonicMs = 0;
  rejections = 0;
  lastAttemptId = 0;
  /** Who was sent the oldest of its open copies, or has refused it; null: none has left. */
  nodeId: NodeId | null = null;
  /** The last copy was on its way when it was last looked at, and has to wait for its turn. */
  isUploading = false;
  /** Why it was not done so far. */
  lastRejection: Rejection | null = null;
  /** What ended it, if it was refused for good. */
  finalRejection: Rejection | null = null;
  /** Whether a copy from before the most recently rejected one has had no final response. */
  hasEarlierOpenAttempt = false;
  /** Whether a retry of this or a later call may append its entries, whatever became of its own
   *  copies. It then stays in its session and is never reported as safe to send again. */
  isPinned = false;
  /** The highest term whose leader was tried: a redirect within it is followed only after a
   *  rest. */
  attemptedTerm = 0;
  isBackingOff = false;
  isDone = false;
  /** When its next copy is due. */
  nextAttemptMs: MonotonicMs = Infinity;
  /** Copies that were not refused: they may still be answered. Hardly ever more than one. */
  openAttemptIds: number[] = [];
  /** Whatever became of them, none can enter the log any more. */
  #canNeverApply = false;

  constructor(request: R, target: CallTarget, deadlineMs: MonotonicMs) {
    this.request = request;
    this.target = target;
    this.deadlineMs = deadlineMs;
  }

  /** Called once, with its answer or with null: it was refused, or its time is over. Then a
   *  returned deadline lets it go on. */
  abstract handleResult(response: ResponseTo<R> | null, nowMs: MonotonicMs): MonotonicMs | void;

  /** Makes its body, before the first copy leaves; null: not enough is known of the cluster.
   *  `sessionStart`: see `LeaderTracker`. */
  encode(_sessionStart: LogIndex | null): Uint8Array | null {
    return encodeRequest(this.request);
  }

  /** Moves the deadline of the call, and of every caller that waits for it, to `nowMs`. */
  expire(nowMs: MonotonicMs): void {
    this.deadlineMs = Math.min(this.deadlineMs, nowMs);
  }

  isAnsweredBy(response: Response): response is ResponseTo<R> {
    return response.type === RESPONSE_TYPES[this.request.type];
  }

  recordAttempt(attemptId: number, to: NodeId): void {
    if (this.openAttemptIds.push(attemptId) === 1) this.nodeId = to;
    this.lastAttemptId = attemptId;
  }

  /** That copy was answered with a refusal. "unknown" leaves it open: it may be in the log. */
  recordRejection(attemptId: number, rejection: Rejection): void {
    this.lastRejection = rejection;
    this.hasEarlierOpenAttempt = this.openAttemptIds.some((other) => other < attemptId);
    if (rejection.code === "unknown") return;
    // The last committed user entry is behind `ifLast` for ever, for every copy; and a lock that is
    // lost is never had again by the same token.
    const ifLast = "ifLast" in this.request ? this.request.ifLast : null;
    const isOutdated =
      rejection.code === "last index mismatch" &&
      ifLast !== null &&
      (rejection.number ?? 0) > ifLast;
    if (isOutdated || rejection.code === "lock lost") this.#canNeverApply = true;
    this.openAttemptIds = this.openAttemptIds.filter((other) => other !== attemptId);
  }

  /** Whether that refusal of one copy ends it, whatever becomes of the others. */
  isFinalRejection({ code }: Rejection): boolean {
    return REJECTION_ACTIONS[code] === "fail";
  }

  get outcome(): CallOutcome {
    return this.#canNeverApply || (this.openAttemptIds.length === 0 && !this.isPinned)
      ? "not applied"
      : "unknown";
  }
}
