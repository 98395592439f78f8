/** All nemeses, and how they are set to work. */

import { setBuggify, type BuggifySite } from "../../../../src/base/buggify.ts";
import type { Cluster } from "../cluster.ts";
import { ln } from "../ln.ts";
import { attacker } from "./attacker.ts";
import * as disks from "./disks.ts";
import * as processes from "./processes.ts";
import { badLinks, flapping, leaderAside, partition } from "./network.ts";
import { learner, operatorStop, removal, transfer, trim } from "./orders.ts";
import { doubledId, foreignCluster, garbage } from "./strangers.ts";
import type { Nemesis } from "./nemesis.ts";

export const NEMESES: readonly Nemesis[] = [
  processes.crash,
  processes.powerCut,
  processes.crashInTurn,
  partition,
  flapping,
  badLinks,
  disks.diskError,
  disks.killThenPower,
  disks.fullDisk,
  disks.slowDisk,
  processes.pause,
  processes.orderlyStop,
  processes.clockRate,
  processes.wallJump,
  disks.bitRot,
  disks.slotRot,
  disks.headRot,
  disks.wipe,
  learner,
  removal,
  transfer,
  operatorStop,
  foreignCluster,
  doubledId,
  attacker,
  garbage,
  leaderAside,
  trim,
];

/** How often production code is nasty at a place, per chance that it has. */
const BUGGIFY_SHARE: Readonly<Record<BuggifySite, number>> = {
  "small batch": 0.2,
  "early segment": 0.01,
  "short read": 0.3,
  "short step": 0.2,
  "small append": 0.2,
  "slow catch-up": 0.5,
  "busy append": 0.02,
  "busy read": 0.02,
  yield: 0.000_5,
  "early trim": 0.2,
  "free small": 1,
};

/** Sets those of the plan to work until `untilMs`; they relent then. */
export function unleash(cluster: Cluster, untilMs: number): void {
  buggifyLike(cluster);
  cluster.schedule.at(untilMs, () => setBuggify(null));
  for (const nemesis of NEMESES) {
    if (!cluster.plan.nemeses.includes(nemesis.name)) continue;
    const random = cluster.stream(nemesis.name);
    const again = (): void => {
      const everyMs = (nemesis.everyElections * cluster.electionMs) / cluster.plan.strikes;
      const pauseMs = -ln(1 - random()) * everyMs;
      const atMs = cluster.nowMs + pauseMs;
      if (atMs >= untilMs) return;
      cluster.schedule.at(atMs, () => {
        nemesis.strike(cluster, random);
        again();
      });
    };
    again();
    cluster.schedule.at(untilMs, () => nemesis.relent?.(cluster));
  }
}

function buggifyLike(cluster: Cluster): void {
  const { buggified } = cluster.plan;
  if (buggified.length === 0) return setBuggify(null);
  const random = cluster.stream("nasty");
  const places = new Set(buggified);
  setBuggify((place) => {
    if (!places.has(place) || cluster.isWatched) return false;
    const share = BUGGIFY_SHARE[place];
    // What always is so is no fault of its own.
    if (share === 1) return true;
    if (random() >= share) return false;
    cluster.count(`nasty: ${place}`);
    return true;
  });
}
