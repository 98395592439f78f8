/** Lists all nemeses and schedules their faults. */

import { setBuggify, type BuggifySite } from "../../../../src/base/buggify.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import type { Observations } from "../invariants/invariant.ts";
import { ln } from "../ln.ts";
import { attacker } from "./attacker.ts";
import * as clocks from "./clocks.ts";
import * as corruption from "./corruption.ts";
import * as disks from "./disks.ts";
import * as processes from "./processes.ts";
import { flapping, isolatedLeader, partition } from "./network.ts";
import { badBlock } from "./bad-blocks.ts";
import { badLinks } from "./bad-links.ts";
import { learner, operatorStop, removal, transfer, trim } from "./admin.ts";
import { duplicateId, foreignCluster, garbage } from "./outsiders.ts";
import { slowCluster } from "./slowness.ts";
import type { Nemesis } from "./nemesis.ts";

/** All nemeses. Their order determines which ones a seed enables. */
export const NEMESES: readonly Nemesis[] = [
  processes.crash,
  processes.powerCut,
  processes.crashAtDiskOperation,
  partition,
  flapping,
  badLinks,
  disks.diskError,
  disks.killThenPowerCut,
  disks.fullDisk,
  disks.slowDisk,
  processes.pause,
  processes.gracefulShutdown,
  clocks.clockRate,
  clocks.wallClockJump,
  corruption.bitRot,
  corruption.slotCorruption,
  corruption.headerCorruption,
  disks.wipe,
  learner,
  removal,
  transfer,
  operatorStop,
  foreignCluster,
  duplicateId,
  attacker,
  garbage,
  isolatedLeader,
  trim,
  slowCluster,
  badBlock,
];

/**
 * The probability that an enabled buggify site takes its rare path, each time that it is reached.
 */
const BUGGIFY_PROBABILITY: Readonly<Record<BuggifySite, number>> = {
  "small batch": 0.2,
  "early segment": 0.01,
  "short read": 0.3,
  "short step": 0.2,
  "small append": 0.2,
  "slow catch-up": 0.5,
  "busy append": 0.02,
  "busy read": 0.02,
  "needless transfer": 0.000_5,
  "early discard": 0.2,
  "early cleaning": 0.7,
  "early revocation": 1,
  "fixed timeout": 1,
  "free small buffer": 1,
};

/**
 * Starts the nemeses and buggify sites of the cluster's plan. Each nemesis injects faults at random
 * intervals until `untilMs`, and then heals them.
 */
export function startNemeses(observations: Observations, untilMs: number): void {
  const { cluster } = observations;
  enableBuggify(cluster);
  cluster.scheduler.at(untilMs, () => setBuggify(null));
  for (const nemesis of NEMESES) {
    if (!cluster.plan.nemeses.includes(nemesis.name)) continue;
    const random = cluster.randomStream(nemesis.name);
    const scheduleNext = (): void => {
      const meanIntervalMs =
        (nemesis.meanIntervalElections * cluster.electionTimeoutMs) / cluster.plan.intensity;
      const pauseMs = -ln(1 - random()) * meanIntervalMs;
      const atMs = cluster.nowMs + pauseMs;
      if (atMs >= untilMs) return;
      cluster.scheduler.at(atMs, () => {
        nemesis.inject(cluster, random, observations);
        scheduleNext();
      });
    };
    scheduleNext();
    cluster.scheduler.at(untilMs, () => nemesis.heal?.(cluster));
  }
}

function enableBuggify(cluster: FaultyCluster): void {
  const { buggifySites } = cluster.plan;
  if (buggifySites.length === 0) return setBuggify(null);
  const random = cluster.randomStream("nasty");
  const sites = new Set(buggifySites);
  setBuggify((site) => {
    if (!sites.has(site) || cluster.isCheckingInvariants) return false;
    const probability = BUGGIFY_PROBABILITY[site];
    // Do not count a site that is always active as a fault.
    if (probability === 1) return true;
    if (random() >= probability) return false;
    cluster.recordFault(`buggify: ${site}`);
    return true;
  });
}
