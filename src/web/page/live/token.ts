/** Reads the token that authorizes the page's requests from the address that `raft ui` printed. */

import { useEffect, useState } from "preact/hooks";
import { baseUrl } from "./requests.ts";

/** The key contains the path, because one proxy can serve the pages of several servers. */
const STORAGE_KEY = `raft-ui-token ${baseUrl()}`;

/** The characters that a bearer token may have (RFC 6750). Others would make `fetch` throw. */
const TOKEN_IN_FRAGMENT = /^#token=([\w.~+/=-]+)$/;

/**
 * Returns the token, or null if this tab has never had one. The result changes if the user pastes a
 * new address into the tab, which does not reload the page.
 */
export function useToken(): string | null {
  const [token, setToken] = useState(() => takeTokenFromAddress() ?? loadToken());
  useEffect(() => {
    const handleHashChange = () => {
      const pasted = takeTokenFromAddress();
      if (pasted !== null) setToken(pasted);
    };
    addEventListener("hashchange", handleHashChange);
    handleHashChange();
    return () => removeEventListener("hashchange", handleHashChange);
  }, []);
  return token;
}

/**
 * Moves the token from the address bar, where an audience could read it, to the tab's storage,
 * where it survives a reload. Returns null if the address has no token.
 */
function takeTokenFromAddress(): string | null {
  const token = TOKEN_IN_FRAGMENT.exec(location.hash)?.[1];
  if (token === undefined) return null;
  // Without the origin, a path that starts with two slashes would name another host.
  history.replaceState(null, "", location.origin + location.pathname);
  try {
    sessionStorage.setItem(STORAGE_KEY, token);
  } catch {
    // The browser blocks storage. The page then works until it is reloaded.
  }
  return token;
}

function loadToken(): string | null {
  try {
    return sessionStorage.getItem(STORAGE_KEY);
  } catch {
    return null;
  }
}
