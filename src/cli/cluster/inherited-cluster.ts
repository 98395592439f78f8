/**
 * Passes a cluster's identity from `raft lock`, `once` and `consume` to the raft commands that
 * their command runs. Those are new clients, which would otherwise use whichever cluster has the
 * name when they start.
 *
 * The variable holds the name as well as the ID, because a script may set RAFT_CLUSTER to address
 * another cluster.
 */

import type { ClusterId } from "../../base/types.ts";
import { UsageError } from "../exit-codes.ts";
import type { HostEnvironment } from "../host/paths.ts";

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
 * Returns the ID that the cluster called `name` must have, or undefined if any is acceptable.
 *
 * @throws {UsageError} If RAFT_CLUSTER_ID is malformed.
 */
export function inheritedClusterId(name: string, environment: Environment): ClusterId | undefined {
  const inherited = parseClusterId(environment);
  return inherited?.name === name ? inherited.clusterId : undefined;
}

/**
 * Returns the name of the lock that an enclosing command holds in the cluster called `name`, or
 * null if there is none.
 *
 * @throws {UsageError} If RAFT_CLUSTER_ID is malformed.
 */
export function inheritedLock(name: string, environment: Environment): string | null {
  const cluster = parseClusterId(environment)?.name ?? environment["RAFT_CLUSTER"];
  return cluster === name ? environment["RAFT_LOCK"] || null : null;
}

function parseClusterId({
  RAFT_CLUSTER_ID: text = "",
}: Environment): { readonly name: string; readonly clusterId: ClusterId } | null {
  if (text === "") return null;
  const [, name, clusterId] = /^(.+):([0-9a-f]{32})$/.exec(text) ?? [];
  if (name !== undefined && clusterId !== undefined) return { name, clusterId };
  throw new UsageError(
    `invalid value "${text}" in RAFT_CLUSTER_ID: expected a cluster name, a colon and 32 hex digits`,
    false,
  );
}
