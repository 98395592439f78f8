/**
 * Runs benchmark scenarios in rounds, shuffling their order in each round. Every run gets its own
 * directory, waits for an idle machine, and is cleaned up when it ends.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { seededRandom } from "../../src/base/random.ts";
import { shuffled } from "../../src/sim/random-streams.ts";
import { Cluster } from "./cluster.ts";
import { orAborted, settle } from "./plan.ts";
import { numberText } from "./report.ts";
import type { Bench, RunResult, Scenario } from "./scenario.ts";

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
export interface Run extends RunResult {
  readonly scenario: string;
  readonly round: number;
  /** True if the run used the executable given with `--before`. */
  readonly isBefore: boolean;
  /** True if the machine was idle when the run started. */
  readonly isQuiet: boolean;
}

/** The results of all rounds of a benchmark. */
export interface Ran {
  readonly runs: readonly Run[];
  /** An error message for each run that failed. */
  readonly failures: readonly string[];
  readonly isInterrupted: boolean;
}

/**
 * Runs all rounds. After Ctrl-C, SIGTERM or SIGHUP, returns early with the runs that have
 * completed.
 */
export async function runAll(options: RunnerOptions): Promise<Ran> {
  const { scenarios, seconds, before, keepsFiles = false } = options;
  const interrupted = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const)
    process.on(signal, () => interrupted.abort());
  const { signal } = interrupted;
  const random = seededRandom(options.seed);
  const builds = before === undefined ? [{}] : [{}, { executable: before }];
  const turns = Array.from({ length: options.runs }, (_, round) =>
    shuffled(random, scenarios).flatMap((scenario) =>
      shuffled(random, builds).map((build) => ({ scenario, build, round })),
    ),
  ).flat();
  const runs: Run[] = [];
  const failures: string[] = [];
  const own = mkdtempSync(join(options.directory, "raft-bench-"));
  for (const [at, { scenario, build, round }] of turns.entries()) {
    if (signal.aborted) break;
    const { name } = scenario;
    const isBefore = "executable" in build;
    const which = `${name}${isBefore ? " before" : ""}, round ${round + 1}`;
    const say = (line: string) =>
      process.stderr.write(`${at + 1}/${turns.length} ${which}: ${line}\n`);
    const isQuiet = await settle(signal, seconds);
    if (!isQuiet && !signal.aborted) say("the machine is still busy; starting anyway");
    const directory = mkdtempSync(join(own, "run-"));
    const ends: (() => unknown)[] = [];
    const defer = (end: () => unknown) => void ends.unshift(end);
    const cluster: Bench["cluster"] = (wanted) => {
      signal.throwIfAborted();
      const starting = Cluster.start(directory, { ...wanted, ...build });
      defer(() => starting.then((started) => started.end()).catch(() => undefined));
      return starting;
    };
    try {
      const bench = { seconds, directory, before, signal, say, cluster, defer };
      const result = await orAborted(scenario.run(bench, round), signal);
      const run = { scenario: name, round, isBefore, isQuiet, ...result };
      runs.push(run);
      // If the run had several workloads, show only the first measurement of each workload.
      const shown = run.figures.filter(
        ({ load }, place, all) => load === undefined || load !== all[place - 1]?.load,
      );
      const told = shown.map(
        (one) => `${one.load ?? one.name} ${numberText(one.value)} ${one.unit}`,
      );
      say(told.join(", "));
    } catch (error) {
      if (signal.aborted) break;
      failures.push(`${which}: ${String(error)}`);
      say(`FAILED: ${String(error)}`);
    } finally {
      for (const end of ends) await end();
      if (!keepsFiles) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
    }
  }
  rmSync(own, { recursive: true, force: true, maxRetries: 5 });
  return { runs, failures, isInterrupted: signal.aborted };
}
