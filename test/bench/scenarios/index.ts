/**
 * Lists the benchmark scenarios. Add a new scenario here to make it available to `npm run bench`.
 */
import type { Scenario } from "../scenario.ts";
import { catchUpScenario, largeCatchUpScenario } from "./catch-up.ts";
import { floodScenario } from "./flood.ts";
import { idleScenarios } from "./idle.ts";
import { kvScenarios } from "./kv.ts";
import { playgroundScenario } from "./playground.ts";
import { startScenario } from "./start.ts";
import { throughputScenarios } from "./throughput.ts";

/** All scenarios, in the order in which `--help` lists them. */
export const SCENARIOS: readonly Scenario[] = [
  ...throughputScenarios,
  catchUpScenario,
  largeCatchUpScenario,
  startScenario,
  ...idleScenarios,
  floodScenario,
  ...kvScenarios,
  playgroundScenario,
];
