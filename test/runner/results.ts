/** Combines the JSON reports of Vitest and of `npm run chaos` into the closing lines of a run. */
import { SETUP_FAILURE } from "./retry.ts";

/** The outcome of one test or campaign. */
export interface Outcome {
  readonly name: string;
  /** `flaky` means that the set-up timed out, and that the test passed when it was run again. */
  readonly state: "passed" | "flaky" | "failed" | "skipped";
  /** The first error of a test that failed or was flaky, or the reason why CI may skip it. */
  readonly error?: string | undefined;
}

/** The fields of Vitest's JSON report that `outcomesOfTests` reads. */
export interface VitestReport {
  readonly testResults: readonly {
    /** The absolute path of the test file. */
    readonly name: string;
    /** The error of a file that could not be loaded or whose hook failed, or an empty string. */
    readonly message: string;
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

/** Returns the outcome of each test in a Vitest report, and of each file that failed as a whole. */
export function outcomesOfTests({ testResults }: VitestReport): Outcome[] {
  return testResults.flatMap((file): Outcome[] => {
    const path = file.name.slice(file.name.lastIndexOf("/test/") + 1);
    const tests = file.assertionResults.map(({ fullName, status, failureMessages }): Outcome => {
      const name = `${path} > ${fullName}`;
      // Ignore the status after such an error, because a test can set its own number of retries.
      const finalError = failureMessages.find((message) => !SETUP_FAILURE.test(message));
      const error = finalError ?? failureMessages[0];
      if (status === "failed" || finalError !== undefined) return { name, state: "failed", error };
      if (status === "passed")
        return { name, state: error === undefined ? "passed" : "flaky", error };
      if (status === "skipped") return { name, state: "skipped" };
      return { name, state: "failed", error: "the test did not finish" };
    });
    return file.message ? [...tests, { name: path, state: "failed", error: file.message }] : tests;
  });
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
 * Returns a line for each allowed skip and each flaky or failed test, and then the totals. Flaky
 * tests count as passed.
 */
export function formatClosingLines(outcomes: readonly Outcome[]): string {
  const withState = (state: Outcome["state"]) => outcomes.filter((each) => each.state === state);
  const [flaky, failed] = [withState("flaky"), withState("failed")];
  const passed = withState("passed").length + flaky.length;
  const excused = withState("skipped").filter(({ error }) => error !== undefined);
  return [
    ...[...excused, ...flaky, ...failed].map(
      ({ state, name, error = "" }) => `${state}: ${name}\n  ${error.split("\n")[0]}`,
    ),
    `${passed} passed, ${failed.length} failed, ${withState("skipped").length} skipped`,
  ].join("\n");
}
