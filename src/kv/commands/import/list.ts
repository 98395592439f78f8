/** Imports a list of keys from raft, Consul or etcd, with ordinary transactions. */

import { decodeTextFileStrictly } from "../../../base/os/text-file.ts";
import { printableJson } from "../../../base/text.ts";
import { LOCKS_PREFIX } from "../../../client/lock/keys.ts";
import { formatCount, formatSize, labeled, lines } from "../../../diagnostics/format.ts";
import { SNAPSHOTS_PREFIX } from "../../../formats/snapshot-head.ts";
import { inheritedFence } from "../../../cli/cluster/inherited-cluster.ts";
import type { CommandClient } from "../../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../../cli/command.ts";
import { EXIT, type ExitCode } from "../../../cli/exit-codes.ts";
import { runTransactions } from "./writes.ts";
import { type CheckedList, MAX_LIST_BYTES, parseKeyList } from "./list-items.ts";
import { KeyListError } from "./list-errors.ts";
import { toTransactions } from "./list-transactions.ts";
import type { ImportArguments } from "../request.ts";

/** The number of transactions in flight. Together they have at most 12 MiB. */
const MAX_IN_FLIGHT = 8;

/**
 * Writes all keys of a checked list.
 *
 * @throws {KeyListError} Before the first write, if a key and its value are too large.
 */
export async function importList(
  request: ImportArguments,
  list: CheckedList,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal, machine } = context;
  const lock = inheritedFence(commandClient.cluster, machine.environment);
  const transactions = toTransactions(
    () => list.values.entries().map(([key, value]) => ({ key, value })),
    lock,
  );
  if (list.omissions.isCut)
    terminal.printMessage(
      labeled("warning", "the list is only one page, because a limit has cut off its other keys"),
    );
  const options = { lock, maxInFlight: MAX_IN_FLIGHT, unit: "key" } as const;
  const revision = await runTransactions(transactions, options, commandClient, context);
  const keys = list.values.size;
  const { skipped, droppedFlags } = list;
  const json = { keys, skipped, droppedFlags, transactions: transactions.count, revision };
  const text = lines(
    revision === null
      ? "Imported no keys."
      : `Imported ${formatCount(keys, "key")}. The store is at revision ${revision}.`,
    ...formatListNotes(list),
  );
  await terminal.writeOutput(`${request.format === "json" ? printableJson(json) : text}\n`);
  return EXIT.success;
}

/**
 * Decodes and checks a whole list.
 *
 * @param bytes - The list, or null if it exceeds {@link MAX_LIST_BYTES}.
 * @throws {KeyListError} At the first mistake.
 */
export function readList({ syncPrefix }: ImportArguments, bytes: Uint8Array | null): CheckedList {
  if (bytes === null)
    throw new KeyListError(
      `the list is larger than ${formatSize(MAX_LIST_BYTES)}`,
      syncPrefix === null
        ? "Import it in parts, from lists of longer prefixes, or from lists with --start and --end."
        : "--sync needs all keys of its prefix in one list. Choose a longer prefix, and give the same one to 'kv export' and to --sync.",
      "TOO_LARGE",
    );
  const text = decodeTextFileStrictly(bytes);
  if (text === null) throw new KeyListError("the list is not valid UTF-8", "Save it as UTF-8.");
  return parseKeyList(text);
}

/** Returns a sentence for each way in which the imported keys differ from the list's text. */
export function formatListNotes({ format, values, skipped, droppedFlags }: CheckedList): string[] {
  return [
    skipped.leased > 0 &&
      `Skipped ${formatCount(skipped.leased, "key")} with a lease, because an imported key would never expire.`,
    skipped.locks > 0 &&
      `Skipped ${formatCount(skipped.locks, "key")} below ${LOCKS_PREFIX}, because an imported lock would be held forever.`,
    skipped.snapshots > 0 &&
      `Skipped ${formatCount(skipped.snapshots, "key")} below ${SNAPSHOTS_PREFIX}, because the snapshot of a state machine fits only its own log.`,
    droppedFlags > 0 &&
      `Dropped Consul's nonzero flags of ${formatCount(droppedFlags, "key")}, because the store has no flags.`,
    format === "consul" && values.size > 0 && "Decoded the values from Consul's base64.",
    format === "etcd" && values.size > 0 && "Decoded the keys and values from etcd's base64.",
  ].filter((note) => note !== false);
}
