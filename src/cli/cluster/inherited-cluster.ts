/**
 * Passes a cluster's identity from `raft lock` to the raft commands that its command runs. Those
 * are new clients, which would otherwise use whichever cluster has the name when they start.
 *
 * The variable holds the name as well as the ID, because a script may set RAFT_CLUSTER to address
 * another cluster.
 */

import { parseInteger } from "../../base/parse.ts";
import type { ClusterId } from "../../base/types.ts";
import type { HeldLock } from "../../client/lock/keys.ts";
import type { HostEnvironment } from "../../client/lookup/paths.ts";
import { parseClusterId } from "../../client/lookup/variables.ts";
import { UsageError } from "../exit-codes.ts";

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
  // If no variable names the lock's cluster, ignoring the lock would leave a write unprotected.
  const cluster = parseClusterId(environment)?.name ?? (environment["RAFT_CLUSTER"] || name);
  return cluster === name ? environment["RAFT_LOCK"] || null : null;
}

/**
 * Returns the lock of {@link inheritedLock} with its fencing token, or undefined if there is none.
 *
 * @throws {UsageError} If RAFT_LOCK_TOKEN is malformed.
 */
export function inheritedFence(cluster: string, environment: Environment): HeldLock | undefined {
  const name = inheritedLock(cluster, environment);
  if (name === null) return undefined;
  const { RAFT_LOCK_TOKEN: text = "" } = environment;
  const token = parseInteger(text, "a fencing token", 1, Number.MAX_SAFE_INTEGER);
  if (!token.ok)
    throw new UsageError(`invalid value "${text}" in RAFT_LOCK_TOKEN: ${token.rule}`, false);
  return { name, token: token.value };
}
