/** Implements `raft kv clear`. */

import { printableJson } from "../../base/text.ts";
import { lines } from "../../diagnostics/format.ts";
import type { CommandClient } from "../cluster/with-client.ts";
import type { CommandContext } from "../command.ts";
import { confirmAction } from "../confirmation.ts";
import { EXIT, type ExitCode } from "../exit-codes.ts";
import type { KvRequest } from "./request.ts";

/** What the user must do after the deletion of the key-value store. */
const RESTART_ETCD_CLIENTS =
  "Restart all etcd clients once there is a new store, because their watches would miss its changes.";

/** Deletes the key-value store, after confirmation. */
export async function clearStore(
  { isConfirmed, format }: KvRequest,
  { client, cluster }: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal } = context;
  if (!isConfirmed) {
    terminal.printMessage(
      lines(
        `This will permanently delete the key-value store of cluster "${cluster}", including all keys and leases.`,
        "The next 'raft kv put', or the next node that starts with --etcd, creates an empty store.",
        RESTART_ETCD_CLIENTS,
      ),
    );
    if (!(await confirmAction("Continue?", "Nothing was changed.", context)))
      return EXIT.notApplied;
  }
  const cleared = await client.deleteStore();
  const text = cleared
    ? "Deleted the key-value store."
    : "Deleted nothing, because the cluster has no store yet.";
  await terminal.writeOutput(`${format === "json" ? printableJson({ cleared }) : text}\n`);
  if (cleared && isConfirmed && format !== "json") terminal.printMessage(RESTART_ETCD_CLIENTS);
  return EXIT.success;
}
