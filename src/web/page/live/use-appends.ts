/** Appends the entries that the user types, in order, and keeps each until its outcome is known. */

import { useRef, useState } from "preact/hooks";
import type { ActionResult } from "../../portable/api.ts";
import { showNotice } from "../shell/notice.tsx";
import { useUnloadWarning } from "../shell/unload-warning.ts";
import { requestAction } from "./requests.ts";

/** A result with the time at which the page got it. */
export type TimedResult = ActionResult & { readonly time: Date };

/** An entry that the user has submitted. */
export interface SubmittedEntry {
  readonly text: string;
  /** The ID that all attempts share, so that the cluster appends the entry at most once. */
  readonly requestId: string;
  /** Why the entry is not known to be committed. Null until an attempt has ended. */
  readonly problem: TimedResult | null;
}

/** The state of the text field, and of the entries that have left it. */
export interface Appends {
  /** The contents of the text field. */
  readonly draft: string;
  /** True if the draft is the text of an unsuccessful append, which the user has not changed. */
  readonly isReturned: boolean;
  /** The number of entries that are in flight or queued. */
  readonly pendingCount: number;
  /** The entries that have a problem, oldest first. They stay until committed or dismissed. */
  readonly unresolved: readonly SubmittedEntry[];
  readonly setDraft: (text: string) => void;
  /**
   * Queues the draft and empties the field. With an `obstacle`, it fails for that reason. A new
   * entry joins the unresolved ones if there are any, because it must not overtake them.
   */
  readonly submit: (obstacle: string | null) => void;
  /** Queues the unresolved entries again. */
  readonly retry: () => void;
  /** Reports whether an entry is in flight or queued. It cannot be dismissed then. */
  readonly isQueued: (entry: SubmittedEntry) => boolean;
  /** Forgets one unresolved entry, and its text if that has come back into the field. */
  readonly dismiss: (entry: SubmittedEntry) => void;
}

const NOT_SENT = {
  outcome: "failed",
  message: "The entry was not sent, because an earlier one had not been committed.",
} as const;

const WAITING_ADVICE =
  "The entry waits for an earlier one. Press “Retry” to append them in order, or “Dismiss” to drop one.";

/** The state that changes in place, because responses and key presses arrive between renders. */
interface Outbox {
  draft: string;
  /** The entry whose text has come back into the field, until the user changes that text. */
  returned: SubmittedEntry | null;
  /** The entry in flight, followed by those that wait for it. */
  queue: SubmittedEntry[];
  unresolved: SubmittedEntry[];
}

/**
 * Returns the state of the appends.
 *
 * @param generation - The generation of the cluster that the page shows.
 * @param onResult - Called with the result of each attempt.
 */
export function useAppends(
  token: string | null,
  generation: number,
  onResult: (result: ActionResult) => void,
): Appends {
  const outbox = useRef<Outbox>({ draft: "", returned: null, queue: [], unresolved: [] }).current;
  const [, render] = useState({});
  useUnloadWarning(outbox.queue.length + outbox.unresolved.length > 0);

  const drain = async () => {
    while (outbox.queue.length > 0) {
      const { text, requestId } = outbox.queue[0]!;
      const result = await requestAction(token!, { type: "append", text, requestId }, generation);
      if (result.outcome === "done") {
        outbox.queue.shift();
        outbox.unresolved = outbox.unresolved.filter((other) => other.requestId !== requestId);
      } else holdBack(outbox, outbox.queue.splice(0), result);
      onResult(result);
      render({});
    }
  };
  const enqueue = (entries: readonly SubmittedEntry[]) => {
    const isIdle = outbox.queue.length === 0;
    outbox.queue.push(...entries);
    if (isIdle) void drain();
  };
  const isQueued = ({ requestId }: SubmittedEntry) =>
    outbox.queue.some((other) => other.requestId === requestId);
  const setDraft = (text: string) => {
    outbox.draft = text;
    outbox.returned = null;
    render({});
  };
  return {
    draft: outbox.draft,
    isReturned: outbox.returned !== null,
    pendingCount: outbox.queue.length,
    unresolved: outbox.unresolved,
    isQueued,
    setDraft,
    submit(obstacle) {
      const text = outbox.draft;
      // A user who types the text of an unresolved entry again means that entry.
      const entry = outbox.returned ??
        outbox.unresolved.find((other) => other.text === text && !isQueued(other)) ?? {
          text,
          requestId: createRequestId(),
          problem: null,
        };
      setDraft("");
      const held = outbox.unresolved.filter((other) => !isQueued(other));
      // Behind an entry in flight, it shares that entry's fate, and so keeps its place.
      if (obstacle !== null && outbox.queue.length === 0)
        holdBack(outbox, [entry], { outcome: "failed", message: obstacle });
      // To send an unresolved entry again is a retry, which must not overtake the earlier ones.
      else if (held.includes(entry)) enqueue(held);
      else if (held.length === 0) enqueue([entry]);
      else {
        holdBack(outbox, [entry], NOT_SENT);
        showNotice(WAITING_ADVICE);
      }
    },
    retry() {
      const entries = outbox.unresolved.filter((entry) => !isQueued(entry));
      if (entries.includes(outbox.returned!)) setDraft("");
      enqueue(entries);
      render({});
    },
    dismiss({ requestId }) {
      if (outbox.returned?.requestId === requestId) setDraft("");
      outbox.unresolved = outbox.unresolved.filter((other) => other.requestId !== requestId);
      render({});
    },
  };
}

/**
 * Makes entries unresolved. The first one comes back into the field, if that is empty.
 *
 * @param result - The result of the first entry. The others were not sent, to preserve the order.
 */
function holdBack(outbox: Outbox, entries: readonly SubmittedEntry[], result: ActionResult): void {
  const time = new Date();
  for (const [position, entry] of entries.entries()) {
    // An attempt that fails says nothing about an earlier one whose outcome is unknown.
    const isInDoubt = entry.problem?.outcome === "unknown";
    const held = isInDoubt
      ? entry
      : { ...entry, problem: { ...(position === 0 ? result : NOT_SENT), time } };
    const at = outbox.unresolved.findIndex(({ requestId }) => requestId === entry.requestId);
    outbox.unresolved = at < 0 ? [...outbox.unresolved, held] : outbox.unresolved.with(at, held);
    if (outbox.draft !== "") continue;
    outbox.draft = held.text;
    outbox.returned = held;
  }
}

/** Returns a random ID. `crypto.randomUUID` is missing behind a proxy without HTTPS. */
function createRequestId(): string {
  // oxlint-disable-next-line no-restricted-properties -- A browser has no `systemEntropy`.
  return `page-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
}
