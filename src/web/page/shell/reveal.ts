/** Brings the result of an action into view, because a small screen shows only part of a page. */

import type { RefObject } from "preact";
import { useLayoutEffect } from "preact/hooks";

/** Scrolls to an element whenever `result` changes to a value other than null, if it is hidden. */
export function useReveal(element: RefObject<HTMLElement | null>, result: unknown): void {
  useLayoutEffect(() => {
    if (result !== null) element.current?.scrollIntoView({ block: "nearest" });
  }, [element, result]);
}
