/**
 * The `mutation` campaign: runs mutation testing (test/mutation) and reports it in the scoreboard.
 *
 * The campaign exposes a suite that no longer detects its bugs. A suite that fails even without a
 * bug is exposed by the ordinary test run instead.
 */
import { BUGS } from "../../mutation/bugs.ts";
import { type SuiteResult, isDetected, type BugResult, testBugs } from "../../mutation/suites.ts";
import type { CampaignResult, Campaign } from "../campaign.ts";

/** The campaign that checks whether the tests detect known bugs. */
export const mutationCampaign: Campaign = {
  name: "mutation",
  title: "Mutation testing",
  description:
    "Checks the tests themselves. Known bugs are inserted into a copy of the source code, one at a time, and the test suites that should detect each bug are run.",
  unit: "bugs",
  targets: { ci: BUGS.length, hour: BUGS.length },
  requirement: "Each bug is detected by every suite that is listed for it.",
  minutes: 26,
  run: async ({ seconds, progress }) => {
    const results = await testBugs(BUGS, seconds, (result) =>
      progress(() => formatBugResult(result).slice(0, 100)),
    );
    const result = summarizeBugResults(results);
    const untested = BUGS.length - results.length;
    if (untested === 0) return result;
    return { ...result, summary: `${result.summary} The time ran out for ${untested} more.` };
  },
};

/** Combines the results for the individual bugs into the result of the campaign. */
export function summarizeBugResults(results: readonly BugResult[]): CampaignResult {
  const missed = results.filter((result) => !isDetected(result));
  const suites = results.flatMap(({ suiteResults }) => suiteResults).length;
  return {
    completed: results.length,
    failed: missed.length,
    summary: `${results.length - missed.length} of ${results.length} bugs were detected, in ${suites} runs of test suites.`,
    failures: missed.map(
      (result) => `${formatBugResult(result)}: bun test/mutation/run.ts --only ${result.bug.name}`,
    ),
  };
}

/** Formats the result for one bug as a line for the console. */
export function formatBugResult(result: BugResult): string {
  const { bug, suiteResults } = result;
  const verdict = isDetected(result) ? "found " : "MISSED";
  return `${verdict} ${bug.name.padEnd(32)} ${suiteResults.map(formatSuiteResult).join("; ")}`;
}

function formatSuiteResult({ suite, failedCheck, seconds }: SuiteResult): string {
  return `${failedCheck === null ? "not detected by " : ""}${suite}, ${seconds.toFixed(1)} s${failedCheck === null ? "" : `: ${failedCheck}`}`;
}
