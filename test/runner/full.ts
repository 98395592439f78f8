/**
 * `npm run test:full`: runs `npm test` and then every other test. CI runs this command.
 *
 * The run continues after a failed stage. The closing lines name each failed or flaky test and give
 * the totals. The exit code is 1 if any test failed.
 *
 * If the environment variable CI is set, an end-to-end test whose set-up times out is run once
 * more, and is reported as flaky if it then passes. A skipped test then counts as failed, unless
 * test/runner/skips.ts lists it.
 */
import { parseArgs } from "node:util";
import { runScript } from "../support/command-line.ts";
import { formatClosingLines } from "./results.ts";
import { REGRESSION_SEEDS } from "./seeds.ts";
import { checkSkip } from "./skips.ts";
import { campaignStage, regressionStage, runStage, testStage, vitestCommand } from "./stages.ts";

await runScript(import.meta.url, async () => {
  parseArgs({ options: {} });
  const outcomes = [
    testStage("npm test", ["npm", "test"]),
    testStage("the remaining tests", vitestCommand("--project", "full:*")),
    campaignStage("fault campaigns"),
    ...REGRESSION_SEEDS.map(regressionStage),
  ]
    .flatMap(runStage)
    .map(checkSkip);
  console.log(`\n${formatClosingLines(outcomes)}`);
  return outcomes.some(({ state }) => state === "failed") ? 1 : 0;
});
