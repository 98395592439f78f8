/** Remembers a part of the page's state across a reload, such as the selected key. */

import { useLayoutEffect, useState } from "preact/hooks";
import { baseUrl } from "../live/requests.ts";

/** Works like `useState`, but stores the value as JSON for as long as the tab is open. */
export function useTabState<T>(name: string, initial: T): [T, (value: T) => void] {
  const [value, setValue] = useState(() => (readTabState(name) as T | null) ?? initial);
  useLayoutEffect(() => writeTabState(name, value), [name, value]);
  return [value, setValue];
}

/** Returns the value that the tab has stored under a name, or null if there is none. */
export function readTabState(name: string): unknown {
  try {
    return JSON.parse(sessionStorage.getItem(keyOf(name)) ?? "null");
  } catch {
    return null;
  }
}

/** Stores a value as JSON for as long as the tab is open, if the browser allows that. */
export function writeTabState(name: string, value: unknown): void {
  try {
    sessionStorage.setItem(keyOf(name), JSON.stringify(value));
  } catch {
    // The browser blocks storage, or it is full. The value then lasts until the next reload.
  }
}

function keyOf(name: string): string {
  // The key contains the path, because one proxy can serve the pages of several servers.
  return `raft-ui-${name} ${baseUrl()}`;
}
