/** What troubles a cluster on purpose. Faults of single datagrams and slow syncs are not here: they
 *  are qualities of links and disks. */

import type { Random } from "../../../../src/base/random.ts";
import { pick } from "../../../../src/sim/random-streams.ts";
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../host.ts";

export interface Nemesis {
  /** "partition", "power cut": also the name of its stream of chance. */
  readonly name: string;
  /** Mean time between two strikes, in election timeouts. */
  readonly everyElections: number;
  /** Strikes once, now or over a time, within what the promises cover; counts what it did by
   *  `cluster.count`. It undoes by itself whatever must not last. */
  readonly strike: (cluster: Cluster, random: Random) => void;
  /** The faults are over: whatever it still holds up is let go. */
  readonly relent?: (cluster: Cluster) => void;
}

/** Runs in so many ms, but not once the faults are over: from then on `relent` and the healer say
 *  what is mended, started or let go, and nothing else may. */
export function later(cluster: Cluster, delayMs: number, run: () => void): void {
  cluster.schedule.at(cluster.nowMs + delayMs, () => {
    if (cluster.nowMs < cluster.plan.faultsMs) run();
  });
}

/** A strike at one machine, which is drawn before anything else is. */
export function atOneMachine(
  strike: (cluster: Cluster, random: Random, machine: Machine) => void,
): Nemesis["strike"] {
  return (cluster, random) => strike(cluster, random, pick(random, [...cluster.machines.values()]));
}
