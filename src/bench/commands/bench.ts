/**
 * `raft bench` appends entries to a running cluster and measures throughput and latency. It then
 * reads the log to verify every acknowledged entry.
 */

import { MAX_ENTRY_BYTES } from "../../base/limits.ts";
import { capitalize } from "../../base/text.ts";
import type { LogIndex } from "../../base/types.ts";
import { MIN_BENCH_ENTRY_BYTES, EntryFormat, createRunId } from "../entry-format.ts";
import type { TrimmedRange, Verification } from "../entry-tracker.ts";
import { LoadGenerator } from "../load-generator.ts";
import type { LoadStats } from "../types.ts";
import type { RaftClient } from "../../client/client.ts";
import { isRaftError } from "../../client/errors.ts";
import type { LogEntry } from "../../client/types.ts";
import { DEFAULT_CALL_TIMEOUT_MS } from "../../client/timeouts.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import { formatCount, formatEntryCount, formatSize } from "../../diagnostics/format.ts";
import { DEFAULT_TIMINGS } from "../../node/types.ts";
import { systemEntropy } from "../../base/os/entropy.ts";
import type { ArgumentReader } from "../../cli/args/argument-reader.ts";
import { parseSeconds } from "../../cli/args/values.ts";
import { type CommandClient, withClient } from "../../cli/cluster/with-client.ts";
import { type CommandContext, defineRaftCommand } from "../../cli/command.ts";
import { confirmAction } from "../../cli/confirmation.ts";
import { CommandError, type ExitCode } from "../../cli/exit-codes.ts";
import { type Column, formatTable, right } from "../../cli/output/table.ts";
import { VERBATIM } from "../../cli/output/terminal.ts";
import { BENCH_FLAGS, type BenchOption, BENCH } from "./options.ts";

/** The declaration of `raft bench`. */
export const benchCommand = defineRaftCommand({
  name: "bench",
  overview: [
    "The benchmark appends real entries, which remain until the log is trimmed. If the log already has entries, it asks for confirmation, and a script needs --yes. Under a size limit, the retention policy may permanently delete those entries.",
  ],
  notes: [
    "By default, each acknowledgment triggers the next append. With --rate, entries are sent on a fixed schedule, and latency is measured from the scheduled time.",
    "After a warm-up of at most one second, the benchmark runs until --seconds have passed, 50 million entries are appended, or you press Ctrl-C. It then verifies that each acknowledged entry is in the log exactly once, unless it has been trimmed.",
  ],
  positionals: { usage: "", min: 0, max: 0 },
  args: BENCH_FLAGS,
  json: {
    shape:
      "{entriesPerSecond, bytesPerSecond, p50Us, p90Us, p99Us, p999Us, maxUs, leaderChanges, longestPauseUs, longestPauseAtSeconds, verified, trimmed, cluster, clients, entrySize, outstanding, seconds, entries, acknowledged, firstIndex, lastIndex, interrupted}",
    fields: [
      [
        "p50Us to p999Us, maxUs",
        "Latency percentiles (50th to 99.9th) and maximum, in microseconds",
      ],
      ["longestPauseUs", "Longest time without an acknowledgment, in microseconds"],
      [
        "longestPauseAtSeconds",
        "Start of the longest pause, in seconds since the measurement began",
      ],
      ["verified", "True if every acknowledged entry was found in the log"],
      [
        "trimmed",
        "Number of acknowledged entries that were trimmed before the verification; null if the log could not be read",
      ],
      ["entries", "Number of entries acknowledged during the measurement"],
      ["acknowledged", "Number of entries acknowledged in total, including the warm-up"],
      ["rate", "Only with --rate, instead of outstanding: the requested entries per second"],
      ["unsent", "Only with --rate: the number of entries that were scheduled but never sent"],
      [
        "sendDelayP50Us",
        "Only with --rate: the median delay between the scheduled and the actual time of sending, in microseconds",
      ],
    ],
  },
  commonOptions: ["seconds", "outstanding", "entry-size", "rate", "cluster"],
  examples: [
    ["bench", "Keep 64 entries of 100 bytes in flight for five seconds"],
    ["bench --outstanding 1000 --entry-size 1024", "Keep 1,000 entries of 1,024 bytes in flight"],
    ["bench --rate 5000 --seconds 30", "Append 5,000 entries per second for 30 seconds"],
  ],
  handlesShutdown: true,
  exitCodes: [3, 4, 5, 7, 8, 130],
  hasSideEffects: true,
  async run(args, context) {
    const options = readBenchOptions(args);
    return withClient(
      args,
      context,
      (commandClient) => runBenchmark(commandClient, options, args, context),
      {
        defaultTimeoutMs: BENCH.defaultEntryTimeoutMs,
      },
    );
  },
});

