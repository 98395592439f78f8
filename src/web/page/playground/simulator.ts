/** Runs simulations in a Web Worker, so that the page always responds. */

import type { Flip, FlippedRun, Outcome, Run } from "../../../teaching/playground/run.ts";
import { WORKER_ELEMENT_ID, type WorkerReply, type WorkerRequest } from "../../portable/api.ts";

/** The real time after which a run is stopped. */
const TIME_LIMIT_MS = 60_000;

const USE_TERMINAL = 'replay the link in a terminal with "raft simulate --replay LINK".';
const TOO_SLOW = `The simulation was stopped, because it did not finish within ${TIME_LIMIT_MS / 1_000} seconds. Choose a shorter run, or ${USE_TERMINAL}`;
const NO_WORKER = `The simulator cannot start, because this browser does not let the page run a Web Worker. Open the page in a tab of its own in a current browser, or ${USE_TERMINAL}`;

/** The reply to a request that has succeeded. */
type Result = Extract<WorkerReply, { outcome: Outcome }>;

/** The page's handle on the simulator. */
export class Simulator {
  /** The worker that has finished the last run. It is faster than a new one. */
  #idleWorker: Worker | null = null;
  /** The address of the worker's code, or null until the first run. */
  #url: string | null = null;

  /**
   * Simulates a run from its start. Concurrent runs use separate workers.
   *
   * @param signal - Stops the run. The promise then rejects with the signal's reason.
   * @throws {Error} With a message for the user, if the run is invalid or takes over a minute, or
   *   if the simulator fails or cannot start.
   */
  async run(run: Run, signal?: AbortSignal): Promise<Outcome> {
    return (await this.#request(run, signal)).outcome;
  }

  /** Repeats the actions of a run with another set of rules. It stops and fails like `run`. */
  async flip(flip: Flip, signal?: AbortSignal): Promise<FlippedRun> {
    return (await this.#request(flip, signal)) as FlippedRun;
  }

  async #request(request: WorkerRequest, signal?: AbortSignal): Promise<Result> {
    signal?.throwIfAborted();
    const worker = this.#takeWorker();
    try {
      const result = await runIn(worker, request, signal);
      this.#idleWorker?.terminate();
      this.#idleWorker = worker;
      return result;
    } catch (error) {
      worker.terminate();
      throw error;
    }
  }

  #takeWorker(): Worker {
    const idleWorker = this.#idleWorker;
    this.#idleWorker = null;
    try {
      return idleWorker ?? new Worker((this.#url ??= createWorkerUrl()));
    } catch (cause) {
      throw new Error(NO_WORKER, { cause });
    }
  }
}

/** Gives the worker's code, which the page contains as text, an address that needs no server. */
function createWorkerUrl(): string {
  const code = JSON.parse(document.getElementById(WORKER_ELEMENT_ID)!.textContent) as string;
  return URL.createObjectURL(new Blob([code], { type: "text/javascript" }));
}

function runIn(worker: Worker, request: WorkerRequest, signal?: AbortSignal): Promise<Result> {
  const listeners = new AbortController();
  const options = { signal: listeners.signal };
  let timer: number | undefined;
  return new Promise<Result>((resolve, reject) => {
    const fail = (message: string): void => reject(new Error(message));
    const handleReply = ({ data: reply }: MessageEvent<WorkerReply>): void => {
      if ("outcome" in reply) resolve(reply);
      else fail(reply.type === "invalid" ? reply.reason : formatFailure(reply.reason));
    };
    const handleError = (event: ErrorEvent): void => {
      event.preventDefault();
      // If the browser refuses to load the worker, the event has no message.
      fail(event.message ? formatFailure(event.message) : NO_WORKER);
    };
    worker.addEventListener("message", handleReply, options);
    worker.addEventListener("error", handleError, options);
    signal?.addEventListener("abort", () => reject(signal.reason as Error), options);
    timer = setTimeout(() => fail(TOO_SLOW), TIME_LIMIT_MS);
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Workers take none.
    worker.postMessage(request);
  }).finally(() => {
    clearTimeout(timer);
    listeners.abort();
  });
}

function formatFailure(reason: string): string {
  return `The simulator has failed: ${reason}. If this also happens in a current browser, it is a bug in raft. Please report it with the page's link.`;
}
