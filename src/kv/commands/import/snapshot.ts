/** Imports a file of `etcdctl snapshot save`, with its revisions, history and leases. */

import { dirname } from "node:path";
import { printableJson, shellQuote } from "../../../base/text.ts";
import { isRaftError, SAFE_TO_RETRY } from "../../../client/errors.ts";
import { randomSenderId } from "../../../base/os/entropy.ts";
import type { CommandSuggestions } from "../../../diagnostics/command-suggestions.ts";
import { advice, formatCount, formatSize, labeled } from "../../../diagnostics/format.ts";
import type { ImportError } from "../../etcd/snapshot-file/errors.ts";
import type { ImportPhase } from "../../etcd/snapshot-file/importer.ts";
import type { SnapshotSummary } from "../../etcd/snapshot-file/reader.ts";
import { absolutePath } from "../../../client/lookup/paths.ts";
import type { DiskFile } from "../../../base/os/disk.ts";
import { systemEntropy } from "../../../base/os/entropy.ts";
import { STATE_MACHINES_WARNING } from "../../../diagnostics/request-failures.ts";
import { requiredQuotaBytes, type RevisionRange } from "../../../formats/kv/import.ts";
import { MAX_QUOTA_BYTES } from "../../../formats/kv/limits.ts";
import type { CommandClient } from "../../../cli/cluster/with-client.ts";
import type { CommandContext } from "../../../cli/command.ts";
import { CommandError, EXIT, type ExitCode } from "../../../cli/exit-codes.ts";
import { tryInspect } from "../../../cli/host/node-data.ts";
import { ImportProgress } from "./progress.ts";
import type { ImportArguments } from "../request.ts";

/** The factor by which a suggested quota exceeds the need, so that the store can still grow. */
const QUOTA_MARGIN = 1.25;
const SAVE_COMMAND = "etcdctl snapshot save FILE";

const PHASE_LABELS: Readonly<Record<ImportPhase, string>> = {
  checksum: "Verifying the checksum",
  check: "Checking the keys",
  send: "Importing",
  commit: "Committing",
};

/** Imports `file`, which `request.path` names, into the empty store. */
export async function importSnapshot(
  request: ImportArguments,
  file: DiskFile,
  commandClient: CommandClient,
  context: CommandContext,
): Promise<ExitCode> {
  const { client, suggestions } = commandClient;
  // Load this code only now, because the import of a list does not need it.
  const { ImportError } = await import("../../etcd/snapshot-file/errors.ts");
  const { Importer } = await import("../../etcd/snapshot-file/importer.ts");
  const { SnapshotFile } = await import("../../etcd/snapshot-file/reader.ts");
  const { clock, signal } = context;
  const path = request.path;
  const progress = new ImportProgress(context);
  let phase: ImportPhase = "checksum";
  let summary: SnapshotSummary | null = null;
  let revisions: RevisionRange;
  try {
    const id = randomSenderId(systemEntropy);
    const onProgress = (current: ImportPhase, fraction: number): void => {
      phase = current;
      progress.show(PHASE_LABELS[phase], phase === "commit" ? null : fraction);
    };
    const importer = new Importer(new SnapshotFile(file), {
      kv: client.kv,
      clock,
      id,
      signal,
      onProgress,
    });
    summary = await importer.check();
    revisions = await importer.run(summary);
  } catch (error) {
    if (!(error instanceof ImportError))
      throw explainInterruption(error, phase, commandClient, signal);
    const { code } = error;
    const remedy =
      (code === "NOT_A_SNAPSHOT"
        ? formatRestoreAdvice(dirname(path), suggestions, context)
        : null) ?? formatRemedy(error, summary, suggestions);
    const exitCode =
      code === "SNAPSHOT_CORRUPT"
        ? EXIT.corrupt
        : code === "IMPORT_CANCELED"
          ? EXIT.notApplied
          : EXIT.rejected;
    throw new CommandError(
      `cannot import ${path}: ${error.message}\nNothing was imported. ${remedy}`,
      exitCode,
      { code },
    );
  } finally {
    progress.clear();
  }
  await printResult(request, summary, revisions, context);
  return EXIT.success;
}

/** Returns the advice for an input that is neither a list nor a snapshot. */
export function formatInputAdvice(suggestions: CommandSuggestions): string {
  return advice(
    "A list of keys must be JSON, without comments. These commands print one, and save a snapshot:",
    suggestions.command("kv list --json"),
    SAVE_COMMAND,
  );
}

/** Returns advice if `directory` is a backup of raft, and otherwise null. */
export function formatRestoreAdvice(
  directory: string,
  suggestions: CommandSuggestions,
  { machine }: CommandContext,
): string | null {
  if (tryInspect(absolutePath(machine, directory))?.isBackup !== true) return null;
  return advice(
    "This is a backup of raft. To create a cluster from it:",
    suggestions.command(`restore ${shellQuote(directory)} --id 1`),
  );
}

