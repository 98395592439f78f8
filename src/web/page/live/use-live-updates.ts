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
   * The result of the latest request. "rejected" and "denied" are final for a token, because every
   * `raft ui` process has its own.
   */
  readonly connection:
    | "no token"
    | "connecting"
    | "connected"
    | "disconnected"
    | "rejected"
    | "denied";
  /** The latest update. It is out of date unless `connection` is "connected". */
  readonly update: LiveUpdate | null;
  /** The browser's wall-clock time when `update` arrived, in milliseconds since 1970. */
  readonly receivedAtMs: number;
  /** The events up to `update`. It changes in place, until the token or the cluster changes. */
  readonly history: PageHistory;
  /** The wall-clock time at which another cluster replaced the one on the page, or null. */
  readonly replacedAtMs: number | null;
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
    replacedAtMs: null,
  }));

  useEffect(() => {
    if (token === null) return;
    let history = new PageHistory();
    let latest: LiveUpdate | null = null;
    let replacedAtMs: number | null = null;
    let isActive = true;
    let timer: number | undefined;

    const poll = async (): Promise<void> => {
      const response = await requestUpdate(token, latest?.cursor ?? 0);
      if (!isActive) return;
      if (typeof response === "string") {
        setState((previous) => ({ ...previous, connection: response }));
      } else if (latest !== null && response.generation !== latest.generation) {
        if (latest.nodes.length > 0) replacedAtMs = Date.now();
        // The response is incomplete, because the cursor was that of the previous cluster.
        history = new PageHistory();
        latest = null;
        return poll();
      } else {
        history.add(response, (latest?.cursor ?? 0) === 0);
        latest = response;
        const receivedAtMs = Date.now();
        setState({
          connection: "connected",
          update: response,
          receivedAtMs,
          history,
          replacedAtMs,
        });
      }
      if (response === "rejected" || response === "denied") return;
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
