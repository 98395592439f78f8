/** Runs scenarios in rounds, each time in another order: every run in a directory of its own, on a
 *  quiet machine, and whatever it started ends with it. */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { seededRandom } from "../../src/base/random.ts";
import { shuffled } from "../../src/sim/random-streams.ts";
import { Cluster } from "./cluster.ts";
import { orAborted, settle } from "./plan.ts";
import { numberText } from "./report.ts";
import type { Bench, RunResult, Scenario } from "./scenario.ts";

export interface RunnerOptions {
  readonly scenarios: readonly Scenario[];
  /** How many rounds. */
  readonly runs: number;
  readonly seconds: number;
  /** Of the order. */
  readonly seed: number;
  /** Where the runs' directories are made. */
  readonly directory: string;
  /** Whether these stay until all is over: to remove them disturbs what is measured next. */
  readonly keepsFiles?: boolean;
  /** Another executable: each run is made with it, too, right before or after. */
  readonly before?: string | undefined;
}

/** What one run gave. */
export interface Run extends RunResult {
  readonly scenario: string;
  readonly round: number;
  /** With the other executable. */
  readonly isBefore: boolean;
  /** Whether the machine was quiet when it began. */
  readonly isQuiet: boolean;
}

export interface Ran {
  readonly runs: readonly Run[];
  /** What went wrong, in words. */
  readonly failures: readonly string[];
  readonly isInterrupted: boolean;
}

/** Ends early, with what there is, on Ctrl-C. */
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
    if (!isQuiet && !signal.aborted) say("the machine does not become quiet");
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
      // Of several loads the first figure of each.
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
