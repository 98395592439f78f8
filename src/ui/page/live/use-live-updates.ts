/** Polls the server of `raft ui` for the state and the events of the cluster. */

import { useEffect, useState } from "preact/hooks";
import type { LiveUpdate } from "../../portable/api.ts";
import { PageHistory } from "./history.ts";
import { requestUpdate } from "./requests.ts";

/** The time from one response to the next request. */
const POLL_INTERVAL_MS = 200;

/** The same time while the tab is hidden or the server does not respond. */
const SLOW_POLL_INTERVAL_MS = 1_000;

/** What the page knows about the cluster. */
export interface LiveState {
  /**
   * The result of the latest request. "rejected" is final for a token, because every `raft ui`
   * process has its own.
   */
  readonly connection: "no token" | "connecting" | "connected" | "disconnected" | "rejected";
  /** The latest update. It is out of date unless `connection` is "connected". */
  readonly update: LiveUpdate | null;
  /** The browser's wall-clock time when `update` arrived, in milliseconds since 1970. */
  readonly receivedAtMs: number;
  /** The events up to `update`. The object changes in place, until the token changes. */
  readonly history: PageHistory;
}

/**
 * Returns the latest state, and renders the component again after every response. One request is in
 * flight at a time. If `token` changes, the state of the previous server remains until the new
 * server has responded, so a mistyped address does not discard the replay.
 */
export function useLiveUpdates(token: string | null): LiveState {
  const [state, setState] = useState<LiveState>(() => ({
    connection: token === null ? "no token" : "connecting",
    update: null,
    receivedAtMs: 0,
    history: new PageHistory(),
  }));

  useEffect(() => {
    if (token === null) return;
    const history = new PageHistory();
    let cursor = 0;
    let isActive = true;
    let timer: number | undefined;

    const poll = async () => {
      const response = await requestUpdate(token, cursor);
      if (!isActive) return;
      if (typeof response === "string") {
        setState((previous) => ({ ...previous, connection: response }));
      } else {
        history.add(response, cursor === 0);
        cursor = response.cursor;
        setState({ connection: "connected", update: response, receivedAtMs: Date.now(), history });
      }
      if (response === "rejected") return;
      const isSlow = document.hidden || response === "disconnected";
      const intervalMs = isSlow ? SLOW_POLL_INTERVAL_MS : POLL_INTERVAL_MS;
      const isBehind = response !== "disconnected" && response.hasMore;
      timer = setTimeout(() => void poll(), isBehind ? 0 : intervalMs);
    };
    void poll();
    return () => {
      isActive = false;
      clearTimeout(timer);
    };
  }, [token]);

  return state;
}
