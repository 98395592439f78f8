/** Reads the user's preferences, and stores those that the page lets the user change. */

import { useEffect, useState } from "preact/hooks";

/**
 * Returns a setting that the browser remembers, and a function that changes it. The setting is null
 * until the user has chosen a value.
 */
export function useStoredSetting(name: string): [string | null, (value: string) => void] {
  const key = `raft.${name}`;
  const [value, setValue] = useState(() => withStorage((storage) => storage.getItem(key)));
  const store = (next: string) => {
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
