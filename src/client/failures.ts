/** Sentences for calls that failed: what was tried, who answered, what may be done next.
 *  Indentation and the commands to type are the executable's. */

import { formatNodes } from "../base/lists.ts";
import type { LogIndex, MonotonicMs, NodeId, WallMs } from "../base/types.ts";
import { silenceText } from "../diagnostics/diagnostics.ts";
import { formatLatency } from "../diagnostics/durations.ts";
import { networkFacts } from "../diagnostics/findings.ts";
import { asParagraph, countText, MAY_HAVE_LEADER } from "../diagnostics/format.ts";
import { formatDiskFull, formatTrimmedRead } from "../diagnostics/request-failures.ts";
import { formatHourAndMinute } from "../os/clock.ts";
import type { RejectionCode, Request } from "../protocol/requests.ts";
import { majorityOf } from "../raft/membership.ts";
import { isUnresponsive } from "./failure-detector.ts";
import { type Call, type Refusal, REFUSALS, type Target } from "./call.ts";
import {
  reworded,
  RaftError,
  RETRY_WILL_FAIL,
  SAFE_TO_RETRY,
  diskFullOf,
  type RaftErrorDetails,
  type RaftErrorOptions,
} from "./errors.ts";
import { type Finder, heardClusters } from "./leader-tracker.ts";
import type { Submission } from "./send-queue.ts";
import { diskFacts, lacksRoom, mergeStatus, nameOf } from "./status.ts";
import type { ClusterStatus } from "./types.ts";

const LATELY_MS = 1_000;
/** The network is asked once a second: who waits less has hardly asked, and was hasty. */
export const HASTY_MS = 950;
const SAFE_WITH_SAME_ID =
  "It is safe to retry with the same request ID. Do not change the ID, because an earlier attempt may have succeeded.";
/** The advice for an append that was rejected because its lock was lost. */
const LOCK_LOST_ADVICE =
  "Retrying with the same fencing token will not help. Acquire the lock again first.";
const NO_LEADER_REACHABLE = "no leader is reachable from this machine";
const AFTER_GAP = "an earlier append of the same session is not in the log";
const RETRY_IN_ORDER = "Retry the appends of a session in their original order.";

/** The reason for each rejection, for responses that carry no text of their own. */
const REJECTION_REASONS: Readonly<Record<RejectionCode, string>> = {
  "not leader": "the node is not the leader",
  "no leader": NO_LEADER_REACHABLE,
  "not founded": "the cluster has not been bootstrapped yet",
  "not member": "the node is not a member of the cluster",
  transferring: "a leadership transfer is in progress",
  stopping: "the node is shutting down",
  busy: "the leader is too busy to accept the request",
  expected: AFTER_GAP,
  "disk full": "the cluster does not have enough free disk space",
  unknown: "the leader changed before the request was committed",
  damaged: "the node's copy of the log is corrupt",
  forgotten: "the client session has expired",
  "if last": "the log does not end with the expected entry",
  "too large": "the request is too large",
  "configuration changed": "the membership changed while the request was in flight",
  outdated: "the cluster changed while the request was in flight",
  forbidden: "this client is not authorized to send the request",
  trimmed: "the requested entries have been trimmed",
  "bad request": "the request is invalid",
  "lock lost": "this client no longer holds the lock",
};

/** The entries of one `send` call, and the request ID that the caller chose for them, if any. */
type Append = Pick<Submission, "payloads" | "name">;

export interface Circumstances {
  readonly finder: Finder;
  readonly waitedMs: number;
  readonly nowMs: MonotonicMs;
}

/** Exit code 3, with what was tried and heard in it. */
export function nobodyAnswers(
  { finder, waitedMs }: Circumstances,
  name: string | null = null,
  advice = SAFE_TO_RETRY,
): RaftError {
  const { key } = finder;
  const report = finder.report();
  const nobody = {
    cluster: key.cluster,
    hasNodeKey: key.node !== null,
    interfaces: report.interfaces,
    ways: report.methods,
    seconds: waitedMs / 1_000,
    heard: heardClusters(report.discovered, key),
    facts: networkFacts(report, key),
  };

  const what = `cannot reach cluster "${key.cluster}": no node responded within ${formatLatency(waitedMs)}`;
  return new RaftError("UNREACHABLE", what, {
    details: nobody,
    requestId: name,
    advice: name === null ? advice : SAFE_WITH_SAME_ID,
  });
}

