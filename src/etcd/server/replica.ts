/** Defines the operations that a server performs on its replica without a request by a client. */

import { isRaftError, type ProposeOptions, type StateMachineReplica } from "../../index.ts";
import { encodeCommand, type StoreResult } from "../store/commands.ts";
import type { StoreLease } from "../store/lease-registry.ts";
import type { Store } from "../store/store.ts";

/** The timeout of each step of an expiry. The lease timers try again after a failure. */
const EXPIRY_TIMEOUT_MS = 2_000;

/** A replica of the state machine `etcd`. */
export type StoreReplica = StateMachineReplica<Store, Uint8Array, StoreResult>;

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
  clusterId: string,
  { timeoutMs, signal }: ProposeOptions,
): Promise<void> {
  if ((await replica.read((store) => store.clusterId, { stale: true })) === clusterId) return;
  const options = { ...(timeoutMs !== undefined && { timeoutMs }), ...(signal && { signal }) };
  await replica.propose(encodeCommand({ type: "setClusterId", clusterId }), options);
}

/**
 * Proposes the expiry of those leases that have been neither renewed nor removed in the meantime.
 *
 * @returns False if the cluster was unavailable, in which case some of the leases may remain.
 */
export async function expireLeases(
  replica: StoreReplica,
  leases: readonly StoreLease[],
): Promise<boolean> {
  const options = { timeoutMs: EXPIRY_TIMEOUT_MS };
  try {
    // An outdated expiry has no effect, so the read is not needed for safety. It keeps a server
    // that lags or is cut off from appending useless commands.
    const due = await replica.read(
      (store) =>
        leases.filter(({ id, renewalIndex }) => store.lease(id)?.renewalIndex === renewalIndex),
      options,
    );
    await Promise.all(
      due.map(({ id, renewalIndex }) =>
        replica.propose(encodeCommand({ type: "expire", id, renewalIndex }), options),
      ),
    );
    return true;
  } catch (error) {
    if (!isRaftError(error)) throw error;
    return false;
  }
}
