/**
 * The three commands that run a user's program under a lease:
 *
 * - `raft lock` runs the program on one machine at a time.
 * - `raft once` runs the program at most once per key.
 * - `raft consume` runs the program for each log entry.
 *
 * This file reads their options and lists the existing leases. src/supervisor runs the program.
 */

import { DEFAULT_TTL_MS, MAX_TTL_MS } from "../../base/limits.ts";
import { parseDuration } from "../../base/parse.ts";
import type { BootstrapRecord, LogIndex, WallMs } from "../../base/types.ts";
import { holderJson } from "../../client/json.ts";
import { formatDuration } from "../../diagnostics/durations.ts";
import { advice, formatDayAndTime, labeled, formatPastTime } from "../../diagnostics/format.ts";
import { formatLease, type LeaseKind, type Lease } from "../../protocol/leases.ts";
import { countEntriesBetween } from "../../protocol/successor.ts";
import { moveConsumer, runConsumer } from "../../supervisor/consumer.ts";
import { runWithLock } from "../../supervisor/lock.ts";
import { runOnce } from "../../supervisor/once.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { customFlag, FLAGS } from "../args/options.ts";
import { parseIndex } from "../args/values.ts";
import { CLIENT_FLAGS, withClient } from "../cluster/with-client.ts";
import { withSupervisor } from "../cluster/with-supervisor.ts";
import type { CommandContext, JsonHelp, RaftCommand } from "../command.ts";
import { CommandError, type ExitCode, UsageError, EXIT } from "../exit-codes.ts";
import { unknownConsumerError } from "../output/supervisor-messages.ts";
import { type Column, left, formatTable, right } from "../output/table.ts";

const LEASES_JSON_HELP: JsonHelp = {
  shape:
    "{leases: [{name, kind, holder: {process, userHost}, ttlMs, token, offset, sinceMs, done: {exit, tookMs}, lastContactMs, waiting}]}",
  fields: [
    ["leases", "One object per lock, run-once job or consumer"],
    ["kind", '"lock", "once" or "consumer"'],
    [
      "holder",
      "Random ID and user@host of the process that holds the lease; null for a consumer that is not running",
    ],
    ["token", "Fencing token of the most recent holder"],
    ["offset", "For a consumer: the index of the last processed entry"],
    [
      "sinceMs",
      "Time at which the lease was acquired (or an idle consumer stopped), as Unix time in milliseconds",
    ],
    [
      "done",
      "For a finished run-once job: its exit code and duration, which are both null if the outcome is unknown",
    ],
    ["lastContactMs", "Time since the leader last heard from the holder"],
    ["waiting", "Number of clients that are waiting for the lease"],
  ],
};

const REQUEST_TIMEOUT_FLAG = customFlag(
  "timeout",
  "Time to wait for the cluster to respond to each request. It limits neither the wait before COMMAND starts nor the time for which COMMAND runs",
);

/** The declaration of `raft lock`. */
export const lockCommand: RaftCommand = {
  name: "lock",
  notes: [
    "Of all machines that use the same NAME, one runs COMMAND and the others wait. If raft cannot renew the lock, it terminates COMMAND.",
    "The exit code is that of COMMAND, 128 + N after signal N, or 125 if the lock was lost. See `raft help locks run-a-service-on-one-machine-at-a-time`.",
  ],
  positionals: { usage: "[NAME -- COMMAND...]", min: 0, max: Infinity, programAfter: "NAME" },
  args: {
    restart: FLAGS.restart,
    "no-wait": FLAGS["no-wait"],
    ttl: FLAGS.ttl,
    json: customFlag("json", "Print the list of locks, or an error, as one JSON object"),
    ...CLIENT_FLAGS,
    timeout: REQUEST_TIMEOUT_FLAG,
  },
  json: LEASES_JSON_HELP,
  examples: [
    ["lock api --restart -- python3 service.py", "Run a service on only one machine at a time"],
    ["lock", "List the locks and their holders"],
  ],
  exitCodes: [3, 4, 124, 125, 126, 127, 130],
  hasSideEffects: true,
  async run(args, context) {
    const [name, ...command] = args.positionals;
    if (name === undefined) return listLeases(args, context, "lock");
    const ttlMs = readTtlMs(args);
    const shouldWait = !args.isEnabled("no-wait");
    const shouldRestart = args.isEnabled("restart");
    if (shouldRestart && !shouldWait)
      throw new UsageError("--restart waits for the lock, so it cannot be combined with --no-wait");
    return withSupervisor(
      args,
      context,
      { name, isBoundToLease: true, argv: command },
      (supervisor) => runWithLock(supervisor, name, { ttlMs, shouldWait, shouldRestart }),
    ).catch(rethrowWithReservedCode);
  },
};

