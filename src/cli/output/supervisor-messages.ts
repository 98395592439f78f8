/**
 * Turns the supervisor's events and outcomes into the messages and exit codes of `raft lock`,
 * `raft once` and `raft consume`. In all functions, `file` is the name of the user's program.
 */

import { formatList } from "../../base/lists.ts";
import type { LogIndex } from "../../base/types.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatLatency } from "../../diagnostics/durations.ts";
import { advice, labeled, shellQuote } from "../../diagnostics/format.ts";
import { formatHourAndMinute } from "../../os/clock.ts";
import type { ExecutableLookupError } from "../../os/posix/launch.ts";
import { formatLease, type Lease } from "../../protocol/leases.ts";
import type { LeaseEvent, ProcessEvent, SupervisorOutcome } from "../../supervisor/types.ts";
import { CommandError, EXIT, type ExitCode } from "../exit-codes.ts";
import { formatClientError } from "./client-errors.ts";

/** Returns the message for a progress report about a lease. */
export function formatLeaseEvent(
  event: LeaseEvent,
  file: string,
  suggestions: CommandSuggestions,
): string {
  switch (event.type) {
    case "waiting":
      return `Waiting for ${formatLock(event.lease)}, which ${formatHolder(event.lease)}.`;
    case "lock acquired":
      return `${formatAcquired(event.lease)} Running the command "${file}".`;
    case "consumer started":
      return `${formatAcquired(event.lease)} Starting at index ${event.nextIndex}.`;
    case "job started":
      return `Recorded the start of run-once job "${event.lease.name}" at log index ${event.lease.token}. Running the command "${file}".`;
    case "lease expiring":
      return labeled(
        "warning",
        `stopping the command "${file}", because ${formatLock(event.lease)} could not be renewed for ${formatLatency(event.unrenewedMs)} and may expire\nThe command has been sent SIGTERM, and will be sent SIGKILL if it is still running in ${formatLatency(event.killInMs)}.`,
      );
    case "cluster replaced":
      return labeled("warning", formatClientError(event.error));
    case "lock lost":
      return labeled(
        event.isRestartEnabled ? "warning" : "error",
        `${formatLock(event.lease)} was lost, so the command "${file}" was stopped`,
      );
    case "reacquiring":
      return `Waiting to acquire ${formatLock(event.lease)} again.`;
    case "start failed":
      return labeled("warning", `cannot run ${file}: ${event.reason}`);
    case "entry failed": {
      const { name, index, exitCode, retryInMs } = event;
      const failure = `the command "${file}" failed on entry ${index} (exit code ${exitCode}); retrying in ${formatLatency(retryInMs)}`;
      const skip = advice("To skip this entry:", formatMoveCommand(name, index + 1, suggestions));
      return labeled("warning", `${failure}\n${skip}`);
    }
    case "offset moved":
      return `The offset of consumer "${event.name}" was moved forward by another command. Continuing at index ${event.nextIndex}.`;
  }
}

/** Returns the message for a report about the processes that run under the lease `leaseName`. */
export function formatProcessEvent(event: ProcessEvent, file: string, leaseName: string): string {
  switch (event.type) {
    case "background running":
      return labeled(
        "note",
        `the command "${file}" has exited, but its background processes are still running (PID ${event.pids.join(", ")})\nThe lock "${leaseName}" is held until they exit.`,
      );
    case "background terminated":
      return labeled(
        "warning",
        `the command "${file}" failed, so its background processes are being terminated`,
      );
    case "watchdog died":
      return labeled("warning", event.reason);
  }
}

/**
 * Returns the exit code for the supervisor's outcome.
 *
 * @param printProgress - Prints a message about an outcome that is not a failure.
 * @throws {CommandError} If the outcome is a failure of raft, as opposed to one of the program.
 */
