/**
 * Simulates an operator who runs admin commands on the cluster's machines, and retries them until
 * they have taken effect.
 */

import type { Random } from "../../../../src/base/random.ts";
import type { NodeId } from "../../../../src/base/types.ts";
import type { RaftClient } from "../../../../src/client/client.ts";
import { RaftError } from "../../../../src/client/errors.ts";
import type { Configuration } from "../../../../src/raft/types.ts";
import { pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { readIdentity } from "../../../../src/storage/directory/identity.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import { faultBudgetOf } from "./fault-budget.ts";

/**
 * Runs an admin command on a random running machine other than `excludedId`. Does nothing if there
 * is no such machine.
 */
export async function runAdminCommand(
  cluster: FaultyCluster,
  random: Random,
  excludedId: NodeId,
  action: (client: RaftClient, timeoutMs: number) => Promise<unknown>,
): Promise<void> {
  const running = [...cluster.machines.values()].filter(
    (machine) => machine.running && machine.id !== excludedId,
  );
  if (running.length > 0) await runAdminCommandOn(cluster, pick(random, running).host, action);
}

/**
 * Runs an admin command with a new client on `host`. Returns false if the command failed or its
 * outcome is unknown.
 */
export async function runAdminCommandOn(
  cluster: FaultyCluster,
  host: string,
  action: (client: RaftClient, timeoutMs: number) => Promise<unknown>,
): Promise<boolean> {
  const timeoutMs = cluster.electionTimeoutMs * 10;
  const simClient = cluster.addClient({ timeoutMs }, host);
  try {
    const client = await simClient.connect();
    await action(client, timeoutMs);
    await client.close();
    return true;
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    return false;
  } finally {
    simClient.kill();
  }
}

/**
 * Adds, promotes or replaces node `id` until it is a voter under the incarnation on its current
 * disk. Then releases the node from the fault budget.
 */
export function restoreVoter(cluster: FaultyCluster, random: Random, id: NodeId): void {
  const retry = (): void => restoreVoter(cluster, random, id);
  const retryLater = (): void =>
    void cluster.scheduler.at(cluster.nowMs + cluster.electionTimeoutMs * 2, retry);
  const incarnation = incarnationOnDisk(cluster, id);
  const configuration = committedConfiguration(cluster);
  if (incarnation === null || configuration === null) return retryLater();
  const member = configuration.members.find((candidate) => candidate.id === id);
  if (member?.incarnation === incarnation && member.role === "voter") {
    faultBudgetOf(cluster).release(id);
    return cluster.log(`node ${id} is a voter again`);
  }
  void runAdminCommand(cluster, random, id, (client, timeoutMs) => {
    if (member === undefined) return client.addMember(id, { timeoutMs });
    if (member.incarnation === incarnation) return client.promoteMember(id, { timeoutMs });
    return client.replaceMember(id, { timeoutMs });
  }).then(retryLater);
}

/**
 * Returns the incarnation on the disk of node `id`. Returns null if the disk has no identity, or is
 * a copy and will therefore get a new incarnation.
 */
export function incarnationOnDisk(cluster: FaultyCluster, id: NodeId): string | null {
  const disk = cluster.machines.get(id)?.disk;
  const identity = disk?.withoutFaults(() => readIdentity(disk)) ?? null;
  return identity?.ok === true && !identity.isCopy ? identity.identity.incarnation : null;
}

/**
 * Returns the configuration of the newest leader, or null unless that leader has committed both the
 * configuration and an entry of its own term.
 */
function committedConfiguration(cluster: FaultyCluster): Configuration | null {
  const newest = cluster.leaders().at(-1)?.node?.replica?.core;
  if (newest === undefined || newest.configuration.index > newest.commitIndex) return null;
  return newest.termAt(newest.commitIndex) === newest.term ? newest.configuration : null;
}

/**
 * Returns whether every initial member has completed the bootstrap. Before that, wiping a node may
 * make the bootstrap fail, which is by design.
 */
export function isBootstrapped(cluster: FaultyCluster): boolean {
  for (let id = 1; id <= cluster.plan.nodes; id++) {
    const disk = cluster.machines.get(id)?.disk;
    const read = disk?.withoutFaults(() => readIdentity(disk)) ?? null;
    if (read?.ok !== true || !read.identity.member) return false;
  }
  return true;
}
