/**
 * `npm run figures` draws the README's chart and rewrites the tables of the comparison, from the
 * reports in test/bench/figures. It measures nothing, and needs gnuplot. The README in that folder
 * has the commands that record the reports.
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { runScript, UsageError } from "../../support/command-line.ts";
import { checkInstalled } from "../../support/programs.ts";
import { formatChartScript } from "./chart.ts";
import { readReport } from "./recorded.ts";
import { renderDocuments } from "./tables.ts";

await runScript(import.meta.url, async () => {
  // The script has no options, so this rejects every argument.
  parseArgs({});
  const missingReason = checkInstalled("gnuplot", "gnuplot-nox");
  if (missingReason !== null) throw new UsageError(missingReason);
  const input = formatChartScript(readReport("comparison"));
  const chart = execFileSync("gnuplot", { input, encoding: "utf8" });
  const files = { ".github/performance.svg": chart, ...renderDocuments() };
  for (const [path, text] of Object.entries(files)) {
    writeFileSync(new URL(`../../../${path}`, import.meta.url), text);
    console.log(`Wrote ${path}.`);
  }
  return 0;
});
