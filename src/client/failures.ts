/** Sentences for calls that failed: what was tried, who answered, what may be done next.
 *  Indentation and the commands to type are the executable's. */

import { nodesText } from "../base/lists.ts";
import type { LogIndex, MonotonicMs, NodeId } from "../base/types.ts";
import { commandVoice, type Fact, sentenceOf, silenceText } from "../explain/facts.ts";
import { networkFacts } from "../explain/findings.ts";
import { waitedText } from "../explain/wording.ts";
import { majorityOf } from "../raft/membership.ts";
import type { Request } from "../transport/requests.ts";
import { isSilent } from "./binding.ts";
import { type Call, type Refusal, REFUSALS, type Target } from "./call.ts";
import { type Finder, heardClusters } from "./finder.ts";
import { sinceText } from "./names.ts";
import { diskFacts, lacksRoom, mergeStatus, nameOf } from "./status.ts";
import { type ClusterStatus, RaftError } from "./types.ts";

const LATELY_MS = 1_000;
/** The network is asked once a second: who waits less has hardly asked, and was hasty. */
export const HASTY_MS = 950;
const SAFE = "Safe to send again.";
const FORGOTTEN =
  "not added now: the cluster has forgotten this request id since. If it was sent before, look in the log before sending it anew";
const ADDED_BEFORE = "already added under this request id, at an index that is no longer known";
const AFTER_GAP =
  "an earlier call of the same session is not in the log. Retry the calls of a session in their original order";
const SAFE_NAMED = "Safe to repeat under the same id: an earlier call may have added it.";

export interface Circumstances {
  readonly finder: Finder;
  readonly waitedMs: number;
  readonly nowMs: MonotonicMs;
}

/** Exit code 3, with what was tried and heard in it. */
export function nobodyAnswers(
  { finder, waitedMs }: Circumstances,
  name: string | null = null,
): RaftError {
  const { key } = finder;
  const report = finder.report();
  const nobody = {
    cluster: key.cluster,
    hasNodeKey: key.node !== null,
    interfaces: report.interfaces,
    ways: report.ways,
    seconds: waitedMs / 1_000,
    heard: heardClusters(report.heard, key),
    facts: networkFacts(report, key),
  };
  const details = { nobody, requestId: name };
  return new RaftError(`nobody answers for cluster ${key.cluster}`, 3, details);
}

/** Exit code 4: an entry that certainly was not added by this call. `name`: under which its caller
 *  sent it; nothing is known here of the copies of earlier calls under it. */
export function notAdded(
  why: string,
  name: string | null,
  details: Reason["details"] = {},
): RaftError {
  const advice = name === null ? SAFE : SAFE_NAMED;
  return new RaftError(`${notAddedBy(name)}: ${why}.`, 4, { advice, requestId: name, ...details });
}

function notAddedBy(name: string | null): string {
  return name === null ? "not added" : "not added by this call";
}

/** Why entries were not acknowledged. `call` null: none was made for them yet. `name`: under which
 *  their caller sent them, `requestId`: under which they can be repeated. */
export function sendFailure(
  call: Call | null,
  name: string | null,
  requestId: string | null,
  around: Circumstances,
): RaftError {
  const refusal = call?.endedBy ?? null;
  if (refusal?.code === "forgotten") {
    const wasAdded = refusal.number !== null;
    return new RaftError(wasAdded ? ADDED_BEFORE : FORGOTTEN, 8, { wasAdded });
  }
  if (call?.verdict === "unknown") return unknown("the entry", call, requestId, around);
  if (refusal !== null) return refusedSend(refusal, name);
  const silence = noAnswer(around, name);
  if (silence !== null) return silence;
  if (name !== null && call?.lastRefusal?.code === "expected") return notAdded(AFTER_GAP, name);
  const { why, details } = reasonOf(call?.lastRefusal ?? null, around);
  return notAdded(why, name, details);
}

function refusedSend({ code, text, number }: Refusal, name: string | null): RaftError {
  if (code === "if last") {
    const lastIndex = number ?? 0;
    return new RaftError(`not added: the last entry is ${lastIndex}`, 8, { lastIndex });
  }
  if (code === "lock lost")
    return new RaftError(`not added: ${sinceText(text, number)}`, 8, { isLockLost: true });
  return new RaftError(`${notAddedBy(name)}: ${text || code}`, 8, { requestId: name });
}

