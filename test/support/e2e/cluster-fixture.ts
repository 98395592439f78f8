/**
 * Creates fixtures and clusters that are cleaned up when the current test ends, even if it fails.
 * Also re-exports the process helpers that most end-to-end tests need.
 */
import { onTestFinished } from "vitest";
import { setUp } from "../../runner/retry.ts";
import { ProcessFixture, type ProcessFixtureOptions } from "./process-fixture.ts";
import type { RunningProcess } from "./running-process.ts";
import { until } from "./wait.ts";

export { executable, mustRun, runId, withoutLogPrefix, ProcessFixture } from "./process-fixture.ts";
export { RunningProcess } from "./running-process.ts";
export { sleep, until } from "./wait.ts";
export type { RunOptions } from "./process-fixture.ts";

/** Creates a `ProcessFixture` that is cleaned up when the current test ends. */
export function createFixture(options: ProcessFixtureOptions = {}): ProcessFixture {
  const fixture = new ProcessFixture(options);
  onTestFinished(() => fixture.end());
  return fixture;
}

/** Creates a fixture for the current test, starts nodes 1 to `n`, and waits until all are ready. */
export async function startCluster(n: number, ...flags: string[]): Promise<ProcessFixture> {
  const fixture = createFixture();
  await setUp(fixture.bootstrap(n, ...flags));
  return fixture;
}

/**
 * Waits until the output of a process matches `pattern`, which may span several lines. Returns the
 * matched text.
 */
export function waitForText(running: RunningProcess, pattern: RegExp): Promise<string> {
  const output = (): string => running.lines.join("\n");
  return until(
    () => `${pattern} in:\n${output()}`,
    () => pattern.exec(output())?.[0],
  );
}
