/**
 * Derives the settings of a simulated run from its seed. Each seed enables a different subset of
 * the faults, which is known as swarm testing.
 */

import type { BuggifySite } from "../../../src/base/buggify.ts";
import type { Random } from "../../../src/base/random.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { RaftTimings } from "../../../src/raft/types.ts";
import type { ClusterPlan } from "../../../src/teaching/simulator/cluster.ts";
import { HEALTHY_LINK, type LinkQuality } from "../../../src/teaching/simulator/network.ts";
import {
  between,
  pick,
  createRandomStream,
} from "../../../src/teaching/simulator/random-streams.ts";
import type { LogLimits } from "../../../src/storage/types.ts";
import { type DiskQuality, FAST_DISK } from "./faulty-machine.ts";
import { badBlock } from "./nemesis/bad-blocks.ts";
import { slowCluster } from "./nemesis/slowness.ts";

/** The settings of one simulated run, which cover the cluster, the faults and the workload. */
export interface RunPlan extends ClusterPlan {
  readonly disk: DiskQuality;
  /** Whether the nodes cannot open `.commit`. They then miss the losses that bad blocks cause. */
  readonly forbidsCommitFile?: boolean;
  /** The length of the fault phase in simulated time. The cluster is healed afterward. */
  readonly faultPhaseMs: number;
  /**
   * The enabled buggify sites, where the production code sometimes takes a rare path on purpose
   * (src/base/buggify.ts).
   */
  readonly buggifySites: readonly BuggifySite[];
  /** The names of the nemeses that inject faults in this run. */
  readonly nemeses: readonly string[];
  /** The factor by which the default fault rate of every nemesis is multiplied. */
  readonly intensity: number;
  /** Whether the run ends with the disaster recovery scenario (disaster-recovery.ts). */
  readonly disasterRecovery: boolean;
  /**
   * The fraction of datagrams that are still lost after the fault phase, during the liveness
   * checks.
   */
  readonly healingLoss: number;
  /** The number of clients that append and read entries. */
  readonly clients: number;
  /** Whether clients use locks (lock-workload.ts). `stateMachines` and `store` exclude them. */
  readonly locks: boolean;
  /** Whether the run includes replicas of state machines (state-machine-workload.ts). */
  readonly stateMachines: boolean;
  /** Whether the run has the store, for store-workload.ts or for the snapshots of replicas. */
  readonly store: boolean;
  /** The number of requests that each client can have in flight. */
  readonly concurrency: number;
  /** The mean pause before each request of a client. */
  readonly thinkTimeMs: number;
}

/**
 * Returns Raft timings with the given heartbeat interval. The election timeouts keep their default
 * ratio to the heartbeat interval.
 */
export function timingsOf(heartbeatMs: number): RaftTimings {
  const defaults = DEFAULT_TIMINGS;
  return {
    heartbeatMs,
    electionMinMs: (heartbeatMs * defaults.electionMinMs) / defaults.heartbeatMs,
    electionMaxMs: (heartbeatMs * defaults.electionMaxMs) / defaults.heartbeatMs,
  };
}

/**
 * Small log limits, so that runs often cross segment and page boundaries, reuse cache memory, and
 * evict sessions.
 */
export const SMALL_LOG_LIMITS: LogLimits = {
  minSegmentBytes: 16_384,
  maxSegmentBytes: 65_536,
  maxCacheBytes: 16_384,
  cachePageBytes: 4_096,
  maxSessions: 64,
};

/** The first log index in runs with an even seed. Those logs start as if they had been trimmed. */
const TRIMMED_FIRST_INDEX = 101;

const OPTIONAL_BUGGIFY_SITES: readonly BuggifySite[] = [
  "small batch",
  "early segment",
  "short read",
  "small append",
  "slow catch-up",
  "busy append",
  "busy read",
  "needless transfer",
  "short step",
  "early discard",
];

/**
 * Derives the plan of a run from `seed`.
 *
 * @param nemeses - The names of all nemeses, of which the plan enables a random subset.
 */
