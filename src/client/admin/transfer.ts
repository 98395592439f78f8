/** Asks the leader to transfer its leadership (thesis §3.10), and waits for the result. */

import type { NodeId, Term } from "../../base/types.ts";
import { sleep } from "../../base/os/clock.ts";
import type { TimeLimit } from "../call.ts";
import { RaftError } from "../errors.ts";
import { progressUnknownError, outcomeUnknownError, rejectionOf } from "../failures.ts";
import type { RpcClient } from "../rpc.ts";
import type { LeaderInfo, TransferResult } from "../types.ts";
import { findLeader, POLL_INTERVAL_MS } from "./leader.ts";

/**
 * The interval at which the client checks for a new leader. A leadership transfer takes about 20
 * ms.
 */
const TRANSFER_POLL_INTERVAL_MS = 5;
/**
 * The interval at which a transfer request is repeated until another node is the leader. Repeating
 * the request has no effect while a transfer is in progress.
 */
const TRANSFER_RETRY_INTERVAL_MS = 250;
/**
 * Limits the transfer requests of one call, because each accepted request blocks appends for up to
 * one election timeout.
 */
const MAX_TRANSFER_ATTEMPTS = 3;

/**
 * Transfers leadership from the leader `before` to node `to`, or to any voter if `to` is null.
 * `RaftClient.transferLeadership` lists the errors.
 */
export async function transferLeadership(
  rpc: RpcClient,
  before: LeaderInfo,
  to: NodeId | null,
  limit: TimeLimit,
): Promise<TransferResult> {
  if (before.id === to) return { ...before, wasAlreadyLeader: true };
  let failureReason = "no other voter took over before the timeout";
  let nextAttemptMs = -Infinity;
  // The leader gives up a transfer after one election timeout.
  const electionMs = rpc.tracker.nodes()[0]?.remote.hello.timings.electionMaxMs ?? Infinity;
  let inProgressUntilMs = -Infinity;
  for (let attempts = 0; ; await sleep(rpc.clock, TRANSFER_POLL_INTERVAL_MS)) {
    // Repeat the request until another node is the leader, because the leader abandons a transfer
    // after one election timeout. The request names the term, so the next leader ignores it.
    if (attempts < MAX_TRANSFER_ATTEMPTS && rpc.clock.monotonicMs() >= nextAttemptMs) {
      const rejection = await requestTransfer(rpc, before.term, to, limit).catch(
        (error: unknown) => {
          throw attempts === 0 ? error : transferUnconfirmed(error);
        },
      );
      if (rejection !== null && attempts === 0) throw rejection;
      failureReason = rejectionOf(rejection)?.text || failureReason;
      inProgressUntilMs = rejection === null ? rpc.clock.monotonicMs() + electionMs : -Infinity;
      nextAttemptMs = rpc.clock.monotonicMs() + TRANSFER_RETRY_INTERVAL_MS;
      attempts++;
    }
    const remainingMs = limit.deadlineMs - rpc.clock.monotonicMs();
    const current = await findLeader(rpc, limit).catch((error: unknown) => {
      // If almost no time remained for this query, its failure does not mean that the old leader
      // is gone.
      if (remainingMs >= POLL_INTERVAL_MS) throw transferUnconfirmed(error);
      if (rpc.clock.monotonicMs() < inProgressUntilMs)
        throw transferUnconfirmed(outcomeUnknownError("it did not finish before the timeout"));
      const advice = `Node ${before.id} is still the leader. It is safe to retry.`;
      throw new RaftError("TRANSFER_FAILED", `leadership was not transferred: ${failureReason}`, {
        advice,
      });
    });
    if (current.term <= before.term) continue;
    if (to === null ? current.id !== before.id : current.id === to)
      return { ...current, wasAlreadyLeader: false };
    throw new RaftError(
      "TRANSFER_FAILED",
      `leadership was not transferred as requested: node ${current.id} won the election for term ${current.term}`,
      {
        advice:
          "It is safe to retry. A node passes leadership on if its disk is full or its store service is not ready, which 'raft status' shows.",
      },
    );
  }
}

/**
 * Sends one transfer request, and returns the error if the leader rejects it. Returns null if the
 * leader accepts the request or `term` has ended, possibly because of an earlier attempt.
 */
async function requestTransfer(
  rpc: RpcClient,
  term: Term,
  to: NodeId | null,
  limit: TimeLimit,
): Promise<RaftError | null> {
  try {
    await rpc.request({ type: "transfer", term, to }, "leader", limit);
  } catch (error) {
    if (!(error instanceof RaftError) || rejectionOf(error) === null) throw error;
    if (rejectionOf(error)?.code !== "outdated") return error;
  }
  return null;
}

/** Rewords a failure that occurred after the leader had accepted a transfer. */
function transferUnconfirmed(error: unknown): unknown {
  if (!(error instanceof RaftError)) return error;
  const heading = "the leadership transfer started, but its result is not known";
  // The code `ABORTED` would promise that the call has had no effect.
  const cause = error.code === "ABORTED" ? outcomeUnknownError(error.summary) : error;
  return progressUnknownError(
    heading,
    cause,
    "Check which node is the leader. It is safe to retry.",
  );
}
