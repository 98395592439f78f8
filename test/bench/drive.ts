/** Loads a cluster by `raft bench`, in a process of its own. */
import type { Cluster } from "./cluster.ts";
import { figure, type RunResult } from "./scenario.ts";

/** A load ends by itself. */
const TIMEOUT_MS = 3_600_000;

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
export async function drive(cluster: Cluster, options: LoadOptions): Promise<RunResult> {
  const flags = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
  const text = await cluster.must(["bench", "--json", ...flags], { timeoutMs: TIMEOUT_MS });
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
