/** Names the safety properties of Raft, and tells how often a run has checked each of them. */

import { partitionPoint } from "../../base/lists.ts";
import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import type { Moment, Step } from "../trace/steps.ts";

/** The five properties in Figure 3 of the Raft paper, each with a statement for students. */
export const STATEMENTS = {
  "Election Safety": "No term has more than one leader (§5.2).",
  "Leader Append-Only": "While a node leads, it only adds to the end of its own log (§5.3).",
  "Log Matching":
    "Two logs that have the same term at an index agree on everything up to that index (§5.3).",
  "Leader Completeness": "A new leader has every entry that was committed before its term (§5.4).",
  "State Machine Safety": "No two nodes ever commit different entries at one index (§5.4.3).",
} as const;

/** The name of a safety property. The description of a violation begins with it. */
export type SafetyProperty = keyof typeof STATEMENTS;

/** The number of checks of each property. A property without a check so far is missing. */
export type CheckCounts = Readonly<Partial<Record<SafetyProperty, number>>>;

/** The progress of the safety checks at one point of a run. */
export interface SafetyCounts {
  /** The number of recorded events from which these counts apply. */
  readonly events: number;
  readonly checks: CheckCounts;
}

/** An entry in the log of one node. */
export interface MarkedEntry {
  readonly node: NodeId;
  readonly index: LogIndex;
  readonly term: Term;
}

/** The violation of a safety property, as the page shows it. */
export interface Violation {
  readonly property: SafetyProperty;
  /** The other properties that are broken at the same step. */
  readonly otherProperties: readonly SafetyProperty[];
  /** The safety checker's report, which begins with the property. */
  readonly description: string;
  /** The ID of the first step of the run's replay that shows the violation. */
  readonly stepId: string;
  /** The moment of that step. */
  readonly moment: Moment;
  /** The two leaders of one term, or else the one node whose log is wrong. */
  readonly nodes: readonly NodeId[];
  /** The term that those nodes have won, or else the current term of the node. */
  readonly term: Term;
  /** The entry that the node should have, but does not. Null for Election Safety. */
  readonly lostEntry: Omit<MarkedEntry, "node"> | null;
  /** The copies of `lostEntry` at that step, and both sides of every conflict with the node. */
  readonly entries: readonly MarkedEntry[];
  /** How the property is broken, as one sentence that follows the property's statement. */
  readonly breach: string;
  /** What a user has lost, in one or two sentences. */
  readonly loss: string;
}

/** One safety property at one step. */
export interface SafetyStatus {
  readonly name: SafetyProperty;
  readonly statement: string;
  /** The number of changes in the cluster so far that were checked against the property. */
  readonly checks: number;
  /** The violation of the property at this step or before it, or null if it holds so far. */
  readonly violation: Violation | null;
}

/** Returns the state of the five properties at a step, in the order of Figure 3. */
export function safetyAt(
  outcome: { readonly safety: readonly SafetyCounts[]; readonly violation: Violation | null },
  { moment }: Pick<Step, "moment">,
): readonly SafetyStatus[] {
  const { safety, violation } = outcome;
  const isVisible = violation !== null && violation.moment.events <= moment.events;
  const broken = isVisible ? [violation.property, ...violation.otherProperties] : [];
  const counts = safety[partitionPoint(safety, ({ events }) => events <= moment.events) - 1];
  return (Object.keys(STATEMENTS) as SafetyProperty[]).map((name) => ({
    name,
    statement: STATEMENTS[name],
    checks: counts?.checks[name] ?? 0,
    violation: broken.includes(name) ? violation : null,
  }));
}