/** Reads the options of `raft bench` and applies their defaults. */
export function readBenchOptions(args: ArgumentReader<BenchOption>): BenchOptions {
  const clients = args.readInteger("clients", "the number of clients", 1, BENCH.maxClients) ?? 1;
  const outstanding = args.readInteger(
    "outstanding",
    "the number of entries in flight",
    1,
    BENCH.maxOutstanding,
  );
  const size =
    args.readInteger(
      "entry-size",
      "the entry size in bytes",
      MIN_BENCH_ENTRY_BYTES,
      MAX_ENTRY_BYTES,
    ) ?? BENCH.defaultEntryBytes;
  const rate = args.readInteger("rate", "the number of entries per second", 1, BENCH.maxRate);
  const seconds = args.read(
    "seconds",
    (text) => parseSeconds(text, BENCH.minSeconds, BENCH.maxSeconds),
    BENCH.defaultSeconds,
  );
  const inFlight = outstanding ?? Math.max(BENCH.defaultOutstanding, clients);
  if (rate !== null && outstanding !== null)
    args.problems.push(
      "--outstanding and --rate cannot be combined, because they are alternative ways to set the load",
    );
  if (rate === null && inFlight < clients)
    args.problems.push(
      `--outstanding ${inFlight} is too low, because each of the ${clients} clients needs at least one entry in flight`,
    );
  if (rate === null && inFlight * size > BENCH.maxOutstandingBytes)
    args.problems.push(
      `${inFlight} entries of ${size} bytes exceed the limit of ${BENCH.maxOutstandingBytes >> 20} MiB in flight; reduce --outstanding or --entry-size`,
    );
  return { outstanding: rate === null ? inFlight : null, rate, size, seconds, clients };
}

async function runBenchmark(
  commandClient: CommandClient,
  options: BenchOptions,
  args: ArgumentReader<BenchOption>,
  context: CommandContext,
): Promise<ExitCode> {
  const { client, cluster } = commandClient;
  const { terminal, clock } = context;
  const lastIndex = await readLastEntryIndex(commandClient);
  const needsConsent = lastIndex > 0 && !args.isEnabled("yes");
  if (needsConsent && !(await confirmBenchmark(lastIndex, commandClient, context))) return 4;
  const load = new LoadGenerator({
    targets: Array.from({ length: options.clients }, () => client.session()),
    format: new EntryFormat(createRunId(systemEntropy(5)), options.size),
    clock,
    timeoutMs: commandClient.timeoutMs,
  });
  const stats = await run(load, options, context);
  const { acknowledged, span } = load.tracker;
  let verification: Verification | null = null;
  let failure: unknown = stats.failure;
  try {
    showPhase("verifying the log", context);
    verification = await load.tracker.verify(readPastTrims(client, lastIndex + 1));
  } catch (error) {
    // If the cluster stopped responding during the benchmark, reading the log fails too. Report the
    // earlier failure, because it shows the cause.
    failure ??= error;
  }
  terminal.showProgress("");
  const result = { cluster, stats, verification, acknowledged, span };
  return reportResult(commandClient, options, result, failure, args, context);
}

/**
 * Reports whether the benchmark may append to a log that has entries up to `lastIndex`.
 *
 * The benchmark's entries stay in the log, and under a size limit they displace the existing ones,
 * so this function asks the user.
 *
 * @throws {UsageError} If standard input is not a terminal.
 */