/** The declaration of `raft once`. */
export const onceCommand: RaftCommand = {
  name: "once",
  notes: [
    "Of all machines that use the same KEY, the first runs COMMAND and exits with its exit code. The others exit with code 0. A failed job is not retried.",
    "The cluster remembers the KEYs of the last 10,000 finished jobs. If you reuse an older KEY, its job runs again.",
    "If the cluster has no leader, the command waits for up to ten minutes. See `raft help locks run-a-job-at-most-once`.",
  ],
  positionals: { usage: "[KEY -- COMMAND...]", min: 0, max: Infinity, programAfter: "KEY" },
  args: {
    delete: {
      ...FLAGS.delete,
      description:
        "Delete the unfinished job KEY if the process that ran it has stopped responding. A job with the same KEY can then run again",
    },
    json: customFlag("json", "Print the list of jobs, or an error, as one JSON object"),
    ...CLIENT_FLAGS,
    timeout: REQUEST_TIMEOUT_FLAG,
    verbose: customFlag(
      "verbose",
      "Print progress even if standard error is not a terminal, and a stack trace after an internal error",
    ),
  },
  json: LEASES_JSON_HELP,
  examples: [
    ['once "backup 2026-12-24" -- /usr/local/bin/backup.sh', "Run the backup on only one machine"],
    ["once", "List the jobs with their machines, durations and exit codes"],
  ],
  exitCodes: [3, 4, 8, 125, 126, 127, 130],
  hasSideEffects: true,
  async run(args, context) {
    const [key, ...command] = args.positionals;
    if (key === undefined) return listLeases(args, context, "once");
    if (args.isEnabled("delete")) return deleteLease(args, context, key, "once");
    const program = { name: key, isBoundToLease: false, argv: command };
    return withSupervisor(args, context, program, (supervisor) => runOnce(supervisor, key)).catch(
      rethrowWithReservedCode,
    );
  },
};

/** The declaration of `raft consume`. */
export const consumeCommand: RaftCommand = {
  name: "consume",
  notes: [
    "COMMAND runs once for each log entry, in order. It receives the entry on standard input, and the index of the entry in the environment variable RAFT_INDEX.",
    "If COMMAND fails, raft retries the same entry after 1 s. The delay doubles after each failure, up to one minute.",
    "Delivery is at least once: after a crash, COMMAND can receive the most recent entries a second time, with the same indexes. For details, see `raft help locks process-each-entry-with-a-consumer`.",
  ],
  positionals: { usage: "[NAME -- COMMAND...]", min: 0, max: Infinity, programAfter: "NAME" },
  args: {
    from: {
      ...FLAGS.from,
      description: "Index of the next entry to process. An existing consumer can only skip forward",
      defaultText:
        "an existing consumer resumes after its saved offset, and a new consumer starts at the end of the log",
    },
    delete: FLAGS.delete,
    ttl: FLAGS.ttl,
    json: customFlag(
      "json",
      "Print errors as JSON. Without NAME, the command lists all consumers; print that list as one JSON object too",
    ),
    ...CLIENT_FLAGS,
    timeout: REQUEST_TIMEOUT_FLAG,
  },
  json: LEASES_JSON_HELP,
  examples: [
    ["consume mailer -- ./send-mail.py", "Process each entry that is appended from now on"],
    [
      "consume index --from 1 -- ./add-to-index.sh",
      "Create a consumer that starts at the beginning of the log",
    ],
    ["consume", "List the consumers with their offsets and lag"],
    [
      "consume mailer --from 4108",
      "Skip all entries before index 4108, even while the consumer is running",
    ],
  ],
  exitCodes: [3, 4, 8, 126, 127, 130],
  hasSideEffects: true,
  async run(args, context) {
    const [name, ...command] = args.positionals;
    if (name === undefined) return listLeases(args, context, "consumer");
    const ttlMs = readTtlMs(args);
    const from = args.read("from", parseIndex, null);
    if (args.isEnabled("delete")) return deleteLease(args, context, name, "consumer");
    if (command.length > 0 || from === null)
      return withSupervisor(
        args,
        context,
        { name, isBoundToLease: true, argv: command },
        (supervisor) => runConsumer(supervisor, name, { ttlMs, from }),
      );
    return withClient(args, context, async ({ client }) => {
      const result = await moveConsumer(client, name, from);
      if (result.type === "not found") throw unknownConsumerError(name, result.consumers);
      context.terminal.printMessage(
        `Consumer "${name}" will continue at index ${result.nextIndex}.`,
      );
      return 0;
    });
  },
};

