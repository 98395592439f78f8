/**
 * Makes a whole cluster slow, so that its election timeouts must adapt. The durations in the
 * comments apply to the default timings, and scale with the configured election timeout.
 */

import type { Random } from "../../../../src/base/random.ts";
import { HEALTHY_LINK } from "../../../../src/teaching/simulator/network.ts";
import { pick } from "../../../../src/teaching/simulator/random-streams.ts";
import type { FaultyCluster } from "../faulty-cluster.ts";
import { type DiskQuality, FAST_DISK } from "../faulty-machine.ts";
import type { Nemesis } from "./nemesis.ts";

/** Starts a condition that lasts until `untilMs`. */
type SlowCondition = (cluster: FaultyCluster, random: Random, untilMs: number) => void;

/** The interval between two stalls or freezes, in shortest election timeouts (3 s). */
const PERIOD_TIMEOUTS = 12;

/** Returns a disk on which every sync takes `syncMs`, or up to 2% longer. */
export function diskWithSyncsOf(syncMs: number): DiskQuality {
  return { ...FAST_DISK, minSyncMs: syncMs, maxSyncMs: 1.02 * syncMs };
}

function slowSyncs(timeouts: number): SlowCondition {
  return ({ machines, plan, scheduler }, _random, untilMs) => {
    for (const machine of machines.values()) {
      machine.diskQuality = diskWithSyncsOf(timeouts * plan.timings.electionMinMs);
      scheduler.at(untilMs, () => (machine.diskQuality = plan.disk));
    }
  };
}

/** Adds jitter of 40 ms and 2% loss, and drops all datagrams for 600 ms every 3 s. */
const stallingNetwork: SlowCondition = ({ network, plan, scheduler, nowMs }, random, untilMs) => {
  const { electionMinMs } = plan.timings;
  const jittery = { ...HEALTHY_LINK, maxDelayMs: 0.16 * electionMinMs, loss: 0.02 };
  const [stallMs, periodMs] = [2.4 * electionMinMs, PERIOD_TIMEOUTS * electionMinMs];
  network.quality = jittery;
  for (let atMs = nowMs + random() * periodMs; atMs + stallMs < untilMs; atMs += periodMs) {
    scheduler.at(atMs, () => (network.quality = { ...jittery, loss: 1 }));
    scheduler.at(atMs + stallMs, () => (network.quality = jittery));
  }
  scheduler.at(untilMs, () => (network.quality = plan.linkQuality));
};

/** Freezes each node for 0.5 s every 3 s, at a phase of its own. */
const freezes: SlowCondition = ({ machines, plan, scheduler, nowMs }, random, untilMs) => {
  const { electionMinMs } = plan.timings;
  const [freezeMs, periodMs] = [2 * electionMinMs, PERIOD_TIMEOUTS * electionMinMs];
  for (const machine of machines.values())
    for (let atMs = nowMs + random() * periodMs; atMs + freezeMs < untilMs; atMs += periodMs) {
      scheduler.at(atMs, () => machine.process?.pause());
      scheduler.at(atMs + freezeMs, () => machine.process?.resume());
    }
};

/** The conditions under which a cluster must keep its leader once it has adapted. */
export const SLOW_CONDITIONS = {
  "syncs of 1 s": slowSyncs(4),
  "syncs of 2 s": slowSyncs(8),
  "a stalling network": stallingNetwork,
  "freezing nodes": freezes,
} as const;

/** Applies one of the `SLOW_CONDITIONS` for up to 30 election timeouts. */
export const slowCluster: Nemesis = {
  name: "slow cluster",
  meanIntervalElections: 60,
  inject(cluster, random) {
    const { nowMs, electionTimeoutMs, plan } = cluster;
    const [name, start] = pick(random, Object.entries(SLOW_CONDITIONS));
    cluster.recordFault("slow cluster", `the cluster has ${name}`);
    start(cluster, random, Math.min(nowMs + electionTimeoutMs * 30 * random(), plan.faultPhaseMs));
  },
};
