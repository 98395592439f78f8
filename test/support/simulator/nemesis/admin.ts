/**
 * Nemeses that change the membership, transfer leadership, stop nodes and trim the log, as an
 * operator would. A majority of the initial members always remain voters with intact disks.
 */

import type { LogIndex } from "../../../../src/base/types.ts";
import { firstNeededByStore } from "../../../../src/node/disk-space/trim-points.ts";
import type { Replica } from "../../../../src/node/replica/replica.ts";
import { encodeTrim } from "../../../../src/formats/control-command.ts";
import { RECORD_KIND } from "../../../../src/formats/record.ts";
import { between, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { faultBudgetOf } from "./fault-budget.ts";
import type { Nemesis } from "./nemesis.ts";
import { restoreVoter, runAdminCommand, isBootstrapped } from "./operator.ts";

/**
 * Starts one extra node, and at random adds it, adds it as a learner, promotes it or removes it.
 */
export const learner: Nemesis = {
  name: "learner",
  meanIntervalElections: 30,
  inject(cluster, random) {
    const id = cluster.plan.nodes + 1;
    const machine = cluster.machines.get(id) ?? cluster.addMachine(id);
    machine.start();
    const action = pick(random, ["add", "add as learner", "promote", "remove"] as const);
    cluster.recordFault(`operator: ${action}`, `an operator runs: ${action} ${id}`);
    void runAdminCommand(cluster, random, id, (client, timeoutMs) => {
      if (action === "promote") return client.promoteMember(id, { timeoutMs });
      if (action === "remove") return client.removeMember(id, { timeoutMs });
      return client.addMember(id, { learner: action === "add as learner", timeoutMs });
    });
  },
};

/** Removes an initial member, and later adds it again with its existing data. */
export const removal: Nemesis = {
  name: "removal",
  meanIntervalElections: 40,
  inject(cluster, random) {
    const { id } = pick(random, [...cluster.machines.values()]);
    if (id > cluster.plan.nodes || !isBootstrapped(cluster)) return;
    if (!faultBudgetOf(cluster).tryAcquire(id, "removed")) return;
    cluster.recordFault("operator: remove an initial member", `an operator runs: remove ${id}`);
    const { electionTimeoutMs } = cluster;
    void runAdminCommand(cluster, random, id, (client, timeoutMs) =>
      client.removeMember(id, { timeoutMs }),
    ).then(() => {
      const atMs = cluster.nowMs + electionTimeoutMs * random() * 10;
      cluster.scheduler.at(atMs, () => restoreVoter(cluster, random, id));
    });
  },
};

/** Transfers leadership to a random node, or to a node that the leader chooses. */
export const transfer: Nemesis = {
  name: "transfer",
  meanIntervalElections: 15,
  inject(cluster, random) {
    const to = random() < 0.3 ? null : pick(random, [...cluster.machines.keys()]);
    cluster.recordFault("operator: transfer", `an operator runs: transfer ${to ?? ""}`);
    void runAdminCommand(cluster, random, 0, (client, timeoutMs) =>
      client.transferLeadership(to, { timeoutMs }),
    );
  },
};

/** Stops a random node or the leader, as `raft stop` does with or without `--kill`. */
export const operatorStop: Nemesis = {
  name: "operator's stop",
  meanIntervalElections: 25,
  inject(cluster, random) {
    const id = pick(random, [...cluster.machines.keys()]);
    const kill = random() < 0.5;
    cluster.recordFault("operator: stop", `an operator runs: stop ${id}${kill ? " --kill" : ""}`);
    void runAdminCommand(cluster, random, 0, (client, timeoutMs) =>
      random() < 0.3
        ? client.stopLeader({ kill, timeoutMs })
        : client.stopNode(id, { kill, timeoutMs }),
    );
  },
};

/** Makes a leader trim committed entries, as `raft trim` or a retention policy would. */
export const trim: Nemesis = {
  name: "trim",
  meanIntervalElections: 5,
  inject(cluster, random) {
    const leader = cluster.leaders().find(({ process }) => process?.paused === false);
    const replica = leader?.node?.replica ?? null;
    if (leader === undefined || replica === null) return;
    const { commitIndex } = replica.core;
    const { firstReadableIndex: firstEntry } = replica.log;
    if (commitIndex <= firstEntry) return;
    // This trim would ignore the snapshots of state machines, whose workload has its own operator.
    if (cluster.plan.stateMachines && cluster.plan.store) return;
    const drawn = random() < 0.2 ? commitIndex : between(random, firstEntry, commitIndex);
    const to = Math.min(drawn, trimLimitOf(replica));
    if (appendTrim(replica, to))
      cluster.recordFault("trim", `leader ${leader.id} trims all entries before ${to}`);
  },
};

/** Returns the highest index before which a leader may trim, given what the store needs. */
export function trimLimitOf({ core, log }: Replica): LogIndex {
  return Math.min(core.commitIndex, firstNeededByStore(log));
}

/**
 * Proposes to trim all entries before `firstEntry`. Returns false if `replica` is not the leader or
 * does not currently accept entries.
 */
export function appendTrim(replica: Replica, firstEntry: LogIndex): boolean {
  return replica.proposeInternalEntry(RECORD_KIND.trim, encodeTrim(firstEntry)) !== null;
}
