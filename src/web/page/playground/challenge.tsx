/** Shows the goal of a challenge, its hints and the simulator's verdict. */

import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import type { ChallengeState, Verdict } from "../../../teaching/playground/run.ts";
import { useFittedText } from "../replay/narration.tsx";
import { ShortcutButton } from "../shell/controls.tsx";
import { useReveal } from "../shell/reveal.ts";
import { useShortcuts } from "../shell/shortcuts.ts";

interface ChallengePanelProps {
  readonly challenge: ChallengeState;
  /** The verdict at the current step, if there is one yet. */
  readonly verdict: Verdict | undefined;
  /** The number of the step whose picture the verdict describes. */
  readonly verdictStep: number;
  readonly onRetry: () => void;
}

/** Shows the goal or one hint at a time, and below it how far the user has come. */
export function ChallengePanel({
  challenge,
  verdict,
  verdictStep,
  onRetry,
}: ChallengePanelProps): VNode {
  const { goal, hints } = challenge;
  const status = verdict?.status ?? "open";
  const heading = {
    open: "So far",
    solved: `Solved at step ${verdictStep}`,
    failed: `Not solved at step ${verdictStep}`,
  }[status];
  // Page 0 is the goal, and the hints follow.
  const [page, setPage] = useState(0);
  const nextPage = (page + 1) % (hints.length + 1);
  const turnPage = {
    keys: ["h"],
    label: ["Show goal", "Hint"][nextPage] ?? "Next hint",
    run: () => setPage(nextPage),
  };
  useShortcuts(status === "open" ? [turnPage] : []);
  const box = useFittedText<HTMLDivElement>(`${status} ${page} ${verdict?.text}`);
  const panel = useRef<HTMLElement>(null);
  useReveal(panel, status === "open" ? null : status);
  useReveal(panel, page === 0 ? null : page);
  return (
    <section ref={panel} class="panel challenge" data-status={status} aria-label="Challenge">
      {status === "open" && <ShortcutButton shortcut={turnPage} />}
      {status === "failed" && (
        <button type="button" onClick={onRetry}>
          Try again
        </button>
      )}
      <div class="challenge-text" ref={box} aria-live="polite">
        {status === "open" && (
          <p>
            <b>{page === 0 ? "Goal" : `Hint ${page} of ${hints.length}`}:</b>{" "}
            {hints[page - 1] ?? goal}
          </p>
        )}
        {verdict && (
          <p class="challenge-verdict">
            <b>{heading}:</b> {verdict.text}
          </p>
        )}
      </div>
    </section>
  );
}
