/** `raft lock` runs a program on one machine at a time. src/supervisor runs the program. */

import { DEFAULT_TTL_MS, MAX_TTL_MS } from "../../base/limits.ts";
import { parseDuration } from "../../base/parse.ts";
import { holderJson } from "../../client/json.ts";
import { formatDuration } from "../../diagnostics/durations.ts";
import type { Lease } from "../../protocol/leases.ts";
import { runWithLock } from "../../supervisor/lock.ts";
import type { ArgumentReader } from "../args/argument-reader.ts";
import { customFlag, FLAGS } from "../args/options.ts";
import { CLIENT_FLAGS, withClient } from "../cluster/with-client.ts";
import { withSupervisor } from "../cluster/with-supervisor.ts";
import type { CommandContext, JsonHelp, RaftCommand } from "../command.ts";
import { CommandError, type ExitCode, UsageError, EXIT } from "../exit-codes.ts";
import { type Column, left, formatTable, right } from "../output/table.ts";

const LEASES_JSON_HELP: JsonHelp = {
  shape:
    "{leases: [{name, holder: {process, userHost}, ttlMs, token, sinceMs, lastContactMs, waiting}]}",
  fields: [
    ["leases", "One object per lock"],
    ["holder", "Random ID and user@host of the process that holds the lock"],
    ["token", "Fencing token of the holder"],
    ["sinceMs", "Time at which the lock was acquired, as Unix time in milliseconds"],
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
    if (name === undefined) return listLocks(args, context);
    const ttlMs = readTtlMs(args);
    const shouldWait = !args.isEnabled("no-wait");
    const shouldRestart = args.isEnabled("restart");
    if (shouldRestart && !shouldWait)
      throw new UsageError("--restart waits for the lock, so it cannot be combined with --no-wait");
    return withSupervisor(args, context, { name, argv: command }, (supervisor) =>
      runWithLock(supervisor, name, { ttlMs, shouldWait, shouldRestart }),
    ).catch(rethrowWithReservedCode);
  },
};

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

/** Converts a lease to its `--json` representation. */
function leaseJson(lease: Lease): object {
  const { name, holder, ttlMs, token, sinceMs, live } = lease;
  return {
    name,
    holder: holder === null ? null : holderJson(holder),
    ttlMs,
    token,
    sinceMs,
    lastContactMs: live?.lastContactMs ?? null,
    waiting: live?.waiting ?? null,
  };
}

function listLocks(args: ArgumentReader, context: CommandContext): Promise<ExitCode> {
  const { terminal, clock } = context;
  return withClient(args, context, async ({ client }) => {
    const leases = await client.leases("lock");
    const columns: readonly Column<Lease>[] = [
      left("NAME", ({ name }) => name),
      left("HOLDER", ({ holder }) => holder?.userHost ?? "-"),
      right("HELD FOR", ({ sinceMs }) => formatDuration(clock.wallMs() - sinceMs, "short")),
      right("TOKEN", ({ token }) => String(token)),
      right("LAST CONTACT", ({ live }) => formatDuration(live?.lastContactMs ?? 0, "compact")),
      right("WAITING", ({ live }) => String(live?.waiting ?? 0)),
    ];
    if (args.isEnabled("json"))
      await terminal.writeOutput(`${JSON.stringify({ leases: leases.map(leaseJson) })}\n`);
    else if (leases.length === 0) terminal.printMessage("No locks are held.");
    else await terminal.writeOutput(`${formatTable(columns, leases)}\n`);
    return 0;
  });
}
