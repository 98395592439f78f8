/** Runs the transactions that import a list, and explains how far a failed import has come. */

import { isRaftError, RaftError } from "../../../client/errors.ts";
import type { HeldLock } from "../../../client/lock/keys.ts";
import { advice, formatCount, lines } from "../../../diagnostics/format.ts";
import type { CommandClient } from "../../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../../cli/command.ts";
import { CommandError, EXIT } from "../../../cli/exit-codes.ts";
import { ImportProgress } from "./progress.ts";
import type { Transactions } from "./list-transactions.ts";

/** How an import runs its transactions. */
export interface ImportWriteOptions {
  /** The lock that must be held for a transaction to take effect. */
  readonly lock: HeldLock | undefined;
  readonly maxInFlight: number;
  /** What the messages call one write. */
  readonly unit: "key" | "change";
}

/** What the transactions of an import have achieved. */
interface Outcome {
  /** The number of keys whose transactions the store has confirmed. */
  keys: number;
  /** The revision of the last of those transactions, or null if there was none. */
  revision: number | null;
  /** The errors of the failed transactions. No transaction starts after the first failure. */
  readonly errors: RaftError[];
}

/**
 * Runs the transactions, and returns when none is in flight any more.
 *
 * @returns The revision of the last transaction, or null if there was none.
 * @throws {CommandError} If a transaction fails, or its conditions do not hold.
 */
export async function runTransactions(
  transactions: Transactions,
  { lock, maxInFlight, unit }: ImportWriteOptions,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<number | null> {
  const { terminal, signal } = context;
  const { count, writeCount, remaining } = transactions;
  if (count > 1)
    terminal.printMessage(
      `The ${formatCount(writeCount, unit)} need ${count} transactions, so the import is not atomic. If it stops early, run it again.`,
    );
  const progress = new ImportProgress(context);
  const outcome: Outcome = { keys: 0, revision: null, errors: [] };
  const writeRemaining = async (): Promise<void> => {
    while (outcome.errors.length === 0) {
      const { done, value: transaction } = remaining.next();
      if (done === true) return;
      try {
        const result = await commandClient.client.kv.transaction(transaction, { lock, signal });
        if (!result.succeeded) throw concurrentWriteError();
        outcome.keys += transaction.success.length;
        outcome.revision = Math.max(outcome.revision ?? 0, result.revision);
        progress.show("Importing", outcome.keys / writeCount);
      } catch (error) {
        if (!isRaftError(error)) throw error;
        outcome.errors.push(error);
      }
    }
  };
  await Promise.all(Array.from({ length: maxInFlight }, writeRemaining)).finally(() =>
    progress.clear(),
  );
  if (outcome.errors.length === 0) return outcome.revision;
  throw explainFailure(outcome, transactions, unit, commandClient, signal);
}

function concurrentWriteError(): RaftError<"CONDITION_FAILED"> {
  const summary = "another client has changed a key since the import read it";
  return new RaftError("CONDITION_FAILED", summary, { details: { current: null } });
}

/** Returns the error that says why the import stopped, and which part of it has taken effect. */
function explainFailure(
  { keys, errors }: Outcome,
  { count, writeCount }: Transactions,
  unit: ImportWriteOptions["unit"],
  { explain, suggestions }: CommandClient,
  signal: AbortSignal,
): CommandError {
  const { code } = errors[0]!;
  const isUncertain = errors.some((error) => error.code === "OUTCOME_UNKNOWN");
  const cause = explain(errors[0], false) as CommandError;
  const imported = `${keys} of ${formatCount(writeCount, unit)}`;
  const effect = !isUncertain
    ? keys === 0
      ? "Nothing was imported."
      : `Only ${imported} were imported.`
    : count === 1
      ? `The store gets either all of the ${unit}s or none.`
      : `At least ${imported} were imported.`;
  const remedy =
    code === "STORE_FULL"
      ? advice(
          `Raise the quota${suggestions.adminPlace}, and then run the import again. Without SIZE, this command shows what fills the store:`,
          `${suggestions.command("kv quota")} SIZE`,
        )
      : code === "CONDITION_FAILED"
        ? "To see the new difference, run the import with --dry-run."
        : cause.exitCode !== EXIT.rejected && "It is safe to run the import again.";
  const message = lines(
    signal.aborted ? "the import was interrupted" : cause.message,
    [effect, remedy].filter(Boolean).join(" "),
  );
  // The exit codes 3, 4 and 10 would promise that nothing has changed.
  const isPartial = isUncertain || (keys > 0 && cause.exitCode !== EXIT.rejected);
  return isPartial
    ? new CommandError(message, EXIT.outcomeUnknown, { code: "OUTCOME_UNKNOWN", keys })
    : new CommandError(message, cause.exitCode, { ...cause.details, code, keys });
}
