/** Implements `raft kv import --sync`, which makes a prefix equal to a list. */

import { printableJson, quoted, shellQuote } from "../../../base/text.ts";
import { isRaftError } from "../../../client/errors.ts";
import { fieldJson } from "../../../client/json.ts";
import { advice, formatCount, lines } from "../../../diagnostics/format.ts";
import { fromKeyString } from "../../../formats/kv/keys.ts";
import { inheritedFence } from "../../../cli/cluster/inherited-cluster.ts";
import type { CommandClient } from "../../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../../cli/command.ts";
import { confirmAction, reportCluster } from "../../../cli/confirmation.ts";
import { CommandError, EXIT, type ExitCode } from "../../../cli/exit-codes.ts";
import { formatBytes } from "../../../cli/output/entries.ts";
import type { Terminal } from "../../../cli/output/terminal.ts";
import {
  type Change,
  checkDeletions,
  checkListForPrefix,
  findChanges,
  isSameDifference,
} from "./difference.ts";
import { explainKvError, readRemedies } from "../failures.ts";
import { formatListNotes } from "./list.ts";
import { runTransactions } from "./writes.ts";
import type { CheckedList } from "./list-items.ts";
import { formatListedValue } from "../values.ts";
import { KeyListError } from "./list-errors.ts";
import { toTransactions } from "./list-transactions.ts";
import type { ImportArguments } from "../request.ts";

/** The number of characters of output that are collected before they are written. */
const OUTPUT_BATCH_LENGTH = 65_536;

/** The signs before the keys of a difference that has no values. */
const SIGNS = { create: "+", update: "~", delete: "-" } as const;

/** The number of changes of each type. */
interface Counts {
  readonly created: number;
  readonly updated: number;
  readonly deleted: number;
}

/**
 * Prints the difference between `request.syncPrefix` and a list, and writes it unless this is a dry
 * run. Each write takes effect only if its key is still as it was read. Success means that the
 * prefix equaled the list at one revision.
 *
 * @throws {KeyListError} Before the first write, if the list does not suit the prefix.
 */
export async function syncPrefix(
  request: ImportArguments,
  list: CheckedList,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { isDryRun, isConfirmed, format } = request;
  const { cluster } = commandClient;
  const { terminal, machine } = context;
  const prefix = request.syncPrefix!;
  checkListForPrefix(list, prefix);
  const changes = await readChanges(request, list, commandClient);
  const lock = inheritedFence(cluster, machine.environment);
  // Delete last, and run one transaction at a time, so that an import that stops early has not
  // deleted a renamed key before it has written the new one.
  const writes = changes.toSorted((a, b) => Number(a.value === null) - Number(b.value === null));
  const transactions = toTransactions(() => writes, lock);
  const counts = countChanges(changes);
  if (format !== "json")
    await printChanges(changes, (change) => formatChange(change, request, context), terminal);

  if (counts.deleted > 0 && !isDryRun && !isConfirmed) {
    terminal.printMessage(
      `This will delete ${formatCount(counts.deleted, "key")} with the prefix ${quoted(prefix)} from the store of cluster "${cluster}".`,
    );
    if (!(await confirmAction("Continue?", "Nothing was changed.", cluster, context)))
      return EXIT.notApplied;
    // The conditions cover only the keys that change, and the user may have taken a long time.
    if (!isSameDifference(changes, await readChanges(request, list, commandClient)))
      throw new CommandError(
        "another client has changed the keys since the difference was printed\nNothing was imported. To see the new difference, run the import again.",
        EXIT.conditionFailed,
        { code: "CONDITION_FAILED", keys: 0 },
      );
  }
  const options = { lock, maxInFlight: 1, unit: "change" } as const;
  const revision = isDryRun
    ? null
    : await runTransactions(transactions, options, commandClient, context);
  if (revision !== null) {
    const problem = await verifyPrefix(prefix, list, revision, commandClient, context.signal);
    // The exit codes 3, 4 and 10 would promise that nothing has changed.
    if (problem !== null)
      throw new CommandError(
        `${problem}\nThe import has written ${formatCount(changes.length, "change")}. Run it again, under a lock if two imports can overlap.`,
        EXIT.outcomeUnknown,
        { code: "OUTCOME_UNKNOWN", keys: changes.length },
      );
  }

  if (format === "json") {
    const { skipped, droppedFlags } = list;
    const result = { ...counts, skipped, droppedFlags, transactions: transactions.count, revision };
    await printJson(result, changes, terminal);
  } else {
    const summary =
      changes.length === 0
        ? `The keys with the prefix ${quoted(prefix)} already match the list.`
        : formatCounts(counts, revision);
    await terminal.writeOutput(`${lines(summary, ...formatListNotes(list))}\n`);
    if (revision !== null) reportCluster(cluster, context);
  }
  return isDryRun && changes.length > 0 ? EXIT.conditionFailed : EXIT.success;
}

