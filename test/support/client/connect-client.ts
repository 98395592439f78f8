/** Connects a real `RaftClient` to a `FakeCluster`, and waits for calls that should fail. */

import { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { FakeCluster } from "./fake-cluster.ts";
import { KEY } from "./sample-messages.ts";

/**
 * Creates a fake cluster of `size` nodes and a client for that cluster.
 *
 * @param leader - The ID of the leader, or null for a cluster without a leader.
 * @param seed - The seed for the delay, loss and duplication of messages.
 */
export async function createClient(
  size = 3,
  leader: number | null = 1,
  seed = 1,
): Promise<{ readonly cluster: FakeCluster; readonly client: RaftClient }> {
  const cluster = new FakeCluster(size, seed);
  if (leader !== null) cluster.elect(leader);
  return { cluster, client: await connectClient(cluster) };
}

/**
 * Creates a three-node cluster and a client, and appends `entry` at index 2. The client then knows
 * that node 1 is the leader.
 */
export async function createClientWithEntry(entry: string): ReturnType<typeof createClient> {
  const { cluster, client } = await createClient();
  await cluster.time.settled(client.send(entry));
  return { cluster, client };
}

/**
 * Creates a three-node cluster and a client, and appends `count` entries ("e0", "e1", ...) starting
 * at index 2. Clears `FakeCluster.requests` afterward, so that a test sees only its own requests.
 */
export async function createClientWithEntries(count: number): ReturnType<typeof createClient> {
  const { cluster, client } = await createClient();
  for (let i = 0; i < count; i++) await cluster.time.settled(client.send(`e${i}`));
  cluster.requests.length = 0;
  return { cluster, client };
}

/**
 * Creates a client for an existing fake cluster. The new client replaces any earlier client as the
 * receiver of the cluster's events.
 */
export function connectClient({ environment }: FakeCluster): Promise<RaftClient> {
  return RaftClient.connectWith({ key: KEY, userHost: "ana@lab-07" }, environment);
}

/**
 * Advances the virtual time until a call fails, and returns the error.
 *
 * @throws If the call succeeds, fails with anything other than a `RaftError`, or is still pending
 *   after one minute of virtual time.
 */
export async function expectFailure(
  cluster: FakeCluster,
  promise: Promise<unknown>,
): Promise<RaftError> {
  const error = await cluster.time.settled(promise.catch((reason: unknown) => reason));
  if (!(error instanceof RaftError)) throw new Error(`expected a RaftError, got ${String(error)}`);
  return error;
}
