/** Implements `raft kv clear`. */

import { printableJson } from "../../base/text.ts";
import { lines } from "../../diagnostics/format.ts";
import { STATE_MACHINES_WARNING } from "../../diagnostics/request-failures.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { confirmAction, reportCluster } from "../../cli/confirmation.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import type { KvRequest } from "./request.ts";

/** Empties the key-value store, after confirmation. */
export async function clearStore(
  { isConfirmed, format }: KvRequest,
  { client, cluster }: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal } = context;
  if (!isConfirmed) {
    terminal.printMessage(
      lines(
        `This will permanently delete all keys, leases and history in the key-value store of cluster "${cluster}".`,
        STATE_MACHINES_WARNING,
        "The store's watches will end with an error, its locks will be lost, and its quota will be the default again.",
      ),
    );
    if (!(await confirmAction("Continue?", "Nothing was changed.", cluster, context)))
      return EXIT.notApplied;
  }
  const revision = await client.kv.clear({ signal: context.signal });
  const text =
    revision === null
      ? "Deleted nothing, because the store has never been used."
      : `Emptied the key-value store. It continues at revision ${revision}.`;
  await terminal.writeOutput(`${format === "json" ? printableJson({ revision }) : text}\n`);
  if (format !== "json") reportCluster(cluster, context);
  return EXIT.success;
}
