/** Declares the options of `raft bench`. */

import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import { MIN_BENCH_ENTRY_BYTES } from "../entry-format.ts";
import { pickFlags, valueFlag } from "../../cli/args/options.ts";
import { CLIENT_FLAGS } from "../../cli/cluster/with-client.ts";
import { formatDurationArgument } from "../../base/parse.ts";

/** The defaults and limits of `raft bench`. */
export const BENCH = {
  /** The default number of entries in flight, across all clients. */
  defaultOutstanding: 64,
  maxOutstanding: 100_000,
  /** The maximum total size of the entries in flight, which is the client library's queue limit. */
  maxOutstandingBytes: 64 << 20,
  defaultEntryBytes: 100,
  defaultSeconds: 5,
  minSeconds: 0.1,
  maxSeconds: 3_600,
  maxClients: 10_000,
  /** The maximum value of --rate, in entries per second. */
  maxRate: 1_000_000,
  /**
   * The default time to wait for each entry. It is long, so that a leader change does not fail the
   * benchmark.
   */
  defaultEntryTimeoutMs: 30_000,
} as const;

/** The options of `raft bench`, in the order of its help. */
export const BENCH_FLAGS = {
  outstanding: valueFlag(
    "N",
    `Number of entries in flight (sent but not yet acknowledged) across all clients. The maximum is ${BENCH.maxOutstanding} entries or ${BENCH.maxOutstandingBytes >> 20} MiB in total`,
    `${BENCH.defaultOutstanding}, or the number of clients if that is larger`,
  ),
  "entry-size": valueFlag(
    "BYTES",
    `Size of each entry, from ${MIN_BENCH_ENTRY_BYTES} to ${MAX_ENTRY_BYTES}`,
    BENCH.defaultEntryBytes,
  ),
  seconds: valueFlag(
    "N",
    `Duration of the measurement in seconds, from ${BENCH.minSeconds} to ${BENCH.maxSeconds}`,
    BENCH.defaultSeconds,
  ),
  clients: valueFlag(
    "N",
    `Number of clients to simulate, at most ${BENCH.maxClients}. Each has its own session, but all share one socket`,
    1,
  ),
  rate: valueFlag(
    "N",
    `Append N entries per second across all clients, without waiting for acknowledgments; at most ${BENCH.maxRate}`,
    "none",
  ),
  ...pickFlags("yes", "json"),
  ...CLIENT_FLAGS,
  timeout: valueFlag(
    "TIME",
    "Time to wait for each entry to be acknowledged",
    formatDurationArgument(BENCH.defaultEntryTimeoutMs),
  ),
};

/** The name of an option of `raft bench`. */
export type BenchOption = keyof typeof BENCH_FLAGS;
