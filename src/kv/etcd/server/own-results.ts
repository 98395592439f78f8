/** Evaluates the deferred results of the commands that this server has proposed for its clients. */

import { runToCompletion } from "../../../base/steps.ts";
import { EtcdError, GRPC_STATUS } from "../../../formats/kv/errors.ts";
import type { Revision } from "../../../formats/kv/messages.ts";
import { Pool, type PoolUser } from "../../../service/pool.ts";
import type { EtcdCall } from "../api.ts";
import type { DeferredResult, ReadingResponse } from "../../store/deferred-result.ts";
import { READ_BYTES_PER_KEY } from "./large-reads.ts";

/**
 * The total cost, as a number of keys, of the results that compactions have forced this server to
 * evaluate before their admission. The result that reaches the limit may exceed it.
 */
export const MAX_FORCED_KEYS = 500_000;

// The status is not "unavailable", because a client may repeat a call that fails with that.
const RESULT_LOST = new EtcdError(
  GRPC_STATUS.unknown,
  "the write has taken effect, but the keys that it has read were compacted before the server could send them. Do not repeat it, but read the current keys.",
);

/**
 * The results for which clients of this server wait. Like a large read, each waits for admission,
 * and takes almost no memory until then. Unlike a read, it cannot be repeated at a later revision.
 */
export class OwnResults {
  /** The results that are not complete, and whether a compaction has forced their evaluation. */
  readonly #pending = new Map<DeferredResult, { user: PoolUser | undefined; isForced: boolean }>();
  readonly #forcedKeys = new Pool(MAX_FORCED_KEYS, "keys in results that a compaction has forced");

  /**
   * Resolves with the complete response. Call it before the store applies the next command.
   *
   * @throws {EtcdError} If the call ends, or if the result is lost to a compaction.
   */
  async evaluate(result: DeferredResult, call: EtcdCall): Promise<ReadingResponse> {
    const pending = { user: call.user, isForced: false };
    this.#pending.set(result, pending);
    try {
      const steps = result.evaluate();
      const response = await (call.runLarge?.(result.cost * READ_BYTES_PER_KEY, steps) ??
        runToCompletion(steps));
      if (response === null) throw RESULT_LOST;
      return response;
    } finally {
      if (pending.isForced) this.#forcedKeys.remove(call.user, Math.ceil(result.cost));
      this.#pending.delete(result);
      // The recent results refer to it too.
      result.discard();
    }
  }

  /** Completes the results that a compaction at `revision` is about to make impossible. */
  handleCompacting(revision: Revision): void {
    for (const [result, pending] of this.#pending) {
      if (pending.isForced || result.oldestRevision >= revision) continue;
      if (!this.#forcedKeys.hasRoom(pending.user, 1)) continue;
      pending.isForced = true;
      this.#forcedKeys.add(pending.user, Math.ceil(result.cost));
      result.finish();
    }
  }
}
