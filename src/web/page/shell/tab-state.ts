/** Remembers a part of the page's state across a reload, such as the selected key. */

import { useLayoutEffect, useState } from "preact/hooks";
import { baseUrl } from "../live/requests.ts";

/** Works like `useState`, but stores the value as JSON for as long as the tab is open. */
export function useTabState<T>(name: string, initial: T): [T, (value: T) => void] {
  // The key contains the path, because one proxy can serve the pages of several servers.
  const key = `raft-ui-${name} ${baseUrl()}`;
  const [value, setValue] = useState(() => {
    try {
      return (JSON.parse(sessionStorage.getItem(key) ?? "null") as T | null) ?? initial;
    } catch {
      return initial;
    }
  });
  useLayoutEffect(() => {
    try {
      sessionStorage.setItem(key, JSON.stringify(value));
    } catch {
      // The browser blocks storage, or it is full. The value then lasts until the next reload.
    }
  }, [key, value]);
  return [value, setValue];
}
