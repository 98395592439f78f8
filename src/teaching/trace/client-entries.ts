/** Turns the log of a recording into one of client entries, for a reader who is new to Raft. */

import type { LogIndex } from "../../base/types.ts";
import type { EntryLabel, NodeState, Recording, TraceEvent } from "../../formats/trace/events.ts";
import { termAt } from "./node-state.ts";
import { indexLabels } from "./replay.ts";

/**
 * Returns a recording whose log has only the client entries, numbered from 1. Every event keeps its
 * position, so that a `Moment` means the same in both recordings.
 *
 * @param recording - The recording of a single node, because messages are not renumbered.
 */
export function withoutInternalEntries(recording: Recording): Recording {
  const labelOf = indexLabels(recording);
  /** The terms of the client entries in the node's latest log, with their real indexes. */
  let entries: { readonly index: LogIndex; readonly term: number }[] = [];
  const renumber = (index: LogIndex) => entries.filter((entry) => entry.index <= index).length;
  const convert = (event: TraceEvent): TraceEvent => {
    if (event.type === "response" && event.index !== null)
      return { ...event, index: renumber(event.index) };
    if (!("state" in event)) return event;
    entries = Array.from({ length: event.state.lastIndex }, (_, at) => at + 1)
      .map((index) => ({ index, term: termAt(event.state, index) ?? 0 }))
      .filter(({ index, term }) => labelOf(index, term)?.kind === "entry");
    const state: NodeState = {
      ...event.state,
      termRuns: entries
        .map(({ term }, at) => ({ firstIndex: at + 1, term }))
        .filter(({ term }, at) => term !== entries[at - 1]?.term),
      lastIndex: entries.length,
      durableIndex: renumber(event.state.durableIndex),
      commitIndex: renumber(event.state.commitIndex),
    };
    const labels = event.entries
      .filter(({ kind }) => kind === "entry")
      .map((label) => ({ ...label, index: renumber(label.index) }));
    const converted = { ...event, state, entries: labels };
    if (converted.type !== "append") return converted;
    const firstIndex = renumber(converted.firstIndex - 1) + 1;
    const lastIndex = renumber(converted.lastIndex);
    return firstIndex > lastIndex
      ? { ...converted, type: "change" }
      : { ...converted, firstIndex, lastIndex };
  };
  return { ...recording, events: recording.events.map(convert), labels: [] };
}

/** Returns a recording in which the no-ops of terms 1, 2 and so on are entries with `texts`. */
export function withNoOpTexts(recording: Recording, texts?: readonly string[]): Recording {
  if (texts === undefined) return recording;
  const rename = (label: EntryLabel): EntryLabel => {
    const text = label.kind === "noop" ? texts[label.term - 1] : undefined;
    return text === undefined ? label : { ...label, kind: "entry", text };
  };
  const events = recording.events.map((event) =>
    "state" in event ? { ...event, entries: event.entries.map(rename) } : event,
  );
  return { ...recording, events, labels: recording.labels.map(rename) };
}
