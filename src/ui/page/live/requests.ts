/** Sends the page's two kinds of request to the server of `raft ui`. */

import type { Action, ActionResult, LiveUpdate } from "../../portable/api.ts";

/** The time after which the page gives up on a request for an update. */
const UPDATE_TIMEOUT_MS = 5_000;

/** The time after which the page gives up on an action. The server normally gives up earlier. */
const ACTION_TIMEOUT_MS = 60_000;

/**
 * Requests the state of the cluster, and the events after `cursor`. Never throws.
 *
 * @returns The update, "rejected" if the server does not accept the token, or "disconnected" if the
 *   server does not respond with an update.
 */
export async function requestUpdate(
  token: string,
  cursor: number,
): Promise<LiveUpdate | "rejected" | "disconnected"> {
  try {
    const response = await fetch(`/api/live?cursor=${cursor}`, {
      headers: { Authorization: `Bearer ${token}` },
      signal: AbortSignal.timeout(UPDATE_TIMEOUT_MS),
    });
    if (response.status === 401) return "rejected";
    return response.ok ? ((await response.json()) as LiveUpdate) : "disconnected";
  } catch {
    return "disconnected";
  }
}

/**
 * Asks the server to perform an action, and returns the result for the user. Never throws.
 *
 * @param generation - The generation of the cluster that the page shows.
 */
export async function requestAction(
  token: string,
  action: Action,
  generation: number,
): Promise<ActionResult> {
  try {
    const response = await fetch(`/api/action?generation=${generation}`, {
      method: "POST",
      headers: { Authorization: `Bearer ${token}`, "Content-Type": "application/json" },
      body: JSON.stringify(action),
      signal: AbortSignal.timeout(ACTION_TIMEOUT_MS),
    });
    if (response.ok) return (await response.json()) as ActionResult;
    return {
      // The server checks a request before it acts, so only its own errors leave a doubt.
      outcome: response.status < 500 ? "failed" : "unknown",
      message: `raft ui responded with HTTP status ${response.status}.`,
    };
  } catch {
    return { outcome: "unknown", message: "raft ui did not respond." };
  }
}
