/** Gives the playground a worker that does not simulate, for cases that no scenario produces. */

import type { Outcome } from "../../../src/teaching/playground/run.ts";
import { renderPage } from "../../../src/web/html.ts";
import { WORKER_ELEMENT_ID, type WorkerReply } from "../../../src/web/portable/api.ts";

/** Returns a playground whose worker always sends `reply`. With null, it never responds. */
export function renderWithReply(reply: WorkerReply | null): string {
  const code = reply === null ? "" : `onmessage = () => postMessage(${JSON.stringify(reply)});`;
  return renderPage({ run: { scenario: "election", seed: 1, rulesOff: [], actions: [] } }).replace(
    new RegExp(`(?<=id="${WORKER_ELEMENT_ID}">)[^<]*`),
    () => JSON.stringify(code).replaceAll("<", "\\u003c"),
  );
}

/** Returns the reply for a run whose outcome is empty except for the given fields. */
export function replyWith(fields: Partial<Outcome> & Pick<Outcome, "recording">): WorkerReply {
  const empty = {
    messages: [],
    safety: [],
    violation: null,
    violations: [],
    fingerprint: "0".repeat(16),
    isTruncated: false,
    showsValue: false,
    challenge: null,
  };
  return { type: "done", outcome: { ...empty, ...fields } };
}
