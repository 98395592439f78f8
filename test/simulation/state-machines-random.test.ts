/** Runs whole simulations in which replicas of state machines meet all kinds of faults. */

import { describe, expect, it } from "vitest";
import { DEFAULT_TIMINGS } from "../../src/node/types.ts";
import { FAST_DISK } from "../support/simulator/faulty-machine.ts";
import { NEMESES } from "../support/simulator/nemesis/index.ts";
import { type RunPlan, swarmPlan } from "../support/simulator/plan.ts";
import { simulate } from "../support/simulator/simulation.ts";
import { SnapshotHistory } from "../support/simulator/snapshot-history.ts";
import type { StateMachineModel } from "../support/simulator/state-machine-model.ts";
import type { StateMachineEvent } from "../support/simulator/state-machine-workload.ts";
import { stub } from "../support/stub.ts";

const MIN_SEEDS = Number(process.env["RAFT_SEEDS"] ?? 4);
/** The number of further seeds that may run until each required event has occurred. */
const MAX_EXTRA_SEEDS = 12;
const FAULT_PHASE_ELECTIONS = 50;
/** The runs with snapshots are shorter, because the store makes them slower. */
const SNAPSHOT_FAULT_PHASE_ELECTIONS = 25;

/** The runs of the seeds before this one have no store, and therefore no snapshots. */
const FIRST_SNAPSHOT_SEED = 10;

const NEMESIS_NAMES = NEMESES.map(({ name }) => name);

/** The events without which these runs would say little about state machines. */
const REQUIRED_EVENTS: readonly StateMachineEvent[] = [
  "result",
  "refused proposal",
  "unknown outcome",
  "read",
  "typed command",
  "malformed entry",
  "manual save",
  "automatic save",
  "saver paused",
  "saver killed",
  "saver loses its lock",
  "start from a snapshot after a trim",
  "new beginning after a trim",
  "trim overtakes a running replica",
  "stop: APPLY_FAILED",
  "start after a recovery",
  "start from a snapshot after a recovery",
  "snapshot of another log refused",
];

/** Yields run plans with the default timings and little other load, because those run fastest. */
function* quickPlans(): Generator<RunPlan> {
  for (let seed = 1; ; seed++) {
    const plan = swarmPlan(seed, 3, NEMESIS_NAMES);
    const { heartbeatMs, electionMaxMs } = plan.timings;
    if (heartbeatMs !== DEFAULT_TIMINGS.heartbeatMs) continue;
    const workload = { clients: 1, concurrency: 1, thinkTimeMs: 500, locks: false };
    const withoutSnapshots = {
      ...plan,
      ...workload,
      stateMachines: true,
      store: false,
      disasterRecovery: seed % 2 === 0,
      faultPhaseMs: FAULT_PHASE_ELECTIONS * electionMaxMs,
    };
    // A save is a dozen requests in a row, so few saves would end in a short run on a slow cluster.
    const snapshots = {
      store: true,
      disk: FAST_DISK,
      linkQuality: { ...plan.linkQuality, maxDelayMs: 2 },
      faultPhaseMs: SNAPSHOT_FAULT_PHASE_ELECTIONS * electionMaxMs,
    };
    yield { ...withoutSnapshots, ...(seed >= FIRST_SNAPSHOT_SEED && snapshots) };
  }
}

describe("replicas of state machines under random faults", () => {
  it(
    "always have the state that results from the committed log",
    { timeout: 300_000 },
    async () => {
      const counts = new Map<StateMachineEvent, number>();
      const missingEvents = () => REQUIRED_EVENTS.filter((event) => !counts.has(event));
      for (const [position, plan] of [
        ...quickPlans().take(MIN_SEEDS + MAX_EXTRA_SEEDS),
      ].entries()) {
        if (position >= MIN_SEEDS && missingEvents().length === 0) break;
        const { violations, stateMachineEvents } = await simulate(plan);
        expect(violations, `seed ${plan.seed}`).toEqual([]);
        for (const [event, count] of stateMachineEvents)
          counts.set(event, (counts.get(event) ?? 0) + count);
      }
      expect(missingEvents()).toEqual([]);
    },
  );
});

describe("SnapshotHistory", () => {
  it("reports a start on a head that a trim has passed, unless the replica has warned", () => {
    const violations: string[] = [];
    const model = stub<StateMachineModel>({ firstRetainedIndex: 7 });
    const history = new SnapshotHistory(model, (violation) => violations.push(violation));
    history.heads.set("a", { index: 5, slot: 0 });
    history.expectProtection("a", true);
    expect(violations).toEqual([]);
    history.expectProtection("a", false);
    expect(violations).toEqual([expect.stringContaining("without a warning")]);
  });
});
