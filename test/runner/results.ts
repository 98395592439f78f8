/** Combines the JSON reports of Vitest and of `npm run chaos` into the closing lines of a run. */

/** The outcome of one test or campaign. */
export interface Outcome {
  readonly name: string;
  /** `flaky` means that the test failed once and passed when it was run again. */
  readonly state: "passed" | "flaky" | "failed" | "skipped";
  /** The first error of a test that failed or was flaky. */
  readonly error?: string | undefined;
}

/** The fields of Vitest's JSON report that `outcomesOfTests` reads. */
export interface VitestReport {
  readonly testResults: readonly {
    /** The absolute path of the test file. */
    readonly name: string;
    readonly assertionResults: readonly {
      readonly fullName: string;
      readonly status: string;
      /** The errors of all attempts, including those before an attempt that passed. */
      readonly failureMessages: readonly string[];
    }[];
  }[];
}

/** The fields of the report of `npm run chaos -- --json FILE` that `outcomesOfCampaigns` reads. */
export type CampaignReport = readonly {
  readonly name: string;
  readonly verdict: string;
  readonly result: string | { readonly failures: readonly string[] };
  readonly flakyFailure?: string;
}[];

/** Returns the outcome of each test in a Vitest report. */
export function outcomesOfTests({ testResults }: VitestReport): Outcome[] {
  return testResults.flatMap((file) =>
    file.assertionResults.map(({ fullName, status, failureMessages: [error] }): Outcome => {
      const name = `${file.name.slice(file.name.lastIndexOf("/test/") + 1)} > ${fullName}`;
      if (status === "passed")
        return { name, state: error === undefined ? "passed" : "flaky", error };
      return { name, state: status === "failed" ? "failed" : "skipped", error };
    }),
  );
}

/** Returns the outcome of each campaign. A campaign that only misses a speed target has passed. */
export function outcomesOfCampaigns(report: CampaignReport): Outcome[] {
  return report.map(({ name: campaign, verdict, result, flakyFailure }): Outcome => {
    const name = `campaign ${campaign}`;
    if (typeof result === "string") return { name, state: "skipped" };
    if (verdict === "FAILED" || verdict === "no trials")
      return { name, state: "failed", error: result.failures[0] ?? verdict };
    return { name, state: flakyFailure === undefined ? "passed" : "flaky", error: flakyFailure };
  });
}

/**
 * Returns a line for each flaky or failed test, and then the totals. Flaky tests count as passed.
 */
export function formatClosingLines(outcomes: readonly Outcome[]): string {
  const withState = (state: Outcome["state"]) => outcomes.filter((each) => each.state === state);
  const [flaky, failed] = [withState("flaky"), withState("failed")];
  const passed = withState("passed").length + flaky.length;
  return [
    ...[...flaky, ...failed].map(
      ({ state, name, error = "" }) => `${state}: ${name}\n  ${error.split("\n")[0]}`,
    ),
    `${passed} passed, ${failed.length} failed, ${withState("skipped").length} skipped`,
  ].join("\n");
}
