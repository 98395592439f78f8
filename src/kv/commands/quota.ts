/** Implements `raft kv quota`. */

import { printableJson } from "../../base/text.ts";
import { ignoreRaftError } from "../../client/errors.ts";
import { memberReports } from "../../client/status/reports.ts";
import { formatDiagnostic } from "../../diagnostics/diagnostics.ts";
import { formatSize, labeled, lines } from "../../diagnostics/format.ts";
import { commandMessageContext } from "../../diagnostics/message-context.ts";
import { formatStoreSize } from "../../diagnostics/messages/services.ts";
import { diagnoseStoreMemory, neededMemoryBytes } from "../../diagnostics/service-health.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import type { KvRequest } from "./request.ts";

/** Changes or shows the quota, and warns about the nodes that have too little memory for it. */
export async function showOrSetQuota(
  { quotaBytes: wantedBytes, format }: KvRequest,
  { client, cluster, suggestions }: CommandClient,
  { terminal, signal }: CommandContext,
): Promise<ExitCode> {
  // Read first, so that no request can fail the command after the change has been made.
  const before = await client.kv.quota({ signal });
  if (wantedBytes !== null) await client.kv.setQuota(wantedBytes, { signal });
  const usage = { ...before, quotaBytes: wantedBytes ?? before.quotaBytes };
  const status = await client.status().catch(ignoreRaftError);
  const [warning] = diagnoseStoreMemory(memberReports(status?.reports ?? []), usage);
  const neededBytes = neededMemoryBytes(usage.quotaBytes);
  const json = { ...usage, neededMemoryBytes: neededBytes, lowMemoryNodes: warning?.ids ?? [] };
  const text = lines(
    wantedBytes !== null && `Set the quota to ${formatSize(wantedBytes)}.`,
    `The store holds ${formatStoreSize(usage)}, and ${formatSize(usage.historyBytes)} of history.`,
    `A full store needs about ${formatSize(neededBytes)} of memory on each machine.`,
  );
  await terminal.writeOutput(`${format === "json" ? printableJson(json) : text}\n`);
  if (warning !== undefined)
    terminal.printMessage(
      labeled("warning", formatDiagnostic(warning, commandMessageContext(cluster, suggestions))),
    );
  return EXIT.success;
}
