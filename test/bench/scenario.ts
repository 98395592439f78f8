/**
 * Defines the interface of a benchmark scenario, which runs once per round and returns
 * measurements. The standard scenarios are in `scenarios/`. The code in `against/` creates one
 * scenario for each setup of a comparison.
 */
import type { BenchCluster, BenchClusterOptions } from "./cluster.ts";
import type { BenchHost } from "./network.ts";

/** One measured value. Its name is unique within a scenario, and is the same in every run. */
export interface Measurement {
  readonly name: string;
  /** The unit that is printed after the value, such as "/s", "ms" or "MB/s". */
  readonly unit: string;
  readonly value: number;
}

/** The value that a scenario returns from one run. */
export interface RunResult {
  readonly measurements: readonly Measurement[];
  /**
   * The number of acknowledged entries that were read back and verified. Zero if the scenario
   * appends nothing.
   */
  readonly verified: number;
}

/** A named benchmark that `npm run bench` can run. */
export interface Scenario {
  /** The name that selects the scenario on the command line, such as "closed-64". */
  readonly name: string;
  /** A one-line description for `--help`. */
  readonly description: string;
  /** True if `npm run bench` runs the scenario when no scenario is named. */
  readonly isDefault: boolean;
  /** True if the scenario uses the loopback interface even where there are network namespaces. */
  readonly usesLoopback?: boolean;
  /** Returns the reason why the scenario is skipped on this machine, or null if it can run. */
  readonly skipReason?: () => string | null;
  /** The parameters of the scenario, which are included in the report's workload hash. */
  readonly settings: Readonly<Record<string, unknown>>;
  /**
   * Runs the scenario once. Must read back every entry that it appended, and throw if one is
   * missing.
   */
  readonly run: (context: ScenarioContext, round: number) => Promise<RunResult>;
}

/** The resources available to one run of a scenario. The runner releases them when the run ends. */
export interface ScenarioContext {
  /** The requested duration of a measurement. Scenarios with a fixed amount of work ignore it. */
  readonly seconds: number;
  /** An empty directory on a real disk, for this run only. */
  readonly directory: string;
  /** The path of the executable given with `--before`, if any. */
  readonly before: string | undefined;
  /** True if this run repeats the scenario with that executable instead of this build. */
  readonly isBefore: boolean;
  /** A signal that is aborted when the user interrupts the benchmark, or the run has ended. */
  readonly signal: AbortSignal;
  /** Prints a line of progress to standard error. */
  readonly reportProgress: (line: string) => void;
  /** Creates a host for each of `count` servers. */
  readonly addHosts: (count: number) => readonly BenchHost[];
  /** Starts a cluster on new hosts and waits until it accepts entries. */
  readonly startCluster: (options?: BenchClusterOptions) => Promise<BenchCluster>;
  /**
   * Registers a cleanup function. Cleanups run in reverse order when the run ends, even if it
   * failed.
   */
  readonly defer: (cleanup: () => unknown) => void;
}

/** Creates a named measurement with its unit. */
export function measurement(name: string, value: number, unit: string): Measurement {
  return { name, unit, value };
}
