/**
 * Keeps text that the user types while no field has the focus from running shortcuts. A text begins
 * with a character that runs nothing, or on the live page with two different letters in quick
 * succession. It ends with a pause, Escape, Tab or a click.
 *
 * No pause tells a shortcut from a letter of a slowly typed word. The key of a destructive action
 * must therefore be held down, which no typist does.
 */

import { hideNotice, showNotice } from "./notice.tsx";

/** The time for which the key of a destructive action must be held down. */
const HOLD_MS = 1_000;

/** The time without a character after which a text has ended. */
const TEXT_PAUSE_MS = 2_000;

/** The time within which a second letter makes a word of a shortcut, instead of being another. */
const WORD_GAP_MS = 600;

/** The time of the latest character of a text, on the clock of `performance.now`. */
let lastTextMs = -Infinity;

/** True if the user has typed a character since the focus has moved. */
let hasTypedSinceFocus = false;

/** The latest key, if it was a letter that ran a shortcut and may have begun a word. */
let firstLetter: { readonly key: string; readonly timeMs: number } | null = null;

/** The key of a destructive action that is down, as a `KeyboardEvent.code`, or null. */
let held: { readonly code: string; readonly timer: number } | null = null;

/** Notes that the user has typed a character that is no shortcut, outside of a field. */
export function handleTextCharacter(): void {
  lastTextMs = performance.now();
}

/** Notes that a key has run a shortcut. If it is a letter, another letter makes it a text. */
export function handleShortcutKey(key: string): void {
  if (isLetter(key)) firstLetter = { key, timeMs: performance.now() };
}

/** Reports whether a key that goes down now continues a text. */
export function isTyping(): boolean {
  return performance.now() - lastTextMs < TEXT_PAUSE_MS;
}

/** Says why a key that continues a text has done nothing. */
export function explainIgnoredKey(): void {
  showNotice(
    "The key was ignored as part of a text. Click a field to type, or pause for 2 seconds.",
  );
}

/**
 * Runs a destructive action if the key that has just gone down stays down for a second.
 *
 * @param label - The name of the action, for the notice that asks the user to hold the key.
 */
export function runIfHeld({ key, code }: KeyboardEvent, label: string, run: () => void): void {
  showNotice(`Hold ${key.toUpperCase()} for a second to choose “${label}”.`);
  // A key that is released too early was a letter of a text.
  handleTextCharacter();
  const timer = setTimeout(() => {
    hideNotice();
    lastTextMs = -Infinity;
    run();
  }, HOLD_MS);
  held = { code, timer };
}

/** Watches the keys and clicks before any other handler does. Returns a function that ends this. */
export function watchTyping(): () => void {
  const ended = new AbortController();
  const { signal } = ended;
  const options = { capture: true, signal };
  addEventListener("keydown", handleKeyDown, options);
  addEventListener("keyup", ({ code }) => code === held?.code && release(), options);
  // The page does not learn that a key is released while another window has the focus.
  addEventListener("blur", release, { signal });
  addEventListener("focus", () => (hasTypedSinceFocus = false), options);
  addEventListener("pointerdown", endText, options);
  return () => ended.abort();
}

function handleKeyDown(event: KeyboardEvent): void {
  const { key, code, repeat, target } = event;
  // The repeats of a held key must not reach the view that its action has uncovered.
  if (repeat && code === held?.code) {
    event.preventDefault();
    return event.stopPropagation();
  }
  release();
  if (firstLetter !== null && key !== "Shift") {
    const isSecondLetter = isLetter(key) && key.toLowerCase() !== firstLetter.key;
    const isInField = target instanceof HTMLInputElement || target instanceof HTMLTextAreaElement;
    const isQuick = performance.now() - firstLetter.timeMs < WORD_GAP_MS;
    if (isSecondLetter && isQuick && !isInField) lastTextMs = firstLetter.timeMs;
    firstLetter = null;
  }
  if ((key === " " || key === "Enter") && target instanceof HTMLButtonElement) {
    if (hasTypedSinceFocus && target.dataset["destructive"] === "true") {
      event.preventDefault();
      event.stopPropagation();
      showNotice("The key was ignored as part of a text. Hold the button's own key, or click it.");
    } else if (isTyping()) {
      event.preventDefault();
      event.stopPropagation();
      explainIgnoredKey();
    }
  } else if (key.length === 1) hasTypedSinceFocus = true;
  if (key === "Escape") endText();
  else if (key === "Tab") lastTextMs = -Infinity;
  else if (isTyping() && (key.length === 1 || key === "Backspace")) handleTextCharacter();
}

function isLetter(key: string): boolean {
  return /^\p{L}$/u.test(key);
}

function release(): void {
  clearTimeout(held?.timer);
  held = null;
}

function endText(): void {
  firstLetter = null;
  lastTextMs = -Infinity;
  hasTypedSinceFocus = false;
}
