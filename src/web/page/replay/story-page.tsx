/** The page of `raft test`: a replay that is complete when the page is written. */

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { findPeriods } from "../../../teaching/trace/periods.ts";
import { indexLabels } from "../../../teaching/trace/replay.ts";
import type { FinishedReplay } from "../../../teaching/trace/steps.ts";
import { App } from "../shell/app.tsx";
import { ReplayView } from "./view.tsx";

/** Shows a story. It opens at the last step, which has the conclusion and names the cause. */
export function StoryPage({ story }: { story: FinishedReplay }): VNode {
  const replay = useMemo(() => {
    const { steps, labels } = story;
    return { steps, periods: findPeriods(steps), labelOf: indexLabels({ labels, events: [] }) };
  }, [story]);
  return (
    <App title={story.title}>
      <ReplayView replay={replay} startOf={({ steps }) => steps.length - 1} />
    </App>
  );
}
