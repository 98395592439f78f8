/** Runs a few seeds of the full simulator, each with a random mix of faults, in every test run. */

import { afterAll, describe, expect, it } from "vitest";
import { runSeed, SwarmStats } from "../support/simulator/swarm.ts";

/**
 * These runs are fewer and shorter than a campaign, and exist to keep the simulator working. A high
 * fault intensity makes up for their short length.
 */
const SEEDS = 12;
const ELECTIONS = 12;
const STRIKES = 6;

const tally = new SwarmStats();

describe("a simulated cluster under random faults", () => {
  it.each(Array.from({ length: SEEDS }, (_, at) => at + 1))(
    "violates no invariant with seed %i",
    { timeout: 120_000 },
    async (seed) => {
      const wish = { elections: ELECTIONS, intensity: STRIKES, quiet: true };
      const outcome = await runSeed(seed, wish);
      tally.add(outcome);
      expect(outcome.violations.join("\n"), outcome.command).toBe("");
    },
  );
});

afterAll(() => {
  expect(tally.acknowledged, "acknowledged entries").toBeGreaterThan(SEEDS);
  const struck = [...tally.majorFaults.keys()].map((name) => name.replace(/:.*/, ""));
  expect(struck).toEqual(expect.arrayContaining(["kill", "power cut", "pause", "partition"]));
  expect(tally.minorFaults, "faults that affect single datagrams").toBeGreaterThan(SEEDS);
  expect(tally.livenessOk, "runs that passed the liveness check").toBeGreaterThan(SEEDS / 2);
});
