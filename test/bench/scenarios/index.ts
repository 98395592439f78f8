/**
 * Lists the benchmark scenarios. Add a new scenario here to make it available to `npm run bench`.
 */
import type { Scenario } from "../scenario.ts";
import { baselineScenario } from "./baselines.ts";
import { idleScenarios } from "./idle.ts";
import { kvScenarios } from "./kv.ts";
import { longLogScenarios } from "./long-logs.ts";
import { playgroundScenario } from "./playground.ts";
import { slowMachinesScenario } from "./slow-machines.ts";
import { soakScenario } from "./soak.ts";
import { startScenario } from "./start.ts";
import { stateMachineScenarios } from "./state-machines.ts";
import { stressScenarios } from "./stress.ts";
import { throughputScenarios } from "./throughput.ts";
import { waitsScenario } from "./waits.ts";

/** All scenarios, in the order in which `--help` lists them. */
export const SCENARIOS: readonly Scenario[] = [
  baselineScenario,
  ...throughputScenarios,
  ...longLogScenarios,
  waitsScenario,
  startScenario,
  ...idleScenarios,
  ...stressScenarios,
  slowMachinesScenario,
  soakScenario,
  ...stateMachineScenarios,
  ...kvScenarios,
  playgroundScenario,
];