/** A node refused what was asked of it; `refusal` says why. */
export class RefusedError extends RaftError {
  readonly refusal: Refusal;
  constructor(refusal: Refusal, message: string, exitCode: 4 | 8) {
    super(message, exitCode);
    this.refusal = refusal;
  }
}

/** Why a request that is not an append failed. */
export function callFailure(call: Call, around: Circumstances): RaftError {
  const { request, target, endedBy: refusal, node } = call;
  if (refusal !== null) {
    const { code, text } = refusal;
    if (code === "trimmed" && request.type === "read")
      return letGo(request.from, refusal.number ?? 1, around);
    if (code === "trimmed" && request.type === "readEntries")
      return letGo(request.indexes[0]!, refusal.number ?? 1, around);
    const detail = text || code;
    const isPassing = code === "outdated" || code === "configuration changed";
    if (isPassing) return new RefusedError(refusal, `not done: ${detail}`, 4);
    return new RefusedError(refusal, `refused by node ${node}: ${detail}`, 8);
  }
  if (call.verdict === "unknown" && changes(request))
    return unknown("the request", call, null, around);
  return notDone(call.lastRefusal, target, around);
}

/** Why nothing came of a request in time, `refusal` being the last one. */
export function notDone(refusal: Refusal | null, target: Target, around: Circumstances): RaftError {
  const silence = noAnswer(around);
  if (silence !== null) return silence;
  if (refusal?.code === "damaged") return new RaftError(refusal.text, 7);
  if (typeof target === "number" && refusal === null) {
    const exitCode = membersWithout(target, around) === null ? 4 : 8;
    return new RaftError(`not done: ${whySilent(target, around)}`, exitCode);
  }
  const { why, details } = reasonOf(refusal, around);
  return new RaftError(`not done: ${why}`, 4, details);
}

/** Null: somebody answers, and one cluster only. */
function noAnswer(around: Circumstances, name: string | null = null): RaftError | null {
  const conflict = around.finder.binding.conflict(around.nowMs);
  return conflict ?? (answering(around).length === 0 ? nobodyAnswers(around, name) : null);
}

/** Reports whether a request other than an append changes the state of a node or the cluster. */
export function changes(request: Request): boolean {
  if (request.type === "keep") return request.after !== null;
  if (request.type === "names") return !["look", "wait"].includes(request.ask.type);
  return ["stop", "transfer", "members", "trim"].includes(request.type);
}

/** Exit code 8: a reader never skips what is gone. */
function letGo(from: LogIndex, first: LogIndex, { finder }: Circumstances): RaftError {
  const fact = { type: "let go", from, first } as const;
  return new RaftError(sentenceOf(fact, commandVoice(finder.key.cluster)), 8, { fact });
}

/** For whom a call waits; null: whoever it needs is heard. `id`: the node that it is about, null:
 *  the leader. */
export function whomItMisses(id: NodeId | null, around: Circumstances): string | null {
  const heard = answering(around);
  if (heard.length === 0) return `nobody answers yet for cluster ${around.finder.key.cluster}`;
  const wanted = id ?? around.finder.leader?.id ?? null;
  if (wanted !== null && heard.includes(wanted)) return null;
  return id === null ? reasonOf(null, around).why : whySilent(id, around);
}

