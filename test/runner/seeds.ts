/**
 * Defines the seeds of `npm test`, the gate and `npm run test:full`.
 *
 * These runs always use the same seeds, so that they fail only because of the change under test.
 * `npm run explore` tries new seeds. If a new seed finds a bug, fix the bug and add the seed to
 * `REGRESSION_SEEDS`.
 */

/** The seed of every property test, and the first seed of every campaign in test/chaos. */
export const GATE_SEED = 1;

/** The environment variable that replaces `GATE_SEED` in the property tests. */
export const PROPERTY_SEED_VARIABLE = "RAFT_PROPERTY_SEED";

/** A seed that once found a bug. */
export interface RegressionSeed {
  /** A test file with property tests (`test/…/NAME.test.ts`), or the name of a campaign. */
  readonly suite: string;
  readonly seed: number;
  /** The bug that the seed found, in one sentence. */
  readonly bug: string;
}

/**
 * Seeds that the gate runs in addition to `GATE_SEED`.
 *
 * A seed reproduces its bug only while the generator stays the same, so the bug also needs a test
 * that does not depend on a seed.
 */
export const REGRESSION_SEEDS: readonly RegressionSeed[] = [
  {
    suite: "simulated",
    seed: 580_001,
    bug: "A recovered node counted its first record as durable before it had written it.",
  },
];
