/** What a scenario of the benchmark is: something that is done once a round and answers with
 *  figures. `scenarios/` has those of `npm run bench`; `against/` makes one of each side of a
 *  comparison. */
import type { Cluster, ClusterOptions } from "./cluster.ts";

/** One figure of one run. Within a scenario and a load its name is unique, and the same in each
 *  run. */
export interface Measured {
  readonly name: string;
  /** As printed behind the value: "/s", "ms", "MB/s". */
  readonly unit: string;
  readonly value: number;
  /** Under which of several loads it was measured. */
  readonly load?: string;
}

export interface RunResult {
  readonly figures: readonly Measured[];
  /** Acknowledged entries, all of which were read back and compared; 0 where nothing is written. */
  readonly verified: number;
}

export interface Scenario {
  /** One word with dashes, as typed after `npm run bench --`. */
  readonly name: string;
  /** What is measured, in a line. */
  readonly about: string;
  /** Whether `npm run bench` without names runs it; the others come with `--all`. */
  readonly main: boolean;
  /** What it does, in numbers: part of the hash of the work. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** One run. What was written must be read back and compared: throw when it is not there. */
  readonly run: (bench: Bench, round: number) => Promise<RunResult>;
}

/** What a run has to work with. All of it ends with the run. */
export interface Bench {
  /** How long to measure, in seconds, where a scenario goes by time. */
  readonly seconds: number;
  /** Empty, on a real disk, of this run alone. */
  readonly directory: string;
  /** The executable of `--before`. */
  readonly before: string | undefined;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
  /** A line of progress on stderr. */
  readonly say: (line: string) => void;
  /** Starts nodes and waits until they take entries. */
  readonly cluster: (options?: ClusterOptions) => Promise<Cluster>;
  /** To be done when the run is over, however it ended; the last one first. */
  readonly defer: (end: () => unknown) => void;
}

export function figure(name: string, value: number, unit: string): Measured {
  return { name, unit, value };
}
