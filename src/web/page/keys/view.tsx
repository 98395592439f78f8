/** Lays out the Keys view: the verdict, the list of keys, and the selected key or its draft. */

import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { printable } from "../../../base/text.ts";
import { toLines } from "../../portable/message-lines.ts";
import { Remedies, VerdictBanner } from "../live/health.tsx";
import type { HealthVerdict } from "../live/verdict.ts";
import { useReveal } from "../shell/reveal.ts";
import { KeyDetails } from "./details.tsx";
import { Editor } from "./editor.tsx";
import { KeyBrowser } from "./list.tsx";
import { identifySelected } from "./reading.ts";
import type { Keys } from "./use-keys.ts";

const UNKNOWN_ADVICE =
  "The write may still take effect. It is safe to try again, because the page writes only if the key is unchanged.";

/** Shows the key-value store. */
export function KeysView({ keys: polled, verdict }: { keys: Keys; verdict: HealthVerdict }): VNode {
  // The verdict reports an outage several seconds before a reading times out.
  const outage = { outcome: "failed", message: verdict.detail } as const;
  const keys = verdict.tone === "bad" ? { ...polled, failure: outage, isStale: true } : polled;
  const { viewport, reading, failure, draft } = keys;
  const shown = reading?.viewport.selected === viewport.selected ? reading : null;
  const panel = useRef<HTMLElement>(null);
  // The editor has the focus when it closes, and the Tab key should continue from the same place.
  useLayoutEffect(() => {
    if (draft === null && viewport.selected !== "") panel.current!.focus();
  }, [draft === null]);
  useReveal(panel, draft === null && viewport.selected !== "" ? viewport.selected : null);

  let content = <p class="placeholder">Select a key to see its value and its earlier versions.</p>;
  if (draft !== null) content = <Editor keys={keys} draft={draft} reading={shown} />;
  else if (viewport.selected !== "")
    content = <KeyDetails key={identifySelected(viewport)} keys={keys} reading={shown} />;
  return (
    <div class="keys" data-stale={keys.isStale}>
      <VerdictBanner verdict={verdict} />
      <KeyBrowser keys={keys}>
        {failure !== null && (
          <Remedies
            problems={[
              toLines(`The keys cannot be read. The page keeps trying.\n${failure.message}`),
              ...verdict.problems,
            ]}
          />
        )}
      </KeyBrowser>
      <section ref={panel} class="panel keys-selected" aria-label="Selected key" tabIndex={-1}>
        {content}
        <WriteStatus status={keys.status} />
      </section>
    </div>
  );
}

function WriteStatus({ status }: Pick<Keys, "status">): VNode {
  const lines = status?.message.split("\n") ?? [];
  const isUnknown = status?.outcome === "unknown";
  return (
    <p class="keys-status" role="status" data-outcome={status?.outcome}>
      {printable((isUnknown ? ["Outcome unknown:", lines[0], UNKNOWN_ADVICE] : lines).join(" "))}
    </p>
  );
}
