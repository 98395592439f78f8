/** Imports a list of keys from raft, Consul or etcd, with ordinary transactions. */

import { decodeTextFileStrictly } from "../../base/os/text-file.ts";
import { printableJson } from "../../base/text.ts";
import { isRaftError, type RaftError } from "../../client/errors.ts";
import type { KvClient, KvWriteOptions } from "../../client/kv/types.ts";
import { LOCKS_PREFIX } from "../../client/lock/keys.ts";
import { advice, formatCount, formatSize, labeled, lines } from "../../diagnostics/format.ts";
import { SNAPSHOTS_PREFIX } from "../../formats/snapshot-head.ts";
import { inheritedFence } from "../../cli/cluster/inherited-cluster.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError, EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { ImportProgress } from "./import-progress.ts";
import { type CheckedList, MAX_LIST_BYTES, parseKeyList } from "./key-list.ts";
import { KeyListError } from "./list-errors.ts";
import { toTransactions, type Transactions } from "./list-transactions.ts";
import type { KvRequest } from "./request.ts";

/** The number of transactions in flight. Together they have at most 12 MiB. */
const MAX_IN_FLIGHT = 8;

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
 * Checks a whole list, and then writes its keys.
 *
 * @param bytes - The list, or null if it exceeds {@link MAX_LIST_BYTES}.
 */
export async function importList(
  request: KvRequest,
  bytes: Uint8Array | null,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal, signal, machine } = context;
  const lock = inheritedFence(commandClient.cluster, machine.environment);
  let list: CheckedList;
  let transactions: Transactions;
  try {
    list = parseKeyList(decodeList(bytes));
    transactions = toTransactions(list.values, lock);
  } catch (error) {
    if (!(error instanceof KeyListError)) throw error;
    const source = request.key === "-" ? "standard input" : request.key;
    const message = `cannot import ${source}: ${error.message}\nNothing was imported. ${error.remedy}`;
    throw new CommandError(message, EXIT.rejected, { code: error.code });
  }
  if (list.isCut)
    terminal.printMessage(
      labeled("warning", "the list is only one page, because a limit has cut off its other keys"),
    );
  const total = list.values.size;
  if (transactions.count > 1)
    terminal.printMessage(
      `The ${formatCount(total, "key")} need ${transactions.count} transactions, so the import is not atomic. If it stops early, run it again.`,
    );
  const progress = new ImportProgress(context);
  const outcome = await write(commandClient.client.kv, transactions, { lock, signal }, (keys) =>
    progress.show("Importing", keys / total),
  ).finally(() => progress.clear());
  if (outcome.errors.length > 0)
    throw explainFailure(outcome, total, transactions.count === 1, commandClient, signal);
  const { keys, revision } = outcome;
  const { skipped, droppedFlags } = list;
  const json = { keys, skipped, droppedFlags, transactions: transactions.count, revision };
  const text = formatResult(outcome, list);
  await terminal.writeOutput(`${request.format === "json" ? printableJson(json) : text}\n`);
  return EXIT.success;
}

function decodeList(bytes: Uint8Array | null): string {
  if (bytes === null)
    throw new KeyListError(
      `the list is larger than ${formatSize(MAX_LIST_BYTES)}`,
      "Import it in parts, from lists of longer prefixes, or from lists with --start and --end.",
      "TOO_LARGE",
    );
  const text = decodeTextFileStrictly(bytes);
  if (text === null) throw new KeyListError("the list is not valid UTF-8", "Save it as UTF-8.");
  return text;
}

/** Runs the transactions, several at a time, and returns when none is in flight any more. */
async function write(
  kv: KvClient,
  { remaining }: Transactions,
  options: KvWriteOptions,
  onProgress: (keys: number) => void,
): Promise<Outcome> {
  const outcome: Outcome = { keys: 0, revision: null, errors: [] };
  const writeRemaining = async (): Promise<void> => {
    while (outcome.errors.length === 0) {
      const { done, value: success } = remaining.next();
      if (done === true) return;
      try {
        const { revision } = await kv.transaction({ success }, options);
        outcome.keys += success.length;
        outcome.revision = Math.max(outcome.revision ?? 0, revision);
        onProgress(outcome.keys);
      } catch (error) {
        if (!isRaftError(error)) throw error;
        outcome.errors.push(error);
      }
    }
  };
  await Promise.all(Array.from({ length: MAX_IN_FLIGHT }, writeRemaining));
  return outcome;
}

/** Returns the error that says why the import stopped, and which part of it has taken effect. */
function explainFailure(
  { keys, errors }: Outcome,
  total: number,
  isAtomic: boolean,
  { explain, suggestions }: CommandClient,
  signal: AbortSignal,
): CommandError {
  const { code } = errors[0]!;
  const isUncertain = errors.some((error) => error.code === "OUTCOME_UNKNOWN");
  const cause = explain(errors[0], false) as CommandError;
  const imported = `${keys} of ${formatCount(total, "key")}`;
  const effect = !isUncertain
    ? keys === 0
      ? "Nothing was imported."
      : `Only ${imported} were imported.`
    : isAtomic
      ? "The store gets either all of the keys or none."
      : `At least ${imported} were imported.`;
  const remedy =
    code === "STORE_FULL"
      ? advice(
          `Raise the quota${suggestions.adminPlace}, and then run the import again. Without SIZE, this command shows what fills the store:`,
          `${suggestions.command("kv quota")} SIZE`,
        )
      : cause.exitCode !== EXIT.rejected && "It is safe to run the import again.";
  const message = lines(
    signal.aborted ? "the import was interrupted" : cause.message,
    [effect, remedy].filter(Boolean).join(" "),
  );
  // The exit codes 3 and 4 would promise that nothing has changed.
  const isPartial = isUncertain || (keys > 0 && cause.exitCode !== EXIT.rejected);
  return isPartial
    ? new CommandError(message, EXIT.outcomeUnknown, { code: "OUTCOME_UNKNOWN", keys })
    : new CommandError(message, cause.exitCode, { ...cause.details, code, keys });
}

function formatResult({ keys, revision }: Outcome, { skipped, droppedFlags }: CheckedList): string {
  return lines(
    revision === null
      ? "Imported no keys."
      : `Imported ${formatCount(keys, "key")}. The store is at revision ${revision}.`,
    skipped.leased > 0 &&
      `Skipped ${formatCount(skipped.leased, "key")} with a lease, because an imported key would never expire.`,
    skipped.locks > 0 &&
      `Skipped ${formatCount(skipped.locks, "key")} below ${LOCKS_PREFIX}, because an imported lock would be held forever.`,
    skipped.snapshots > 0 &&
      `Skipped ${formatCount(skipped.snapshots, "key")} below ${SNAPSHOTS_PREFIX}, because the snapshot of a state machine fits only its own log.`,
    droppedFlags > 0 &&
      `Dropped Consul's nonzero flags of ${formatCount(droppedFlags, "key")}, because the store has no flags.`,
  );
}
