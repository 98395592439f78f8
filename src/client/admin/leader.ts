/** Finds the leader, for the calls that need its ID, its term or its status report. */

import { onAbort } from "../../base/abort.ts";
import type { NodeId } from "../../base/types.ts";
import { sleep } from "../../base/os/clock.ts";
import type { LeaderHint } from "../../formats/responses.ts";
import type { NodeReport } from "../../formats/status-report.ts";
import type { TimeLimit } from "../call.ts";
import { isRaftError, RaftError, SAFE_TO_RETRY } from "../errors.ts";
import type { RpcClient } from "../rpc.ts";
import { STATUS_RELAY_DELAY_MS } from "../status/collect.ts";
import type { LeaderInfo } from "../types.ts";

/** The interval at which the client polls the leader while it waits for a change. */
export const POLL_INTERVAL_MS = 50;
/** The time for which the client waits for one node to say which node is the leader. */
const LEADER_QUERY_TIMEOUT_MS = 300;
/** The limit up to which a waiting call doubles `LEADER_QUERY_TIMEOUT_MS` if no node responds. */
const MAX_LEADER_QUERY_TIMEOUT_MS = 2_400;
const MAX_LEADER_POLL_INTERVAL_MS = 50;
/**
 * The first delay between leader queries if the caller waits for a leader. The delay is short
 * because a leadership transfer takes about 20 ms, and it doubles after each query.
 */
const MIN_LEADER_POLL_INTERVAL_MS = 5;
/**
 * The number of query rounds without a leader after which the client concludes that there is none.
 * A call that keeps waiting requests new status reports after every such number of rounds.
 */
const LEADERLESS_ROUNDS = 4;
/**
 * The interval at which the client asks whether a node is still the leader, while it waits for that
 * node's status report.
 */
const LEADER_RECHECK_INTERVAL_MS = 100;
/** The time for which the client waits for one node to relay the leader's status report. */
const RELAY_TIMEOUT_MS = 1_000;
/** The time after which the client also asks the next node, because the previous may be dead. */
const NEXT_RELAY_DELAY_MS = 200;
/** The time for which a call without `wait` waits for a silent leader, or for its successor. */
const ELECTION_WAIT_MS = 1_000;

/**
 * Returns the leader that two nodes name, or else the one with the highest term that any node
 * names.
 *
 * @param shouldWait - False to give up after a few rounds in which no node knows a leader.
 * @throws {RaftError} If no leader is known within `limit`. The error explains why.
 */
export async function findLeader(
  rpc: RpcClient,
  limit: TimeLimit,
  shouldWait = true,
): Promise<LeaderInfo> {
  let pollMs = shouldWait ? MIN_LEADER_POLL_INTERVAL_MS : MAX_LEADER_POLL_INTERVAL_MS;
  let queryMs = LEADER_QUERY_TIMEOUT_MS;
  /** Returns the limit of a step that starts now and takes at most `ms`. */
  const stepLimit = (ms: number): TimeLimit => ({
    ...limit,
    deadlineMs: Math.min(limit.deadlineMs, rpc.clock.monotonicMs() + ms),
  });
  for (let leaderlessRounds = 0; rpc.clock.monotonicMs() < limit.deadlineMs;) {
    rpc.throwIfAborted(limit);
    const hint = await queryLeader(rpc, stepLimit(queryMs));
    if (hint === "no response") {
      if (shouldWait) queryMs = Math.min(MAX_LEADER_QUERY_TIMEOUT_MS, 2 * queryMs);
    } else if (hint !== null) {
      const { id, term, address } = hint;
      const node = rpc.tracker.connection(id);
      return {
        id,
        address: node === undefined ? address : rpc.tracker.addressOf(node, address),
        term,
      };
    }
    rpc.throwIfUnusable();
    const nodes = rpc.tracker.nodes();
    if (nodes.length > 0 && ++leaderlessRounds % LEADERLESS_ROUNDS === 0) {
      // Request status reports from all nodes, including newly connected ones, so that the error
      // can explain why there is no leader.
      const step = stepLimit(LEADER_QUERY_TIMEOUT_MS);
      const statusRequests = nodes.map(({ remote: { identity } }) =>
        rpc.request({ type: "status", targetId: null }, identity.id, step).catch(() => null),
      );
      if (!shouldWait) {
        await Promise.all(statusRequests);
        break;
      }
    }
    await sleep(rpc.clock, Math.min(pollMs, limit.deadlineMs - rpc.clock.monotonicMs()));
    pollMs = Math.min(MAX_LEADER_POLL_INTERVAL_MS, pollMs * 2);
  }
  throw rpc.limitError(limit);
}

/**
 * Works like {@link findLeader}, but returns only a node that itself says that it leads, directly
 * or by relay. Unlike {@link findConfirmedLeader}, it needs no access to the data.
 *
 * @param shouldWait - False to wait only briefly for the successor of a leader that is silent.
 */
export async function findRespondingLeader(
  rpc: RpcClient,
  limit: TimeLimit,
  shouldWait = true,
): Promise<LeaderInfo> {
  let leader = await findLeader(rpc, limit, shouldWait);
  const briefDeadlineMs = Math.min(limit.deadlineMs, rpc.clock.monotonicMs() + ELECTION_WAIT_MS);
  const rest = shouldWait ? limit : { ...limit, deadlineMs: briefDeadlineMs };
  for (;;) {
    const report = await requestReportWhileLeader(rpc, leader.id, rest).catch((error: unknown) => {
      if (!isRaftError(error, "NO_RESPONSE")) throw error;
      return null;
    });
    if (report?.role === "leader") return { ...leader, term: report.term };
    rpc.throwIfAborted(limit);
    if (rpc.clock.monotonicMs() >= rest.deadlineMs)
      throw new RaftError(
        "NO_LEADER",
        `node ${leader.id} does not respond as the leader, and no other node has been elected yet`,
        { details: { status: null }, advice: SAFE_TO_RETRY },
      );
    await sleep(rpc.clock, MIN_LEADER_POLL_INTERVAL_MS);
    leader = await findLeader(rpc, rest);
  }
}

