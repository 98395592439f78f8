/** Remembers the finished lessons in the browser, and tells the server if that stores them too. */

import type { ScenarioName } from "../../../teaching/playground/lessons.ts";
import { baseUrl } from "../live/requests.ts";
import { useStoredSetting } from "../shell/settings.ts";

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
  return [new Set([...(onServer ?? []), ...(stored?.split(" ") ?? [])]), markFinished];
}

async function sendToServer(scenario: ScenarioName): Promise<void> {
  const headers = { Authorization: `Bearer ${new URLSearchParams(location.search).get("token")}` };
  const url = new URL(`api/lessons/${scenario}`, baseUrl());
  try {
    // With `keepalive`, the request also completes if the user closes the tab.
    await fetch(url, { method: "PUT", headers, keepalive: true });
  } catch {
    // The server has exited. The playground works without it.
  }
}
