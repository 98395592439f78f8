/**
 * Replaces src/teaching/simulator/switches.ts, and holds the switches of the rules. They apply to
 * every node in the worker, which therefore simulates one run at a time.
 */

import type { RuleName } from "../../../teaching/playground/rules.ts";

let rulesOff: readonly RuleName[] = [];

/** Switches off the given rules in all simulated nodes, and switches on the others. */
export function setRulesOff(names: readonly RuleName[]): void {
  rulesOff = names;
}

/** Reports whether a rule is off. Only the code that the bundler inserts calls this function. */
export function isRuleOff(name: RuleName): boolean {
  return rulesOff.includes(name);
}
