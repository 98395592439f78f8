/** Tells the user why a press or a paste had no effect. */

import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";

/** The time for which a notice is shown, unless the user presses something else. */
const NOTICE_SHOWN_MS = 8_000;

/** Sets the text of the mounted {@link Notice}, or hides it. */
let setNotice: ((text: string | null) => void) | null = null;

/** Shows a sentence on top of the page, and lets a screen reader announce it. */
export function showNotice(text: string): void {
  setNotice?.(text);
}

/** Removes the notice, if the page shows one. */
export function hideNotice(): void {
  setNotice?.(null);
}

/**
 * Returns the handler for a control that may be disabled. A disabled control says why when it is
 * pressed, because a tooltip reaches neither a keyboard, nor a touch screen, nor an audience.
 *
 * @param reason - Why the control cannot work now, or null if it can.
 */
export function unlessDisabled(reason: string | null, run: () => void): () => void {
  return () => (reason === null ? run() : showNotice(reason));
}

/** Refuses a paste of several lines, which the browser would join in a field for one line. */
export function refuseLineBreaks(event: ClipboardEvent): void {
  if (!/[\r\n]/.test(event.clipboardData?.getData("text").trimEnd() ?? "")) return;
  event.preventDefault();
  showNotice("Nothing was pasted, because the text has several lines and this field takes one.");
}

/** Shows the latest notice. The page has one such component. */
export function Notice(): VNode {
  const [notice, set] = useState<{ readonly text: string } | null>(null);
  useLayoutEffect(() => {
    setNotice = (text) => set(text === null ? null : { text });
    const timer = setTimeout(hideNotice, NOTICE_SHOWN_MS);
    const unmounted = new AbortController();
    for (const type of ["keydown", "pointerdown"])
      document.addEventListener(type, hideNotice, { capture: true, signal: unmounted.signal });
    return () => {
      clearTimeout(timer);
      unmounted.abort();
    };
  }, [notice]);
  return (
    <div class="notice" aria-live="polite">
      {notice !== null && <p>{notice.text}</p>}
    </div>
  );
}
