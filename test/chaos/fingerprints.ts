/**
 * Prints the fingerprint (a hash of all events) of a short simulation for each seed in a range.
 *
 *     bun test/chaos/fingerprints.ts FROM TO
 *
 * The `determinism` campaign runs this script on Bun and on Node.js, and compares the output.
 */

import { NEMESES } from "../support/simulator/nemesis/index.ts";
import { swarmPlan } from "../support/simulator/plan.ts";
import { simulate } from "../support/simulator/simulation.ts";

/**
 * The duration of the fault phase in election timeouts. It is enough for elections and most faults.
 */
const FAULT_PHASE_ELECTION_TIMEOUTS = 6;
/** A light client load. One client is enough to reveal a difference between the runtimes. */
const LIGHT_LOAD = { clients: 1, concurrency: 2, intensity: 4 };
const CLUSTER_SIZES = [3, 3, 5];

const [from = 1, to = 1] = process.argv.slice(2).map(Number);
const names = NEMESES.map(({ name }) => name);
for (let seed = from; seed <= to; seed++) {
  const plan = swarmPlan(seed, CLUSTER_SIZES[seed % CLUSTER_SIZES.length] ?? 3, names);
  const faultPhaseMs = plan.timings.electionMaxMs * FAULT_PHASE_ELECTION_TIMEOUTS;
  const { fingerprint, events } = await simulate({ ...plan, ...LIGHT_LOAD, faultPhaseMs });
  console.log(`${seed} ${fingerprint} ${events}`);
}