/** Reads the prefix at one revision, and returns the changes that make it equal to the list. */
async function readChanges(
  request: ImportArguments,
  list: CheckedList,
  commandClient: CommandClient,
): Promise<Change[]> {
  const prefix = request.syncPrefix!;
  const pages = commandClient.client.kv.listPages({ prefix }, {});
  const changes = await findChanges(list.values, pages).catch((error: unknown) => {
    const remedies = readRemedies({ key: prefix, isPrefix: true }, commandClient.suggestions);
    throw explainKvError(error, commandClient, remedies);
  });
  if (!request.allowsAllKeys) checkDeletions(list, prefix, changes);
  if (list.values.size > 0 || changes.length === 0) return changes;
  // An empty list usually comes from an export of the wrong prefix or cluster.
  const command = commandClient.suggestions.command("kv delete --prefix");
  throw new KeyListError(
    `the list has no keys to import, so --sync would only delete ${formatCount(changes.length, "key")}`,
    advice(
      "To delete the whole prefix, including any keys with a lease:",
      `${command}${prefix.startsWith("-") ? " --" : ""} ${shellQuote(prefix)}`,
    ),
  );
}

/**
 * Compares the prefix with the list at the revision of the last write. The conditions of the writes
 * cover only the keys that change, and a condition on the whole prefix would also fail whenever a
 * running program writes a key with a lease.
 *
 * @returns Null if the two are equal, and otherwise the reason why the import has failed.
 */
async function verifyPrefix(
  prefix: string,
  { values }: CheckedList,
  revision: number,
  { client }: CommandClient,
  signal: AbortSignal,
): Promise<string | null> {
  const conflict = `another client has changed the prefix ${quoted(prefix)} during the import, so it differs from the list at revision ${revision}`;
  try {
    const pages = client.kv.listPages({ prefix }, { revision, signal });
    return (await findChanges(values, pages)).length === 0 ? null : conflict;
  } catch (error) {
    // A key of the list has been given a lease.
    if (error instanceof KeyListError) return conflict;
    if (!isRaftError(error)) throw error;
    return `cannot check that the prefix ${quoted(prefix)} now equals the list: ${error.summary}`;
  }
}

function countChanges(changes: readonly Change[]): Counts {
  const count = (type: Change["type"]): number =>
    changes.filter((change) => change.type === type).length;
  return { created: count("create"), updated: count("update"), deleted: count("delete") };
}

/** Formats the last line of the difference. `revision` is null after a dry run. */
function formatCounts({ created, updated, deleted }: Counts, revision: number | null): string {
  const keys = formatCount(created, "key");
  return revision === null
    ? `The import would create ${keys}, update ${updated} and delete ${deleted}. Nothing was changed.`
    : `Created ${keys}, updated ${updated} and deleted ${deleted}. The store is at revision ${revision}.`;
}

/**
 * Formats a change as `diff` does: the old value after "-", and the new one after "+". By default,
 * only a user's terminal gets the values, because other output often ends in a log that many can
 * read. That includes the terminal of a CI job.
 */
function formatChange(
  { type, key, previous, value }: Change,
  { showsValues }: ImportArguments,
  { terminal, machine }: CommandContext,
): string {
  // Double each backslash, so that a line feed does not look like a backslash and an "n".
  const escape = (text: string): string =>
    formatBytes(fromKeyString(text.replaceAll("\\", "\\\\")));
  const name = escape(key);
  const isUserTerminal = terminal.stdoutIsTerminal && !machine.environment["CI"];
  if (!showsValues && !isUserTerminal) return `${SIGNS[type]} ${name}\n`;
  const formatValue = (text: string): string =>
    showsValues ? escape(text) : formatListedValue(fromKeyString(text), terminal, escape(text));
  const formatLine = (sign: string, text: string | null): string =>
    text === null ? "" : `${sign} ${name}\t${formatValue(text)}\n`;
  return formatLine("-", previous) + formatLine("+", value);
}

/** Prints `result` with the further field `changes`, as one line. */
async function printJson(
  result: object,
  changes: readonly Change[],
  terminal: Terminal,
): Promise<void> {
  const formatItem = ({ type, key, value, previous }: Change, position: number): string =>
    (position === 0 ? "" : ",") +
    printableJson({
      type,
      ...fieldJson("key", fromKeyString(key)),
      ...(value !== null && fieldJson("value", fromKeyString(value))),
      ...(previous !== null && { previous: fieldJson("value", fromKeyString(previous)) }),
    });
  await terminal.writeOutput(`${printableJson(result).slice(0, -1)},"changes":[`);
  await printChanges(changes, formatItem, terminal);
  await terminal.writeOutput("]}\n");
}

/** Prints the changes in batches, because their text may be too long for one string. */
async function printChanges(
  changes: readonly Change[],
  format: (change: Change, position: number) => string,
  terminal: Terminal,
): Promise<void> {
  let batch = "";
  for (const [position, change] of changes.entries()) {
    batch += format(change, position);
    if (batch.length < OUTPUT_BATCH_LENGTH && position < changes.length - 1) continue;
    await terminal.writeOutput(batch);
    batch = "";
  }
}