/** Deletes a consumer or a run-once job for `--delete`. Refuses to delete a job that is running. */
function deleteLease(
  args: ArgumentReader,
  context: CommandContext,
  name: string,
  kind: LeaseKind,
): Promise<ExitCode> {
  return withClient(args, context, async ({ client }) => {
    const leases = kind === "once" ? await client.leases(kind) : [];
    const job = leases.find((lease) => lease.name === name);
    if (job !== undefined && job.done === null && !isUnresponsive(job))
      throw new CommandError(
        `cannot delete job "${name}": it is still running\nA job can only be deleted if it is unfinished and the process that runs it has stopped responding.`,
        8,
      );
    await client.deleteLease(name, kind);
    context.terminal.printMessage(`Deleted ${formatLease({ kind, name })}.`);
    return 0;
  });
}

function readTtlMs(args: ArgumentReader): number {
  return args.read(
    "ttl",
    (text) => parseDuration(text, DEFAULT_TTL_MS, MAX_TTL_MS),
    DEFAULT_TTL_MS,
  );
}

/**
 * Rethrows a failure of raft with exit code 125, because codes below 124 are reserved for the
 * user's program. Usage errors and unexpected exceptions are rethrown unchanged.
 */
function rethrowWithReservedCode(error: unknown): never {
  const isRaftFailure = error instanceof CommandError && !(error instanceof UsageError);
  if (!isRaftFailure || error.exitCode >= EXIT.lockHeld) throw error;
  throw new CommandError(error.message, EXIT.lockFailed, error.details);
}

/** A lease, with the current time and log positions that are needed to format its table row. */
interface LeaseView {
  readonly lease: Lease;
  readonly nowMs: WallMs;
  /**
   * The lowest log index that counts toward the LAG column, which shows how many entries a consumer
   * has yet to process. It is normally 1.
   *
   * In a restored or recovered cluster, it is the oldest index that is still stored. A restore
   * skips a range of indexes, and skipped indexes in the trimmed part of the log could otherwise be
   * counted as entries.
   */
  readonly countFrom: LogIndex;
  /** The index of the last client entry in the log, or 0 if there is none. */
  readonly lastEntry: LogIndex;
  /**
   * The cluster from which this one was restored or recovered, or null. It records which log
   * indexes were skipped then, so that they are not counted as entries that a consumer has yet to
   * process.
   */
  readonly predecessor: BootstrapRecord["predecessor"];
}

const NAME_COLUMN = left<LeaseView>("NAME", ({ lease }) => lease.name);
const HOLDER_COLUMN = left<LeaseView>("HOLDER", ({ lease }) => lease.holder?.userHost ?? "-");
const LAST_CONTACT_COLUMN = right<LeaseView>("LAST CONTACT", ({ lease: { live } }) =>
  live ? formatDuration(live.lastContactMs, "compact") : "-",
);

const COLUMNS: Readonly<Record<LeaseKind, readonly Column<LeaseView>[]>> = {
  lock: [
    NAME_COLUMN,
    HOLDER_COLUMN,
    right("HELD FOR", ({ lease, nowMs }) => formatDuration(nowMs - lease.sinceMs, "short")),
    right("TOKEN", ({ lease }) => String(lease.token)),
    LAST_CONTACT_COLUMN,
    right("WAITING", ({ lease }) => String(lease.live?.waiting ?? 0)),
  ],
  once: [
    { ...NAME_COLUMN, title: "KEY" },
    { ...HOLDER_COLUMN, title: "RUN BY" },
    right("STARTED", ({ lease }) => formatDayAndTime(lease.sinceMs)),
    right("DURATION", formatJobDuration),
    left("EXIT CODE", formatJobOutcome),
  ],
  consumer: [
    NAME_COLUMN,
    HOLDER_COLUMN,
    LAST_CONTACT_COLUMN,
    right("OFFSET", (view) => String(displayedOffset(view))),
    right("LAG", (view) => String(lagOf(view))),
  ],
};

