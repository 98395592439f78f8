/** Connects a real `RaftClient` to a `FakeCluster`, and waits for calls that should fail. */

import { RaftClient } from "../../../src/client/client.ts";
import { RaftError } from "../../../src/client/errors.ts";
import { FakeCluster } from "./fake-cluster.ts";
import { KEY } from "./sample-messages.ts";

/** A client, and a cluster in which node `leader` leads; null: nobody does. */
export async function createClient(
  size = 3,
  leader: number | null = 1,
  seed = 1,
): Promise<{ readonly cluster: FakeCluster; readonly client: RaftClient }> {
  const cluster = new FakeCluster(size, seed);
  if (leader !== null) cluster.elect(leader);
  return { cluster, client: await connectClient(cluster) };
}

/** Three nodes, and a client that knows its leader: this entry of it is acknowledged. */
export async function createClientWithEntry(entry: string): ReturnType<typeof createClient> {
  const { cluster, client } = await createClient();
  await cluster.time.settled(client.send(entry));
  return { cluster, client };
}

/** The same with the entries e0, e1, ... from 2 on, whose requests are not remembered. */
export async function createClientWithEntries(count: number): ReturnType<typeof createClient> {
  const { cluster, client } = await createClient();
  for (let at = 0; at < count; at++) await cluster.time.settled(client.send(`e${at}`));
  cluster.requests.length = 0;
  return { cluster, client };
}

export function connectClient({ environment: world }: FakeCluster): Promise<RaftClient> {
  return RaftClient.connect({ key: KEY, userHost: "ana@lab-07" }, world);
}

/** How a call fails, however long it takes. */
export async function expectFailure(
  cluster: FakeCluster,
  promise: Promise<unknown>,
): Promise<RaftError> {
  const error = await cluster.time.settled(promise.catch((reason: unknown) => reason));
  if (!(error instanceof RaftError)) throw new Error(`expected a RaftError, got ${String(error)}`);
  return error;
}
