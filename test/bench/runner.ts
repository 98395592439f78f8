/**
 * Runs benchmark scenarios in rounds, shuffling their order in each round. Every run gets its own
 * directory, waits for an idle machine, and is cleaned up when it ends.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { seededRandom } from "../../src/base/random.ts";
import { shuffled } from "../../src/teaching/simulator/random-streams.ts";
import { BenchCluster, type BenchClusterOptions } from "./cluster.ts";
import { waitForIdleMachine } from "./idle-machine.ts";
import { addHost, LOOPBACK_HOST } from "./network.ts";
import { formatNumber } from "./report.ts";
import type { ScenarioContext, RunResult, Scenario } from "./scenario.ts";

/** The scenarios to run, and how to run them. */
export interface RunnerOptions {
  readonly scenarios: readonly Scenario[];
  /** The number of rounds. Each round runs every scenario once. */
  readonly runs: number;
  readonly seconds: number;
  /** The seed for the random order of the runs. */
  readonly seed: number;
  /** The directory in which each run gets a subdirectory. */
  readonly directory: string;
  /**
   * True to delete the data of all runs only at the end, because deleting files disturbs the next
   * measurement.
   */
  readonly keepsFiles?: boolean;
  /**
   * The path of an executable to compare with. Each run is repeated with that executable,
   * immediately before or after.
   */
  readonly before?: string | undefined;
}

/** The result of running one scenario once. */
export interface ScenarioRun extends RunResult {
  readonly scenario: string;
  readonly round: number;
  /** True if the run used the executable given with `--before`. */
  readonly isBefore: boolean;
  /** True if the machine was idle when the run started. */
  readonly wasIdle: boolean;
}

/** The results of all rounds of a benchmark. */
export interface BenchResults {
  readonly runs: readonly ScenarioRun[];
  /** An error message for each run that failed. */
  readonly failures: readonly string[];
  readonly isInterrupted: boolean;
}

/**
 * Runs all rounds. After Ctrl-C, SIGTERM or SIGHUP, returns early with the runs that have
 * completed.
 */
export async function runAll(options: RunnerOptions): Promise<BenchResults> {
  const { scenarios, seconds, before, keepsFiles = false } = options;
  const interrupted = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    process.on(signal, () => interrupted.abort());
  const { signal } = interrupted;
  const random = seededRandom(options.seed);
  const builds = before === undefined ? [{}] : [{}, { executable: before }];
  const schedule = Array.from({ length: options.runs }, (_, round) =>
    shuffled(random, scenarios).flatMap((scenario) =>
      shuffled(random, builds).map((build) => ({ scenario, build, round })),
    ),
  ).flat();
  const runs: ScenarioRun[] = [];
  const failures: string[] = [];
  const rootDirectory = mkdtempSync(join(options.directory, "raft-bench-"));
  for (const [position, { scenario, build, round }] of schedule.entries()) {
    if (signal.aborted) break;
    const { name } = scenario;
    const isBefore = "executable" in build;
    const label = `${name}${isBefore ? " before" : ""}, round ${round + 1}`;
    const reportProgress = (line: string) =>
      process.stderr.write(`${position + 1}/${schedule.length} ${label}: ${line}\n`);
    const wasIdle = await waitForIdleMachine(signal, seconds);
    if (!wasIdle && !signal.aborted) reportProgress("the machine is still busy; starting anyway");
    const directory = mkdtempSync(join(rootDirectory, "run-"));
    const { release, ...resources } = createResources(scenario, directory, build, signal);
    try {
      const context = { seconds, directory, before, isBefore, reportProgress, ...resources };
      const result = await rejectOnAbort(scenario.run(context, round), signal);
      const run = { scenario: name, round, isBefore, wasIdle, ...result };
      runs.push(run);
      const summaries = run.measurements.map(
        (item) => `${item.name} ${formatNumber(item.value)} ${item.unit}`,
      );
      reportProgress(summaries.join(", ") || "done");
    } catch (error) {
      if (signal.aborted) break;
      failures.push(`${label}: ${String(error)}`);
      reportProgress(`FAILED: ${String(error)}`);
    } finally {
      for (const error of await release()) failures.push(`${label}: ${String(error)}`);
      if (!keepsFiles) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
    }
  }
  rmSync(rootDirectory, { recursive: true, force: true, maxRetries: 5 });
  return { runs, failures, isInterrupted: signal.aborted };
}

/** Creates the functions with which one run acquires resources, and one that releases them all. */
function createResources(
  scenario: Scenario,
  directory: string,
  build: BenchClusterOptions,
  interrupted: AbortSignal,
) {
  const released = new AbortController();
  const signal = AbortSignal.any([interrupted, released.signal]);
  const cleanups: (() => unknown)[] = [];
  const defer = (cleanup: () => unknown) => void cleanups.push(cleanup);
  const addHosts: ScenarioContext["addHosts"] = (length) =>
    Array.from({ length }, () => {
      signal.throwIfAborted();
      const host = scenario.usesLoopback === true ? LOOPBACK_HOST : addHost();
      defer(() => host.end());
      return host;
    });
  const startCluster: ScenarioContext["startCluster"] = async (options = {}) => {
    const hosts = addHosts(options.nodes ?? 3);
    const cluster = BenchCluster.start(directory, hosts, { ...options, ...build });
    defer(() => cluster.end());
    await cluster.waitUntilStarted();
    return cluster;
  };
  /** Runs every cleanup, and returns their errors. */
  const release = async (): Promise<readonly unknown[]> => {
    released.abort();
    const errors: unknown[] = [];
    while (cleanups.length > 0)
      await Promise.resolve()
        .then(cleanups.pop())
        .catch((error: unknown) => errors.push(error));
    return errors;
  };
  return { signal, defer, addHosts, startCluster, release };
}

/** Settles like `running`, but rejects immediately if `signal` is aborted first. */
function rejectOnAbort<T>(running: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = () => reject(new Error("interrupted"));
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort, { once: true });
    running.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
