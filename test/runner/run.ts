/**
 * Runs the tests in stages. test/vitest.config.ts decides which stage has which test.
 *
 *     npm run test:gate                  the stages of the gate; `.ci/run` runs this command
 *     npm run test:full                  all stages
 *     npm run test:full -- STAGE...      only the named stages; run `npm run build` first
 *
 * The run continues after a failed stage. The closing lines name each failed or flaky test and give
 * the totals. The exit code is 1 if any test failed.
 *
 * If the environment variable CI is set, an end-to-end test whose set-up times out is run once
 * more, and is reported as flaky if it then passes. A skipped test then counts as failed, unless
 * test/runner/skips.ts lists it.
 */
import { parseArgs } from "node:util";
import { mutationCampaign } from "../chaos/campaigns/mutation.ts";
import { CAMPAIGNS } from "../chaos/schedule.ts";
import { parseNames, runScript } from "../support/command-line.ts";
import { GATE_CAMPAIGNS } from "../vitest.config.ts";
import { formatClosingLines } from "./results.ts";
import { REGRESSION_SEEDS } from "./seeds.ts";
import { checkSkip } from "./skips.ts";
import {
  campaignStage,
  FIRST_COMMANDS_STAGE,
  regressionStage,
  runStage,
  testStage,
  vitestCommand,
} from "./stages.ts";

const GATE_STAGES = [
  testStage("quick", ["npm", "test"]),
  testStage("gate-tests", vitestCommand("--project", "gate:*")),
  campaignStage("gate-campaigns", "--only", GATE_CAMPAIGNS.join()),
  ...REGRESSION_SEEDS.map(regressionStage),
];

const otherCampaigns = CAMPAIGNS.map(({ name }) => name).filter(
  (name) => name !== mutationCampaign.name && !GATE_CAMPAIGNS.includes(name),
);

const OTHER_STAGES = [
  testStage("other-tests", vitestCommand("--project", "full:*")),
  FIRST_COMMANDS_STAGE,
  campaignStage("other-campaigns", "--only", otherCampaigns.join()),
  campaignStage("mutants", "--only", mutationCampaign.name),
  testStage("benchmarks", vitestCommand("--project", "benchmarks:*")),
];

await runScript(
  import.meta.url,
  async () => {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: { gate: { type: "boolean", default: false } },
    });
    const stages = values.gate ? GATE_STAGES : [...GATE_STAGES, ...OTHER_STAGES];
    const known = stages.map(({ title }) => title);
    const named = positionals.flatMap((arg) => parseNames("stage", arg, known));
    const outcomes = stages
      .filter(({ title }) => named.length === 0 || named.includes(title))
      .flatMap(runStage)
      .map(checkSkip);
    console.log(`\n${formatClosingLines(outcomes)}`);
    return outcomes.some(({ state }) => state === "failed") ? 1 : 0;
  },
  () =>
    `\nStages of the gate: ${GATE_STAGES.map(({ title }) => title).join(", ")}` +
    `\nOther stages: ${OTHER_STAGES.map(({ title }) => title).join(", ")}`,
);
