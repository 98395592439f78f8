/**
 * Lists the benchmark scenarios. Add a new scenario here to make it available to `npm run bench`.
 */
import type { Scenario } from "../scenario.ts";
import { crowds } from "./crowds.ts";
import { idle } from "./idle.ts";
import { loads } from "./loads.ts";
import { longLogs } from "./long-logs.ts";
import { soak } from "./soak.ts";
import { waits } from "./waits.ts";

/** All scenarios, in the order in which `--help` lists them. */
export const SCENARIOS: readonly Scenario[] = [...loads, ...longLogs, waits, idle, ...crowds, soak];
