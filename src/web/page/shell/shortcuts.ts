/** Connects keys to actions. The help lists the shortcuts that are registered when it opens. */

import { useLayoutEffect, useRef } from "preact/hooks";
import {
  explainIgnoredKey,
  handleShortcutKey,
  handleTextCharacter,
  isTyping,
  runIfHeld,
} from "./typing.ts";

/** An action and its keys. */
export interface Shortcut {
  /** Values of `KeyboardEvent.key`, such as "ArrowLeft" or " ". Letters are in lowercase. */
  readonly keys: readonly string[];
  /** The name of the action in the help and in tooltips, such as "Next step". */
  readonly label: string;
  /** True if the action cannot be undone. Its key must then be held down for a second. */
  readonly isDestructive?: boolean;
  /** Performs the action. It receives the key that was pressed, or nothing after a click. */
  readonly run: (key?: string) => void;
}

const KEY_NAMES: Readonly<Record<string, string>> = {
  " ": "Space",
  ArrowLeft: "←",
  ArrowRight: "→",
};

/** The shortcuts of each mounted component. */
const registered = new Set<{ readonly current: readonly Shortcut[] }>();

/** Enables shortcuts while the calling component is mounted. The list may change on each render. */
export function useShortcuts(shortcuts: readonly Shortcut[]): void {
  const latest = useRef(shortcuts);
  latest.current = shortcuts;
  useLayoutEffect(() => {
    registered.add(latest);
    return () => void registered.delete(latest);
  }, []);
}

/** Returns the shortcuts that are currently enabled. */
export function listShortcuts(): Shortcut[] {
  return [...registered].flatMap((shortcuts) => shortcuts.current);
}

/** Returns the name of a key as it is printed on a keyboard. */
export function formatKey(key: string): string {
  return KEY_NAMES[key] ?? (key.length === 1 ? key.toUpperCase() : key);
}

/**
 * Runs the shortcut for a key press, unless the key belongs to the browser, to a dialog, to the
 * focused control or to a text.
 *
 * @param allowsCharacters - False if the user has turned off the shortcuts that are a letter or a
 *   symbol (WCAG 2.1.4).
 * @param allowsSequences - True if different letters in quick succession are shortcuts, not a word.
 */
export function handleKeyDown(
  event: KeyboardEvent,
  allowsCharacters: boolean,
  allowsSequences: boolean,
): void {
  // Some keyboards need AltGr for a symbol, and Windows reports that key as Ctrl and Alt.
  const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
  if (event.defaultPrevented || (hasModifier && !event.getModifierState("AltGraph"))) return;
  if (document.querySelector("dialog[open]") !== null) return;
  const isCharacter = event.key.length === 1;
  if (isCharacter && event.key !== " " && !allowsCharacters) return;
  const controls = `input, textarea, select${event.key === " " ? ", button, summary" : ""}`;
  if (event.target instanceof Element && event.target.closest(controls) !== null) return;

  const key = isCharacter ? event.key.toLowerCase() : event.key;
  const findShortcut = () => listShortcuts().find(({ keys }) => keys.includes(key));
  const shortcut = findShortcut();
  if (shortcut === undefined) {
    if (isCharacter) handleTextCharacter();
    return;
  }
  event.preventDefault();
  if (!shortcut.isDestructive) {
    if (isCharacter && isTyping()) return explainIgnoredKey();
    // The playground allows quick sequences of letters, because its actions can be undone.
    if (!allowsSequences) handleShortcutKey(key);
    return shortcut.run(key);
  }
  if (event.repeat) return;
  runIfHeld(event, shortcut.label, () => {
    // The page may have changed meanwhile.
    const current = findShortcut();
    if (current?.label === shortcut.label) current.run(key);
  });
}