/**
 * Works like {@link findLeader}, but waits for the election if the leader has just died. Until
 * then, the followers still name the dead leader. On slow disks, this can take as long as
 * committing an entry.
 */
export async function findConfirmedLeader(rpc: RpcClient, limit: TimeLimit): Promise<LeaderInfo> {
  // Only a leader with a quorum responds to this request. Unlike a status request, it is forwarded,
  // so it also works for a client that can reach only a follower.
  await rpc.request({ type: "storeState" }, "leader", limit);
  return findLeader(rpc, limit);
}

/**
 * Asks every connected node which node is the leader. Resolves as soon as two nodes agree.
 * Otherwise, resolves with the hint that has the highest term, or with null if no node knows a
 * leader. If nodes are connected but none responds in time, resolves with "no response".
 */
function queryLeader(rpc: RpcClient, limit: TimeLimit): Promise<LeaderHint | "no response" | null> {
  const { tracker } = rpc;
  tracker.discover(rpc.clock.monotonicMs());
  return new Promise((resolve) => {
    const suggestions: LeaderHint[] = [];
    let hasResponse = false;
    const queries = tracker.nodes().map(async ({ remote: { identity } }) => {
      const response = await rpc.request({ type: "leader" }, identity.id, limit).catch(() => null);
      hasResponse ||= response !== null;
      const leader = response?.leader ?? null;
      if (leader === null) return;
      if (suggestions.some(({ id, term }) => id === leader.id && term === leader.term))
        resolve(leader);
      suggestions.push(leader);
    });
    void Promise.all(queries).then(() => {
      if (queries.length > 0 && !hasResponse) resolve("no response");
      else resolve(suggestions.toSorted((a, b) => b.term - a.term)[0] ?? null);
    });
  });
}

/**
 * Finds the leader and returns its status report. If the leader fails, waits for the next one.
 *
 * @throws {RaftError} If no leader responds within `limit`. The error explains why.
 */
export async function leaderReport(rpc: RpcClient, limit: TimeLimit): Promise<NodeReport> {
  for (;;) {
    const { id } = await findLeader(rpc, limit);
    const report = await requestReportWhileLeader(rpc, id, limit);
    if (report?.role === "leader") return report;
    // If there is no report, `findLeader` explains why when the limit has ended.
    if (report !== null && rpc.clock.monotonicMs() >= limit.deadlineMs)
      throw new RaftError("NO_LEADER", "the leader changed too often to complete the request", {
        details: { status: null },
        advice: SAFE_TO_RETRY,
      });
    await sleep(rpc.clock, POLL_INTERVAL_MS);
  }
}

/**
 * Requests the status report of node `id`, and returns null as soon as the nodes name another
 * leader or none. A fixed timeout would either cut off a slow leader or wait too long for a dead
 * one.
 */
async function requestReportWhileLeader(
  rpc: RpcClient,
  id: NodeId,
  limit: TimeLimit,
): Promise<NodeReport | null> {
  rpc.throwIfAborted(limit);
  const ended = new AbortController();
  const removeAbortHandler = onAbort(limit.signal, () => ended.abort());
  const step = { ...limit, signal: ended.signal };
  try {
    return await Promise.race([
      rpc.request({ type: "status", targetId: null }, id, step).then(({ report }) => report),
      requestRelayedReport(rpc, id, step),
      waitForLeaderChange(rpc, id, step).then(() => null),
    ]);
  } finally {
    removeAbortHandler();
    ended.abort();
  }
}

/**
 * Asks the other nodes in turn to relay the status report of node `id`, because a NAT router or a
 * firewall may hide that node from the client. Returns null once `limit` is aborted.
 */
async function requestRelayedReport(
  rpc: RpcClient,
  id: NodeId,
  limit: TimeLimit,
): Promise<NodeReport | null> {
  const { clock, tracker } = rpc;
  const relayed = Promise.withResolvers<{ readonly report: NodeReport }>();
  for (let attempt = 0; ; attempt++) {
    const delayMs = attempt === 0 ? STATUS_RELAY_DELAY_MS : NEXT_RELAY_DELAY_MS;
    const response = await Promise.race([relayed.promise, sleep(clock, delayMs, limit.signal)]);
    if (response !== undefined) return response.report;
    if (limit.signal?.aborted === true) return null;
    const others = tracker.nodes(tracker.isOwn).filter(({ remote }) => remote.identity.id !== id);
    const viaId = others[attempt % others.length]?.remote.identity.id;
    if (viaId === undefined) continue;
    const step = { ...limit, deadlineMs: clock.monotonicMs() + RELAY_TIMEOUT_MS };
    rpc.request({ type: "status", targetId: id }, viaId, step).then(relayed.resolve, () => {});
  }
}

/** Resolves when the nodes no longer name node `id` as the leader, or `limit` is aborted. */
async function waitForLeaderChange(rpc: RpcClient, id: NodeId, limit: TimeLimit): Promise<void> {
  for (;;) {
    await sleep(rpc.clock, LEADER_RECHECK_INTERVAL_MS, limit.signal);
    if (limit.signal?.aborted === true) return;
    const deadlineMs = rpc.clock.monotonicMs() + LEADER_QUERY_TIMEOUT_MS;
    const hint = await queryLeader(rpc, { ...limit, deadlineMs });
    if (hint !== "no response" && hint?.id !== id) return;
  }
}
