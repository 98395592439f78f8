/** Processes that end at any instant, and machines that lose their power. */

import { between, pick } from "../../../../src/sim/random-streams.ts";
import { atOneMachine, later, type Nemesis } from "./nemesis.ts";

/** A kill between two events of the loop: the page cache stays. */
export const crash: Nemesis = {
  name: "crash",
  everyElections: 12,
  strike: atOneMachine((cluster, random, machine) => {
    if (!machine.running) return;
    machine.kill();
    cluster.count("kill", `node ${machine.id} is killed`);
    const downMs = cluster.electionMs * random() * 4;
    later(cluster, downMs, () => machine.start());
  }),
};

/** The same, with the power: some part of what was not synced is gone. */
export const powerCut: Nemesis = {
  name: "power cut",
  everyElections: 15,
  strike(cluster, random) {
    const machines = [...cluster.machines.values()];
    const struck = random() < 0.2 ? machines : [pick(random, machines)];
    for (const machine of struck) {
      if (!machine.running) continue;
      machine.cutPower(random, pick(random, [0, 0.5, 0.9, 1]));
      cluster.count("power cut", `node ${machine.id} loses its power`);
      const downMs = cluster.electionMs * random() * 4;
      later(cluster, downMs, () => machine.start());
    }
  },
};

/** An end in the middle of a turn, just before one of its operations on the disk; at times of a
 *  process that has hardly begun. */
export const crashInTurn: Nemesis = {
  name: "crash in turn",
  everyElections: 15,
  strike: atOneMachine((cluster, random, machine) => {
    if (!machine.running) return;
    const power = random() < 0.5;
    const keep = pick(random, [0, 0.5, 1]);
    machine.onLastOperation = () => {
      if (power) machine.cutPower(random, keep);
      else machine.kill();
      cluster.count("end within a turn", `node ${machine.id} ends within a turn`);
      const downMs = cluster.electionMs * random() * 4;
      later(cluster, downMs, () => machine.start());
    };
    if (random() < 0.5) machine.operationsLeft = between(random, 1, 20);
    else {
      machine.kill();
      machine.start(between(random, 1, 40));
    }
  }),
};

// ---------------------------------------------------------------------------------------------
// Processes that stand still, stop in order, and live by clocks that are wrong.

/** SIGSTOP and SIGCONT: for 2 to 20 election timeouts mostly, at times for a blink. */
export const pause: Nemesis = {
  name: "pause",
  everyElections: 15,
  strike(cluster, random) {
    const [leader] = cluster.leaders();
    const isLeader = random() < 0.5 && leader !== undefined;
    const machine = isLeader ? leader : pick(random, [...cluster.machines.values()]);
    const { life } = machine;
    if (life === null || life.paused) return;
    life.pause();
    cluster.count("pause", `node ${machine.id} stands still`);
    const elections = random() < 0.3 ? random() : 2 + random() * 18;
    const order = random() < 0.5 ? "as it came" : "sockets first";
    later(cluster, elections * cluster.electionMs, () => life.resume(order));
  },
  relent(cluster) {
    for (const { life } of cluster.machines.values()) life?.resume();
  },
};

/** SIGTERM: a leader hands over first; another process follows. */
export const orderlyStop: Nemesis = {
  name: "orderly stop",
  everyElections: 20,
  strike: atOneMachine((cluster, random, machine) => {
    if (!machine.running) return;
    machine.stop();
    cluster.count("stop", `node ${machine.id} is told to stop`);
    later(cluster, cluster.electionMs * random() * 6, () => machine.start());
  }),
};

/** A clock that runs at half to double speed, for this process and those after it. */
export const clockRate: Nemesis = {
  name: "clock rate",
  everyElections: 20,
  strike: atOneMachine((cluster, random, machine) => {
    machine.clockRate = pick(random, [0.5, 0.5 + random() * 1.5, 1, 2]);
    machine.life?.setRate(machine.clockRate);
    cluster.count(
      "clock rate",
      `node ${machine.id}'s clock runs at ${machine.clockRate.toFixed(2)}`,
    );
  }),
  relent(cluster) {
    for (const machine of cluster.machines.values()) {
      machine.clockRate = 1;
      machine.life?.setRate(1);
    }
  },
};

/** A wall clock that is set, by up to a day either way. */
export const wallJump: Nemesis = {
  name: "wall jump",
  everyElections: 20,
  strike: atOneMachine((cluster, random, machine) => {
    const byMs = (random() * 2 - 1) * pick(random, [1_000, 86_400_000]);
    machine.wallAheadMs += byMs;
    machine.life?.jumpWall(byMs);
    cluster.count("wall jump", `node ${machine.id}'s wall clock is set by ${byMs.toFixed(0)} ms`);
  }),
};
