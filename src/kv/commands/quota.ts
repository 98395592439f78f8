/** Implements `raft kv quota`. */

import { printableJson } from "../../base/text.ts";
import { ignoreRaftError } from "../../client/errors.ts";
import { memberReports } from "../../client/status/reports.ts";
import { clusterStoreUsage } from "../../client/status/services.ts";
import { formatDiagnostic } from "../../diagnostics/diagnostics.ts";
import { formatSize, labeled, lines } from "../../diagnostics/format.ts";
import { commandMessageContext } from "../../diagnostics/message-context.ts";
import {
  diagnoseStoreMemory,
  FILLING_FRACTION,
  neededMemoryBytes,
} from "../../diagnostics/service-health.ts";
import { formatLeases, formatRoomAdvice, formatStoreSize } from "../../diagnostics/store-size.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import type { KvRequest } from "./request.ts";

/**
 * Changes or shows the quota. Says how to make room if the store is nearly full, and warns about
 * the nodes that have too little memory for the quota.
 */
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
  const reports = status?.reports ?? [];
  // The reply to the query lacks the number of leases, so it comes from a node's latest report.
  const leases = usage.dataBytes === 0 ? 0 : (clusterStoreUsage(reports)?.leases ?? null);
  const size = leases === null ? null : { ...usage, leases };
  const isFilling = usage.dataBytes >= FILLING_FRACTION * usage.quotaBytes;
  const [warning] = diagnoseStoreMemory(memberReports(reports), usage);
  const neededBytes = neededMemoryBytes(usage.quotaBytes);
  const json = {
    ...usage,
    leases,
    neededMemoryBytes: neededBytes,
    lowMemoryNodes: warning?.ids ?? [],
  };
  const text = lines(
    wantedBytes !== null && `Set the quota to ${formatSize(wantedBytes)}.`,
    `The store holds ${formatStoreSize(usage)}, and ${formatSize(usage.historyBytes)} of history.`,
    size === null
      ? "No node has reported the number of leases. To see it, run this command again."
      : `It has ${formatLeases(size)}.`,
    `A full store needs about ${formatSize(neededBytes)} of memory on each machine.`,
    size !== null &&
      isFilling &&
      `The store is short of room. ${formatRoomAdvice(size, suggestions)}`,
  );
  await terminal.writeOutput(`${format === "json" ? printableJson(json) : text}\n`);
  if (warning !== undefined)
    terminal.printMessage(
      labeled("warning", formatDiagnostic(warning, commandMessageContext(cluster, suggestions))),
    );
  return EXIT.success;
}
