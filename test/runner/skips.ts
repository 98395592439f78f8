/** Decides which tests CI may skip, so that a failed installation cannot hide any test. */
import type { Outcome } from "./results.ts";

/** The tests that CI may skip. `name` matches `FILE > TITLE` or `campaign NAME`. */
const ALLOWED_SKIPS: readonly { readonly name: RegExp; readonly reason: string }[] = [
  {
    name: /other-platforms\.test\.ts > .*\(platform: Windows\)$/,
    reason: "Wine and MinGW are too large to install in every run.",
  },
  {
    name: /earlier-release\.test\.ts > /,
    reason: "It needs the executable of an earlier release, and runs in the steps of a release.",
  },
];

/** In CI, turns a skip that is not in `ALLOWED_SKIPS` into a failure. */
export function checkSkip(outcome: Outcome): Outcome {
  if (outcome.state !== "skipped" || !process.env["CI"]) return outcome;
  const allowed = ALLOWED_SKIPS.find(({ name }) => name.test(outcome.name));
  if (allowed !== undefined) return { ...outcome, error: allowed.reason };
  const error =
    "CI must not skip this test. The output above says why it did not run. Install what it needs in .ci/run, or list it in test/runner/skips.ts.";
  return { ...outcome, state: "failed", error };
}