export function swarmPlan(
  seed: number,
  nodes: number,
  nemeses: readonly string[],
  overrides: Partial<RunPlan> = {},
): RunPlan {
  const random = createRandomStream(seed, "plan");
  const timings = timingsOf(pick(random, [50, 50, 200, 1_000]));
  const plan: RunPlan = {
    seed,
    nodes,
    faultPhaseMs: timings.electionMaxMs * between(random, 50, 200),
    timings,
    linkQuality: {
      ...drawLinkQuality(random, timings.heartbeatMs),
      maxQueueMs: pick(createRandomStream(seed, "queue depth"), [50, 300, 1_500]),
    },
    disk: withProbability(random, 0.5) ? FAST_DISK : drawSlowDisk(random, timings.electionMinMs),
    limits: {
      ...SMALL_LOG_LIMITS,
      ...(withProbability(random, 0.2) && { maxSessions: 4 }),
      ...(seed % 2 === 0 && { firstIndex: TRIMMED_FIRST_INDEX }),
    },
    maxDatagramBytes: pick(random, [1_200, 1_200, 9_000, 60_000]),
    buggifySites: withProbability(random, 0.5)
      ? ["free small buffer", ...OPTIONAL_BUGGIFY_SITES.filter(() => withProbability(random, 0.5))]
      : [],
    receiveBufferBytes: pick(random, [1_048_576, 1_048_576, 16_384]),
    nemeses: [
      ...drawNemeses(
        random,
        nemeses.filter((name) => name !== slowCluster.name && name !== badBlock.name),
      ),
      ...(withProbability(createRandomStream(seed, "corrupt blocks?"), 0.4) ? [badBlock.name] : []),
    ],
    intensity: 1,
    // Skip disaster recovery if elections are slow, because it would take as long as the rest of
    // the run.
    disasterRecovery:
      timings.heartbeatMs < 1_000 && withProbability(createRandomStream(seed, "worst day?"), 0.4),
    healingLoss: pick(random, [0, 0, 0.1, 0.3]),
    clients: between(random, 1, 4),
    locks: timings.heartbeatMs < 1_000,
    stateMachines: withProbability(createRandomStream(seed, "state machines?"), 0.4),
    // Skip the store if elections are slow, because the timers of its servers do not slow down.
    store: timings.heartbeatMs < 1_000 && withProbability(createRandomStream(seed, "store?"), 0.6),
    concurrency: pick(random, [1, 4, 16]),
    thinkTimeMs: timings.heartbeatMs * pick(random, [0.5, 4, 20]),
    verbose: false,
  };
  // No run writes enough to reach the default size limit, so some clean their logs regardless.
  const cleansEarly = withProbability(createRandomStream(seed, "cleanings?"), 0.4);
  const buggifySites = [...plan.buggifySites, ...(cleansEarly ? ["early cleaning" as const] : [])];
  // Few leaders last as long as the lease of a put normally outlives its key.
  buggifySites.push("early revocation");
  // Adapted timeouts prevent most elections, and elections are where most bugs are. Only a third of
  // the runs therefore adapt during the fault phase, and those runs also get a slow cluster.
  return withProbability(createRandomStream(seed, "adaptive timeouts?"), 1 / 3)
    ? { ...plan, buggifySites, nemeses: [...plan.nemeses, slowCluster.name], ...overrides }
    : { ...plan, buggifySites: [...buggifySites, "fixed timeout"], ...overrides };
}

function drawLinkQuality(random: Random, heartbeatMs: number): LinkQuality {
  const zeroOrUpTo = (max: number): number => (withProbability(random, 0.5) ? random() * max : 0);
  return {
    ...HEALTHY_LINK,
    maxDelayMs: heartbeatMs * pick(random, [0.01, 0.1, 0.5, 2]),
    loss: zeroOrUpTo(0.3),
    duplicate: zeroOrUpTo(0.2),
    lateDuplicate: zeroOrUpTo(0.02),
    maxLateDelayMs: heartbeatMs * 60,
    reorder: zeroOrUpTo(0.2),
    corrupt: zeroOrUpTo(0.05),
    truncate: zeroOrUpTo(0.02),
    maxDatagramBytes: withProbability(random, 0.1) ? 30_000 : HEALTHY_LINK.maxDatagramBytes,
    bytesPerMs: withProbability(random, 0.2) ? between(random, 200, 2_000) : Infinity,
  };
}

function drawSlowDisk(random: Random, electionMinMs: number): DiskQuality {
  return {
    minSyncMs: 0.2,
    maxSyncMs: electionMinMs * random() * 0.2,
    slowProbability: random() * 0.02,
    maxSlowSyncMs: electionMinMs * 3,
  };
}

/**
 * Picks about 10%, 25% or 50% of the nemeses. Runs with few nemeses are useful, because some bugs
 * appear only if there is a quiet period between two faults.
 */
function drawNemeses(random: Random, nemeses: readonly string[]): readonly string[] {
  const share = pick(random, [0.1, 0.25, 0.5]);
  return nemeses.filter(() => withProbability(random, share));
}

function withProbability(random: Random, probability: number): boolean {
  return random() < probability;
}