/** Returns the error (exit code 4) for entries that this call certainly did not append. An earlier
 *  call with the same request ID may have appended them. */
export function notAdded(reason: RaftError, append: Append): RaftError {
  const requestId = append.name;
  const advice = requestId === null ? "It is safe to retry." : SAFE_WITH_SAME_ID;
  return reworded(reason, `${notAppended(append)}: ${reason.summary}`, { advice, requestId });
}

function notAppended(append: Append): string {
  return `${entriesWere(append)} not appended${append.name === null ? "" : " by this attempt"}`;
}

function entriesWere({ payloads }: Append): string {
  return payloads.length === 1 ? "the entry was" : "the entries were";
}

/**
 * Returns the error for entries that were not acknowledged.
 *
 * @param call - The request that carried them, or null if they never left the queue.
 * @param requestId - The ID with which they can be retried.
 */
export function sendFailure(
  call: Call | null,
  append: Append,
  requestId: string | null,
  around: Circumstances,
): RaftError {
  const { name } = append;
  const refusal = call?.endedBy ?? null;
  if (refusal?.code === "forgotten") return expiredRequestId(append, refusal.number !== null);
  if (call?.verdict === "unknown") {
    const advice = `The append may or may not have been committed. To avoid a duplicate, retry only with request ID ${requestId}.`;
    return unknown(entriesWere(append), call, { requestId, advice }, around);
  }
  if (refusal !== null) return refusedSend(refusal, append);
  const silence = noAnswer(around, name);
  if (silence !== null) return silence;
  if (name !== null && call?.lastRefusal?.code === "expected")
    return notAdded(new RaftError("OUT_OF_ORDER", `${AFTER_GAP}\n${RETRY_IN_ORDER}`), append);
  return notAdded(reasonOf(call?.lastRefusal ?? null, around), append);
}

function expiredRequestId(append: Append, wasAdded: boolean): RaftError {
  const what = wasAdded
    ? `${entriesWere(append)} already appended with this request ID, but the cluster no longer knows at which index\nDo not retry with a new request ID, because that would create a duplicate.`
    : `cannot retry the append: the request ID is too old for the cluster to detect a duplicate\nThis attempt appended nothing, but an earlier one may have succeeded. Check the log before you retry with a new request ID.`;
  return new RaftError("REQUEST_ID_EXPIRED", what, { details: { wasAppended: wasAdded } });
}

function refusedSend(refusal: Refusal, append: Append): RaftError {
  const { code, text, number } = refusal;
  const heading = `${entriesWere(append)} not appended`;
  if (code === "if last") {
    const lastIndex = number ?? 0;
    const actual =
      lastIndex === 0 ? "the log has no user entries" : `the last entry is at index ${lastIndex}`;
    const advice = "Read the latest entries, then retry with the current last index.";
    const summary = `${heading}: the if-last condition failed because ${actual}`;
    return new RaftError("LAST_INDEX_MISMATCH", summary, { details: { lastIndex }, advice });
  }
  if (code === "lock lost") {
    const what = `${heading}: the append requires a lock that has been lost\nCurrently, ${sinceText(text, number)}.`;
    return new RaftError("LEASE_LOST", what, { advice: LOCK_LOST_ADVICE });
  }
  // The client sends only well-formed appends, so only a reused request ID makes one invalid.
  const isIdReused = code === "bad request" && append.name !== null;
  const summary = `${notAppended(append)}: ${rejectionReason(refusal)}`;
  return new RaftError(isIdReused ? "REQUEST_ID_REUSED" : rejectionCode(refusal), summary, {
    requestId: append.name,
    advice: "Retrying the same request will not help.",
  });
}

function rejectionReason({ code, text }: Refusal): string {
  return text || REJECTION_REASONS[code];
}

function rejectionCode({ code }: Refusal): "PERMISSION_DENIED" | "REJECTED" {
  return code === "forbidden" ? "PERMISSION_DENIED" : "REJECTED";
}

/** Returns the node's response if `error` is the rejection of a request other than an append.
 *  Returns null for any other error. */
export function rejectionOf(error: unknown): Refusal | null {
  if (!(error instanceof RaftError) || error.cause instanceof Error) return null;
  return (error.cause as Refusal | undefined) ?? null;
}

