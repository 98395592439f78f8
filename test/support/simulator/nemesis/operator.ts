/** The people who look after a cluster: they type their commands on one of its machines, and try
 *  again until what they want has come true. */

import type { Random } from "../../../../src/base/random.ts";
import type { NodeId } from "../../../../src/base/types.ts";
import type { RaftClient } from "../../../../src/client/client.ts";
import { RaftError } from "../../../../src/client/errors.ts";
import type { Configuration } from "../../../../src/raft/types.ts";
import { pick } from "../../../../src/sim/random-streams.ts";
import { readIdentity } from "../../../../src/storage/directory/identity.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import { faultBudgetOf } from "./fault-budget.ts";

/** One command of an operator, on a machine that runs just now. `excludedId` is not asked. */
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

/** The same on that machine. False: not done, or unknown. Whoever wants it looks and types it
 *  again. */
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

/** Until machine `id` is a voter under the identity that its disk has now; it then counts as good
 *  again. */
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

/** Null when the disk has no identity, or will have another one. */
export function incarnationOnDisk(cluster: FaultyCluster, id: NodeId): string | null {
  const disk = cluster.machines.get(id)?.disk;
  const identity = disk?.withoutFaults(() => readIdentity(disk)) ?? null;
  return identity?.ok === true && !identity.isCopy ? identity.identity.incarnation : null;
}

/** As the newest leader knows it, if it has committed it; else null. */
function committedConfiguration(cluster: FaultyCluster): Configuration | null {
  const newest = cluster.leaders().at(-1)?.node?.replica?.core;
  if (newest === undefined || newest.configuration.index > newest.commitIndex) return null;
  return newest.termAt(newest.commitIndex) === newest.term ? newest.configuration : null;
}

/** True once every founder is a member: before that a wiped one may end the founding, as the design
 *  says. */
export function isBootstrapped(cluster: FaultyCluster): boolean {
  for (let id = 1; id <= cluster.plan.nodes; id++) {
    const disk = cluster.machines.get(id)?.disk;
    const read = disk?.withoutFaults(() => readIdentity(disk)) ?? null;
    if (read?.ok !== true || !read.identity.member) return false;
  }
  return true;
}
