/** Prints the fingerprint of one short run for each of some seeds, a line each. Runs on Bun and,
 *  bundled, on Node: `determinism.ts` compares the two.
 *
 *      bun test/chaos/fingerprints.ts FROM TO */

import { NEMESES } from "../support/simulator/nemesis/index.ts";
import { swarmPlan } from "../support/simulator/plan.ts";
import { simulate } from "../support/simulator/simulation.ts";

/** Long enough for elections and most faults, in election timeouts. */
const SHORT_ELECTIONS = 6;
/** What differs between runtimes differs with one client, too. */
const QUIET = { clients: 1, concurrency: 2, intensity: 4 };
const NODES = [3, 3, 5];

const [from = 1, to = 1] = process.argv.slice(2).map(Number);
const names = NEMESES.map(({ name }) => name);
for (let seed = from; seed <= to; seed++) {
  const plan = swarmPlan(seed, NODES[seed % NODES.length] ?? 3, names);
  const faultPhaseMs = plan.timings.electionMaxMs * SHORT_ELECTIONS;
  const { fingerprint, events } = await simulate({ ...plan, ...QUIET, faultPhaseMs });
  console.log(`${seed} ${fingerprint} ${events}`);
}