/** Why a request that is not an append failed. */
export function callFailure(call: Call, around: Circumstances): RaftError {
  const { request, target, endedBy: refusal, node } = call;
  if (refusal !== null) {
    const { code } = refusal;
    if (code === "trimmed" && request.type === "read")
      return letGo(request.from, refusal.number ?? 1);
    if (code === "trimmed" && request.type === "readEntries")
      return letGo(request.indexes[0]!, refusal.number ?? 1);
    const reason = rejectionReason(refusal);
    const rejected = `node ${node} rejected the request: ${reason}`;
    if (call.hasEarlierOpenCopy && mayFollowSuccess(request, code)) {
      const advice =
        "An earlier attempt may have been applied, because its response did not arrive. Check the state of the cluster before you retry.";
      return outcomeUnknown(rejected, { advice });
    }
    const isPassing = code === "outdated" || code === "configuration changed";
    if (isPassing)
      return new RaftError("CONCURRENT_CHANGE", reason, { advice: SAFE_TO_RETRY, cause: refusal });
    // The leader decides for the whole cluster, so it does not matter which node responded.
    const summary = target === "leader" ? reason : rejected;
    return new RaftError(rejectionCode(refusal), summary, {
      advice: RETRY_WILL_FAIL,
      cause: refusal,
    });
  }
  if (call.verdict === "unknown" && changes(request)) {
    const advice =
      "The request may or may not have been applied. Check the state of the cluster before you retry.";
    return unknown("the request was", call, { requestId: null, advice }, around);
  }
  return notDone(call.lastRefusal, target, around);
}

/** Reports whether the retransmission of a request that succeeded can get this rejection. In a
 *  cluster without a key, removing a member also removes the permission of its machine. */
function mayFollowSuccess(request: Request, code: RejectionCode): boolean {
  if (request.type === "members") return request.change.type === "remove" && code === "forbidden";
  return request.type === "keep" && code === "outdated";
}

/** Why nothing came of a request in time, `refusal` being the last one. */
export function notDone(refusal: Refusal | null, target: Target, around: Circumstances): RaftError {
  const silence = noAnswer(around);
  if (silence !== null) return silence;
  if (refusal?.code === "damaged") {
    const advice = "Nothing was changed. Retry later, or read from another node.";
    return new RaftError("CORRUPT_LOG", rejectionReason(refusal), { advice });
  }
  if (typeof target === "number" && refusal === null) {
    const why = whySilent(target, around);
    return membersWithout(target, around) === null
      ? new RaftError("NO_RESPONSE", why, { advice: SAFE_TO_RETRY })
      : new RaftError("NOT_A_MEMBER", why, { advice: RETRY_WILL_FAIL });
  }
  const reason = reasonOf(refusal, around);
  return reworded(reason, reason.summary, { advice: SAFE_TO_RETRY });
}

/** Returns the error for an operation that has started, but whose progress could not be checked
 *  because of `cause`. The advice of `cause` is replaced, because something may have changed. */
export function progressUnknown(heading: string, cause: RaftError, advice: string): RaftError {
  return reworded(cause, `${heading}: ${cause.summary}`, { advice, cause });
}

/** Null: somebody answers, and one cluster only. */
function noAnswer(around: Circumstances, name: string | null = null): RaftError | null {
  const conflict = around.finder.binding.conflict(around.nowMs);
  return conflict ?? (answering(around).length === 0 ? nobodyAnswers(around, name) : null);
}

/** Reports whether a request other than an append changes the state of a node or the cluster. */
export function changes(request: Request): boolean {
  if (request.type === "keep") return request.after !== null;
  if (request.type === "names") return !["get", "wait"].includes(request.ask.type);
  return ["stop", "transfer", "members", "trim"].includes(request.type);
}

/** Exit code 8: a reader never skips what is gone. */
function letGo(from: LogIndex, first: LogIndex): RaftError {
  const details = { requestedIndex: from, firstIndex: first };
  return new RaftError("TRIMMED", formatTrimmedRead(from, first), { details });
}

/** For whom a call waits; null: whoever it needs is heard. `id`: the node that it is about, null:
 *  the leader. */
