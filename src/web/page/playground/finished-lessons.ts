/** Remembers the finished lessons in the browser, and tells the server if that stores them too. */

import { useEffect } from "preact/hooks";
import { SCENARIO_NAMES, type ScenarioName } from "../../../teaching/playground/lessons.ts";
import { baseUrl } from "../live/requests.ts";
import { useStoredSetting } from "../shell/settings.ts";

/** The time for which a lesson waits for the next server. */
const UNSENT_LIFETIME_SECONDS = 365 * 24 * 60 * 60;

/**
 * Returns the scenarios that the user has finished, and a function to add one.
 *
 * @param onServer - The scenarios that the page's server has stored. Undefined if it stores none,
 *   or if the page is a file.
 */
export function useFinishedLessons(
  onServer: readonly ScenarioName[] | undefined,
): [ReadonlySet<string>, (scenario: ScenarioName) => void] {
  const [stored, store] = useStoredSetting("finishedLessons");
  const markFinished = (scenario: ScenarioName) => {
    store((latest) => [...new Set(latest?.split(" ")).add(scenario)].join(" "));
    if (onServer !== undefined) void sendToServer(scenario);
  };
  useEffect(() => {
    if (onServer === undefined) return;
    const cookies = document.cookie.split("; ");
    for (const name of SCENARIO_NAMES)
      if (cookies.includes(unsentCookieOf(name))) markFinished(name);
  }, []);
  return [new Set([...(onServer ?? []), ...(stored?.split(" ") ?? [])]), markFinished];
}

async function sendToServer(scenario: ScenarioName): Promise<void> {
  const headers = { Authorization: `Bearer ${new URLSearchParams(location.search).get("token")}` };
  const url = new URL(`api/lessons/${scenario}`, baseUrl());
  // With `keepalive`, the request also completes if the user closes the tab.
  const response = await fetch(url, { method: "PUT", headers, keepalive: true }).catch(() => null);
  const lifetime = response?.ok ? 0 : UNSENT_LIFETIME_SECONDS;
  document.cookie = `${unsentCookieOf(scenario)}; max-age=${lifetime}; samesite=strict`;
}

/**
 * Returns the cookie for a lesson that was finished after the server had exited. The next server
 * has another port, and only cookies are shared across ports.
 */
function unsentCookieOf(scenario: ScenarioName): string {
  return `raft-lesson-${scenario}=finished`;
}
