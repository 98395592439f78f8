/** The plan of a run, drawn from its seed, so that each seed leaves out another part of the faults
 *  (swarm testing). */

import type { BuggifySite } from "../../../src/base/buggify.ts";
import type { Random } from "../../../src/base/random.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { RaftTimings } from "../../../src/raft/types.ts";
import type { ClusterPlan } from "../../../src/sim/cluster.ts";
import { HEALTHY_LINK, type LinkQuality } from "../../../src/sim/network.ts";
import { between, pick, createRandomStream } from "../../../src/sim/random-streams.ts";
import type { LogLimits } from "../../../src/storage/types.ts";
import { type DiskQuality, FAST_DISK } from "./faulty-machine.ts";

/** What a run is made of: a cluster, its troubles, and its clients. */
export interface RunPlan extends ClusterPlan {
  readonly disk: DiskQuality;
  /** How long faults strike, ms of the world; healing comes after. */
  readonly faultPhaseMs: number;
  /** Where production code is nasty now and then: base/buggify.ts. */
  readonly buggifySites: readonly BuggifySite[];
  /** Names of the nemeses that strike in this run. */
  readonly nemeses: readonly string[];
  /** How many times as often as they say of themselves. */
  readonly intensity: number;
  /** It ends with the worst day (disaster-recovery.ts). */
  readonly disasterRecovery: boolean;
  /** What part of all datagrams is lost after the faults, while all must go on. */
  readonly healingLoss: number;
  readonly clients: number;
  /** There are programs that use locks. */
  readonly locks: boolean;
  /** Each client's requests at a time. */
  readonly concurrency: number;
  /** Mean pause between a client's requests, ms. */
  readonly thinkTimeMs: number;
}

/** A heartbeat, and election timeouts that are as many of them as in the defaults. */
export function timingsOf(heartbeatMs: number): RaftTimings {
  const defaults = DEFAULT_TIMINGS;
  return {
    heartbeatMs,
    electionMinMs: (heartbeatMs * defaults.electionMinMs) / defaults.heartbeatMs,
    electionMaxMs: (heartbeatMs * defaults.electionMaxMs) / defaults.heartbeatMs,
  };
}

/** Small segments and pages, so that their borders are crossed often and memory is used again; few
 *  sessions, so that some are forgotten. */
export const SMALL_LOG_LIMITS: LogLimits = {
  minSegmentBytes: 16_384,
  maxSegmentBytes: 65_536,
  maxCacheBytes: 16_384,
  cachePageBytes: 4_096,
  maxSessions: 64,
};

/** Where half of all logs begin: the entries before are gone. */
const TRIMMED_FIRST_INDEX = 101;

const OPTIONAL_BUGGIFY_SITES: readonly BuggifySite[] = [
  "small batch",
  "early segment",
  "short read",
  "small append",
  "slow catch-up",
  "busy append",
  "busy read",
  "yield",
  "short step",
  "early trim",
];

/** The plan of a seed. `nemeses`: all that there are. */
export function swarmPlan(
  seed: number,
  nodes: number,
  nemeses: readonly string[],
  overrides: Partial<RunPlan> = {},
): RunPlan {
  const random = createRandomStream(seed, "plan");
  const timings = timingsOf(pick(random, [50, 50, 200, 1_000]));
  return {
    seed,
    nodes,
    faultPhaseMs: timings.electionMaxMs * between(random, 50, 200),
    timings,
    linkQuality: drawLinkQuality(random, timings.heartbeatMs),
    disk: withProbability(random, 0.5) ? FAST_DISK : drawSlowDisk(random, timings.electionMinMs),
    limits: {
      ...SMALL_LOG_LIMITS,
      ...(withProbability(random, 0.2) && { maxSessions: 4 }),
      ...(seed % 2 === 0 && { firstIndex: TRIMMED_FIRST_INDEX }),
    },
    maxDatagramBytes: pick(random, [1_200, 1_200, 9_000, 60_000]),
    buggifySites: withProbability(random, 0.5)
      ? ["free small", ...OPTIONAL_BUGGIFY_SITES.filter(() => withProbability(random, 0.5))]
      : [],
    receiveBufferBytes: pick(random, [1_048_576, 1_048_576, 16_384]),
    nemeses: drawNemeses(random, nemeses),
    intensity: 1,
    // Where elections are slow it takes as long as all the rest.
    disasterRecovery:
      timings.heartbeatMs < 1_000 && withProbability(createRandomStream(seed, "worst day?"), 0.4),
    healingLoss: pick(random, [0, 0, 0.1, 0.3]),
    clients: between(random, 1, 4),
    locks: seed % 3 !== 0,
    concurrency: pick(random, [1, 4, 16]),
    thinkTimeMs: timings.heartbeatMs * pick(random, [0.5, 4, 20]),
    verbose: false,
    ...overrides,
  };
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

/** Few kinds of faults, half of them, or most: some bugs need calm between two blows. */
function drawNemeses(random: Random, nemeses: readonly string[]): readonly string[] {
  const share = pick(random, [0.1, 0.25, 0.5]);
  return nemeses.filter(() => withProbability(random, share));
}

function withProbability(random: Random, probability: number): boolean {
  return random() < probability;
}