function formatRemedy(
  { code, storeBytes }: ImportError,
  summary: SnapshotSummary | null,
  suggestions: CommandSuggestions,
): string {
  switch (code) {
    case "NOT_A_SNAPSHOT":
      return `If the file is compressed, unpack it. ${formatInputAdvice(suggestions)}`;
    case "SNAPSHOT_CORRUPT":
      return advice("Copy the file again, or save a new snapshot:", SAVE_COMMAND);
    case "CHECKSUM_MISSING":
      return advice("Start etcd on its data directory, and save a snapshot:", SAVE_COMMAND);
    case "AUTH_ENABLED":
      return advice(
        `Give each of its users a certificate from '${suggestions.command("key cert NAME --prefix PREFIX")}' instead. Then disable authentication in etcd, and save a new snapshot:`,
        "etcdctl --user root auth disable",
        SAVE_COMMAND,
      );
    case "TOO_LARGE":
      return "In etcd, delete or shorten the value, compact the history, and save a new snapshot.";
    case "REVISION_TOO_HIGH":
      return "To copy the keys without their revisions, use 'etcdctl make-mirror'.";
    case "STORE_FULL":
      return formatQuotaAdvice(summary!, storeBytes, suggestions);
    case "STORE_NOT_EMPTY":
      return advice(
        `The second command below deletes all keys. ${STATE_MACHINES_WARNING} List the keys first:`,
        suggestions.command("kv list --keys-only"),
        `${suggestions.command("kv delete")} --prefix ""`,
      );
    case "IMPORT_CANCELED":
      return "Stop the store's other clients, and then retry.";
  }
}

function formatQuotaAdvice(
  summary: SnapshotSummary,
  storeBytes: number,
  suggestions: CommandSuggestions,
): string {
  const fileBytes = requiredQuotaBytes(summary);
  const sizes = `The file has ${formatSize(summary.dataBytes)} of keys and leases, and ${formatSize(summary.historyBytes)} of history.`;
  if (fileBytes > MAX_QUOTA_BYTES)
    return `${sizes} That exceeds the largest quota, 2 GiB. Reduce those sizes in etcd, and save a new snapshot.`;
  // The store has no keys, or the import would have failed earlier.
  const leases = storeBytes === 0 ? "" : ` The store's own leases take ${formatSize(storeBytes)}.`;
  const requiredBytes = fileBytes + storeBytes;
  if (requiredBytes > MAX_QUOTA_BYTES)
    return `${sizes}${leases} Revoke them or let them expire, and then retry.`;
  const megabytes = Math.ceil((requiredBytes * QUOTA_MARGIN) / 1e6);
  const quota = megabytes * 1e6 > MAX_QUOTA_BYTES ? "2GiB" : `${megabytes}MB`;
  return advice(`${sizes}${leases} To raise the quota:`, suggestions.command(`kv quota ${quota}`));
}

/** Explains Ctrl-C or a failure of the cluster. Returns other errors unchanged. */
function explainInterruption(
  error: unknown,
  phase: ImportPhase,
  { explain, suggestions }: CommandClient,
  signal: AbortSignal,
): unknown {
  if (phase === "commit" && isRaftError(error))
    return new CommandError(
      `outcome unknown: the cluster has not confirmed the commit of the import\n${advice("The store gets either all of the keys or none. To check:", suggestions.command("kv list --keys-only"))}`,
      EXIT.outcomeUnknown,
      { code: "OUTCOME_UNKNOWN" },
    );
  if (signal.aborted)
    return new CommandError("the import was interrupted\nNothing was imported.", EXIT.interrupted, {
      code: "ABORTED",
    });
  if (!isRaftError(error)) return error;
  // The import failed before its final commit step, so the store's keys are unchanged whether or
  // not the last request was applied. Report that a retry is safe.
  if (error.code === "OUTCOME_UNKNOWN")
    return new CommandError(
      `the store stopped responding during the import\n${SAFE_TO_RETRY}`,
      EXIT.notApplied,
      { code: "NO_RESPONSE" },
    );
  const { message, exitCode, details } = explain(error) as CommandError;
  return new CommandError(message, exitCode, { ...details, code: error.code });
}

async function printResult(
  { format }: ImportArguments,
  summary: SnapshotSummary,
  { revision, compactRevision }: RevisionRange,
  { terminal }: CommandContext,
): Promise<void> {
  const { keys, leases, dataBytes } = summary;
  const oldestRevision = Math.max(1, compactRevision);
  if (compactRevision > summary.compactRevision)
    terminal.printMessage(
      labeled(
        "warning",
        `the history before revision ${oldestRevision} was left out, because this store had already used those revisions\nEvery key still has the revision at which etcd wrote it.`,
      ),
    );
  const text = `Imported ${formatCount(keys, "key")} and ${formatCount(leases, "lease")} (${formatSize(dataBytes)}).\nThe store is at revision ${revision}, and has the history from revision ${oldestRevision}.`;
  const json = { keys, leases, dataBytes, revision, oldestRevision };
  await terminal.writeOutput(`${format === "json" ? printableJson(json) : text}\n`);
}
