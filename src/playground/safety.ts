/** Names the safety properties of Raft, and tells how often a run has checked each of them. */

import { partitionPoint } from "../base/lists.ts";
import type { Step } from "../trace/steps.ts";

/** The five properties in Figure 3 of the Raft paper, each with a statement for students. */
const STATEMENTS = {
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

/** One safety property at one step. */
export interface SafetyStatus {
  readonly name: SafetyProperty;
  readonly statement: string;
  /** The number of changes in the cluster so far that were checked against the property. */
  readonly checks: number;
  /** The description of a violation anywhere in the run, or null if the property holds. */
  readonly violation: string | null;
}

/** Returns the state of the five properties at a step, in the order of Figure 3. */
export function safetyAt(
  outcome: { readonly safety: readonly SafetyCounts[]; readonly violations: readonly string[] },
  { moment }: Pick<Step, "moment">,
): readonly SafetyStatus[] {
  const { safety, violations } = outcome;
  const counts = safety[partitionPoint(safety, ({ events }) => events <= moment.events) - 1];
  return (Object.keys(STATEMENTS) as SafetyProperty[]).map((name) => ({
    name,
    statement: STATEMENTS[name],
    checks: counts?.checks[name] ?? 0,
    violation: violations.find((violation) => violation.startsWith(name)) ?? null,
  }));
}
