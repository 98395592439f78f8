/** Reads the log for a replica, in pages of verified records. */

import type { LogIndex } from "../../base/types.ts";
import { sleep } from "../../os/clock.ts";
import type { ReadRequest } from "../../protocol/requests.ts";
import { RaftError } from "../errors.ts";
import { trimmedError } from "../failures.ts";
import type { RecordPage, RecordsResponse } from "../read-cursor.ts";
import { followRecords } from "../reader.ts";
import type { RpcClient } from "../rpc.ts";

/** The pause after a failed request. Some errors occur immediately, without any network delay. */
const RETRY_DELAY_MS = 100;

/** The options of `followLog`. */
export interface FollowLogOptions {
  /** The timeout of each request. */
  readonly timeoutMs: number;
  /** Ends the read with the signal's reason. */
  readonly signal: AbortSignal;
  /** Reports whether to retry after a transient error, such as a timeout, or to end the read. */
  readonly shouldRetry: () => boolean;
}

/**
 * Yields the committed records from index `from` on, and then each new record as it commits.
 *
 * @throws {RaftError} `TRIMMED`, `CLUSTER_REPLACED` or any other error that is not transient.
 */
export function followLog(
  rpc: RpcClient,
  from: LogIndex,
  { timeoutMs, signal, shouldRetry }: FollowLogOptions,
): AsyncGenerator<RecordPage, void> {
  const { clock } = rpc;
  let isIdle = false;
  const send = (request: ReadRequest, target: "leader" | "any"): Promise<RecordsResponse> =>
    rpc.request(request, target, clock.monotonicMs() + timeoutMs + request.waitMs, { signal });
  const poll = async (request: ReadRequest): Promise<RecordsResponse> => {
    for (;;) {
      try {
        // Committed entries are the same on every node, so a busy replica saves the round of
        // heartbeats that a linearizable read costs. An idle replica pays for it, because the node
        // that it polls may be a deposed leader that will never have new entries.
        const consistency = isIdle ? "linearizable" : "stale";
        const page = await send({ ...request, consistency }, "leader");
        isIdle = page.bytes.length === 0;
        return page;
      } catch (error) {
        if (signal.aborted || !shouldRetry() || !isTransient(error)) throw error;
        await sleep(clock, RETRY_DELAY_MS, signal);
      }
    }
  };
  // Without `waitMs`, the reader asks for entries that it knows to be committed. Any node can serve
  // those, and the reader handles a failure itself.
  const fetchPage = async (request: ReadRequest): Promise<RecordsResponse> => {
    const page = await (request.waitMs === 0 ? send(request, "any") : poll(request));
    // A cleaning has deleted the commands that the replica needs.
    if (page.cleanedBefore > 0) throw trimmedError(request.from, page.cleanedBefore);
    return page;
  };
  return followRecords(fetchPage, from);
}

/** Reports whether the cause of an error may end without any action by the program. */
function isTransient(error: unknown): boolean {
  if (!(error instanceof RaftError)) return false;
  return error.isRetryable || error.code === "AMBIGUOUS_CLUSTER" || error.code === "CORRUPT_LOG";
}
