/** Lets the wheel and the keys move the columns of the logs away from the entries they follow. */

import type { RefObject } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { LogIndex } from "../../../base/types.ts";
import type { Step } from "../../../teaching/trace/steps.ts";
import { type Shortcut, useShortcuts } from "../shell/shortcuts.ts";
import { type LogColumn, type LogWindow, scrollColumns, scrolledColumns } from "./log-window.ts";

/** The movement of the wheel that scrolls by one column. A notch has about 100 pixels. */
const WHEEL_PIXELS_PER_COLUMN = 50;

/** The columns to show, and the means to change them. */
export interface LogScroll {
  readonly columns: readonly LogColumn[];
  /** True if the user has chosen the columns. They then stay, however the logs grow. */
  readonly isScrolled: boolean;
  readonly hasEarlier: boolean;
  readonly hasLater: boolean;
  readonly shortcuts: Readonly<Record<"earlier" | "later" | "first" | "follow", Shortcut>>;
  readonly handleWheel: (event: WheelEvent) => void;
}

/**
 * Returns the columns that the user has scrolled to, and enables the shortcuts.
 *
 * @param root - The element that takes the focus if the focused one may scroll out of view.
 * @param stepId - The step of a replay, or undefined in the live view. A new step ends the
 *   scrolling, so that the entries of its sentence are visible.
 */
export function useLogScroll(
  logs: LogWindow,
  root: RefObject<HTMLElement | null>,
  stepId: Step["id"] | undefined,
): LogScroll {
  const [last, setLast] = useState<LogIndex | null>(null);
  useLayoutEffect(() => setLast(null), [stepId]);
  const scrollTo = (next: LogIndex | null) => {
    if (document.activeElement?.matches(".cell-button, .log-follow")) root.current!.focus();
    setLast(next);
  };
  const scrollBy = (count: number) => scrollTo(scrollColumns(logs, last, count));
  const canScroll = (count: number) => scrollColumns(logs, last, Math.sign(count)) !== last;

  // One column stays on the screen. In a replay, the arrow keys belong to the steps.
  const pageColumns = logs.indexes.length - 1;
  const orArrow = (key: string, arrow: string) => (stepId === undefined ? [arrow, key] : [key]);
  const shortcuts = {
    earlier: {
      keys: orArrow("[", "ArrowLeft"),
      label: "Earlier entries",
      run: () => scrollBy(-pageColumns),
    },
    later: {
      keys: orArrow("]", "ArrowRight"),
      label: "Later entries",
      run: () => scrollBy(pageColumns),
    },
    first: { keys: ["{"], label: "First entries", run: () => scrollBy(-Infinity) },
    follow: { keys: ["}"], label: "Follow the logs", run: () => scrollTo(null) },
  };
  useShortcuts(Object.values(shortcuts));

  const unusedPixels = useRef(0);
  const handleWheel = (event: WheelEvent) => {
    const isSideways = Math.abs(event.deltaX) > Math.abs(event.deltaY);
    const pixels = isSideways ? event.deltaX : event.deltaY;
    // Ctrl zooms. The page comes first, because long logs would otherwise trap the wheel.
    const isForPage = !isSideways && !event.shiftKey && canScrollAround(root.current!, pixels);
    if (event.ctrlKey || isForPage || !canScroll(pixels)) return;
    event.preventDefault();
    const total = unusedPixels.current + pixels;
    unusedPixels.current = total % WHEEL_PIXELS_PER_COLUMN;
    scrollBy(Math.trunc(total / WHEEL_PIXELS_PER_COLUMN));
  };
  return {
    columns: scrolledColumns(logs, last),
    isScrolled: last !== null,
    hasEarlier: canScroll(-1),
    hasLater: canScroll(1),
    shortcuts,
    handleWheel,
  };
}

/** Reports whether the page, or a panel around `element`, can scroll by a wheel's `pixels`. */
function canScrollAround(element: HTMLElement, pixels: number): boolean {
  const parent = element.parentElement;
  if (parent === null) return false;
  const { scrollTop, scrollHeight, clientHeight } = parent;
  const roomPixels = pixels < 0 ? scrollTop : scrollHeight - clientHeight - scrollTop;
  const scrolls =
    parent === document.documentElement || getComputedStyle(parent).overflowY === "auto";
  return (scrolls && roomPixels >= 1) || canScrollAround(parent, pixels);
}
