/** Explains a violation of a safety property to the user of the playground. */

import type { MarkedEntry, Violation } from "../playground/safety.ts";
import type { EntryLabel } from "../../formats/trace/events.ts";
import { termAt } from "../trace/node-state.ts";
import { formatNodeSet, quote } from "../trace/sentences/phrases.ts";
import type { Replay, Scene, Step } from "../trace/steps.ts";
import type { SafetyFinding } from "./safety-checker.ts";
import type { Simulation } from "./simulation.ts";

/** An entry that a node should have, but does not. */
interface LostEntry extends Pick<EntryLabel, "index" | "term"> {
  /** The text with which the entry is shown. Null if it is shown as an internal entry. */
  readonly text: string | null;
  /** True if a client has sent the entry. A scenario can show a no-op with a text too. */
  readonly hasClient: boolean;
  readonly isAcknowledged: boolean;
}

/** What the simulation knows, but its replay does not show. */
interface Background extends Pick<Simulation, "acknowledged" | "violatedProperties"> {
  /** Returns the label that a node has recorded, without the scenario's texts for no-ops. */
  readonly realLabelOf: Replay["labelOf"];
}

/**
 * Finds the step and the entries of a violation, and says what a user has lost.
 *
 * @param eventCount - The number of recorded events from which the violation is visible.
 */
export function explainViolation(
  finding: SafetyFinding,
  eventCount: number,
  { steps, labelOf }: Replay,
  background: Background,
): Violation {
  const { property, description, nodes, term, actual } = finding;
  const step = steps.find(({ moment }) => moment.events >= eventCount) ?? steps.at(-1)!;
  const differences = findLostEntries(finding, labelOf, background);
  // An acknowledged entry matters most to a user, then any other client's entry.
  const lost =
    differences.findLast(({ isAcknowledged }) => isAcknowledged) ??
    differences.findLast(({ hasClient }) => hasClient) ??
    differences.findLast(({ text }) => text !== null) ??
    differences.at(-1) ??
    null;
  const entries = differences.toReversed().flatMap((entry) => {
    const { index } = entry;
    const otherTerm = termAt(actual, index);
    if (otherTerm === undefined) return entry === lost ? copiesOf(entry, step.scene) : [];
    const rivals = copiesOf({ index, term: otherTerm }, step.scene);
    return [...copiesOf(entry, step.scene), ...rivals.filter(({ node }) => nodes.includes(node))];
  });
  const commits = findCommits(steps.slice(0, steps.indexOf(step) + 1));
  const broken = new Set(background.violatedProperties);
  // The checker compares checksums, which a follower copies even if it appends after a wrong entry.
  if (commits.some((a) => commits.some((b) => a.index === b.index && a.term !== b.term)))
    broken.add("State Machine Safety");
  const commit = commits.find(({ index, term }) => index === lost?.index && term === lost.term);
  const origin = describeCommit(commit, step.scene);
  return {
    property,
    otherProperties: [...broken].filter((name) => name !== property),
    description,
    stepId: step.id,
    moment: step.moment,
    nodes,
    term,
    lostEntry: lost && { index: lost.index, term: lost.term },
    entries,
    breach: describeBreach(finding, lost, origin),
    loss:
      lost === null ? describeLostGuarantee(finding) : describeLoss(finding, lost, origin, labelOf),
  };
}

/** Returns the entries in which the two logs differ, newest first. */
function findLostEntries(
  { expected, actual, index: lastIndex }: SafetyFinding,
  labelOf: Replay["labelOf"],
  { acknowledged, realLabelOf }: Background,
): LostEntry[] {
  const lost: LostEntry[] = [];
  for (let index = lastIndex; index > 0; index--) {
    const term = termAt(expected, index);
    if (term === undefined || term === termAt(actual, index)) break;
    const label = labelOf(index, term);
    const text = label?.kind === "entry" ? label.text : null;
    const hasClient = realLabelOf(index, term)?.kind === "entry";
    const isAcknowledged = hasClient && acknowledged.get(index)?.trimEnd() === text;
    lost.push({ index, term, text, hasClient, isAcknowledged });
  }
  return lost;
}

