/**
 * Builds the `RaftError` for a call that failed. The code and the message depend on the last
 * rejection that the call received and on what the reachable nodes report about the cluster.
 */

import { formatNodes } from "../base/lists.ts";
import { isError } from "../base/realm.ts";
import type { LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import { diagnoseDiscovery, formatResolvedNames } from "../diagnostics/discovery-problems.ts";
import { formatLatency } from "../diagnostics/durations.ts";
import { asParagraph, lines } from "../diagnostics/format.ts";
import { commandMessageContext } from "../diagnostics/message-context.ts";
import { formatUnreachableSince } from "../diagnostics/messages/availability.ts";
import {
  formatTrimBlocked,
  formatTrimmedRead,
  parseBlockingStateMachine,
  SAVE_SNAPSHOT_ADVICE,
} from "../diagnostics/request-failures.ts";
import type { Request } from "../formats/requests.ts";
import type { Rejection, RejectionCode } from "../formats/responses.ts";
import { majorityOf } from "../raft/membership.ts";
import { type Call, REJECTION_ACTIONS, type CallTarget } from "./call.ts";
import { causeOfFailure, diagnoseStatus, diagnoseUnreachable } from "./status/diagnosis.ts";
import { groupByCluster } from "./discovered-clusters.ts";
import {
  reworded,
  RaftError,
  RETRY_WILL_FAIL,
  SAFE_TO_RETRY,
  statusOfError,
  type RaftErrorDetails,
  type RaftErrorOptions,
  type StatusDetails,
} from "./errors.ts";
import { isLate } from "./failure-detector.ts";
import type { LeaderTracker } from "./leader-tracker.ts";
import type { Submission } from "./send-queue.ts";
import { lacksDiskQuorum } from "./status/quorum.ts";
import { peerNameOfRow } from "./status/rows.ts";
import { mergeStatus } from "./status/status.ts";
import { MIN_DISCOVERY_MS } from "./timeouts.ts";
import type { ClusterStatus, RetentionInfo } from "./types.ts";

/**
 * A node counts as responsive if it sent a datagram within this time, even if the failed call was
 * shorter.
 */
const RECENT_CONTACT_MS = 1_000;
const SAME_ID_ADVICE =
  "It is safe to retry with the same request ID. Do not change the ID, because an earlier attempt may have succeeded.";
const NO_LEADER_REACHABLE = "no leader is reachable from this machine";
const SESSION_GAP_REASON = "an earlier append of the same session is not in the log";
const RETRY_IN_ORDER_ADVICE = "Retry the appends of a session in their original order.";

/** The reason for each rejection, for responses that carry no text of their own. */
const REJECTION_REASONS: Readonly<Record<RejectionCode, string>> = {
  "not leader": "the node is not the leader",
  "no leader": NO_LEADER_REACHABLE,
  "not bootstrapped": "the cluster has not been bootstrapped yet",
  "not member": "the node is not a member of the cluster",
  transferring: "a leadership transfer is in progress",
  stopping: "the node is shutting down",
  busy: "the leader is too busy to accept the request",
  "out of order": SESSION_GAP_REASON,
  "disk full": "the cluster does not have enough free disk space",
  unknown: "the leader changed before the request was committed",
  corrupt: "the node's copy of the log is corrupt",
  "session expired": "the client session has expired",
  "last index mismatch": "the log does not end with the expected entry",
  "too large": "the request is too large",
  "configuration changed": "the membership changed while the request was in flight",
  outdated: "the cluster changed while the request was in flight",
  forbidden: "this client is not authorized to send the request",
  trimmed: "the requested entries have been trimmed",
  "bad request": "the request is invalid",
};

/** The entries of one `send` call, and the request ID that the caller chose for them, if any. */
type Append = Pick<Submission, "kind" | "payloads" | "requestId">;

/** An action of the caller that ends a call before its timeout, in the words of a message. */
export type Interruption =
  | "the client was closed"
  | "the session was closed"
  | "the call was aborted";

/** The advice for an interrupted call that had no effect. */
const INTERRUPTION_ADVICE: Readonly<Record<Interruption, string>> = {
  "the client was closed": "Nothing was changed. It is safe to retry with a new client.",
  "the session was closed": "Nothing was changed. It is safe to retry in another session.",
  "the call was aborted": "Nothing was changed. It is safe to retry with a new signal.",
};

/** The client's view of the cluster at the moment when a call fails. */
export interface FailureContext {
  readonly tracker: LeaderTracker;
  /** The time for which the call has been waiting. */
  readonly waitedMs: number;
  readonly nowMs: MonotonicMs;
  /** The action with which the caller ended the call, or null if there was none. */
  readonly interruption: Interruption | null;
  /** The reason if all nodes have refused this machine during the call. Null otherwise. */
  readonly refusal: string | null;
}

/**
 * Returns an `UNREACHABLE` error that reports where the client searched and what it discovered.
 *
 * @param name - The request ID that the caller chose for an append, or null.
 * @param advice - The advice to use if the call has no request ID.
 */
export function unreachableError(
  { tracker, waitedMs }: FailureContext,
  name: string | null = null,
  advice = SAFE_TO_RETRY,
): RaftError {
  const { key } = tracker;
  const report = tracker.discoveryReport();
  const unrelated = tracker.unrelatedNodes()[0]?.remote;
  const details = {
    cluster: key.cluster,
    unrelatedClusterId: unrelated?.hello.clusterId ?? undefined,
    auth: key.auth,
    interfaces: report.interfaces,
    methods: report.methods,
    seconds: waitedMs / 1_000,
    discovered: groupByCluster(report.discovered, key),
    diagnostics: diagnoseDiscovery(report, key),
  };
  const summary = `cannot reach cluster "${key.cluster}": no node responded within ${formatLatency(waitedMs)}`;
  return new RaftError("UNREACHABLE", [summary, ...formatResolvedNames(report)].join("\n"), {
    details,
    requestId: name,
    hint: asParagraph(diagnoseUnreachable(details, commandMessageContext(key.cluster)).message),
    advice: name === null ? advice : SAME_ID_ADVICE,
  });
}

/** Returns the details and the hint of an error that the state of the cluster explains. */
export function explainedBy(status: ClusterStatus | null): RaftErrorOptions & {
  readonly details: StatusDetails;
} {
  const cause =
    status && causeOfFailure(diagnoseStatus(status, commandMessageContext(status.cluster)));
  return { details: { status }, hint: cause && asParagraph(cause.message) };
}

/**
 * Returns the error for entries that this call certainly did not append. An earlier call with the
 * same request ID may have appended them.
 *
 * @param reason - The error that describes the cause. The result has the same code and details.
 */
export function notAppendedError(reason: RaftError, append: Append): RaftError {
  const requestId = append.requestId;
  const advice = requestId === null ? "It is safe to retry." : SAME_ID_ADVICE;
  return reworded(reason, `${formatNotAppended(append)}: ${reason.summary}`, { advice, requestId });
}

function formatNotAppended(append: Append): string {
  return `${formatEntriesWere(append)} not appended${append.requestId === null ? "" : " by this attempt"}`;
}

function formatEntriesWere({ kind, payloads }: Append): string {
  if (kind === "command") return "the command was";
  return payloads.length === 1 ? "the entry was" : "the entries were";
}

/**
 * Returns the error for entries that were not acknowledged.
 *
 * @param call - The request that carried the entries, or null if they never left the send queue.
 * @param requestId - The ID with which the append can be retried without creating a duplicate.
 */
export function appendError(
  call: Call | null,
  append: Append,
  requestId: string | null,
  context: FailureContext,
): RaftError {
  const { requestId: name } = append;
  const rejection = call?.finalRejection ?? null;
  if (rejection?.code === "session expired")
    return expiredRequestIdError(append, rejection.number !== null);
  if (call?.outcome === "unknown") {
    const advice = `The append may or may not have been committed. To avoid a duplicate, retry only with request ID ${requestId}.`;
    return unacknowledgedError(formatEntriesWere(append), call, { requestId, advice }, context);
  }
  if (rejection !== null) return rejectedAppendError(rejection, append);
  if (context.interruption !== null) {
    const reason = timeoutError(call?.lastRejection ?? null, "leader", context);
    const advice = name === null ? reason.advice : SAME_ID_ADVICE;
    const summary = `${formatNotAppended(append)}: ${context.interruption}`;
    return reworded(reason, summary, { advice, requestId: name });
  }
  const unreachable = connectivityError(context, name);
  if (unreachable !== null) return unreachable;
  if (name !== null && call?.lastRejection?.code === "out of order")
    return notAppendedError(
      new RaftError("OUT_OF_ORDER", `${SESSION_GAP_REASON}\n${RETRY_IN_ORDER_ADVICE}`),
      append,
    );
  return notAppendedError(classifyTimeout(call?.lastRejection ?? null, context), append);
}

function expiredRequestIdError(append: Append, wasAppended: boolean): RaftError {
  const summary = wasAppended
    ? `${formatEntriesWere(append)} already appended with this request ID, but the cluster no longer knows at which index\nDo not retry with a new request ID, because that would create a duplicate.`
    : `cannot retry the append: the request ID is too old for the cluster to detect a duplicate\nThis attempt appended nothing, but an earlier one may have succeeded. Check the log before you retry with a new request ID.`;
  return new RaftError("REQUEST_ID_EXPIRED", summary, { details: { wasAppended } });
}

function rejectedAppendError(rejection: Rejection, append: Append): RaftError {
  const { code, number } = rejection;
  const heading = `${formatEntriesWere(append)} not appended`;
  if (code === "last index mismatch") {
    const lastIndex = number ?? 0;
    const actual =
      lastIndex === 0 ? "the log has no user entries" : `the last entry is at index ${lastIndex}`;
    const advice = "Read the latest entries, then retry with the current last index.";
    const summary = `${heading}: the if-last condition failed because ${actual}`;
    return new RaftError("LAST_INDEX_MISMATCH", summary, { details: { lastIndex }, advice });
  }
  // The request may be a command of the store, whose user does not think of appends.
  if (code === "forbidden")
    return new RaftError("PERMISSION_DENIED", rejectionReason(rejection), {
      advice: RETRY_WILL_FAIL,
    });
  // The client sends only well-formed appends, so only a reused request ID makes one invalid.
  const isIdReused = code === "bad request" && append.requestId !== null;
  const summary = `${formatNotAppended(append)}: ${rejectionReason(rejection)}`;
  return new RaftError(isIdReused ? "REQUEST_ID_REUSED" : "REJECTED", summary, {
    requestId: append.requestId,
    advice: "Retrying the same request will not help.",
  });
}

function rejectionReason({ code, text }: Rejection): string {
  return text || REJECTION_REASONS[code];
}

function rejectionCode({ code }: Rejection): "PERMISSION_DENIED" | "REJECTED" {
  return code === "forbidden" ? "PERMISSION_DENIED" : "REJECTED";
}

/**
 * Returns the node's response if `error` is the rejection of a request other than an append.
 * Returns null for any other error.
 */
export function rejectionOf(error: unknown): Rejection | null {
  if (!(error instanceof RaftError) || isError(error.cause)) return null;
  return (error.cause as Rejection | undefined) ?? null;
}

/** Returns the error for a failed request other than an append. */
export function requestError(call: Call, context: FailureContext): RaftError {
  const { request, target, finalRejection: rejection, nodeId: node } = call;
  if (rejection !== null) {
    const { code } = rejection;
    if (code === "trimmed" && request.type === "read")
      return trimmedError(request.from, rejection.number ?? 1);
    if (code === "trimmed" && request.type === "readEntries")
      return trimmedError(request.indexes[0]!, rejection.number ?? 1);
    const reason = rejectionReason(rejection);
    const rejected = `node ${node} rejected the request: ${reason}`;
    if (call.hasEarlierOpenAttempt && mayFollowSuccess(request, code)) {
      const advice =
        "An earlier attempt may have been applied, because its response did not arrive. Check the state of the cluster before you retry.";
      return outcomeUnknownError(rejected, { advice });
    }
    const isTransient = code === "outdated" || code === "configuration changed";
    if (isTransient)
      return new RaftError("CONCURRENT_CHANGE", reason, {
        advice: SAFE_TO_RETRY,
        cause: rejection,
      });
    // The leader decides for the whole cluster, so it does not matter which node responded.
    const summary = target === "leader" ? reason : rejected;
    return new RaftError(rejectionCode(rejection), summary, {
      advice: RETRY_WILL_FAIL,
      cause: rejection,
    });
  }
  if (call.outcome === "unknown" && isMutating(request)) {
    const advice =
      "The request may or may not have been applied. Check the state of the cluster before you retry.";
    return unacknowledgedError("the request was", call, { requestId: null, advice }, context);
  }
  return timeoutError(call.lastRejection, target, context);
}

/**
 * Reports whether the retransmission of a successful request can get this rejection. For example,
 * in a cluster without a key, removing a member also removes the permission of that member's
 * machine.
 */
function mayFollowSuccess(request: Request, code: RejectionCode): boolean {
  if (request.type === "members") return request.change.type === "remove" && code === "forbidden";
  return request.type === "retention" && code === "outdated";
}

/**
 * Returns the error for a request that timed out or was interrupted without having any effect.
 *
 * @param rejection - The last rejection that the request received, or null if it received none.
 */
export function timeoutError(
  rejection: Rejection | null,
  target: CallTarget,
  context: FailureContext,
): RaftError {
  const { interruption } = context;
  if (interruption !== null) {
    const diagnosis = timeoutError(rejection, target, { ...context, interruption: null });
    return interruptedError(interruption, diagnosis, context.waitedMs);
  }
  const unreachable = connectivityError(context);
  if (unreachable !== null) return unreachable;
  if (rejection?.code === "corrupt") {
    const advice = "Nothing was changed. Retry later, or read from another node.";
    return new RaftError("CORRUPT_LOG", rejectionReason(rejection), { advice });
  }
  if (typeof target === "number" && rejection?.code === "not member") {
    const advice = "Nothing was changed. Use another node, or make this node a member.";
    return new RaftError("NOT_A_MEMBER", rejectionReason(rejection), { advice });
  }
  if (typeof target === "number" && rejection === null) {
    const explanation = formatUnresponsiveNode(target, context);
    return memberIdsIfNonMember(target, context) === null
      ? new RaftError("NO_RESPONSE", explanation, { advice: SAFE_TO_RETRY })
      : new RaftError("NOT_A_MEMBER", explanation, { advice: RETRY_WILL_FAIL });
  }
  const reason = classifyTimeout(rejection, context);
  return reworded(reason, reason.summary, { advice: SAFE_TO_RETRY });
}

/**
 * Returns the error for a request that the caller ended before it had any effect.
 *
 * @param diagnosis - The error that a timeout would have caused. It becomes the hint if the call
 *   waited long enough to find a problem, because that problem may be why the caller gave up.
 */
function interruptedError(
  interruption: Interruption,
  diagnosis: RaftError,
  waitedMs: number,
): RaftError {
  const code = interruption === "the call was aborted" ? "ABORTED" : "CLOSED";
  // A missing response is no evidence of a problem, because the request may be a long poll.
  const hasProblem = waitedMs >= MIN_DISCOVERY_MS && diagnosis.code !== "NO_RESPONSE";
  return new RaftError(code, `the request was canceled: ${interruption}`, {
    hint: hasProblem ? lines(asParagraph(diagnosis.summary), diagnosis.hint ?? false) : null,
    advice: INTERRUPTION_ADVICE[interruption],
  });
}

/**
 * Returns the error for an operation that has started, but whose progress could not be checked
 * because of `cause`. The advice of `cause` is replaced, because something may have changed.
 */
export function progressUnknownError(heading: string, cause: RaftError, advice: string): RaftError {
  return reworded(cause, `${heading}: ${cause.summary}`, { advice, cause });
}

/**
 * Returns an error if no node responds or a second cluster has the same name. Returns null
 * otherwise.
 */
function connectivityError(context: FailureContext, name: string | null = null): RaftError | null {
  const conflict = context.tracker.binding.conflict(context.nowMs);
  return (
    conflict ?? (responsiveNodeIds(context).length === 0 ? unreachableError(context, name) : null)
  );
}

/** Reports whether a request other than an append changes the state of a node or the cluster. */
export function isMutating(request: Request): boolean {
  if (request.type === "retention") return request.replacesIndex !== null;
  return ["stop", "transfer", "members", "trim", "changeRevocations", "clearStore"].includes(
    request.type,
  );
}

/** Returns the error for a read of trimmed entries. A reader never skips such entries silently. */
export function trimmedError(from: LogIndex, first: LogIndex): RaftError {
  const details = { requestedIndex: from, firstIndex: first };
  const hint = 'To read from the oldest available entry, use the option from: "oldest".';
  return new RaftError("TRIMMED", formatTrimmedRead(from, first), { details, hint });
}

/**
 * Explains why a pending call is still waiting, in the form of an error that is not thrown.
 *
 * @param id - The node that the call addresses, or null for the leader.
 * @returns Null if the addressed node is responsive.
 */
export function delayReason(id: NodeId | null, context: FailureContext): RaftError | null {
  const responsive = responsiveNodeIds(context);
  if (responsive.length === 0)
    return new RaftError(
      "NO_RESPONSE",
      `no node of cluster "${context.tracker.key.cluster}" has responded yet`,
    );
  const targetId = id ?? context.tracker.leader?.id ?? null;
  if (targetId !== null && responsive.includes(targetId)) return null;
  return id === null
    ? classifyTimeout(null, context)
    : new RaftError("NO_RESPONSE", formatUnresponsiveNode(id, context));
}

/**
 * Says why node `id` did not respond. The node may belong to another cluster, may not be a member,
 * or may be down.
 */
function formatUnresponsiveNode(id: NodeId, context: FailureContext): string {
  const { tracker } = context;
  const node = tracker.connection(id);
  if (node !== undefined && tracker.binding.isForeign(node))
    return `node ${id} belongs to a different cluster that is also named "${tracker.key.cluster}"`;
  if (responsiveNodeIds(context).includes(id))
    return `node ${id} is reachable, but did not respond to the request in time`;
  const members = memberIdsIfNonMember(id, context);
  if (members !== null)
    return `node ${id} is not a member of the cluster (member IDs: ${members.join(", ")})`;
  const status = statusOf(context).nodes.find((each) => each.id === id);
  if ((status?.lastContactWallMs ?? null) === null || status === undefined)
    return `node ${id} did not respond within ${formatLatency(context.waitedMs)}`;
  const { lastContactWallMs: sinceMs, lastContactMs, stopped } = status;
  const text = formatUnreachableSince({
    peers: [peerNameOfRow(status)],
    sinceMs,
    unresponsiveMs: lastContactMs ?? 0,
    stopped,
  });
  return stopped ? `${text}, so it cannot respond` : text;
}

/**
 * Returns the IDs of all members if node `id` is neither a member nor responsive. Returns null
 * otherwise.
 */
function memberIdsIfNonMember(id: NodeId, context: FailureContext): readonly NodeId[] | null {
  const { bootstrapped, nodes } = statusOf(context);
  const ids = nodes.filter(({ member }) => member !== "none").map((status) => status.id);
  return bootstrapped && !ids.includes(id) && !responsiveNodeIds(context).includes(id) ? ids : null;
}

/** Returns the status of the cluster according to the latest reports of the responsive nodes. */
export function statusOf(context: FailureContext): ClusterStatus {
  const { tracker } = context;
  const ids = responsiveNodeIds(context);
  const responsive = tracker
    .reportsSince(-Infinity)
    .filter(({ report }) => ids.includes(report.id));
  return mergeStatus(responsive, tracker.key);
}

/**
 * Returns the `OUTCOME_UNKNOWN` error for a request that was sent but not acknowledged. The message
 * says whether the recipient stopped responding or was unable to commit the request.
 *
 * @param subject - The subject and verb for the message, such as "the entry was".
 */
function unacknowledgedError(
  subject: string,
  call: Call,
  details: { readonly requestId: string | null; readonly advice: string },
  context: FailureContext,
): RaftError {
  const { tracker, nowMs, waitedMs } = context;
  const conflict = tracker.binding.conflict(nowMs);
  const sent = `outcome unknown: ${subject} sent to node ${call.nodeId}, which`;
  if (conflict?.code === "CLUSTER_REPLACED") {
    const advice =
      "The old cluster may have applied the request. Check the log of the new cluster before you retry there.";
    const text = `${sent} did not respond\n${asParagraph(conflict.summary)}`;
    return outcomeUnknownError(text, { ...details, advice }, { isClusterReplaced: true });
  }
  const errorWith = (explanation: string): RaftError =>
    outcomeUnknownError(`${sent} ${explanation}`, details);
  if (context.interruption !== null)
    return errorWith(`had not confirmed the request when ${context.interruption}`);
  const time = formatLatency(Math.max(1, waitedMs));
  if (waitedMs < MIN_DISCOVERY_MS) return errorWith(`did not respond within ${time}`);
  const recipient = tracker.connection(call.nodeId ?? 0);
  if (recipient === undefined || isLate(recipient, nowMs))
    return errorWith(`stopped responding (waited ${time})`);
  if (call.lastRejection?.code === "out of order")
    return errorWith(`cannot continue because ${SESSION_GAP_REASON}\n${RETRY_IN_ORDER_ADVICE}`);
  const incomplete = `did not complete the request within ${time}`;
  const current = statusOf(context);
  // A leader with a long election timeout keeps its role for a while after it has lost its quorum.
  if (current.bootstrapped && current.reachableVoters < majorityOf(current.voters))
    return outcomeUnknownError(`${sent} ${incomplete}`, details, { status: current });
  // If the client knows a leader, a rejection from before it found that leader does not explain the
  // delay.
  const isExplained = tracker.leader === null || lacksDiskQuorum(current);
  if (!isExplained) return errorWith(incomplete);
  const status = statusOfError(classifyTimeout(call.lastRejection, context));
  return outcomeUnknownError(`${sent} ${incomplete}`, details, { status });
}

/** Returns an `OUTCOME_UNKNOWN` error. By default, its details name no specific cause. */
export function outcomeUnknownError(
  summary: string,
  options: RaftErrorOptions = {},
  causes: Partial<RaftErrorDetails["OUTCOME_UNKNOWN"]> = {},
): RaftError {
  const details = { isClusterReplaced: false, status: null, ...causes };
  const { hint } = explainedBy(details.status);
  return new RaftError("OUTCOME_UNKNOWN", summary, { hint, ...options, details });
}

/**
 * Returns the sorted IDs of the nodes that responded during or shortly before the failed call and
 * have not stopped responding since.
 */
function responsiveNodeIds({ tracker, nowMs, waitedMs }: FailureContext): readonly NodeId[] {
  const sinceMs = nowMs - Math.max(waitedMs, RECENT_CONTACT_MS);
  const responsive = tracker.nodes().filter(({ lastContactMs }) => lastContactMs >= sinceMs);
  const responding = responsive.filter(
    ({ unansweredSinceMs }) => nowMs - unansweredSinceMs < MIN_DISCOVERY_MS,
  );
  return responding.map(({ remote }) => remote.identity.id).sort((a, b) => a - b);
}

/**
 * Chooses the error for a request that timed out although some nodes respond. For example, the
 * cluster may have no leader, may not be bootstrapped yet, or may be busy. The error has no advice.
 */
function classifyTimeout(rejection: Rejection | null, context: FailureContext): RaftError {
  const { tracker, refusal } = context;
  if (refusal !== null) return new RaftError("BUSY", refusal);
  const status = statusOf(context);
  if (rejection?.code === "disk full" || lacksDiskQuorum(status))
    return new RaftError("DISK_FULL", REJECTION_REASONS["disk full"], explainedBy(status));
  if (rejection !== null && explainsFailure(rejection))
    return new RaftError("BUSY", rejectionReason(rejection));
  const responsive = responsiveNodeIds(context);
  const reachable = `${formatNodes(responsive)} ${responsive.length === 1 ? "is" : "are"} reachable`;
  const withReachable = (reason: string): string => `${reason} (${reachable})`;
  const waited = formatLatency(context.waitedMs);
  const exclusions = status.reports.flatMap(({ exclusion }) => exclusion ?? []);
  if (exclusions.length === responsive.length && exclusions.length > 0) {
    const summary = `no member of the cluster is reachable from this machine\n${exclusions.map(asParagraph).join(" ")}`;
    return new RaftError("NO_LEADER", summary, { details: { status: null } });
  }
  // A removed node knows no leader, even if the cluster has one.
  const members = status.reports.filter(
    ({ state, exclusion }) => state === "member" && exclusion === undefined,
  );
  const isLeaderDenied = members.some(({ leader }) => leader === null);
  const leader = members[0]?.leader ?? tracker.leader?.id ?? null;
  if (rejection?.code === "out of order" && !isLeaderDenied)
    return new RaftError("BUSY", "the leader is still waiting for an earlier write of this client");
  if (rejection === null && !isLeaderDenied && leader !== null)
    return new RaftError(
      "NO_RESPONSE",
      withReachable(`the leader, node ${leader}, did not respond within ${waited}`),
    );
  if (status.reports.length === 0)
    return rejection === null
      ? new RaftError(
          "NO_RESPONSE",
          withReachable(`the timeout of ${waited} was too short to find the leader`),
        )
      : new RaftError("NO_LEADER", withReachable(NO_LEADER_REACHABLE), {
          details: { status: null },
        });
  if (!status.bootstrapped) {
    const summary = "the cluster has not been bootstrapped yet";
    return new RaftError("NOT_BOOTSTRAPPED", summary, explainedBy(status));
  }
  // Without a quorum in reach, the client cannot tell whether the other nodes have a leader.
  const voters = status.nodes.filter(
    ({ id, member }) => member === "voter" && responsive.includes(id),
  );
  const summary =
    voters.length < majorityOf(status.voters) ? NO_LEADER_REACHABLE : "the cluster has no leader";
  return new RaftError("NO_LEADER", summary, explainedBy(status));
}

/**
 * Reports whether a rejection explains a timeout by itself. For other rejections, the status
 * reports of the nodes give a better explanation.
 */
function explainsFailure({ code }: Rejection): boolean {
  return REJECTION_ACTIONS[code] !== "redirect" && code !== "unknown" && code !== "out of order";
}

/**
 * Returns the error for a trim before the committed index `firstEntry` if the store needs an
 * entry that the trim would delete, or if the leader has said that a state machine does. Otherwise
 * returns null.
 */
export function trimBlockedError(
  firstEntry: LogIndex,
  { store, cleanedBefore, lastIndex }: RetentionInfo,
  rejectionText = "",
): RaftError | null {
  if (store === null || firstEntry > lastIndex) return null;
  const stateMachine = parseBlockingStateMachine(rejectionText);
  if (stateMachine !== null)
    return new RaftError("TRIM_BLOCKED", `${rejectionText}\n${SAVE_SNAPSHOT_ADVICE}`, {
      details: { store, stateMachine },
      advice: RETRY_WILL_FAIL,
    });
  if (firstEntry <= Math.max(store.firstIndex, cleanedBefore)) return null;
  const summary = formatTrimBlocked(firstEntry, store);
  return new RaftError("TRIM_BLOCKED", summary, {
    details: { store },
    advice: RETRY_WILL_FAIL,
  });
}
