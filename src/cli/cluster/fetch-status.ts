/** Fetches the status, and explains a name conflict, for `raft status` and `raft ui`. */

import { isRaftError } from "../../client/errors.ts";
import type { ClusterStatus } from "../../client/types.ts";
import { CommandError } from "../exit-codes.ts";
import { formatNameConflict, summarizeClusters } from "../output/name-conflict.ts";
import type { CommandClient } from "./with-client.ts";

/**
 * Fetches the status of the cluster.
 *
 * @throws {CommandError} If several clusters have the same name. The message compares them.
 */
export async function fetchStatus(commandClient: CommandClient): Promise<ClusterStatus> {
  try {
    return await commandClient.client.status();
  } catch (error) {
    throw await explainNameConflict(error, commandClient);
  }
}

/**
 * Returns a `CommandError` that compares the clusters if `error` says that several have the same
 * name. Returns any other error unchanged.
 */
export async function explainNameConflict(
  error: unknown,
  { client, cluster, suggestions }: CommandClient,
): Promise<unknown> {
  if (!isRaftError(error, "AMBIGUOUS_CLUSTER")) return error;
  const clusters = summarizeClusters(await client.survey((survey) => survey.nodes()));
  if (clusters.length < 2) return error;
  return new CommandError(formatNameConflict(cluster, clusters, suggestions), 8);
}