export function whomItMisses(id: NodeId | null, around: Circumstances): RaftError | null {
  const heard = answering(around);
  if (heard.length === 0)
    return new RaftError(
      "NO_RESPONSE",
      `no node of cluster "${around.finder.key.cluster}" has responded yet`,
    );
  const wanted = id ?? around.finder.leader?.id ?? null;
  if (wanted !== null && heard.includes(wanted)) return null;
  return id === null ? reasonOf(null, around) : new RaftError("NO_RESPONSE", whySilent(id, around));
}

/** Why a certain node did not answer: it does not belong, or it is silent, and since when. */
function whySilent(id: NodeId, around: Circumstances): string {
  const { finder } = around;
  const node = finder.connection(id);
  if (node !== undefined && finder.binding.isForeign(node))
    return `node ${id} belongs to a different cluster that is also named "${finder.key.cluster}"`;
  if (answering(around).includes(id))
    return `node ${id} is reachable, but did not respond to the request in time`;
  const members = membersWithout(id, around);
  if (members !== null)
    return `node ${id} is not a member of the cluster (member IDs: ${members.join(", ")})`;
  const row = statusOf(around).rows.find((each) => each.id === id);
  if ((row?.lastHeardWallMs ?? null) === null || row === undefined)
    return `node ${id} did not respond within ${formatLatency(around.waitedMs)}`;
  const { lastHeardWallMs: sinceMs, lastContactMs, stopped } = row;
  const text = silenceText({ peer: nameOf(row), sinceMs, silentMs: lastContactMs ?? 0, stopped });
  return stopped ? `${text}, so it cannot respond` : text;
}

/** The members, when node `id` is none of them and is not heard either; else null. */
function membersWithout(id: NodeId, around: Circumstances): readonly NodeId[] | null {
  const { founded, rows } = statusOf(around);
  const ids = rows.filter(({ member }) => member !== "none").map((row) => row.id);
  return founded && !ids.includes(id) && !answering(around).includes(id) ? ids : null;
}

/** The cluster as the nodes that answer have shown it while the call waited. */
function statusOf(around: Circumstances): ClusterStatus {
  const { finder } = around;
  const ids = answering(around);
  const heard = finder.heardSince(-Infinity).filter(({ report }) => ids.includes(report.id));
  return mergeStatus(heard, finder.key);
}

/** Exit code 5. Whoever has it may be silent, or wait for others himself. */
function unknown(
  subject: string,
  call: Call,
  details: { readonly requestId: string | null; readonly advice: string },
  around: Circumstances,
): RaftError {
  const { finder, nowMs, waitedMs } = around;
  const conflict = finder.binding.conflict(nowMs);
  const sent = `outcome unknown: ${subject} sent to node ${call.node}, which`;
  if (conflict?.code === "CLUSTER_REPLACED") {
    const advice =
      "The old cluster may have applied the request. Check the log of the new cluster before you retry there.";
    const text = `${sent} did not respond\n${asParagraph(conflict.summary)}`;
    return outcomeUnknown(text, { ...details, advice }, { isClusterReplaced: true });
  }
  const told = (how: string): RaftError => outcomeUnknown(`${sent} ${how}`, details);
  const time = formatLatency(Math.max(1, waitedMs));
  if (waitedMs < HASTY_MS) return told(`did not respond within ${time}`);
  const holder = finder.connection(call.node ?? 0);
  if (holder === undefined || isUnresponsive(holder, nowMs))
    return told(`stopped responding (waited ${time})`);
  if (call.lastRefusal?.code === "expected")
    return told(`cannot continue because ${AFTER_GAP}\n${RETRY_IN_ORDER}`);
  // What was refused on the way to a leader says nothing of that one.
  const isExplained = finder.leader === null || lacksRoom(statusOf(around));
  const incomplete = `did not complete the request within ${time}`;
  if (!isExplained) return told(incomplete);
  const reason = reasonOf(call.lastRefusal, around);
  const summary = `${sent} ${incomplete}\n${asParagraph(reason.summary)}`;
  return outcomeUnknown(summary, details, { diskFull: diskFullOf(reason) });
}

/** Returns an `OUTCOME_UNKNOWN` error. By default, its details name no specific cause. */
export function outcomeUnknown(
  summary: string,
  options: RaftErrorOptions = {},
  causes: Partial<RaftErrorDetails["OUTCOME_UNKNOWN"]> = {},
): RaftError {
  const details = { isClusterReplaced: false, diskFull: null, ...causes };
  return new RaftError("OUTCOME_UNKNOWN", summary, { ...options, details });
}

