/** Upgrades the store as soon as no member of the cluster can run release 1.1.0 anymore. */

import { isRaftError, type RaftClient } from "../../index.ts";
import { type Clock, sleep } from "../../os/clock.ts";
import { encodeCommand } from "../../protocol/kv/commands.ts";
import type { StoreReplica } from "./replica.ts";

/** The pause between two attempts while a member still runs release 1.1.0. */
const RETRY_DELAY_MS = 2_000;

type FormatClient = Pick<RaftClient, "confirmFormat">;

/**
 * Upgrades a store that no server has served yet, if the cluster permits it, so that its first
 * write has the current limits.
 *
 * @throws {RaftError} If the cluster is unavailable.
 */
export async function upgradeNewStore(
  replica: StoreReplica,
  client: FormatClient,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (await replica.read((store) => store.clusterId !== null, { stale: true })) return;
  try {
    await upgrade(replica, client, signal);
  } catch (error) {
    if (!isRaftError(error, "UPGRADE_REQUIRED") && !isRaftError(error, "BUSY")) throw error;
  }
}

/** Tries to upgrade the store until any server has succeeded, or until the replica stops. */
export async function upgradeEventually(
  replica: StoreReplica,
  client: FormatClient,
  clock: Clock,
): Promise<void> {
  const stopped = new AbortController();
  const stop = (): void => stopped.abort();
  replica.closed.then(stop, stop);
  while (!stopped.signal.aborted) {
    try {
      return await upgrade(replica, client, stopped.signal);
    } catch (error) {
      if (!isRaftError(error)) throw error;
    }
    await sleep(clock, RETRY_DELAY_MS, stopped.signal);
  }
}

async function upgrade(
  replica: StoreReplica,
  client: FormatClient,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (await replica.read((store) => store.isUpgraded, { stale: true })) return;
  const options = signal && { signal };
  // A leader of release 1.1.0 would append the command without checking the format.
  await client.confirmFormat(replica.id, options);
  await replica.propose(encodeCommand({ type: "upgrade" }), options);
}
