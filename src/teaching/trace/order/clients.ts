/** Links the requests and responses of clients to the events of the leader that handled them. */

import { partitionPoint } from "../../../base/lists.ts";
import type { LogIndex } from "../../../base/types.ts";
import { MAX_LABEL_BYTES, type ObserverEvent } from "../../../formats/trace/events.ts";
import { isNodeEvent, type Lanes, type LinkedEvent, type LinkedNodeEvent } from "./lanes.ts";

/** The longest time between a request and an append that only their text connects. */
const MAX_APPEND_DISTANCE_MS = 100;

type Response = Extract<ObserverEvent, { type: "response" }>;

/**
 * Makes each request the cause of its append, and each commit the cause of its response. The clocks
 * must already be aligned, because these links say nothing about the clock of another node.
 */
export function linkClients(lanes: Lanes): void {
  const observed = lanes.get(null) ?? [];
  const leading = [...lanes.values()]
    .flatMap((lane) => lane.filter(isNodeEvent))
    .filter(({ event }) => event.state.role === "leader");
  const findCommit = indexCommits(leading);
  const findAppend = indexAppends(leading);
  /** The requests that have no response yet, by their text. */
  const pending = new Map<string, LinkedEvent[]>();
  const link = (request: LinkedEvent, text: string, response?: Response): void => {
    if (response?.hasFailed === true) return;
    const append = findAppend(text, request.timeMs, response);
    if (append !== undefined) append.cause ??= request;
  };
  for (const linked of observed) {
    const { event } = linked;
    if (event.type === "request")
      pending.set(event.text, [...(pending.get(event.text) ?? []), linked]);
    if (event.type !== "response") continue;
    const request = pending.get(event.text)?.shift();
    if (request !== undefined) link(request, event.text, event);
    if (event.index !== null) linked.cause = findCommit(event.index) ?? null;
  }
  for (const [text, requests] of pending) for (const request of requests) link(request, text);
}

/** Returns a function that finds the first event in which a leader has committed an entry. */
function indexCommits(
  leading: readonly LinkedNodeEvent[],
): (index: LogIndex) => LinkedEvent | undefined {
  const commitIndexOf = (linked?: LinkedNodeEvent) => linked?.event.state.commitIndex ?? 0;
  const commits: LinkedNodeEvent[] = [];
  for (const linked of leading.toSorted((a, b) => a.event.state.term - b.event.state.term))
    if (commitIndexOf(linked) > commitIndexOf(commits.at(-1))) commits.push(linked);
  return (index) => commits[partitionPoint(commits, (linked) => commitIndexOf(linked) < index)];
}

/**
 * Returns a function that finds the append of a request. Without an acknowledgment, it has only the
 * text and the time to go by.
 */
function indexAppends(
  leading: readonly LinkedNodeEvent[],
): (text: string, requestMs: number, response?: Response) => LinkedEvent | undefined {
  // A label has at least this many complete characters of its entry.
  const keyOf = (text: string): string => text.slice(0, MAX_LABEL_BYTES / 4);
  const appends = leading.flatMap((linked) =>
    linked.event.type === "append" ? linked.event.entries.map((label) => ({ label, linked })) : [],
  );
  const byText = Map.groupBy(appends, ({ label }) => keyOf(label.text));
  return (text, requestMs, response) =>
    byText.get(keyOf(text))?.find(({ label, linked }) => {
      if (response === undefined || response.index === null)
        return Math.abs(linked.timeMs - requestMs) <= MAX_APPEND_DISTANCE_MS;
      return label.index === response.index && label.term === (response.result ?? label).term;
    })?.linked;
}