/** Nodes that were heard while the call waited, or shortly before, and have not been silent for
 *  long since; sorted. */
function answering({ finder, nowMs, waitedMs }: Circumstances): readonly NodeId[] {
  const sinceMs = nowMs - Math.max(waitedMs, LATELY_MS);
  const heard = finder.nodes().filter(({ lastContactMs: lastHeardMs }) => lastHeardMs >= sinceMs);
  const still = heard.filter(
    ({ unansweredSinceMs: unansweredMs }) => nowMs - unansweredMs < HASTY_MS,
  );
  return still.map(({ remote }) => remote.identity.id).sort((a, b) => a - b);
}

/** Why nothing was done, as the nodes that answer see it: no leader, not founded, busy. */
function reasonOf(refusal: Refusal | null, around: Circumstances): RaftError {
  const { finder } = around;
  const { cluster } = finder.key;
  const status = statusOf(around);
  if (refusal?.code === "disk full" || lacksRoom(status)) return fullReason(around);
  if (refusal !== null && saysWhy(refusal)) return new RaftError("BUSY", rejectionReason(refusal));
  const heard = answering(around);
  const reachable = `${formatNodes(heard)} ${heard.length === 1 ? "is" : "are"} reachable`;
  const withReachable = (reason: string): string => `${reason} (${reachable})`;
  const waited = formatLatency(around.waitedMs);
  const members = status.reports.filter(({ state }) => state === "member");
  const isDenied = members.some(({ leader }) => leader === null);
  const leader = members[0]?.leader ?? finder.leader?.id ?? null;
  if (refusal === null && !isDenied && leader !== null)
    return new RaftError(
      "NO_RESPONSE",
      withReachable(`the leader, node ${leader}, did not respond within ${waited}`),
    );
  if (status.reports.length === 0)
    return refusal === null
      ? new RaftError(
          "NO_RESPONSE",
          withReachable(`the timeout of ${waited} was too short to find the leader`),
        )
      : new RaftError("NO_LEADER", withReachable(NO_LEADER_REACHABLE), {
          details: { status: null },
        });
  if (!status.founded) {
    const summary = withReachable(`cluster "${cluster}" has not been bootstrapped yet`);
    return new RaftError("NOT_BOOTSTRAPPED", summary, { details: { status } });
  }
  const ids = status.rows
    .filter(({ id, member }) => member === "voter" && !heard.includes(id))
    .map(({ id }) => id);
  const { voters } = status;
  const missing =
    ids.length === 0 ? "" : `, but ${formatNodes(ids)} ${ids.length === 1 ? "is" : "are"} not`;
  const needed = majorityOf(voters);
  const heading = voters - ids.length < needed ? NO_LEADER_REACHABLE : "the cluster has no leader";
  const caveat = ids.length >= needed ? ` ${MAY_HAVE_LEADER}` : "";
  const quorum = `Electing a leader requires a quorum of ${needed} out of ${countText(voters, "voter")}.`;
  const electing =
    voters - ids.length < needed ? "" : " That is a quorum, but no leader has been elected yet.";
  const summary = `${heading}\n${quorum} ${asParagraph(`${reachable}${missing}`)}${electing}${caveat}`;
  const details = { status: isDenied && status.leader === null ? status : null };
  return new RaftError("NO_LEADER", summary, { details });
}

/** Else the nodes that answer know more of it. */
function saysWhy({ code }: Refusal): boolean {
  return REFUSALS[code] !== "elsewhere" && code !== "unknown" && code !== "expected";
}

function fullReason(around: Circumstances): RaftError {
  const [fact] = diskFacts(statusOf(around));
  const why = REJECTION_REASONS["disk full"];
  const diskFull = fact?.type === "disk full" ? fact : null;
  const summary = diskFull === null ? why : `${why}\n${asParagraph(formatDiskFull(diskFull))}`;
  return new RaftError("DISK_FULL", summary, { details: { diskFull } });
}

/** Appends the time, if it is known: `lock "vip" is held by ben@lab-08 (since 14:07)`. */
export function sinceText(text: string, sinceMs: WallMs | null): string {
  return sinceMs === null ? text : `${text} (since ${formatHourAndMinute(sinceMs)})`;
}
