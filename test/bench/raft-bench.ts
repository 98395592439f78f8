/** Runs `raft bench` against a cluster as a child process, and parses its results. */
import type { BenchCluster } from "./cluster.ts";
import { measurement, type RunResult } from "./scenario.ts";

/** The command-line options for one run of `raft bench`. */
export interface RaftBenchOptions {
  /** The duration of the measurement. A warm-up of up to one second comes first. */
  readonly seconds: number;
  /** The number of entries in flight. */
  readonly outstanding: number;
  /** The size of each entry in bytes. */
  readonly size: number;
}

/**
 * Runs `raft bench` and returns its measurements.
 *
 * @throws If an append failed, or the log does not match the acknowledgments.
 */
export async function runRaftBench(
  cluster: BenchCluster,
  { size, ...options }: RaftBenchOptions,
): Promise<RunResult> {
  const flags = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
  // The process always exits by itself, because every append has a timeout.
  const args = ["bench", "--yes", "--json", "--entry-size", String(size), ...flags];
  const { exited, lines, stdoutLines } = cluster.start(args, { stdin: "" });
  if ((await exited).code !== 0) throw new Error(`raft bench failed:\n${lines.join("\n")}`);
  const text = stdoutLines.join("");
  const output = JSON.parse(text) as Record<string, number | boolean>;
  if (output["verified"] !== true)
    throw new Error(`raft bench could not verify its entries: ${text}`);
  const field = (name: string) => Number(output[name]);
  const latencies = ["p50", "p90", "p99", "p999", "max"].map((statistic) =>
    measurement(statistic === "p999" ? "p99.9" : statistic, field(`${statistic}Us`) / 1_000, "ms"),
  );
  const rates = [
    measurement("entries", field("entriesPerSecond"), "/s"),
    measurement("log", field("bytesPerSecond") / 1e6, "MB/s"),
  ];
  return { measurements: [...rates, ...latencies], verified: field("acknowledged") };
}
