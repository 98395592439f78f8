/**
 * `npm run explore`: looks for bugs with seeds that `npm test` and CI do not use.
 *
 *     npm run explore                  one round with a random seed
 *     npm run explore -- --rounds 50   up to 50 rounds; stops after the first round that fails
 *     npm run explore -- --seed 4711   repeats the round that had this seed
 *
 * A round runs the unit tests, whose property tests take the seed, and the fault campaigns. For a
 * longer search with one campaign, use `npm run chaos -- --only NAME --seconds S --seed N`. The
 * exit code is 1 if a round failed.
 */
import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { runScript, parseInteger } from "../support/command-line.ts";
import { formatClosingLines } from "./results.ts";
import { PROPERTY_SEED_VARIABLE } from "./seeds.ts";
import { checkSkip } from "./skips.ts";
import { campaignStage, runStage, testStage, vitestCommand } from "./stages.ts";

/**
 * The distance between the seeds of two rounds. It is large because a campaign uses many
 * consecutive seeds.
 */
const SEEDS_PER_ROUND = 10_000;
const MAX_RANDOM_SEED = 1_000_000_000;
/** Campaigns that do the same work with every seed. */
const UNSEEDED_CAMPAIGNS = new Set(["bootstrap", "loss", "mutation"]);

await runScript(import.meta.url, async () => {
  const { values } = parseArgs({
    options: { rounds: { type: "string", default: "1" }, seed: { type: "string" } },
  });
  const rounds = parseInteger("--rounds", values.rounds, 1);
  const firstSeed = parseInteger("--seed", values.seed ?? String(randomInt(MAX_RANDOM_SEED)));
  const campaigns = CAMPAIGNS.map(({ name }) => name).filter(
    (name) => !UNSEEDED_CAMPAIGNS.has(name),
  );

  for (let round = 0; round < rounds; round++) {
    const seed = String(firstSeed + round * SEEDS_PER_ROUND);
    const outcomes = [
      testStage(`property tests with seed ${seed}`, vitestCommand("--project", "*:unit*"), {
        [PROPERTY_SEED_VARIABLE]: seed,
      }),
      campaignStage(`campaigns with seed ${seed}`, "--only", campaigns.join(), "--seed", seed),
    ]
      .flatMap(runStage)
      .map(checkSkip);
    console.log(`\n${formatClosingLines(outcomes)}`);
    if (outcomes.every(({ state }) => state !== "failed")) continue;
    console.log(
      `\nSeed ${seed} found a failure. After you fix it, add the test file or campaign and the ` +
        `seed to REGRESSION_SEEDS in test/runner/seeds.ts.\nTo repeat this round:\n` +
        `    npm run explore -- --seed ${seed}`,
    );
    return 1;
  }
  return 0;
});
