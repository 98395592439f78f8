/** Nemeses that crash, pause and stop node processes, and that cut the power of machines. */

import { between, pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { onRandomMachine, scheduleInFaultPhase, type Nemesis } from "./nemesis.ts";

/**
 * Kills a node between two events and restarts it later. Unsynced writes stay in the page cache.
 */
export const crash: Nemesis = {
  name: "crash",
  meanIntervalElections: 12,
  inject: onRandomMachine((cluster, random, machine) => {
    if (!machine.running) return;
    machine.kill();
    cluster.recordFault("kill", `node ${machine.id} is killed`);
    const downMs = cluster.electionTimeoutMs * random() * 4;
    scheduleInFaultPhase(cluster, downMs, () => machine.start());
  }),
};

/**
 * Cuts the power of one machine, or sometimes of all machines, so that some unsynced writes are
 * lost.
 */
export const powerCut: Nemesis = {
  name: "power cut",
  meanIntervalElections: 15,
  inject(cluster, random) {
    const machines = [...cluster.machines.values()];
    const targets = random() < 0.2 ? machines : [pick(random, machines)];
    for (const machine of targets) {
      if (!machine.running) continue;
      machine.cutPower(random, pick(random, [0, 0.5, 0.9, 1]));
      cluster.recordFault("power cut", `node ${machine.id} loses its power`);
      const downMs = cluster.electionTimeoutMs * random() * 4;
      scheduleInFaultPhase(cluster, downMs, () => machine.start());
    }
  },
};

/**
 * Crashes a node in the middle of an event, just before one of its disk operations. In half of the
 * cases, the node is restarted first, so that the crash happens during or soon after startup.
 */
export const crashAtDiskOperation: Nemesis = {
  name: "crash in turn",
  meanIntervalElections: 15,
  inject: onRandomMachine((cluster, random, machine) => {
    if (!machine.running) return;
    const losesPower = random() < 0.5;
    const survivalProbability = pick(random, [0, 0.5, 1]);
    machine.onCrashPoint = () => {
      if (losesPower) machine.cutPower(random, survivalProbability);
      else machine.kill();
      cluster.recordFault(
        "crash at a disk operation",
        `node ${machine.id} crashes at a disk operation`,
      );
      const downMs = cluster.electionTimeoutMs * random() * 4;
      scheduleInFaultPhase(cluster, downMs, () => machine.start());
    };
    if (random() < 0.5) machine.operationsUntilCrash = between(random, 1, 20);
    else {
      machine.kill();
      machine.start(between(random, 1, 40));
    }
  }),
};

/**
 * Pauses a node, as SIGSTOP and SIGCONT do. Most pauses last 2 to 20 election timeouts, and the
 * others last less than one.
 */
export const pause: Nemesis = {
  name: "pause",
  meanIntervalElections: 15,
  inject(cluster, random) {
    const [leader] = cluster.leaders();
    const isLeader = random() < 0.5 && leader !== undefined;
    const machine = isLeader ? leader : pick(random, [...cluster.machines.values()]);
    const { process } = machine;
    if (process === null || process.paused) return;
    process.pause();
    cluster.recordFault("pause", `node ${machine.id} is paused`);
    const elections = random() < 0.3 ? random() : 2 + random() * 18;
    const order = random() < 0.5 ? "arrival order" : "sockets first";
    scheduleInFaultPhase(cluster, elections * cluster.electionTimeoutMs, () =>
      process.resume(order),
    );
  },
  heal(cluster) {
    for (const { process } of cluster.machines.values()) process?.resume();
  },
};

/**
 * Shuts a node down gracefully, as SIGTERM does, and restarts it later. A leader transfers its
 * leadership first.
 */
export const gracefulShutdown: Nemesis = {
  name: "orderly stop",
  meanIntervalElections: 20,
  inject: onRandomMachine((cluster, random, machine) => {
    if (!machine.running) return;
    machine.stop();
    cluster.recordFault("stop", `node ${machine.id} receives SIGTERM`);
    scheduleInFaultPhase(cluster, cluster.electionTimeoutMs * random() * 6, () => machine.start());
  }),
};
