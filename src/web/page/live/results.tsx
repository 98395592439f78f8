/** Explains the actions that have not succeeded, and lets the user dismiss an unresolved entry. */

import type { VNode } from "preact";
import { formatList } from "../../../base/lists.ts";
import { formatTimeOfDay } from "../../../base/text.ts";
import { formatEntryText } from "../../../teaching/trace/entry-text.ts";
import type { MessageLines } from "../../portable/api.ts";
import { toLines } from "../../portable/message-lines.ts";
import { showNotice, unlessDisabled } from "../shell/notice.tsx";
import { formatKey, type Shortcut } from "../shell/shortcuts.ts";
import { Problem } from "./health.tsx";
import type { Appends, SubmittedEntry, TimedResult } from "./use-appends.ts";

/** The number of characters of an unresolved entry that the list of problems quotes. */
const MAX_QUOTED_LENGTH = 200;

/** The number of characters of an entry that a button quotes. */
const MAX_BUTTON_TEXT_LENGTH = 12;

/** The number of entries that a button quotes. It counts the others. */
const MAX_BUTTON_ENTRIES = 2;

/** The word with which the result of an action begins. */
const OUTCOME_LABELS = { done: "Done", failed: "Failed", unknown: "Outcome unknown" };

const UNKNOWN_APPEND_ADVICE =
  "The entry may still be committed. When the cluster has a leader, press “Retry”, which commits the entry only if the log does not have it yet.";

const BEING_RETRIED = "The entry is being retried. Wait for the result.";

/**
 * Names the outcome of an action. A failed or unknown outcome includes its time, because its
 * message describes the cluster as it was then, which the verdict may now contradict.
 */
export function formatOutcome({ outcome, time }: TimedResult): string {
  const label = OUTCOME_LABELS[outcome];
  return outcome === "done" ? label : `${label} at ${formatTimeOfDay(time)}`;
}

/** Explains a result for the list of problems, with `details` after its first line. */
export function explainResult(result: TimedResult, details: readonly string[] = []): MessageLines {
  const [summary = "", ...rest] = result.message.split("\n");
  return toLines([`${formatOutcome(result)}: ${summary}`, ...details, ...rest].join("\n"));
}

/** Names entries for a button: “red”, “green” and 2 more. */
export function formatEntries(entries: readonly SubmittedEntry[]): string {
  const names = entries
    .slice(0, MAX_BUTTON_ENTRIES)
    .map(({ text }) => `“${formatEntryText(text, MAX_BUTTON_TEXT_LENGTH)}”`);
  const moreCount = entries.length - names.length;
  return formatList(moreCount > 0 ? [...names, `${moreCount} more`] : names);
}

/** Returns the action that dismisses one entry. The caller decides whether to enable its key. */
export function dismissalOf(entry: SubmittedEntry, appends: Appends): Shortcut {
  const name = formatEntries([entry]);
  const run = unlessDisabled(appends.isQueued(entry) ? BEING_RETRIED : null, () => {
    appends.dismiss(entry);
    if (entry.problem!.outcome === "unknown")
      showNotice(`The page will not send it again, but ${name} may still be committed.`);
  });
  return { keys: ["x"], label: `Dismiss ${name}`, isDestructive: true, run };
}

/**
 * Lists the unresolved entries, each with its problem and a button that dismisses it.
 *
 * @param props.hasKey - True if the shortcut currently dismisses the oldest entry.
 */
export function UnresolvedEntries(props: {
  readonly appends: Appends;
  readonly hasKey: boolean;
}): VNode {
  const { appends } = props;
  const problems = appends.unresolved.map((entry, position) => {
    const { keys, label, run } = dismissalOf(entry, appends);
    const key = props.hasKey && position === 0 ? keys[0] : undefined;
    const advice = entry.problem!.outcome === "unknown" ? [UNKNOWN_APPEND_ADVICE] : [];
    return (
      <Problem key={entry.requestId} lines={explainResult(entry.problem!, advice)}>
        <p class="live-unresolved">
          <span>Entry: “{formatEntryText(entry.text, MAX_QUOTED_LENGTH)}”</span>
          <button
            type="button"
            title={key === undefined ? label : `${label} (hold ${formatKey(key)})`}
            aria-label={label}
            aria-keyshortcuts={key}
            aria-disabled={appends.isQueued(entry)}
            data-destructive
            onClick={() => run()}
          >
            Dismiss
          </button>
        </p>
      </Problem>
    );
  });
  return <>{problems}</>;
}
