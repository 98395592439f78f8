/**
 * Defines a nemesis, which is Jepsen's term for a component that injects faults. Faults of single
 * datagrams and syncs are configured separately, in `LinkQuality` and `DiskQuality`.
 */

import type { Random } from "../../../../src/base/random.ts";
import { pick } from "../../../../src/teaching/simulator/random-streams.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { FaultyMachine } from "../faulty-machine.ts";
import type { Observations } from "../invariants/invariant.ts";

/** A source of one kind of fault, such as partitions or power cuts. */
export interface Nemesis {
  /**
   * The name of the nemesis. It also seeds the nemesis's random stream, so renaming it changes
   * runs.
   */
  readonly name: string;
  /** The mean time between two faults, in election timeouts. */
  readonly meanIntervalElections: number;
  /**
   * Injects one fault that the cluster must tolerate, and counts it with `recordFault`. If the
   * fault is temporary, this function also schedules its end.
   */
  readonly inject: (cluster: FaultyCluster, random: Random, observations: Observations) => void;
  /** Undoes the faults of this nemesis that are still active when the fault phase ends. */
  readonly heal?: (cluster: FaultyCluster) => void;
}

/**
 * Runs `run` after `delayMs`, unless the fault phase has ended by then. After the fault phase, only
 * `Nemesis.heal` and the liveness checker may heal links or start machines.
 */
export function scheduleInFaultPhase(
  cluster: FaultyCluster,
  delayMs: number,
  run: () => void,
): void {
  cluster.scheduler.at(cluster.nowMs + delayMs, () => {
    if (cluster.nowMs < cluster.plan.faultPhaseMs) run();
  });
}

/** Wraps `inject` so that it receives a random machine. The machine is the first random draw. */
export function onRandomMachine(
  inject: (cluster: FaultyCluster, random: Random, machine: FaultyMachine) => void,
): Nemesis["inject"] {
  return (cluster, random) => inject(cluster, random, pick(random, [...cluster.machines.values()]));
}
