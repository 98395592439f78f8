/** Converts node events to the log messages that a user would see. */

import { createEventFormatter } from "../../../src/cli/output/event-messages.ts";
import type { NodeEvent } from "../../../src/node/events.ts";
import { suggestions } from "./sample-data.ts";

/**
 * Returns the messages that node `nodeId` logs for `events`, separated by newlines. Each event is
 * paired with its wall-clock time in milliseconds.
 */
export function formatEvents(
  nodeId: number,
  events: readonly (readonly [number, NodeEvent])[],
  isDemoChild = false,
): string {
  const formatEvent = createEventFormatter(nodeId, "raft", suggestions, "Ctrl-C", isDemoChild);
  return events
    .flatMap(([wallMs, event]) => formatEvent(event, wallMs))
    .map(({ message }) => message)
    .join("\n");
}
