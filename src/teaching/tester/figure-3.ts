/** Checks the five safety properties of the paper's Figure 3. They need no message to be known. */

import type { History } from "./history.ts";
import { commonIndexOf, formatEntry, isSameEntry } from "./logs.ts";
import type { RunStep } from "./step.ts";

/** A property that does not hold: one of Figure 3, or progress. */
export interface ViolatedProperty {
  readonly kind: "violation";
  readonly name: string;
  /** The conclusion of the story, which starts with "NAME is violated". */
  readonly text: string;
}

/** Returns the evidence against a property, as a clause, or null if the property still holds. */
type Check = (step: RunStep, history: History) => string | null;

const PROPERTIES: Readonly<Record<string, Check>> = {
  "Election Safety"({ node, after }, { leaders }) {
    const winner = leaders.get(after.disk.term)?.node ?? node;
    if (after.role !== "leader" || winner === node) return null;
    return `nodes ${winner} and ${node} have both won term ${after.disk.term}`;
  },

  "Leader Append-Only"({ node, before, after }) {
    if (before.role !== "leader" || after.role !== "leader") return null;
    const common = commonIndexOf(before.disk.log, after.disk.log);
    if (before.disk.term !== after.disk.term || common === before.disk.log.length) return null;
    return `node ${node} leads term ${after.disk.term}, and has removed ${formatEntry(before.disk.log[common])} from index ${common + 1} of its log`;
  },

  "Log Matching"({ node, after: { disk }, cluster }) {
    for (const [position, { disk: other }] of cluster.entries()) {
      const common = commonIndexOf(disk.log, other.log);
      const same = disk.log.findIndex(([term], at) => at >= common && term === other.log[at]?.[0]);
      if (same < 0) continue;
      return `nodes ${node} and ${position + 1} both have an entry of term ${disk.log[same]![0]} at index ${same + 1}, but at index ${common + 1}, node ${node} has ${formatEntry(disk.log[common])} and node ${position + 1} has ${formatEntry(other.log[common])}`;
    }
    return null;
  },

  "Leader Completeness"({ cluster }, { committed }) {
    for (const [position, { role, disk }] of cluster.entries()) {
      if (role !== "leader") continue;
      const missing = committed.findIndex(
        ({ entry, step }, at) =>
          step.after.disk.term < disk.term && !isSameEntry(disk.log[at], entry),
      );
      if (missing < 0) continue;
      const { entry, step } = committed[missing]!;
      return `node ${position + 1} leads term ${disk.term}, but lacks ${formatEntry(entry)}, which node ${step.node} has committed at index ${missing + 1}`;
    }
    return null;
  },

  "State Machine Safety"({ node, after: { commitIndex, disk } }, { committed }) {
    const wrong = disk.log
      .slice(0, commitIndex)
      .findIndex((entry, at) => !isSameEntry(entry, committed[at]!.entry));
    if (wrong < 0) return null;
    const { entry, step: first } = committed[wrong]!;
    return `at index ${wrong + 1}, node ${first.node} has committed ${formatEntry(entry)}, and now node ${node} has committed ${formatEntry(disk.log[wrong])}`;
  },
};

/** Returns the first property that does not hold after `step`, the last one of `history`. */
export function findViolation(step: RunStep, history: History): ViolatedProperty | null {
  for (const name in PROPERTIES) {
    const evidence = PROPERTIES[name]!(step, history);
    if (evidence !== null)
      return { kind: "violation", name, text: `${name} is violated: ${evidence}.` };
  }
  return null;
}
