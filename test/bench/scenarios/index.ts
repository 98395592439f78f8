/**
 * Lists the benchmark scenarios. Add a new scenario here to make it available to `npm run bench`.
 */
import type { Scenario } from "../scenario.ts";
import { stressScenarios } from "./crowds.ts";
import { idleScenario } from "./idle.ts";
import { throughputScenarios } from "./loads.ts";
import { longLogScenarios } from "./long-logs.ts";
import { soakScenario } from "./soak.ts";
import { waitsScenario } from "./waits.ts";

/** All scenarios, in the order in which `--help` lists them. */
export const SCENARIOS: readonly Scenario[] = [
  ...throughputScenarios,
  ...longLogScenarios,
  waitsScenario,
  idleScenario,
  ...stressScenarios,
  soakScenario,
];
