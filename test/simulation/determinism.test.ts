/**
 * Tests that a seed always produces the same run, regardless of what ran before it in the process.
 */

import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";
import { ln } from "../support/simulator/ln.ts";
import { NEMESES } from "../support/simulator/nemesis/index.ts";
import { type RunPlan, swarmPlan, timingsOf } from "../support/simulator/plan.ts";
import { type RunOutcome, simulate } from "../support/simulator/simulation.ts";

const SEEDS = Number(process.env["RAFT_SEEDS"] ?? 6);
const NEMESIS_NAMES = NEMESES.map(({ name }) => name);

const LIGHT_WORKLOAD = { clients: 1, concurrency: 1, thinkTimeMs: 200 };

/** Returns a short run plan. Each seed uses a third of the nemeses (the fault injectors). */
function planOf(seed: number): RunPlan {
  const timings = timingsOf(50);
  const nemeses = NEMESIS_NAMES.filter((_, i) => i % 3 === seed % 3);
  const nodes = [3, 3, 5][seed % 3] ?? 3;
  return swarmPlan(seed, nodes, NEMESIS_NAMES, {
    timings,
    nemeses,
    faultPhaseMs: timings.electionMaxMs * 5,
    ...LIGHT_WORKLOAD,
  });
}

const SOURCES = fileURLToPath(new URL("../../src/", import.meta.url));

describe("the simulator's determinism", () => {
  it("does not depend on Math functions whose rounding differs between runtimes", () => {
    const files = readdirSync(SOURCES, { recursive: true, encoding: "utf8" });
    const inexactMath =
      /\bMath\.(log|exp|pow|sin|cos|tan|sinh|cosh|tanh|a?cosh|cbrt|hypot|atan2?)\w*\(/;
    // The page only draws a recording, and TLS needs real sockets. Neither affects a simulation.
    const offenders = files
      .filter((file) => file.endsWith(".ts") && !/^(web\/page|service\/tls)\//.test(file))
      .filter((file) => inexactMath.test(readFileSync(SOURCES + file, "utf8")));
    expect(offenders).toEqual([]);
    for (const value of [2 ** -32, 1e-6, 0.001, 0.3, 0.75, 0.999, 1, 1.5, 20])
      expect(ln(value)).toBeCloseTo(Math.log(value), 13);
  });

  it(
    `gives identical results when each of ${SEEDS} seeds is run twice`,
    { timeout: 120_000 },
    async () => {
      const first: RunOutcome[] = [];
      for (let seed = 1; seed <= SEEDS; seed++) first.push(await simulate(planOf(seed)));
      for (let seed = SEEDS; seed >= 1; seed--) {
        expect(await simulate(planOf(seed)), `seed ${seed}`).toEqual(first[seed - 1]);
      }
      expect(new Set(first.map(({ fingerprint }) => fingerprint)).size).toBe(SEEDS);
    },
  );
});
