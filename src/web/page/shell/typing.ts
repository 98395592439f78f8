/**
 * Tells shortcuts from text that the user types while no field has the focus, so that such text
 * stops no node and discards no draft.
 *
 * A character belongs to a text if it follows one that is no shortcut, as the K of "risk" does, or
 * if another character or Backspace follows it immediately, as in "skip".
 */

import { showNotice } from "./notice.tsx";

/** The time without a character after which a text has ended. */
const TEXT_PAUSE_MS = 2_000;

/** The time for which a destructive shortcut waits to see whether a text continues. */
const NEXT_CHARACTER_MS = 1_000;

/** The time of the latest character of a text, on the clock of `performance.now`. */
let lastTextMs = -Infinity;

/** The destructive shortcut that is waiting, or null. */
let waiting: { readonly key: string; readonly timer: number } | null = null;

/** Reports whether the user is in the middle of a text. */
function isTyping(): boolean {
  return performance.now() - lastTextMs < TEXT_PAUSE_MS;
}

/** Notes that the user has typed a character that is no shortcut, outside of a field. */
export function handleTextCharacter(): void {
  lastTextMs = performance.now();
}

/** Runs a destructive shortcut after a moment, unless its key turns out to be part of a text. */
export function runUnlessTyping(key: string, run: () => void): void {
  if (isTyping()) return explainIgnored(key);
  const timer = setTimeout(() => {
    waiting = null;
    run();
  }, NEXT_CHARACTER_MS);
  waiting = { key, timer };
}

/** Watches the keys and clicks before any other handler does. Returns a function that ends this. */
export function watchTyping(): () => void {
  const ended = new AbortController();
  const options = { capture: true, signal: ended.signal };
  document.addEventListener("keydown", handleKeyDown, options);
  document.addEventListener("pointerdown", () => (lastTextMs = -Infinity), options);
  return () => ended.abort();
}

function handleKeyDown(event: KeyboardEvent): void {
  const { key, repeat, target } = event;
  if (repeat) return;
  if (key === "Escape") lastTextMs = -Infinity;
  else if (key.length !== 1 && key !== "Backspace") return;
  else if (waiting !== null || isTyping()) handleTextCharacter();
  // A space in a text must not press the focused button.
  if (key === " " && isTyping() && target instanceof HTMLButtonElement) event.preventDefault();
  if (waiting === null) return;
  clearTimeout(waiting.timer);
  if (key !== "Escape") explainIgnored(waiting.key);
  waiting = null;
}

function explainIgnored(key: string): void {
  showNotice(
    `${key.toUpperCase()} was ignored, because it looked like part of a text. Wait a moment, and press it alone.`,
  );
}
