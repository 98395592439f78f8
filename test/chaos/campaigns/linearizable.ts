/**
 * The `linearizable` campaign: records client operations while real nodes are killed, shut down,
 * paused and restarted at random. Two independent checkers then verify the history.
 */
import { pick } from "../../../src/teaching/simulator/random-streams.ts";
import { sleep } from "../../support/e2e/wait.ts";
import { defineClusterCampaign } from "../cluster-campaign.ts";
import { formatNumber } from "../campaign.ts";
import { MAX_DOWNTIME_MS, NODE_FAULTS } from "../node-faults.ts";
import type { RoundContext } from "../round.ts";

/** The maximum number of operations that the campaign waits for between two faults. */
const MAX_OPERATIONS_BETWEEN_FAULTS = 1_000;
const MAX_MS_BETWEEN_FAULTS = 3_000;
/**
 * The probability that the next fault follows after a short delay, without waiting for operations.
 */
const EARLY_FAULT_PROBABILITY = 0.2;

/** The campaign that checks linearizability under faults. */
export const linearizableCampaign = defineClusterCampaign({
  name: "linearizable",
  title: "Linearizability under faults",
  description:
    "Records the appends and reads of concurrent clients while real nodes are killed, shut down, paused and restarted: one at a time, in pairs, and all at once. Two independent checkers then verify the recorded history.",
  unit: "operations",
  targets: { ci: 20_000, hour: 1_000_000 },
  requirement: "Every history is linearizable, and no append takes effect more than once.",
  minutes: 1.5,
  maxConcurrentRounds: 3,
  unitsPerWorker: 10_000,
  unitsPerRound: 40_000,
  load: { clients: 3, sendersPerClient: 24, readersPerClient: 4, maxDelayMs: 4 },
  createStats: () => ({ faults: 0 }),
  summarize: ({ failedChecks, completed, reads, entries, unknown }, { faults }) =>
    `${failedChecks} violations in ${completed} operations, with ${formatNumber(faults)} injected faults. ` +
    `There were ${reads} reads, ${entries} acknowledged entries, and ${unknown} operations with an unknown outcome.`,
  async prepareFaults(context, stats) {
    const { recorder, random } = context;
    let counted = 0;
    return async () => {
      await waitBetweenFaults(context);
      await pick(random, NODE_FAULTS)(context);
      stats.faults++;
      const before = counted;
      counted = recorder.operations;
      return counted - before;
    };
  },
});

async function waitBetweenFaults({ recorder, random }: RoundContext): Promise<void> {
  const deadlineMs = performance.now() + MAX_MS_BETWEEN_FAULTS;
  const targetOperations = recorder.operations + random() * MAX_OPERATIONS_BETWEEN_FAULTS;
  if (random() < EARLY_FAULT_PROBABILITY) return sleep(random() * MAX_DOWNTIME_MS);
  while (recorder.operations < targetOperations && performance.now() < deadlineMs) await sleep(10);
}
