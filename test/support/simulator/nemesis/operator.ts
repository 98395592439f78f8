/** The people who look after a cluster: they type their commands on one of its machines, and try
 *  again until what they want has come true. */

import type { Random } from "../../../../src/base/random.ts";
import type { NodeId } from "../../../../src/base/types.ts";
import type { RaftClient } from "../../../../src/client/client.ts";
import { RaftError } from "../../../../src/client/errors.ts";
import type { Configuration } from "../../../../src/raft/types.ts";
import { pick } from "../../../../src/sim/random-streams.ts";
import { readIdentity } from "../../../../src/storage/directory/identity.ts";
import type { Cluster } from "../cluster.ts";
import { budgetOf } from "./budget.ts";

/** One command of an operator, on a machine that runs just now. `whom` is not asked. */
export async function command(
  cluster: Cluster,
  random: Random,
  whom: NodeId,
  type: (client: RaftClient, timeoutMs: number) => Promise<unknown>,
): Promise<void> {
  const running = [...cluster.machines.values()].filter((at) => at.running && at.id !== whom);
  if (running.length > 0) await commandAt(cluster, pick(random, running).host, type);
}

/** The same on that machine. False: not done, or unknown. Whoever wants it looks and types it
 *  again. */
export async function commandAt(
  cluster: Cluster,
  host: string,
  type: (client: RaftClient, timeoutMs: number) => Promise<unknown>,
): Promise<boolean> {
  const timeoutMs = cluster.electionMs * 10;
  const simClient = cluster.addClient({ timeoutMs }, host);
  try {
    const client = await simClient.connect();
    await type(client, timeoutMs);
    await client.close();
    return true;
  } catch (error) {
    if (!(error instanceof RaftError)) throw error;
    return false;
  } finally {
    simClient.end();
  }
}

/** Until machine `id` is a voter under the identity that its disk has now; it then counts as good
 *  again. */
export function bringBack(cluster: Cluster, random: Random, id: NodeId): void {
  const again = (): void => bringBack(cluster, random, id);
  const later = (): void => void cluster.schedule.at(cluster.nowMs + cluster.electionMs * 2, again);
  const incarnation = incarnationOf(cluster, id);
  const configuration = committedConfiguration(cluster);
  if (incarnation === null || configuration === null) return later();
  const member = configuration.members.find((each) => each.id === id);
  if (member?.incarnation === incarnation && member.role === "voter") {
    budgetOf(cluster).release(id);
    return cluster.tell(`node ${id} is a voter again`);
  }
  void command(cluster, random, id, (client, timeoutMs) => {
    if (member === undefined) return client.addMember(id, { timeoutMs });
    if (member.incarnation === incarnation) return client.promoteMember(id, { timeoutMs });
    return client.replaceMember(id, { timeoutMs });
  }).then(later);
}

/** Null when the disk has no identity, or will have another one. */
export function incarnationOf(cluster: Cluster, id: NodeId): string | null {
  const disk = cluster.machines.get(id)?.disk;
  const identity = disk?.spare(() => readIdentity(disk)) ?? null;
  return identity?.ok === true && !identity.isCopy ? identity.identity.incarnation : null;
}

/** As the newest leader knows it, if it has committed it; else null. */
function committedConfiguration(cluster: Cluster): Configuration | null {
  const newest = cluster.leaders().at(-1)?.process?.replica?.core;
  if (newest === undefined || newest.configuration.index > newest.commitIndex) return null;
  return newest.termAt(newest.commitIndex) === newest.term ? newest.configuration : null;
}

/** True once every founder is a member: before that a wiped one may end the founding, as the design
 *  says. */
export function isFounded(cluster: Cluster): boolean {
  for (let id = 1; id <= cluster.plan.nodes; id++) {
    const disk = cluster.machines.get(id)?.disk;
    const read = disk?.spare(() => readIdentity(disk)) ?? null;
    if (read?.ok !== true || !read.identity.member) return false;
  }
  return true;
}
