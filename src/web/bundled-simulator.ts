/**
 * Provides the worker's copy of the simulator, the only one in which a rule can be switched off.
 * The executable contains it as text. The page embeds that text, and `raft simulate` runs it in a
 * Worker, which shares no code or memory with the rest of the process.
 */

import { InvalidRun } from "../teaching/playground/run.ts";
import { WORKER } from "./browser-code.ts";
import type { WorkerReply, WorkerRequest } from "./portable/api.ts";

/** A Worker that runs the bundled simulator. It keeps the process alive until `close`. */
export class BundledSimulator {
  readonly #url = URL.createObjectURL(new Blob([WORKER.code], { type: "text/javascript" }));
  readonly #worker = new Worker(this.#url);

  /**
   * Sends a request and waits for its reply. The previous request must have completed.
   *
   * @param signal - Rejects the promise with the signal's reason. The caller must then `close`.
   * @throws {InvalidRun} If the run is impossible.
   */
  request(
    request: WorkerRequest,
    signal?: AbortSignal,
  ): Promise<Exclude<WorkerReply, { reason: string }>> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const listeners = new AbortController();
      const options = { signal: listeners.signal };
      const fail = (error: Error): void => {
        listeners.abort();
        reject(error);
      };
      const handleReply = (event: Event): void => {
        const reply = (event as MessageEvent).data as WorkerReply;
        if ("reason" in reply)
          return fail(new (reply.type === "invalid" ? InvalidRun : Error)(reply.reason));
        listeners.abort();
        resolve(reply);
      };
      this.#worker.addEventListener("message", handleReply, options);
      this.#worker.addEventListener("error", ({ message }) => fail(new Error(message)), options);
      signal?.addEventListener("abort", () => fail(signal.reason as Error), options);
      // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers take none.
      this.#worker.postMessage(request);
    });
  }

  /** Ends the worker, even during a run. */
  close(): void {
    this.#worker.terminate();
    URL.revokeObjectURL(this.#url);
  }
}
