/** Starts the playground's Web Worker, which responds to each `Run` with a `WorkerReply`. */

import "./adapter/globals.ts";
import { messageOf } from "../../base/text.ts";
import { InvalidRun, type Run } from "../../playground/run.ts";
import { simulate } from "../../sim/simulate.ts";
import type { WorkerReply } from "../portable/api.ts";

declare function postMessage(reply: WorkerReply): void;
declare const self: {
  onmessage: (event: { readonly data: Run }) => void;
  onunhandledrejection: (event: { readonly reason: unknown }) => void;
};

function fail(error: unknown): void {
  const type = error instanceof InvalidRun ? "invalid" : "failed";
  postMessage({ type, reason: messageOf(error) });
}

self.onmessage = ({ data: run }) => {
  simulate(run).then((outcome) => postMessage({ type: "done", outcome }), fail);
};

// The executable exits after such a bug, whereas a browser would continue with a wrong run.
self.onunhandledrejection = ({ reason }) => fail(reason);
