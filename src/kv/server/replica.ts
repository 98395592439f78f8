/** Defines the operations that a server performs on its replica without a request by a client. */

import {
  isRaftError,
  type ProposeOptions,
  type RaftClient,
  type StateMachineReplica,
} from "../../index.ts";
import { encodeCommand, type StoreCommand } from "../../protocol/kv/commands.ts";
import type { AppliedResult, Store } from "../store/store.ts";

/** The timeout of a checkpoint or an expiry. It must allow for several syncs of a slow disk. */
const LEASE_WRITE_TIMEOUT_MS = 30_000;

/**
 * A placeholder for the previous cluster's ID. A store that is created in a restored or recovered
 * cluster records it before the real ID, because a change of the ID makes the store skip the
 * revisions that the previous cluster may have used.
 */
const UNKNOWN_CLUSTER_ID = "unknown";

/** A replica of the state machine `kv`. */
export type StoreReplica = StateMachineReplica<Store, Uint8Array, AppliedResult>;

/**
 * Resolves once the replica has applied every command that was committed before the call.
 *
 * @throws {RaftError} As `StateMachineReplica.read` does.
 */
export function catchUp(replica: Pick<StoreReplica, "read">, timeoutMs: number): Promise<void> {
  return replica.read(() => {}, { timeoutMs });
}

/**
 * Proposes the cluster's ID unless the store already has it. After a restore or recovery, the
 * command raises the revision above every revision that the previous cluster has used.
 *
 * @throws {RaftError} As `StateMachineReplica.propose` does.
 */
export async function storeClusterId(
  replica: StoreReplica,
  client: Pick<RaftClient, "clusterId" | "retention">,
  { timeoutMs, signal }: ProposeOptions,
): Promise<void> {
  const clusterId = client.clusterId!;
  const readStoredId = () => replica.read((store) => store.clusterId, { stale: true });
  const timeout = timeoutMs === undefined ? {} : { timeoutMs };
  const options = { ...timeout, ...(signal && { signal }) };
  const isNewInSuccessor =
    (await readStoredId()) === null && (await client.retention(timeout)).gaps.length > 0;
  if ((await readStoredId()) === clusterId) return;
  // After a restore or recovery, even a new store must skip the revisions that the previous cluster
  // may have used in the lost part of the log. A store does that only when its cluster ID changes,
  // so record a placeholder ID first.
  const ids = isNewInSuccessor ? [UNKNOWN_CLUSTER_ID, clusterId] : [clusterId];
  await Promise.all(
    ids.map((id) =>
      replica.propose(encodeCommand({ type: "setClusterId", clusterId: id }), options),
    ),
  );
}

/**
 * Proposes commands that no client waits for, and waits until the replica has applied them.
 *
 * @returns False if the cluster was unavailable, in which case any of them may still be applied.
 */
export async function tryPropose(
  replica: StoreReplica,
  commands: readonly StoreCommand[],
): Promise<boolean> {
  const options = { timeoutMs: LEASE_WRITE_TIMEOUT_MS };
  try {
    await Promise.all(commands.map((command) => replica.propose(encodeCommand(command), options)));
    return true;
  } catch (error) {
    if (!isRaftError(error)) throw error;
    return false;
  }
}
