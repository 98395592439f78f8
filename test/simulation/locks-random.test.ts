/** Runs whole simulations in which clients use locks. No fault may give a lock two holders. */

import { describe, expect, it } from "vitest";
import { MIN_TTL_ELECTION_TIMEOUTS } from "../../src/client/lock/contender.ts";
import { DEFAULT_TIMINGS } from "../../src/node/types.ts";
import { clockRate } from "../support/simulator/nemesis/clocks.ts";
import { NEMESES } from "../support/simulator/nemesis/index.ts";
import { type RunPlan, swarmPlan } from "../support/simulator/plan.ts";
import { simulate } from "../support/simulator/simulation.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 2);
const FAULT_PHASE_TTLS = 6;

const NEMESIS_NAMES = NEMESES.filter((nemesis) => nemesis !== clockRate).map(({ name }) => name);

/** Yields run plans with the default timings. Plans with slower timings would take minutes. */
function* quickPlans(): Generator<RunPlan> {
  for (let seed = 10; ; seed++) {
    const plan = swarmPlan(seed, 3, NEMESIS_NAMES);
    if (plan.timings.heartbeatMs === DEFAULT_TIMINGS.heartbeatMs) yield plan;
  }
}

describe("locks under random faults", () => {
  it(
    "never allow two holders of a lock, or a write under a lost lock",
    { timeout: 120_000 },
    async () => {
      let tasksStarted = 0;
      for (const plan of quickPlans().take(SEEDS)) {
        const { electionMaxMs } = plan.timings;
        const faultsMs = FAULT_PHASE_TTLS * MIN_TTL_ELECTION_TIMEOUTS * electionMaxMs;
        const workload = { clients: 1, concurrency: 1, thinkTimeMs: 200 };
        const only = { locks: true, store: false, stateMachines: false };
        const outcome = await simulate({ ...plan, ...workload, ...only, faultPhaseMs: faultsMs });
        expect(outcome.violations, `seed ${plan.seed}`).toEqual([]);
        tasksStarted += outcome.tasksStarted;
      }
      expect(tasksStarted).toBeGreaterThan(SEEDS);
    },
  );
});
