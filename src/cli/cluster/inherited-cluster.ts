/**
 * Passes a cluster's identity from `raft lock` to the raft commands that its command runs. Those
 * are new clients, which would otherwise use whichever cluster has the name when they start.
 *
 * The variable holds the name as well as the ID, because a script may set RAFT_CLUSTER to address
 * another cluster.
 */

import type { ClusterId } from "../../base/types.ts";
import type { HostEnvironment } from "../../lookup/paths.ts";
import { parseClusterId } from "../../lookup/variables.ts";

type Environment = HostEnvironment["environment"];

/** Returns the variables that bind raft commands to the given cluster. */
export function clusterVariables(
  name: string,
  clusterId: ClusterId | null,
  inherited: Environment,
): Readonly<Record<string, string>> {
  const hasForeignLock =
    inherited["RAFT_LOCK"] !== undefined && inheritedLock(name, inherited) === null;
  return {
    RAFT_CLUSTER: name,
    RAFT_CLUSTER_ID: clusterId === null ? "" : `${name}:${clusterId}`,
    // The token of an enclosing lock must not be checked against this cluster.
    ...(hasForeignLock && { RAFT_LOCK: "", RAFT_LOCK_TOKEN: "" }),
  };
}

/**
 * Returns the name of the lock that an enclosing command holds in the cluster called `name`, or
 * null if there is none.
 *
 * @throws {LookupError} If RAFT_CLUSTER_ID is malformed.
 */
export function inheritedLock(name: string, environment: Environment): string | null {
  const cluster = parseClusterId(environment)?.name ?? environment["RAFT_CLUSTER"];
  return cluster === name ? environment["RAFT_LOCK"] || null : null;
}
