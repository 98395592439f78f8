/** Reads the user's preferences, and stores those that the page lets the user change. */

import { useEffect, useLayoutEffect, useState } from "preact/hooks";

/** The new value of a setting, or a function that derives it from the latest value of any tab. */
type Change = string | ((latest: string | null) => string);

/**
 * Returns a setting that the browser remembers, and a function that changes it. The setting is null
 * until the user has chosen a value, and follows the changes in other tabs.
 */
export function useStoredSetting(name: string): [string | null, (change: Change) => void] {
  const key = `raft.${name}`;
  const load = () => withStorage((storage) => storage.getItem(key));
  const [value, setValue] = useState(load);
  useLayoutEffect(() => {
    const update = () => setValue(load());
    addEventListener("storage", update);
    return () => removeEventListener("storage", update);
  }, [key]);
  const store = (change: Change) => {
    const next = typeof change === "string" ? change : change(load() ?? value);
    setValue(next);
    withStorage((storage) => storage.setItem(key, next));
  };
  return [value, store];
}

/** Returns whether a CSS media query matches, and renders again if that changes. */
export function useMediaQuery(query: string): boolean {
  const [matches, setMatches] = useState(() => matchMedia(query).matches);
  useEffect(() => {
    const list = matchMedia(query);
    const update = () => setMatches(list.matches);
    update();
    list.addEventListener("change", update);
    return () => list.removeEventListener("change", update);
  }, [query]);
  return matches;
}

/** Returns null if the browser denies access to its storage, as some do for a local file. */
function withStorage<T>(use: (storage: Storage) => T): T | null {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}
