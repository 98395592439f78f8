/** What troubles a cluster on purpose. Faults of single datagrams and slow syncs are not here: they
 *  are qualities of links and disks. */

import type { Random } from "../../../../src/base/random.ts";
import { pick } from "../../../../src/sim/random-streams.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";

export interface Nemesis {
  /** "partition", "power cut": also the name of its stream of chance. */
  readonly name: string;
  /** Mean time between two strikes, in election timeouts. */
  readonly meanIntervalElections: number;
  /** Strikes once, now or over a time, within what the promises cover; counts what it did by
   *  `cluster.count`. It undoes by itself whatever must not last. */
  readonly inject: (cluster: FaultyCluster, random: Random) => void;
  /** The faults are over: whatever it still holds up is let go. */
  readonly heal?: (cluster: FaultyCluster) => void;
}

/** Runs in so many ms, but not once the faults are over: from then on `heal` and the healer say
 *  what is mended, started or let go, and nothing else may. */
export function scheduleInFaultPhase(
  cluster: FaultyCluster,
  delayMs: number,
  run: () => void,
): void {
  cluster.scheduler.at(cluster.nowMs + delayMs, () => {
    if (cluster.nowMs < cluster.plan.faultPhaseMs) run();
  });
}

/** A strike at one machine, which is drawn before anything else is. */
export function onRandomMachine(
  inject: (cluster: FaultyCluster, random: Random, machine: FaultyMachine) => void,
): Nemesis["inject"] {
  return (cluster, random) => inject(cluster, random, pick(random, [...cluster.machines.values()]));
}
