/** Defines what a sentence is built from, and the phrases that several sentences share. */

import { formatNodes } from "../../../base/lists.ts";
import { capitalize } from "../../../base/text.ts";
import type { LogIndex, NodeId } from "../../../base/types.ts";
import { formatEntryText } from "../entry-text.ts";
import type { NodeState, NodeTraceEvent, TracedMessage } from "../../../formats/trace/events.ts";
import type { NodeGroup } from "../groups.ts";
import { termAt } from "../node-state.ts";
import type { SceneTracker } from "../scenes.ts";
import type { Replay } from "../steps.ts";

/** The longest text of an entry that a sentence quotes, in characters. */
const MAX_QUOTED_LENGTH = 20;
/** The longest list of texts that follows a range of entries, in characters. */
const MAX_TEXT_LIST_LENGTH = MAX_QUOTED_LENGTH + 2;

/** What a sentence may know besides its own events. */
export interface SentenceContext {
  /** The cluster after the events of the step. */
  readonly cluster: Pick<
    SceneTracker,
    "nodes" | "viewOf" | "majorityIndexOfDeleted" | "commitIndexBefore"
  >;
  readonly labelOf: Replay["labelOf"];
}

/**
 * A complete sentence, or a predicate in the singular and the plural. If several nodes in a row
 * have the same predicate, they share one step: "Nodes 2 and 3 vote for node 1".
 */
export type Sentence = string | { readonly one: string; readonly many: string };

/** Formats nodes as the subject of a sentence: "Node 2" or "Nodes 2 and 3". */
export function formatSubject(ids: readonly NodeId[]): string {
  return capitalize(formatNodeSet(ids));
}

/** Formats nodes in ascending order without repetitions: "nodes 2 and 3" or "nodes 2 to 7". */
export function formatNodeSet(ids: readonly NodeId[]): string {
  const sorted = [...new Set(ids)].sort((a, b) => a - b);
  const isRange = sorted.length > 3 && sorted.every((id, at) => id === sorted[0]! + at);
  return isRange ? `nodes ${sorted[0]} to ${sorted.at(-1)}` : formatNodes(sorted);
}

/** Quotes the untrusted text of an entry. */
export function quote(text: string): string {
  return `"${formatEntryText(text, MAX_QUOTED_LENGTH)}"`;
}

/** Formats a range of entries: "entry 3", "entries 3 and 4" or "entries 3 to 6". */
export function formatEntries(firstIndex: LogIndex, lastIndex: LogIndex): string {
  if (firstIndex >= lastIndex) return `entry ${lastIndex}`;
  return `entries ${firstIndex} ${lastIndex === firstIndex + 1 ? "and" : "to"} ${lastIndex}`;
}

/**
 * Formats a range of entries in `log`. Adds their texts if these are short, because two logs can
 * differ at an index: `entries 3 and 4 ("ant", no-op)` or `entry 3 (no-op of term 2)`.
 */
export function formatLabeledEntries(
  { labelOf }: Pick<SentenceContext, "labelOf">,
  log: Pick<NodeState, "termRuns" | "lastIndex">,
  firstIndex: LogIndex,
  lastIndex: LogIndex,
): string {
  const entries = formatEntries(firstIndex, lastIndex);
  let texts = "";
  for (let index = firstIndex; index <= lastIndex; index++) {
    const label = labelOf(index, termAt(log, index) ?? 0);
    if (label?.kind !== "entry" && label?.kind !== "noop") return entries;
    if (label.kind === "noop" && firstIndex === lastIndex)
      return `${entries} (no-op of term ${label.term})`;
    texts += `${texts === "" ? "" : ", "}${label.kind === "noop" ? "no-op" : quote(label.text)}`;
    if (texts.length > MAX_TEXT_LIST_LENGTH) return entries;
  }
  return texts === "" ? entries : `${entries} (${texts})`;
}

/** Returns the nodes to which the step sends a message of the given type. */
export function recipientsOf({ shown }: NodeGroup, type: TracedMessage["type"]): readonly NodeId[] {
  return shown.flatMap((event) =>
    event.type === "send" && event.message.type === type ? [event.to] : [],
  );
}

/** Returns the nodes from which the step receives a message. */
export function sendersOf({ shown }: NodeGroup): readonly NodeId[] {
  return [...new Set(shown.flatMap((event) => (event.type === "receive" ? [event.from] : [])))];
}

/** Returns the last message of the given type that the step sends, or undefined. */
export function sentMessage<Type extends TracedMessage["type"]>(
  { shown }: NodeGroup,
  type: Type,
): Extract<TracedMessage, { type: Type }> | undefined {
  const send = shown.findLast((event) => event.type === "send" && event.message.type === type);
  return send?.type === "send"
    ? (send.message as Extract<TracedMessage, { type: Type }>)
    : undefined;
}

/** The receipt of a message of the given type. */
export type Receipt<Type extends TracedMessage["type"] = TracedMessage["type"]> = Extract<
  NodeTraceEvent,
  { type: "receive" }
> & { readonly message: Extract<TracedMessage, { type: Type }> };

/** Checks whether an event is the receipt of a message of the given type. */
export function isReceipt<Type extends TracedMessage["type"]>(
  event: NodeTraceEvent,
  type: Type,
): event is Receipt<Type> {
  return event.type === "receive" && event.message.type === type;
}
