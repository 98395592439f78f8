/** Lists the scenarios by name, so that the CLI can show them without loading their code. */

/** The names of the scenarios, in the order of the paper, each with a summary for `--help`. */
export const SCENARIO_SUMMARIES = {
  election: "The leader crashes, and the other nodes elect a new one",
  "split-vote": "Two candidates tie, and random timeouts resolve the tie",
  "partitioned-leader": "A leader that is cut off cannot commit, and is replaced",
  "figure-7": "A new leader repairs six inconsistent logs",
  "figure-8": "An entry is on a majority, and is still overwritten",
  "figure-8e": "The other ending of Figure 8: the entry commits and survives",
} as const;

/** The name of a scenario, as `--scenario` accepts it. */
export type ScenarioName = keyof typeof SCENARIO_SUMMARIES;

/** The names of all scenarios. */
export const SCENARIO_NAMES = Object.keys(SCENARIO_SUMMARIES) as readonly ScenarioName[];
