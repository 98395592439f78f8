/** Implements `raft kv delete`. */

import { quoted } from "../../base/text.ts";
import { formatCount } from "../../diagnostics/format.ts";
import { STATE_MACHINES_WARNING } from "../../diagnostics/request-failures.ts";
import { SNAPSHOTS_PREFIX } from "../../formats/snapshot-head.ts";
import { inheritedFence } from "../../cli/cluster/inherited-cluster.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { confirmAction, reportCluster } from "../../cli/confirmation.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import { explainConditionError, keyNotFoundError, writeRemedies } from "./failures.ts";
import { print } from "./io.ts";
import {
  checkExclusive,
  type Condition,
  CONDITION_FLAGS,
  DANGEROUS_PREFIXES,
  type OutputFormat,
  readCondition,
  readFormat,
  type Selection,
  selectorOf,
} from "./request.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";

/** The validated command line of `raft kv delete`. */
interface DeleteArguments extends Selection {
  readonly condition: Condition;
  /** True if the user has confirmed in advance with --yes. */
  readonly isConfirmed: boolean;
  readonly format: OutputFormat;
}

/** The declaration of `raft kv delete`. */
export const deleteSubcommand: KvSubcommand<DeleteArguments> = {
  usage: "delete KEY",
  summary: "Delete a key",
  notes: [
    "`kv delete KEY` deletes a key. With --prefix, it asks for confirmation if the prefix is empty or is a single slash, or if it would delete the snapshots of all state machines.",
    "Under `raft lock`, put, delete and the import of a list take effect only while that lock is held. Otherwise they change nothing and exit with code 8.",
  ],
  options: ["prefix", "if-value", "if-revision", "yes"],
  hints: { revision: "To make the deletion conditional, use --if-revision." },
  parse(args) {
    checkExclusive(args, "prefix", ...CONDITION_FLAGS);
    return {
      key: args.positionals[1] ?? "",
      isPrefix: args.isEnabled("prefix"),
      condition: readCondition(args),
      isConfirmed: args.isEnabled("yes"),
      format: readFormat(args),
    };
  },
  run(request, args, context) {
    const remedies = writeRemedies.bind(null, request);
    return withStore(args, context, { remedies }, (opened) => deleteKeys(request, opened, context));
  },
};

/** Deletes a key if the request's condition holds, or all keys with a prefix. */
async function deleteKeys(
  request: DeleteArguments,
  { client: { kv }, cluster }: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { key, isPrefix, isConfirmed, condition } = request;
  const lock = inheritedFence(cluster, context.machine.environment);
  const mayAsk = isPrefix && !isConfirmed;
  const deletesSnapshots =
    mayAsk &&
    SNAPSHOTS_PREFIX.startsWith(key) &&
    (key === "" || (await kv.list({ prefix: SNAPSHOTS_PREFIX }, { limit: 0 })).count > 0);
  if (deletesSnapshots || (mayAsk && DANGEROUS_PREFIXES.includes(key))) {
    const { count } = await kv.list({ prefix: key }, { limit: 0 });
    const scope = key === "" ? "" : ` that starts with ${quoted(key)}`;
    context.terminal.printMessage(
      `This will permanently delete every key${scope} in the store of cluster "${cluster}" (${formatCount(count, "key")}).`,
    );
    if (deletesSnapshots) context.terminal.printMessage(STATE_MACHINES_WARNING);
    if (!(await confirmAction("Continue?", "Nothing was changed.", cluster, context)))
      return EXIT.notApplied;
  }
  const options = { ...condition, lock, signal: context.signal };
  const { revision, deleted } = await kv
    .delete(selectorOf(request), options)
    .catch((error: unknown) => {
      throw explainConditionError(error, key);
    });
  if (deleted === 0 && !isPrefix) throw keyNotFoundError(request);
  const subject = isPrefix ? formatCount(deleted, "key") : quoted(key);
  const text =
    deleted === 0
      ? `Deleted nothing, because no key starts with ${quoted(key)}.`
      : `Deleted ${subject} at revision ${revision}.`;
  const exitCode = await print(request.format, text, { deleted, revision }, context);
  if (isPrefix && request.format !== "json") reportCluster(cluster, context);
  return exitCode;
}
