/** Implements `raft kv quota`. */

import { quoted } from "../../base/text.ts";
import { ignoreRaftError } from "../../client/errors.ts";
import { memberReports } from "../../client/status/reports.ts";
import { clusterStoreUsage } from "../../client/status/services.ts";
import type { CommandSuggestions } from "../../diagnostics/command-suggestions.ts";
import { formatDiagnostic } from "../../diagnostics/diagnostics.ts";
import { advice, formatSize, labeled, lines } from "../../diagnostics/format.ts";
import { commandMessageContext } from "../../diagnostics/message-context.ts";
import {
  diagnoseStoreMemory,
  FILLING_FRACTION,
  neededMemoryBytes,
} from "../../diagnostics/service-health.ts";
import { formatLeases, formatRoomAdvice, formatStoreSize } from "../../diagnostics/store-size.ts";
import { MAX_QUOTA_BYTES, MIN_QUOTA_BYTES } from "../../formats/kv/limits.ts";
import type { CommandClient } from "../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../cli/command.ts";
import { EXIT, type ExitCode } from "../../cli/exit-codes.ts";
import type { Remedies } from "./failures.ts";
import { print } from "./io.ts";
import { type KvArguments, readFormat, type OutputFormat } from "./request.ts";
import { type KvSubcommand, withStore } from "./subcommand.ts";

const BYTES_PER_UNIT: Readonly<Record<string, number>> = {
  mb: 1e6,
  gb: 1e9,
  mib: 2 ** 20,
  gib: 2 ** 30,
};

/** The validated command line of `raft kv quota`. */
interface QuotaArguments {
  /** The new quota, or null to show the current one. */
  readonly wantedBytes: number | null;
  readonly format: OutputFormat;
}

/** The declaration of `raft kv quota`. */
export const quotaSubcommand: KvSubcommand<QuotaArguments> = {
  usage: "quota [SIZE]",
  summary: "Show or change the limit on the store's size",
  notes: [
    "`kv quota [SIZE]` shows or changes the limit on the current keys, values and leases, from 8MB to 2GiB. If the store is nearly full, it says how to make room. A change needs the cluster key. Every node holds the whole store in memory.",
  ],
  parse: (args) => ({ wantedBytes: readQuotaBytes(args), format: readFormat(args) }),
  run: (request, args, context) =>
    withStore(args, context, { remedies }, (opened) => showOrSetQuota(request, opened, context)),
};

function readQuotaBytes(args: KvArguments): number | null {
  const text = args.positionals[1];
  if (text === undefined) return null;
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?)([mg]i?b)?$/.exec(text.toLowerCase()) ?? [];
  const bytes = Math.round(Number(amount) * (BYTES_PER_UNIT[unit] ?? 1));
  if (bytes >= MIN_QUOTA_BYTES && bytes <= MAX_QUOTA_BYTES) return bytes;
  args.problems.push(
    `invalid quota ${quoted(text)}: expected a size from 8MB to 2GiB, such as 512MB or 1.5GB`,
  );
  return null;
}

function remedies(suggestions: CommandSuggestions): Remedies {
  const check = suggestions.command("kv quota");
  return {
    OUTCOME_UNKNOWN: advice("The quota may have been changed. To check:", check),
    STORE_FULL: advice(
      "Nothing was changed. Choose a larger quota. To see what fills the store:",
      check,
    ),
  };
}

/**
 * Changes or shows the quota. Says how to make room if the store is nearly full, and warns about
 * the nodes that have too little memory for the quota.
 */
async function showOrSetQuota(
  { wantedBytes, format }: QuotaArguments,
  { client, cluster, suggestions }: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { terminal, signal } = context;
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
  await print(format, text, json, context);
  if (warning !== undefined)
    terminal.printMessage(
      labeled("warning", formatDiagnostic(warning, commandMessageContext(cluster, suggestions))),
    );
  return EXIT.success;
}