/** Returns each entry that is committed in `steps`, with the first node that committed it. */
function findCommits(steps: readonly Step[]): MarkedEntry[] {
  const commits = new Map<string, MarkedEntry>();
  for (const { id, state } of new Set(steps.flatMap(({ scene }) => scene.nodes))) {
    if (state === null) continue;
    for (let index = state.commitIndex; index > 0; index--) {
      const term = termAt(state, index);
      if (term === undefined) break;
      const key = `${index} ${term}`;
      if (!commits.has(key)) commits.set(key, { node: id, index, term });
    }
  }
  return [...commits.values()];
}

/** Says which node has committed an entry, because the logs no longer show it after a crash. */
function describeCommit(commit: MarkedEntry | undefined, scene: Scene): string {
  if (commit === undefined) return "which is committed";
  const { state, down } = scene.nodes.find(({ id }) => id === commit.node)!;
  const hasCrashed = down === "crashed" || (state?.commitIndex ?? 0) < commit.index;
  return `which node ${commit.node} ${hasCrashed ? "committed before it crashed" : "has committed"}`;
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

/** @param origin - The relative clause that says which node has committed `lost`. */
function describeBreach(
  { property, nodes, term, index, actual, description }: SafetyFinding,
  lost: LostEntry | null,
  origin: string,
): string {
  const who = formatNodeSet(nodes);
  if (property === "Election Safety") return `But ${who} have both won term ${term}.`;
  if (lost === null) return `But ${description.slice(`${property}: `.length)}.`;
  const entry = `entry ${lost.index} of term ${lost.term}`;
  if (property === "Leader Completeness")
    return `But ${who} has won term ${term} without ${entry}, ${origin}.`;
  const own = termAt(actual, lost.index);
  return property === "Log Matching"
    ? `But the log of ${who} agrees with another log at index ${index + 1}, and differs from it at index ${lost.index} (term ${own}, not ${lost.term}).`
    : `But ${who} has committed another entry in place of ${entry}, ${origin}.`;
}

function describeLoss(
  { property, nodes: [node], term, actual }: SafetyFinding,
  { index, term: lostTerm, text, hasClient, isAcknowledged }: LostEntry,
  origin: string,
  labelOf: Replay["labelOf"],
): string {
  const name = text === null ? `entry ${index} of term ${lostTerm}` : quote(text);
  const promise = `A client was told that ${name} is safe, but`;
  if (property === "Leader Completeness") {
    const leader = `node ${node} has won term ${term} without it`;
    if (isAcknowledged) return `${promise} ${leader}, so the cluster can overwrite it.`;
    const caveat = hasClient ? ", although its client has not been told yet" : "";
    return text === null
      ? `Node ${node} can now overwrite ${name}, ${origin}. That entry is only a no-op, but a client's entry could be lost in the same way.`
      : `${name} is committed, but ${leader}, so the cluster can overwrite it${caveat}.`;
  }
  const otherTerm = termAt(actual, index);
  const other = otherTerm === undefined ? undefined : labelOf(index, otherTerm);
  const otherName =
    other?.kind === "entry" ? quote(other.text) : other ? `an entry of term ${other.term}` : null;
  const verb = property === "State Machine Safety" ? "has committed" : "keeps";
  const fault = `node ${node} ${verb} ${otherName ?? "another entry"}`;
  const effect =
    property === "Log Matching"
      ? "and its log now seems to match the leader's"
      : "so the nodes disagree on what has happened";
  if (isAcknowledged) return `${promise} ${fault} in place of it, ${effect}.`;
  const right = text === null ? `an entry of term ${lostTerm}` : name;
  const rival = property === "Log Matching" ? "the leader" : "another node";
  return `Users can no longer rely on a single log: at index ${index}, ${fault} where ${rival} has ${right}. Neither node notices the difference.`;
}
