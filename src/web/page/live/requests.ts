/** Sends the page's requests to the server of `raft ui`. */

import {
  type Action,
  type ActionResult,
  type EntriesRequest,
  type EntriesResponse,
  type LiveUpdate,
  PAGE_ORIGIN_HEADER,
} from "../../portable/api.ts";
import type { KeysFailure, KeysRequest, KeysResponse } from "../../portable/keys-api.ts";

/** The time after which the page gives up on a request for an update. */
const UPDATE_TIMEOUT_MS = 5_000;

/** The time after which the page gives up on an action. The server normally gives up earlier. */
const ACTION_TIMEOUT_MS = 60_000;

/**
 * Returns the address of the page with a final slash. A reverse proxy may serve the page under any
 * path, and without that slash a relative URL would take the token outside of the path.
 */
export function baseUrl(): string {
  return `${location.origin}${location.pathname.replace(/\/?$/, "/")}`;
}

/**
 * Sends a request with the token: a POST if there is a body, and otherwise a GET.
 *
 * @param path - The path and query relative to the page, such as "api/live".
 * @throws If the server does not respond before `signal` is aborted.
 */
function fetchApi(
  token: string,
  path: string,
  signal: AbortSignal,
  body?: object,
): Promise<Response> {
  const headers = {
    Authorization: `Bearer ${token}`,
    "Content-Type": "application/json",
    [PAGE_ORIGIN_HEADER]: location.origin,
  };
  const post = body && { method: "POST", body: JSON.stringify(body) };
  return fetch(new URL(path, baseUrl()), { headers, signal, ...post });
}

/**
 * Requests the state of the cluster, and the events after `cursor`. Never throws.
 *
 * @returns The update, "rejected" if the server does not accept the token, "denied" if it does not
 *   accept the page's origin, or "disconnected" if it does not respond with an update.
 */
export async function requestUpdate(
  token: string,
  cursor: number,
): Promise<LiveUpdate | "rejected" | "denied" | "disconnected"> {
  try {
    const signal = AbortSignal.timeout(UPDATE_TIMEOUT_MS);
    const response = await fetchApi(token, `api/live?cursor=${cursor}`, signal);
    if (response.status === 401) return "rejected";
    if (response.status === 403) return "denied";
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
export function requestAction(
  token: string,
  action: Action,
  generation: number,
): Promise<ActionResult> {
  return post(`api/action?generation=${generation}`, token, action);
}

/** Reads the labels of committed entries of the cluster of `generation`. Never throws. */
export function requestEntries(
  token: string,
  request: EntriesRequest,
  generation: number,
): Promise<EntriesResponse> {
  return post(`api/entries?generation=${generation}`, token, request);
}

/** Reads or writes the key-value store of the cluster of `generation`. Never throws. */
export function requestKeys<Request extends KeysRequest>(
  token: string,
  request: Request,
  generation: number,
): Promise<KeysResponse<Request["type"]>> {
  return post(`api/keys?generation=${generation}`, token, request);
}

async function post<Result>(
  path: string,
  token: string,
  body: object,
): Promise<Result | KeysFailure> {
  try {
    const signal = AbortSignal.timeout(ACTION_TIMEOUT_MS);
    const response = await fetchApi(token, path, signal, body);
    if (response.ok) return (await response.json()) as Result;
    return {
      // The server checks a request before it acts, so only its own errors leave a doubt.
      outcome: response.status < 500 ? "failed" : "unknown",
      message: `The server of this page responded with HTTP status ${response.status}.`,
    };
  } catch {
    return { outcome: "unknown", message: "The server of this page did not respond." };
  }
}
