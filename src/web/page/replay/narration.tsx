/** Shows the text of a replay: the sentence of the current step, and its context. */

import type { RefObject, VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Step } from "../../../teaching/trace/steps.ts";

/** The number of earlier sentences that are shown if there is no note. */
const PREVIOUS_STEPS = 3;
/** The number of messages that are shown in the notation of Figure 2. */
const MAX_DETAILS = 2;
/** The factors by which text shrinks, one after the other, until it fits into its box. */
const TEXT_SCALES = [1, 0.93, 0.86, 0.8, 0.74, 0.68];
/** Splits a sentence before a reference at its end, such as "(§5.2)" or "(thesis §9.6)". */
const BEFORE_REFERENCE = / (?=\([^()]*§[^()]*\)\.?$)/;
/** Splits a sentence around the terms that must not be broken at their hyphen. */
const AROUND_TERMS = /\b(no-op|pre-vote)/;

interface NarrationProps {
  readonly step: Step;
  readonly isPlaying: boolean;
  /** A sentence that takes the place of the step's own, and its color. */
  readonly highlight: { readonly headline: string; readonly tone: string } | null;
}

/** Shows the sentence of a step and its messages. Screen readers announce it while paused. */
export function Narration({ step, isPlaying, highlight }: NarrationProps): VNode {
  const text = highlight?.headline ?? step.sentence;
  const [sentence, reference] = text.split(BEFORE_REFERENCE);
  const box = useFittedText<HTMLParagraphElement>(text);
  const hidden = step.details.length - MAX_DETAILS;
  return (
    <section class="narration" data-tone={highlight?.tone} aria-label="Current step">
      <p class="sentence" ref={box} aria-live={isPlaying ? "off" : "polite"} aria-atomic="true">
        <span>
          {sentence!.split(AROUND_TERMS).map((part, at) =>
            at % 2 === 0 ? (
              part
            ) : (
              <span key={at} class="unbroken">
                {part}
              </span>
            ),
          )}
          {reference && <span class="reference">&nbsp;{reference}</span>}
        </span>
      </p>
      <div class="details" title={step.details.join("\n")}>
        {step.details.slice(0, MAX_DETAILS).map((detail, at) => (
          <code key={at}>
            {detail}
            {at === MAX_DETAILS - 1 && hidden > 0 && `  (and ${hidden} more)`}
          </code>
        ))}
      </div>
    </section>
  );
}

/** Shows the scenario's note on the current phase, or else the steps that led to this one. */
export function Context({ steps, position }: { steps: readonly Step[]; position: number }): VNode {
  const { note, landmark } = steps[position]!;
  const kind = note === null ? "steps" : "note";
  const tone = landmark === "guilty" ? "danger" : undefined;
  const box = useFittedText<HTMLDivElement>(note?.text ?? "");
  const previous = steps.slice(Math.max(0, position - PREVIOUS_STEPS), position);
  return (
    <section class="panel context" data-kind={kind} data-tone={tone} aria-label="Context">
      <h2 aria-live="polite">{note?.title ?? "Previous steps"}</h2>
      <div class="context-text" ref={box}>
        {note !== null && <p>{note.text}</p>}
        {note === null && (
          <ol>
            {previous.map((step, at) => (
              <li key={step.id} style={{ order: -at }}>
                {step.sentence}
              </li>
            ))}
          </ol>
        )}
      </div>
    </section>
  );
}

/**
 * Returns the ref for a box of fixed height, and sets the box's CSS variable `--fit` to the largest
 * scale at which its text fits. This keeps the rest of the page in place from step to step.
 */
export function useFittedText<T extends HTMLElement>(text: string): RefObject<T | null> {
  const box = useRef<T>(null);
  useLayoutEffect(() => {
    const element = box.current!;
    const fit = () => {
      for (const scale of TEXT_SCALES) {
        element.style.setProperty("--fit", String(scale));
        if (element.scrollHeight <= element.clientHeight) break;
      }
    };
    fit();
    addEventListener("resize", fit);
    return () => removeEventListener("resize", fit);
  }, [text]);
  return box;
}