/** Returns the approximate number of entries that a consumer has yet to process. */
function lagOf(view: LeaseView): number {
  const after = Math.max(displayedOffset(view), view.countFrom - 1);
  return Math.max(0, countEntriesBetween(view.predecessor, after, view.lastEntry));
}

/**
 * Returns the consumer's offset, capped at the index of the last client entry. The saved offset can
 * be higher, because internal entries may follow that entry.
 */
function displayedOffset({ lease, lastEntry }: LeaseView): LogIndex {
  return Math.min(lease.offset ?? 0, lastEntry || Infinity);
}

/**
 * Reports whether the process of an unfinished job has been out of contact for at least the lease's
 * TTL. Such a job may have ended or may still be running.
 */
function isUnresponsive({ done, live, ttlMs }: Lease): boolean {
  return done === null && (live?.lastContactMs ?? 0) >= ttlMs;
}

function formatJobDuration({ lease, nowMs }: LeaseView): string {
  return isUnresponsive(lease) || lease.done?.tookMs === null
    ? "-"
    : formatDuration(lease.done?.tookMs ?? nowMs - lease.sinceMs, "compact");
}

function formatJobOutcome({ lease, nowMs }: LeaseView): string {
  if (lease.done !== null) return String(lease.done.exit ?? "unknown");
  if (!isUnresponsive(lease)) return "still running";
  return `no contact since ${formatPastTime(nowMs - (lease.live?.lastContactMs ?? 0), nowMs)}`;
}

const UNRESPONSIVE_JOB_NOTE = `a job marked "no contact" may have stopped partway, or may still be running\nCheck the machine that ran it, because raft does not retry jobs.`;

const EMPTY_LIST_MESSAGES: Readonly<Record<LeaseKind, string>> = {
  lock: "No locks are held.",
  once: "No jobs have run.",
  consumer: "There are no consumers.",
};

/** Converts a lease to its `--json` representation. */
function leaseJson(lease: Lease): object {
  const { name, kind, holder, ttlMs, token, offset, sinceMs, done, live } = lease;
  return {
    name,
    kind,
    holder: holder === null ? null : holderJson(holder),
    ttlMs,
    token,
    offset,
    sinceMs,
    done,
    lastContactMs: live?.lastContactMs ?? null,
    waiting: live?.waiting ?? null,
  };
}

/** Formats a table of locks, run-once jobs or consumers, depending on `kind`. */
export function formatLeaseTable(
  kind: LeaseKind,
  leases: readonly Lease[],
  common: Omit<LeaseView, "lease">,
): string {
  const view = leases.map((lease) => ({ lease, ...common }));
  return formatTable(COLUMNS[kind], view);
}

function listLeases(
  args: ArgumentReader,
  context: CommandContext,
  kind: LeaseKind,
): Promise<ExitCode> {
  const { terminal, clock } = context;
  return withClient(args, context, async ({ client, suggestions }) => {
    const leases = await client.leases(kind);
    if (args.isEnabled("json")) {
      await terminal.writeOutput(`${JSON.stringify({ leases: leases.map(leaseJson) })}\n`);
    } else if (leases.length === 0) terminal.printMessage(EMPTY_LIST_MESSAGES[kind]);
    else {
      let lastEntry = 0;
      if (kind === "consumer")
        for await (const { index } of client.log({ last: 1 })) lastEntry = index;
      const predecessor = client.bootstrapRecord?.predecessor ?? null;
      // Take the first retained index from the cluster status, which is available even if only a
      // follower is reachable.
      const reports =
        kind === "consumer" && predecessor !== null ? (await client.status()).reports : [];
      const countFrom = Math.max(1, ...reports.map(({ firstRetainedIndex }) => firstRetainedIndex));
      const common = { nowMs: clock.wallMs(), countFrom, lastEntry, predecessor };
      const table = formatLeaseTable(kind, leases, common);
      await terminal.writeOutput(`${table}\n`);
      if (kind === "once" && leases.some(isUnresponsive)) {
        const rerun = "To run the job again, give it a different name (KEY), or first delete it:";
        const command = suggestions.command("once KEY --delete");
        terminal.printMessage(
          labeled("note", `${UNRESPONSIVE_JOB_NOTE} ${advice(rerun, command)}`),
        );
      }
    }
    return 0;
  });
}
