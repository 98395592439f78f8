/** Connects a `RaftClient` to a simulated cluster, and waits for calls that should fail. */

import type { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import type { RunPlan } from "../simulator/plan.ts";
import { InterceptedCluster } from "./intercepted-cluster.ts";

/** A page size at which a page holds about five records with one short entry each. */
export const SMALL_PAGE_BYTES = 320;

/** Creates a cluster of `size` nodes that node 1 leads, and a client that has sent nothing yet. */
export async function createClient(
  size = 3,
  overrides: Partial<RunPlan> = {},
): Promise<{ readonly cluster: InterceptedCluster; readonly client: RaftClient }> {
  const cluster = new InterceptedCluster(size, overrides);
  await cluster.bootstrap();
  return { cluster, client: await cluster.connect() };
}

/**
 * Creates a three-node cluster and a client, and appends `entry` at index 2. The client then knows
 * that node 1 is the leader.
 */
export async function createClientWithEntry(
  entry: string,
  overrides: Partial<RunPlan> = {},
): ReturnType<typeof createClient> {
  const { cluster, client } = await createClient(3, overrides);
  await cluster.settled(client.send(entry));
  return { cluster, client };
}

/**
 * Creates a three-node cluster with small pages and a client, and appends `count` entries ("e0",
 * "e1", ...) starting at index 2. Clears the recorded requests afterward, so that a test sees only
 * its own requests.
 */
export async function createClientWithEntries(count: number): ReturnType<typeof createClient> {
  const { cluster, client } = await createClient();
  cluster.maxPageBytes = SMALL_PAGE_BYTES;
  for (let i = 0; i < count; i++) await cluster.settled(client.send(`e${i}`));
  // Let the followers learn the commit index.
  await cluster.runFor(2 * cluster.plan.timings.heartbeatMs);
  cluster.requests.length = 0;
  return { cluster, client };
}

/**
 * Runs the cluster until a call fails, and returns the error.
 *
 * @throws If the call succeeds, fails with anything other than a `RaftError`, or is still pending
 *   after one minute of simulated time.
 */
export async function expectFailure(
  cluster: InterceptedCluster,
  promise: Promise<unknown>,
): Promise<RaftError> {
  const error = await cluster.settled(promise.catch((reason: unknown) => reason));
  if (!(error instanceof RaftError)) throw new Error(`expected a RaftError, got ${String(error)}`);
  return error;
}
