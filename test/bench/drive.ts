/** Loads a cluster by `raft bench`, in a process of its own. */
import type { RunningProcess } from "../support/e2e/running-process.ts";
import type { Cluster } from "./cluster.ts";
import { figure, type RunResult } from "./scenario.ts";

/** Flags of `raft bench`. */
export interface LoadOptions {
  /** How long to measure; a second of warming up, or half of that, comes first. */
  readonly seconds: number;
  /** Entries under way; without it and without a rate 64, or one for each client. */
  readonly outstanding?: number;
  /** Entries a second, whatever comes back. */
  readonly rate?: number;
  readonly clients?: number;
  /** Bytes of an entry. */
  readonly size: number;
}

/** Throws when an entry was not acknowledged, or is not in the log as it was. */
export function drive(cluster: Cluster, options: LoadOptions): Promise<RunResult> {
  return resultOf(startLoad(cluster, options));
}

/** It ends by itself: each entry has its time. */
export function startLoad(cluster: Cluster, { size, ...options }: LoadOptions): RunningProcess {
  const flags = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
  return cluster.start(["bench", "--json", "--entry-size", String(size), ...flags], { stdin: "" });
}

/** Throws as `drive` does. */
export async function resultOf({ exited, lines, stdoutLines }: RunningProcess): Promise<RunResult> {
  if ((await exited).code !== 0) throw new Error(`raft bench failed:\n${lines.join("\n")}`);
  const text = stdoutLines.join("");
  const told = JSON.parse(text) as Record<string, number | boolean>;
  if (told["verified"] !== true) throw new Error(`raft bench did not verify: ${text}`);
  const of = (name: string) => Number(told[name]);
  const latencies = ["p50", "p90", "p99", "p999", "max"].map((part) =>
    figure(part === "p999" ? "p99.9" : part, of(`${part}Us`) / 1_000, "ms"),
  );
  const rates = [
    figure("entries", of("entriesPerSecond"), "/s"),
    figure("log", of("bytesPerSecond") / 1e6, "MB/s"),
  ];
  return { figures: [...rates, ...latencies], verified: of("acknowledged") };
}
