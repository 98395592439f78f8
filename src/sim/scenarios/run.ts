/** Runs a scenario by name. */

import { type Scenario, type ScenarioRun, Script } from "../script.ts";
import { election } from "./election.ts";
import { figure7 } from "./figure-7.ts";
import { figure8 } from "./figure-8.ts";
import { figure8e } from "./figure-8e.ts";
import type { ScenarioName } from "./names.ts";
import { partitionedLeader } from "./partitioned-leader.ts";
import { splitVote } from "./split-vote.ts";

const SCENARIOS: Readonly<Record<ScenarioName, Scenario>> = {
  election,
  "split-vote": splitVote,
  "partitioned-leader": partitionedLeader,
  "figure-7": figure7,
  "figure-8": figure8,
  "figure-8e": figure8e,
};

/**
 * Runs a scenario, and returns its recording and its result.
 *
 * @param seed - The seed for everything that the script leaves to chance. Defaults to the seed that
 *   `raft simulate` uses.
 */
export function runScenario(name: ScenarioName, seed?: number): Promise<ScenarioRun> {
  return Script.run(SCENARIOS[name], `raft simulate --scenario ${name}`, seed);
}
