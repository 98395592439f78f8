/** Explains a violation of a safety property to the user of the playground. */

import type { LogIndex } from "../base/types.ts";
import type { MarkedEntry, Violation } from "../playground/safety.ts";
import type { EntryLabel } from "../trace/events.ts";
import { termAt } from "../trace/node-state.ts";
import { formatNodeSet, quote } from "../trace/sentences/phrases.ts";
import type { Replay, Scene } from "../trace/steps.ts";
import type { SafetyFinding } from "./safety-checker.ts";

/** An entry that a node should have, but does not. */
interface LostEntry extends Pick<EntryLabel, "index" | "term"> {
  /** The text of a client's entry. Null for an internal entry. */
  readonly text: string | null;
  readonly isAcknowledged: boolean;
}

/**
 * Finds the step and the entries of a violation, and says what a user has lost.
 *
 * @param eventCount - The number of recorded events from which the violation is visible.
 * @param acknowledged - The text of each entry that a client was told is safe, by its index.
 */
export function explainViolation(
  finding: SafetyFinding,
  eventCount: number,
  { steps, labelOf }: Replay,
  acknowledged: ReadonlyMap<LogIndex, string>,
): Violation {
  const { property, description, nodes, term, actual } = finding;
  const step = steps.find(({ moment }) => moment.events >= eventCount) ?? steps.at(-1)!;
  const lost = findLostEntry(finding, labelOf, acknowledged);
  const otherTerm = lost === null ? undefined : termAt(actual, lost.index);
  const other = lost && otherTerm !== undefined ? labelOf(lost.index, otherTerm) : undefined;
  const copies = lost === null ? [] : copiesOf(lost, step.scene);
  const rivals =
    lost === null || otherTerm === undefined
      ? []
      : copiesOf({ index: lost.index, term: otherTerm }, step.scene);
  return {
    property,
    description,
    stepId: step.id,
    moment: step.moment,
    nodes,
    term,
    lostEntry: lost && { index: lost.index, term: lost.term },
    entries: [...copies, ...rivals.filter(({ node }) => nodes.includes(node))],
    loss: lost === null ? describeLostGuarantee(finding) : describeLoss(finding, lost, other),
  };
}

/**
 * Of the entries in which the two logs differ, returns the one that matters most to a user: an
 * acknowledged entry before any other client's entry, and that before an internal one.
 */
function findLostEntry(
  { expected, actual, index: lastIndex }: SafetyFinding,
  labelOf: Replay["labelOf"],
  acknowledged: ReadonlyMap<LogIndex, string>,
): LostEntry | null {
  const lost: LostEntry[] = [];
  for (let index = lastIndex; index > 0; index--) {
    const term = termAt(expected, index);
    if (term === undefined || term === termAt(actual, index)) break;
    const label = labelOf(index, term);
    const text = label?.kind === "entry" ? label.text : null;
    const isAcknowledged = text !== null && acknowledged.get(index)?.trimEnd() === text;
    lost.push({ index, term, text, isAcknowledged });
  }
  const best =
    lost.findLast(({ isAcknowledged }) => isAcknowledged) ??
    lost.findLast(({ text }) => text !== null);
  return best ?? lost.at(-1) ?? null;
}

function copiesOf({ index, term }: Omit<MarkedEntry, "node">, scene: Scene): MarkedEntry[] {
  return scene.nodes
    .filter(({ state }) => state !== null && termAt(state, index) === term)
    .map(({ id }) => ({ node: id, index, term }));
}

/** Describes a violation that concerns no particular entry. */
function describeLostGuarantee({ property, nodes, term, description }: SafetyFinding): string {
  const lost = "Users can no longer rely on a single log";
  if (property !== "Election Safety") return `${lost} (${description}).`;
  return `${lost}: ${formatNodeSet(nodes)} have both won term ${term}, so each could store a different entry at the same index.`;
}

/** @param other - The entry that the node has at the index of the lost one, if any. */
function describeLoss(
  { property, nodes: [node], term }: SafetyFinding,
  { index, text, isAcknowledged }: LostEntry,
  other: EntryLabel | undefined,
): string {
  const name = text === null ? `the leader's internal entry ${index}` : quote(text);
  const promise = `A client was told that ${name} is safe, but`;
  if (property === "Leader Completeness") {
    const leader = `node ${node} has won term ${term} without it`;
    if (isAcknowledged) return `${promise} ${leader}, so the cluster can overwrite it.`;
    return text === null
      ? `A commit is no longer final: entry ${index} is committed, but ${leader}, and only by luck did it hold no client's data.`
      : `${name} is committed, but ${leader}, so the cluster can overwrite it, although its client has not been told yet.`;
  }
  const otherName =
    other?.kind === "entry" ? quote(other.text) : other ? `a no-op of term ${other.term}` : null;
  const verb = property === "State Machine Safety" ? "has committed" : "keeps";
  const fault = `node ${node} ${verb} ${otherName ?? "another entry"} in place of`;
  const effect =
    property === "Log Matching"
      ? "and its log now seems to match the leader's"
      : "so the nodes disagree on what has happened";
  if (isAcknowledged) return `${promise} ${fault} it, ${effect}.`;
  return `Users can no longer rely on a single log: ${fault} ${name}, ${effect}.`;
}
