/** Starts the playground's Web Worker, which responds to each request with a `WorkerReply`. */

import "./adapter/globals.ts";
import { messageOf } from "../../base/text.ts";
import { InvalidRun } from "../../teaching/playground/run.ts";
import { flipRules, simulate } from "../../teaching/simulator/simulate.ts";
import type { WorkerReply, WorkerRequest } from "../portable/api.ts";

declare function postMessage(reply: WorkerReply): void;
declare const self: {
  onmessage: (event: { readonly data: WorkerRequest }) => void;
  onunhandledrejection: (event: { readonly reason: unknown }) => void;
};

function fail(error: unknown): void {
  const type = error instanceof InvalidRun ? "invalid" : "failed";
  postMessage({ type, reason: messageOf(error) });
}

async function handleRequest(request: WorkerRequest): Promise<WorkerReply> {
  if ("run" in request) return { type: "flipped", ...(await flipRules(request)) };
  return { type: "done", outcome: await simulate(request) };
}

// A simulation never yields to the event loop, so two requests cannot overlap.
self.onmessage = ({ data }) => {
  handleRequest(data).then((reply) => postMessage(reply), fail);
};

// The executable exits after such a bug, whereas a browser would continue with a wrong run.
self.onunhandledrejection = ({ reason }) => fail(reason);
