/** Refuses the default directory for `raft restore` if the node would start from another one. */

import type { NodeId } from "../../base/types.ts";
import { advice, shellQuote } from "../../diagnostics/format.ts";
import { type HostEnvironment, serviceDataDirectory } from "../../client/lookup/paths.ts";
import { OFF } from "../../client/lookup/variables.ts";
import { isUnmounted, listOwnRecords } from "../../client/lookup/custom-directories.ts";
import type { NodeDirectory } from "../../client/lookup/node-directories.ts";
import type { CommandContext } from "../../cli/command.ts";
import { CommandError, EXIT } from "../../cli/exit-codes.ts";
import { readLocalIdentity } from "../../cli/host/node-data.ts";
import { withDistinctDirectories } from "../../client/lookup/node-scan.ts";
import { listOtherCandidates, unclearDirectoryError } from "./other-candidates.ts";
import { findPackagedService, SERVICE_USER } from "../../cli/host/paths.ts";

/**
 * Refuses to restore into the default location if the node has run in another directory than that
 * and `source`. A directory without data counts too, because a lost disk is a usual reason for a
 * restore, and the node would start there with an empty log.
 *
 * @throws {UsageError} With a command for each candidate.
 */
export function checkNoOtherCandidate(
  { cluster, id, directory }: NodeDirectory,
  source: string,
  context: CommandContext,
): void {
  const { machine } = context;
  const known = [directory, source];
  const withData = listOtherCandidates(machine, known, cluster, id).map((node) => ({
    description: `Node ${id} has data in ${node.directory}.`,
    cluster,
    dataDir: node.directory,
  }));
  const records = listOwnRecords(machine)
    .filter((record) => record.cluster === cluster && record.id === id)
    .filter((record) => readLocalIdentity(record.directory) === null);
  const withoutData = withDistinctDirectories(records, known).map((record) => ({
    description: `Node ${id} had data in ${record.directory}.${isUnmounted(record) ? " To use that directory, first mount its disk." : ""}`,
    cluster,
    dataDir: record.directory,
  }));
  const others = [...withData, ...withoutData];
  if (others.length === 0) return;
  const byDefault = { description: `The default location is ${directory}.`, cluster, dataDir: OFF };
  throw unclearDirectoryError("restore into", [...others, byDefault], context);
}

/** Refuses to restore into the user's `directory` if the node's service would then start empty. */
export function checkNoPackagedService(
  machine: HostEnvironment,
  cluster: string,
  id: NodeId,
  directory: string,
): void {
  const service = findPackagedService(machine, cluster, id);
  if (service === null) return;
  const message = advice(
    `cannot restore node ${id}, because the service ${service} has no data directory yet\nCreate the directory, then run this command again with sudo:`,
    `sudo install -d -o ${SERVICE_USER} -g ${SERVICE_USER} -m 700 ${serviceDataDirectory(machine, cluster, id)}`,
  );
  throw new CommandError(
    `${message}\nTo run the node without the service, add --data-dir ${shellQuote(directory)} instead.`,
    EXIT.rejected,
  );
}
