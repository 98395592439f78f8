/** Runs the worker's copy of the simulator, in which rules can be switched off, under Bun. */

import type { Flip, FlippedRun, Run } from "../../src/teaching/playground/run.ts";
import type { DetailedOutcome } from "../../src/teaching/simulator/simulate.ts";
import type { BundledSimulator } from "../../src/web/bundled-simulator.ts";
import type { WorkerRequest } from "../../src/web/portable/api.ts";

/** The time without a request after which the worker ends, so that the process can exit. */
const IDLE_MS = 1_000;

let simulator: BundledSimulator | null = null;
let idleTimer: ReturnType<typeof setTimeout> | undefined;
let lastRequest: Promise<unknown> = Promise.resolve();

/** Simulates a run in the worker, even if all its rules are on. */
export async function simulateInWorker(run: Run): Promise<DetailedOutcome> {
  return (await enqueue(run)).outcome as DetailedOutcome;
}

/** Repeats the actions of a run with another set of rules. */
export async function flipInWorker(flip: Flip): Promise<FlippedRun> {
  return (await enqueue(flip)) as FlippedRun;
}

function enqueue(request: WorkerRequest): ReturnType<BundledSimulator["request"]> {
  const reply = lastRequest.then(async () => {
    clearTimeout(idleTimer);
    // The import builds the bundle, which most tests of the playground do not need.
    simulator ??= new (await import("../../src/web/bundled-simulator.ts")).BundledSimulator();
    return simulator.request(request).finally(() => {
      idleTimer = setTimeout(() => {
        simulator?.close();
        simulator = null;
      }, IDLE_MS);
    });
  });
  lastRequest = reply.catch(() => {});
  return reply;
}