/** Why a certain node did not answer: it does not belong, or it is silent, and since when. */
function whySilent(id: NodeId, around: Circumstances): string {
  const { finder } = around;
  const node = finder.connection(id);
  if (node !== undefined && finder.binding.isForeign(node))
    return `node ${id} belongs to another cluster named ${finder.key.cluster}`;
  if (answering(around).includes(id)) return `node ${id} is heard and did not answer in time`;
  const members = membersWithout(id, around);
  if (members !== null)
    return `node ${id} is no member (members: ${members.join(", ")}) and does not answer`;
  const row = statusOf(around).rows.find((each) => each.id === id);
  if ((row?.lastHeardWallMs ?? null) === null || row === undefined)
    return `node ${id} has not answered within ${waitedText(around.waitedMs)}`;
  const { lastHeardWallMs: sinceMs, lastContactMs, stopped } = row;
  return silenceText({ peer: nameOf(row), sinceMs, silentMs: lastContactMs ?? 0, stopped });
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
  what: string,
  call: Call,
  requestId: string | null,
  around: Circumstances,
): RaftError {
  const { finder, nowMs, waitedMs } = around;
  const conflict = finder.binding.conflict(nowMs);
  const sent = `unknown: ${what} was sent to node ${call.node}, which`;
  if (conflict?.isClusterReplaced === true) {
    const text = `${sent} did not respond, and ${conflict.what}`;
    return new RaftError(text, 5, { requestId, isClusterReplaced: true });
  }
  const told = (how: string): RaftError => new RaftError(`${sent} ${how}`, 5, { requestId });
  if (waitedMs < HASTY_MS)
    return told(`has not answered within ${Math.max(1, Math.round(waitedMs))} ms`);
  const time = `(${(waitedMs / 1_000).toFixed(1)} s)`;
  const holder = finder.connection(call.node ?? 0);
  if (holder === undefined || isSilent(holder, nowMs)) return told(`fell silent ${time}`);
  if (call.lastRefusal?.code === "expected") return told(`cannot append it yet: ${AFTER_GAP}`);
  // What was refused on the way to a leader says nothing of that one.
  const isExplained = finder.leader === null || lacksRoom(statusOf(around));
  return told(
    `has not finished it ${time}${isExplained ? `: ${reasonOf(call.lastRefusal, around).why}` : ""}`,
  );
}

/** Nodes that were heard while the call waited, or shortly before, and have not been silent for
 *  long since; sorted. */
function answering({ finder, nowMs, waitedMs }: Circumstances): readonly NodeId[] {
  const sinceMs = nowMs - Math.max(waitedMs, LATELY_MS);
  const heard = finder.nodes().filter(({ lastHeardMs }) => lastHeardMs >= sinceMs);
  const still = heard.filter(({ unansweredMs }) => nowMs - unansweredMs < HASTY_MS);
  return still.map(({ remote }) => remote.identity.id).sort((a, b) => a - b);
}

/** Why nothing was done, as the nodes that answer see it: no leader, not founded, busy. */
interface Reason {
  readonly why: string;
  /** What they say of a cluster that has no leader; the fact that is told. */
  readonly details: { readonly leaderless?: ClusterStatus; readonly fact?: Fact };
}

function reasonOf(refusal: Refusal | null, around: Circumstances): Reason {
  const { finder } = around;
  const { cluster } = finder.key;
  const status = statusOf(around);
  if (refusal?.code === "disk full" || lacksRoom(status)) return fullReason(around);
  if (refusal !== null && saysWhy(refusal))
    return { why: refusal.text || `the leader says ${refusal.code}`, details: {} };
  const heard = answering(around);
  const answers = (why: string, details: Reason["details"] = {}): Reason => {
    const who = `${nodesText(heard)} ${heard.length === 1 ? "answers" : "answer"}`;
    return { why: `${who} but ${why}`, details };
  };
  const members = status.reports.filter(({ state }) => state === "member");
  const isDenied = members.some(({ leader }) => leader === null);
  const leader = members[0]?.leader ?? finder.leader?.id ?? null;
  if (refusal === null && !isDenied && leader !== null)
    return answers(`the leader, node ${leader}, was not reached in ${waitedText(around.waitedMs)}`);
  if (status.reports.length === 0)
    return answers(
      refusal === null
        ? `${waitedText(around.waitedMs)} were too short to learn who leads`
        : "there is no leader",
    );
  if (!status.founded)
    return answers(`cluster ${cluster} is not founded yet`, { leaderless: status });
  const ids = status.rows
    .filter(({ id, member }) => member === "voter" && !heard.includes(id))
    .map(({ id }) => id);
  const { voters } = status;
  const fact = { type: "no majority", ids, needed: majorityOf(voters), voters } as const;
  return answers(
    sentenceOf(fact, commandVoice(cluster)),
    isDenied && status.leader === null ? { leaderless: status } : {},
  );
}

/** Else the nodes that answer know more of it. */
function saysWhy({ code }: Refusal): boolean {
  return REFUSALS[code] !== "elsewhere" && code !== "unknown" && code !== "expected";
}

function fullReason(around: Circumstances): Reason {
  const [fact] = diskFacts(statusOf(around));
  if (fact?.type !== "disk full") return { why: "too many disks are full", details: {} };
  return { why: sentenceOf(fact, commandVoice(around.finder.key.cluster)), details: { fact } };
}