async function confirmBenchmark(
  lastIndex: LogIndex,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<boolean> {
  const { client, cluster } = commandClient;
  const { terminal } = context;
  const { policy } = await client.retention({ timeoutMs: readTimeoutMs(commandClient) });
  terminal.printMessage(
    `Cluster "${cluster}" already has entries (up to index ${lastIndex}). The entries that the benchmark appends will remain in its log until the log is trimmed.`,
  );
  if (policy.bytes !== null)
    terminal.printMessage(
      `They count toward the size limit of ${formatSize(policy.bytes)}, so the retention policy may permanently delete the existing entries.`,
    );
  const declined = "Canceled. No entries were appended.";
  return confirmAction("Run the benchmark?", declined, cluster, context);
}

/**
 * Yields the entries from index `from` on. Whenever a trim has overtaken the read, yields the range
 * that the cluster reports as trimmed, and continues after it.
 */
export async function* readPastTrims(
  client: Pick<RaftClient, "log">,
  from: LogIndex,
): AsyncGenerator<LogEntry | TrimmedRange, void> {
  for (let next = from; ;) {
    try {
      for await (const entry of client.log({ from: next })) {
        next = entry.index + 1;
        yield entry;
      }
      return;
    } catch (error) {
      if (!isRaftError(error, "TRIMMED")) throw error;
      yield { from: next, before: error.details.firstIndex };
      next = error.details.firstIndex;
    }
  }
}

/** Returns the index of the last client entry in the log, or 0 if there is none. */
async function readLastEntryIndex(commandClient: CommandClient): Promise<number> {
  let last = 0;
  const options = { last: 1, timeoutMs: readTimeoutMs(commandClient) };
  for await (const { index } of commandClient.client.log(options)) last = index;
  return last;
}

/** Returns the timeout of a read before the benchmark. The command's default is for its entries. */
function readTimeoutMs({ isTimeoutSpecified, timeoutMs }: CommandClient): number {
  return isTimeoutSpecified ? timeoutMs : DEFAULT_CALL_TIMEOUT_MS;
}

/**
 * Appends entries for the requested time and returns the statistics. Ctrl-C stops the run early.
 */
async function run(
  load: LoadGenerator,
  { outstanding, rate, seconds }: BenchOptions,
  context: CommandContext,
): Promise<LoadStats> {
  const { clock, signal } = context;
  load.onPhase = (phase) => showPhase(phase, context);
  const stop = (): void => load.stop();
  signal.addEventListener("abort", stop, { once: true });
  if (signal.aborted) clock.defer(stop);
  return rate === null
    ? load.runClosedLoop({ outstanding: outstanding ?? BENCH.defaultOutstanding, seconds })
    : load.runOpenLoop({ rate, seconds });
}

/** Shows the current phase of the benchmark on standard error. */
function showPhase(phase: string, { terminal }: CommandContext): void {
  const line = `${capitalize(phase)}...`;
  if (terminal.stderrIsTerminal) terminal.showProgress(line);
  else terminal.printMessage(line);
}

/**
 * Prints the results of the benchmark and returns the exit code.
 *
 * @param failure - The error that stopped the appends or the verification, or null.
 * @throws {CommandError} If the verification found a problem, or the benchmark failed.
 */
async function reportResult(
  commandClient: CommandClient,
  options: BenchOptions,
  result: BenchResult,
  failure: unknown,
  args: ArgumentReader<BenchOption>,
  { terminal, signal }: CommandContext,
): Promise<ExitCode> {
  const { verification } = result;
  const json = benchJson(options, result, signal.aborted);
  const isJson = args.isEnabled("json");
  const problemReport =
    verification === null || verification.problemCount === 0 ? null : formatProblems(verification);
  if (!isJson) await terminal.writeOutput(`${formatBenchReport(options, result)}\n`, VERBATIM);
  if (problemReport !== null) throw new CommandError(problemReport, 7, json);
  if (failure !== null) {
    const explained = commandClient.explain(failure);
    if (!(explained instanceof CommandError)) throw explained;
    throw new CommandError(
      `the benchmark stopped early: ${explained.message}`,
      explained.exitCode,
      json,
    );
  }
  if (isJson) await terminal.writeOutput(`${JSON.stringify(json)}\n`);
  return signal.aborted ? 130 : 0;
}

function formatProblems({ problems, problemCount }: Verification): string {
  const count = formatCount(problemCount, "problem");
  const omitted = problemCount - problems.length;
  return [
    `verification failed: the log does not match the acknowledgments (${count})`,
    ...problems,
    ...(omitted > 0 ? [`Problems not listed here: ${omitted}.`] : []),
  ].join("\n");
}

/** The load that the user requested on the command line. */
export interface BenchOptions {
  /** The number of entries to keep in flight. Null if `--rate` was given. */
  readonly outstanding: number | null;
  /** The number of entries to send per second. Null unless `--rate` was given. */
  readonly rate: number | null;
  /** The size of each entry in bytes. */
  readonly size: number;
  readonly seconds: number;
  readonly clients: number;
}

/** The measurements of one benchmark run, and the result of verifying its entries. */
export interface BenchResult {
  readonly cluster: string;
  readonly stats: LoadStats;
  /** The result of checking the acknowledged entries. Null if the log could not be read. */
  readonly verification: Verification | null;
  /** The number of acknowledged entries, including those of the warm-up. */
  readonly acknowledged: number;
  /** The lowest and highest index of the acknowledged entries. Null if none was acknowledged. */
  readonly span: { readonly firstIndex: number; readonly lastIndex: number } | null;
}

/** The report warns if the benchmark reached less than this fraction of the requested rate. */
const MIN_RATE_FRACTION = 0.99;
/**
 * The shortest time without an acknowledgment that the report mentions. It equals the default
 * minimum election timeout.
 */
const MIN_REPORTED_PAUSE_MS = DEFAULT_TIMINGS.electionMinMs;

const COLUMNS: readonly Column<LoadStats>[] = [
  right("ENTRIES/S", (stats) => String(Math.round(stats.entriesPerSecond))),
  right("BYTES/S", (stats) => formatSize(stats.bytesPerSecond)),
  right("P50", (stats) => formatLatencyCell(stats.p50Us)),
  right("P90", (stats) => formatLatencyCell(stats.p90Us)),
  right("P99", (stats) => formatLatencyCell(stats.p99Us)),
  right("P99.9", (stats) => formatLatencyCell(stats.p999Us)),
  right("MAX", (stats) => formatLatencyCell(stats.maxUs)),
];

/** Formats the benchmark report: the load, a table of measurements, and the verification result. */
export function formatBenchReport(options: BenchOptions, result: BenchResult): string {
  const { stats } = result;
  const table = formatTable(COLUMNS, [stats]);
  const measurements = [table, "", ...formatRateNotes(options, stats), ...formatPauseNotes(stats)];
  return [
    formatLoad(options, result),
    "",
    ...(stats.latencySamples === 0 ? [] : measurements),
    ...formatVerification(options, result),
  ].join("\n");
}

/** Returns the `--json` output of `raft bench`. Latencies are in microseconds. */
export function benchJson(
  options: BenchOptions,
  result: BenchResult,
  interrupted: boolean,
): Record<string, unknown> {
  const { stats, verification, acknowledged, span, cluster } = result;
  const measured = (value: number): number | null => (stats.latencySamples === 0 ? null : value);
  return {
    entriesPerSecond: Math.round(stats.entriesPerSecond),
    bytesPerSecond: Math.round(stats.bytesPerSecond),
    p50Us: measured(stats.p50Us),
    p90Us: measured(stats.p90Us),
    p99Us: measured(stats.p99Us),
    p999Us: measured(stats.p999Us),
    maxUs: measured(stats.maxUs),
    leaderChanges: stats.leaderChanges,
    longestPauseUs: measured(Math.round(stats.longestPauseMs * 1_000)),
    longestPauseAtSeconds: measured(Math.round(stats.longestPauseAtMs) / 1_000),
    verified: verification?.problemCount === 0 && verification.verified === acknowledged,
    trimmed: verification?.trimmed ?? null,
    cluster,
    clients: options.clients,
    entrySize: options.size,
    ...(options.rate === null ? { outstanding: options.outstanding } : { rate: options.rate }),
    seconds: stats.seconds,
    entries: stats.entries,
    acknowledged,
    firstIndex: span?.firstIndex ?? null,
    lastIndex: span?.lastIndex ?? null,
    ...(options.rate === null
      ? {}
      : { unsent: stats.unsent, sendDelayP50Us: stats.sendDelayP50Us }),
    interrupted,
  };
}

function formatLoad(options: BenchOptions, result: BenchResult): string {
  const { outstanding, rate, size, clients } = options;
  const { cluster, stats } = result;
  const from = formatCount(clients, "client");
  const load =
    rate === null
      ? `${formatEntryCount(outstanding ?? 0)} in flight`
      : `${formatEntryCount(rate)} per second`;
  const shortfall = stats.seconds < options.seconds ? ` of the requested ${options.seconds} s` : "";
  const duration =
    stats.latencySamples === 0
      ? "Nothing was measured."
      : `Measured for ${stats.seconds.toFixed(1)} s${shortfall}.`;
  return `Cluster "${cluster}": ${from}, ${load}, ${size} bytes per entry. ${duration}`;
}

/**
 * Formats the notes for a run with `--rate`. They include a warning if the cluster or this machine
 * could not keep up with the rate.
 */
function formatRateNotes({ rate }: BenchOptions, stats: LoadStats): readonly string[] {
  if (rate === null) return [];
  const requestedEntries = rate * stats.seconds;
  const unsent =
    stats.unsent === 0 ? "" : ` Scheduled entries that were never sent: ${stats.unsent}.`;
  return [
    "Latency is measured from the time at which each entry was scheduled to be sent.",
    ...(stats.entries < requestedEntries * MIN_RATE_FRACTION
      ? [
          `Only ${Math.round((stats.entries / requestedEntries) * 100)}% of the requested rate was reached.${unsent}`,
        ]
      : []),
  ];
}

/**
 * Formats a note about leader changes and the longest time without an acknowledgment. Returns no
 * lines if the leader did not change and there was no long pause.
 */
function formatPauseNotes(stats: LoadStats): readonly string[] {
  const { leaderChanges, longestPauseMs, longestPauseAtMs } = stats;
  if (leaderChanges === 0 && longestPauseMs < MIN_REPORTED_PAUSE_MS) return [];
  const times = leaderChanges === 1 ? "once" : `${leaderChanges} times`;
  const leaderChangeNote = leaderChanges === 0 ? "" : `The leader changed ${times}. `;
  const startSeconds = (longestPauseAtMs / 1_000).toFixed(1);
  return [
    `${leaderChangeNote}The longest time without an acknowledgment was ${formatLatency(longestPauseMs)}, starting ${startSeconds} s into the measurement.`,
  ];
}

function formatVerification({ size }: BenchOptions, result: BenchResult): readonly string[] {
  const { verification, acknowledged, span } = result;
  if (span === null) return ["No entries were acknowledged."];
  const count = `${formatEntryCount(acknowledged)}, between index ${span.firstIndex} and ${span.lastIndex}`;
  const trimmed = verification?.trimmed ?? 0;
  return [
    `Acknowledged, including the warm-up: ${count}.`,
    formatOutcome(verification, acknowledged),
    trimmed > 0
      ? `A retention policy or a trim deleted ${formatEntryCount(trimmed)} before the verification.`
      : `The entries remain in the log, and add ${formatSize(acknowledged * size)} of data on each node.`,
  ];
}

function formatOutcome(verification: Verification | null, acknowledged: number): string {
  if (verification === null) return "NOT verified, because the log could not be read.";
  const { verified, trimmed, problemCount } = verification;
  if (problemCount > 0)
    return `NOT verified: ${verified} of ${acknowledged} acknowledged entries were found intact at the right index.`;
  if (trimmed === 0) return "Verified: each acknowledged entry is in the log exactly once.";
  return `Partly verified: ${verified} of ${acknowledged} acknowledged entries were found in the log exactly once.`;
}

/** Formats a latency in microseconds as text such as "0.52ms", "12.3ms" or "1.90s". */
function formatLatencyCell(us: number): string {
  if (us < 10_000) return `${(us / 1_000).toFixed(2)}ms`;
  if (us < 1_000_000) return `${(us / 1_000).toFixed(1)}ms`;
  return `${(us / 1_000_000).toFixed(2)}s`;
}
