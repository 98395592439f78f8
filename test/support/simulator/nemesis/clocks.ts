/** Nemeses that make the clocks of machines run at the wrong rate or jump. */

import { pick } from "../../../../src/teaching/simulator/random-streams.ts";
import { onRandomMachine, type Nemesis } from "./nemesis.ts";

/** Makes a machine's clock run at between half and double speed. The rate survives restarts. */
export const clockRate: Nemesis = {
  name: "clock rate",
  meanIntervalElections: 20,
  inject: onRandomMachine((cluster, random, machine) => {
    machine.clockRate = pick(random, [0.5, 0.5 + random() * 1.5, 1, 2]);
    machine.process?.setClockRate(machine.clockRate);
    cluster.recordFault(
      "clock rate",
      `node ${machine.id}'s clock runs at ${machine.clockRate.toFixed(2)}`,
    );
  }),
  heal(cluster) {
    for (const machine of cluster.machines.values()) {
      machine.clockRate = 1;
      machine.process?.setClockRate(1);
    }
  },
};

/** Moves a machine's wall clock forward or backward by up to one day. */
export const wallClockJump: Nemesis = {
  name: "wall jump",
  meanIntervalElections: 20,
  inject: onRandomMachine((cluster, random, machine) => {
    const byMs = (random() * 2 - 1) * pick(random, [1_000, 86_400_000]);
    machine.wallClockOffsetMs += byMs;
    machine.process?.jumpWallClock(byMs);
    cluster.recordFault(
      "wall jump",
      `node ${machine.id}'s wall clock jumps by ${byMs.toFixed(0)} ms`,
    );
  }),
};