export function reportOutcome(
  outcome: SupervisorOutcome,
  file: string,
  suggestions: CommandSuggestions,
  printProgress: (line: string) => void,
): number {
  switch (outcome.type) {
    case "exited":
      return outcome.exitCode;
    case "interrupted":
      if (outcome.signal === null) throw new CommandError("", EXIT.interrupted);
      return 128 + outcome.signal;
    case "start failed":
      throw new CommandError(`cannot run ${file}: ${outcome.reason}`, outcome.exitCode as ExitCode);
    case "lock busy":
      throw new CommandError(
        `cannot acquire ${formatLock(outcome.lease)}, which ${formatHolder(outcome.lease)}`,
        EXIT.lockHeld,
      );
    case "lock lost":
      // The message has already been printed for the "lock lost" event.
      throw new CommandError("", EXIT.lockFailed);
    case "job skipped": {
      const { name, holder, done, token } = outcome.lease;
      const verb = done === null ? "started" : "run";
      printProgress(
        `Skipped job "${name}", because ${holder?.userHost} has already ${verb} it (log index ${token}).`,
      );
      return 0;
    }
    case "job outcome unknown":
      throw new CommandError(
        `the outcome of job "${outcome.key}" is unknown\nThe job's command, "${file}", may still be running on this machine. The job remains listed as unfinished, and raft will not retry it.`,
        EXIT.lockFailed,
      );
    case "start index trimmed": {
      const { name, from, firstIndex } = outcome;
      const command = `${formatMoveCommand(name, firstIndex, suggestions)} -- COMMAND`;
      throw new CommandError(
        `cannot create consumer "${name}" at index ${from}: entries before index ${firstIndex} have been trimmed\n${advice("To start at the oldest available entry:", command)}`,
        EXIT.rejected,
      );
    }
    case "unprocessed entries trimmed": {
      const { name, offset, firstIndex } = outcome;
      const command = formatMoveCommand(name, firstIndex, suggestions);
      throw new CommandError(
        `consumer "${name}" cannot continue: entries before index ${firstIndex} have been trimmed\n` +
          `It has only processed the log up to index ${offset}. ` +
          advice("To skip the trimmed entries, run this and then restart the consumer:", command),
        EXIT.rejected,
      );
    }
  }
}

/** Returns the error for a program that is missing (exit code 127) or not executable (126). */
export function lookupFailure({ file, code }: ExecutableLookupError): CommandError {
  if (code === "NOT_FOUND")
    return new CommandError(`cannot run ${file}: command not found`, EXIT.commandNotFound);
  return new CommandError(
    `cannot run ${file}: it is a directory or is not executable\nIf it is a script, make it executable with chmod +x.`,
    EXIT.cannotExecute,
  );
}

/** Returns the error (exit code 8) for a consumer that is not among the existing `consumers`. */
export function unknownConsumerError(name: string, consumers: readonly string[]): CommandError {
  const existing =
    consumers.length === 0
      ? "The cluster has no consumers."
      : `Existing consumers: ${formatList(consumers.map((other) => `"${other}"`))}.`;
  return new CommandError(`there is no consumer named "${name}"\n${existing}`, EXIT.rejected);
}

/** Returns the command line that makes a consumer continue at index `from`. */
function formatMoveCommand(name: string, from: LogIndex, suggestions: CommandSuggestions): string {
  return suggestions.command(`consume ${shellQuote(name)} --from ${from}`);
}

function formatAcquired(lease: Lease): string {
  return `Acquired ${formatLock(lease)} (fencing token ${lease.token}).`;
}

/** Returns a phrase such as `lock "vip"` or `the lock of consumer "mailer"`. */
function formatLock(lease: Lease): string {
  return lease.kind === "lock" ? formatLease(lease) : `the lock of ${formatLease(lease)}`;
}

/** Returns a phrase such as "ana@lab-07 has held since 14:02 (fencing token 4711)". */
function formatHolder({ holder, sinceMs, token }: Lease): string {
  return `${holder?.userHost} has held since ${formatHourAndMinute(sinceMs)} (fencing token ${token})`;
}
