/** Nemeses that make disks fail, fill up, hang, lose their page cache, or get replaced. */

import { between, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { faultBudgetOf } from "./fault-budget.ts";
import { onRandomMachine, scheduleInFaultPhase, type Nemesis } from "./nemesis.ts";
import { restoreVoter, isBootstrapped } from "./operator.ts";

/**
 * Makes one read, write or sync fail with EIO. After a failed sync, the data is still visible in
 * the page cache and the next sync succeeds, but the data never becomes durable.
 */
export const diskError: Nemesis = {
  name: "disk error",
  meanIntervalElections: 15,
  inject(cluster, random, { disks }) {
    const machine = pick(random, [...cluster.machines.values()]);
    const operation = pick(random, ["read", "write", "sync", "sync", "syncDirectory"] as const);
    const path = operation === "syncDirectory" ? "" : pick(random, ["", ".log", "hardstate"]);
    // A node that cannot read how far its log has reached would miss the loss of its end.
    const hasLostEnd = disks.of(machine).log.lostRecords.size > 0;
    if (operation === "read" && path === "" && hasLostEnd) return;
    machine.disk.faults.push({ operation, path, code: "EIO", after: between(random, 0, 20) });
    cluster.recordFault(
      `disk error: ${operation}`,
      `a ${operation} of node ${machine.id} will fail`,
    );
  },
  heal(cluster) {
    for (const { disk } of cluster.machines.values()) disk.faults.length = 0;
  },
};

/**
 * Kills and restarts a node, and cuts its power soon afterward. The restarted process may have read
 * data that was only in the page cache and is then lost.
 */
export const killThenPowerCut: Nemesis = {
  name: "kill, then power",
  meanIntervalElections: 20,
  inject: onRandomMachine((cluster, random, machine) => {
    if (!machine.running) return;
    if (random() < 0.5) {
      machine.disk.faults.push({ operation: "sync", path: "", code: "EIO", after: 0 });
    }
    machine.kill();
    machine.start();
    cluster.recordFault(
      "kill, then power",
      `node ${machine.id} is killed, and will lose power soon`,
    );
    const survivalProbability = pick(random, [0, 0, 0.5]);
    scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * random() * 0.5, () => {
      machine.cutPower(random, survivalProbability);
      machine.start();
    });
  }),
};

/** Leaves a machine's disk with almost no free space for a while. */
export const fullDisk: Nemesis = {
  name: "full disk",
  meanIntervalElections: 25,
  inject: onRandomMachine((cluster, random, { id, disk }) => {
    disk.capacityBytes = disk.usedBytes() + between(random, 0, 40_000);
    cluster.recordFault("full disk", `node ${id}'s disk is nearly full`);
    scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * (1 + random() * 15), () => {
      disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    });
  }),
  heal(cluster) {
    for (const { disk } of cluster.machines.values()) disk.capacityBytes = Number.MAX_SAFE_INTEGER;
  },
};

/**
 * Makes every sync on a machine slow for a while. Sometimes a sync hangs for many election
 * timeouts.
 */
export const slowDisk: Nemesis = {
  name: "slow disk",
  meanIntervalElections: 20,
  inject: onRandomMachine((cluster, random, machine) => {
    const { electionTimeoutMs } = cluster;
    const hangs = random() < 0.3;
    const maxSyncMs = hangs ? electionTimeoutMs * 30 : electionTimeoutMs * (0.1 + random() * 1.5);
    machine.diskQuality = { ...cluster.plan.disk, minSyncMs: maxSyncMs / 3, maxSyncMs };
    const kind = hangs ? "hung disk" : "slow disk";
    cluster.recordFault(kind, `node ${machine.id} has a ${kind}`);
    scheduleInFaultPhase(cluster, electionTimeoutMs * (1 + random() * 10), () => {
      machine.diskQuality = cluster.plan.disk;
    });
  }),
  heal(cluster) {
    for (const machine of cluster.machines.values()) machine.diskQuality = cluster.plan.disk;
  },
};

/**
 * Replaces a machine's disk, alternately with an empty disk and with a copy of its files. The node
 * must never vote under its old identity again, so an operator replaces the old member.
 */
export const wipe: Nemesis = {
  name: "wiped disk",
  meanIntervalElections: 40,
  inject: onRandomMachine((cluster, random, machine) => {
    const { id } = machine;
    if (id > cluster.plan.nodes || !isBootstrapped(cluster)) return;
    if (!faultBudgetOf(cluster).tryAcquire(id, "wiped")) return;
    const { electionTimeoutMs, scheduler, nowMs, majorFaults } = cluster;
    const isMoved = (majorFaults.get("moved disk") ?? 0) < (majorFaults.get("wiped disk") ?? 0);
    if (isMoved) machine.copyDisk();
    else machine.wipe();
    if (isMoved) cluster.recordFault("moved disk", `the files of node ${id} are on another disk`);
    else cluster.recordFault("wiped disk", `node ${id} loses its disk`);
    const downMs = electionTimeoutMs * random() * 6;
    scheduleInFaultPhase(cluster, downMs, () => machine.start());
    const rejoinAtMs = nowMs + downMs + electionTimeoutMs * random() * 10;
    scheduler.at(rejoinAtMs, () => restoreVoter(cluster, random, id));
  }),
};
