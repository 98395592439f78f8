/** Runs the full simulator briefly, for `npm test`. `swarm.test.ts` runs larger clusters. */

import { describe, expect, it } from "vitest";
import { runSeed, SwarmStats } from "../support/simulator/swarm.ts";

describe("three simulated nodes under random faults", () => {
  it("violate no invariant with a few seeds", async () => {
    const stats = new SwarmStats();
    for (const seed of [13, 14, 15]) {
      const outcome = await runSeed(seed, { nodes: 3, elections: 8, intensity: 6, quiet: true });
      expect(stats.add(outcome)).toBeNull();
    }
    expect(stats.acknowledged, "acknowledged entries").toBeGreaterThan(0);
    expect(stats.majorFaults.size, "kinds of faults").toBeGreaterThan(0);
  });
});
