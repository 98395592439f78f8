/**
 * Stands in for the switches of the rules, which the production code does not have. The bundler
 * replaces this file in the worker's copy of the simulator
 * (src/web/worker/adapter/switches.ts).
 */

import type { RuleName } from "../playground/rules.ts";
import { InvalidRun } from "../playground/run.ts";

/**
 * Switches off the given rules in all simulated nodes, and switches on the others.
 *
 * @throws {InvalidRun} If a rule is given, unless this is the worker's copy of the simulator.
 */
export function setRulesOff(names: readonly RuleName[]): void {
  if (names.length > 0)
    throw new InvalidRun("Only the playground's copy of the simulator can switch off a rule.");
}
