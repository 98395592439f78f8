/** Assigns a script to the name of each scenario. */

import type { ScenarioName } from "../../playground/lessons.ts";
import type { Scenario } from "../script.ts";
import { election } from "./election.ts";
import { figure7 } from "./figure-7.ts";
import { figure8 } from "./figure-8.ts";
import { figure8e } from "./figure-8e.ts";
import { partitionedLeader } from "./partitioned-leader.ts";
import { sandbox } from "./sandbox.ts";
import { splitVote } from "./split-vote.ts";

/** The scenarios by name. */
export const SCENARIOS: Readonly<Record<ScenarioName, Scenario>> = {
  election,
  "split-vote": splitVote,
  "partitioned-leader": partitionedLeader,
  "figure-7": figure7,
  "figure-8": figure8,
  "figure-8e": figure8e,
  "sandbox-3": sandbox(3),
  "sandbox-5": sandbox(5),
};
