/** The plan of a run, drawn from its seed, so that each seed leaves out another part of the faults
 *  (swarm testing). */

import type { BuggifySite } from "../../../src/base/buggify.ts";
import type { Random } from "../../../src/base/random.ts";
import { DEFAULT_TIMINGS } from "../../../src/node/types.ts";
import type { RaftTimings } from "../../../src/raft/types.ts";
import type { Plan as ClusterPlan } from "../../../src/sim/cluster.ts";
import { CALM, type LinkQuality } from "../../../src/sim/network.ts";
import { between, pick, stream } from "../../../src/sim/random-streams.ts";
import type { LogLimits } from "../../../src/storage/types.ts";
import { type DiskQuality, FAST_DISK } from "./host.ts";

/** What a run is made of: a cluster, its troubles, and its clients. */
export interface Plan extends ClusterPlan {
  readonly disk: DiskQuality;
  /** How long faults strike, ms of the world; healing comes after. */
  readonly faultsMs: number;
  /** Where production code is nasty now and then: base/buggify.ts. */
  readonly buggified: readonly BuggifySite[];
  /** Names of the nemeses that strike in this run. */
  readonly nemeses: readonly string[];
  /** How many times as often as they say of themselves. */
  readonly strikes: number;
  /** It ends with the worst day (disaster-recovery.ts). */
  readonly worstDay: boolean;
  /** What part of all datagrams is lost after the faults, while all must go on. */
  readonly healingLoss: number;
  readonly clients: number;
  /** There are programs that use locks. */
  readonly locks: boolean;
  /** Each client's requests at a time. */
  readonly outstanding: number;
  /** Mean pause between a client's requests, ms. */
  readonly thinkMs: number;
}

/** A heartbeat, and election timeouts that are as many of them as in the defaults. */
export function timingsOf(heartbeatMs: number): RaftTimings {
  const shipped = DEFAULT_TIMINGS;
  return {
    heartbeatMs,
    electionMinMs: (heartbeatMs * shipped.electionMinMs) / shipped.heartbeatMs,
    electionMaxMs: (heartbeatMs * shipped.electionMaxMs) / shipped.heartbeatMs,
  };
}

/** Small segments and pages, so that their borders are crossed often and memory is used again; few
 *  sessions, so that some are forgotten. */
export const LIMITS: LogLimits = {
  minSegmentBytes: 16_384,
  maxSegmentBytes: 65_536,
  maxCacheBytes: 16_384,
  cachePageBytes: 4_096,
  maxSessions: 64,
};

/** Where half of all logs begin: the entries before are gone. */
const LATE_START = 101;

const BUGGIFY_PLACES: readonly BuggifySite[] = [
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
  wish: Partial<Plan> = {},
): Plan {
  const random = stream(seed, "plan");
  const timings = timingsOf(pick(random, [50, 50, 200, 1_000]));
  return {
    seed,
    nodes,
    faultsMs: timings.electionMaxMs * between(random, 50, 200),
    timings,
    quality: swarmQuality(random, timings.heartbeatMs),
    disk: maybe(random, 0.5) ? FAST_DISK : slowDisk(random, timings.electionMinMs),
    limits: {
      ...LIMITS,
      ...(maybe(random, 0.2) && { maxSessions: 4 }),
      ...(seed % 2 === 0 && { firstIndex: LATE_START }),
    },
    datagramBytes: pick(random, [1_200, 1_200, 9_000, 60_000]),
    buggified: maybe(random, 0.5)
      ? ["free small", ...BUGGIFY_PLACES.filter(() => maybe(random, 0.5))]
      : [],
    receiveBufferBytes: pick(random, [1_048_576, 1_048_576, 16_384]),
    nemeses: someOf(random, nemeses),
    strikes: 1,
    // Where elections are slow it takes as long as all the rest.
    worstDay: timings.heartbeatMs < 1_000 && maybe(stream(seed, "worst day?"), 0.4),
    healingLoss: pick(random, [0, 0, 0.1, 0.3]),
    clients: between(random, 1, 4),
    locks: seed % 3 !== 0,
    outstanding: pick(random, [1, 4, 16]),
    thinkMs: timings.heartbeatMs * pick(random, [0.5, 4, 20]),
    verbose: false,
    ...wish,
  };
}

function swarmQuality(random: Random, heartbeatMs: number): LinkQuality {
  const some = (most: number): number => (maybe(random, 0.5) ? random() * most : 0);
  return {
    ...CALM,
    delayMaxMs: heartbeatMs * pick(random, [0.01, 0.1, 0.5, 2]),
    loss: some(0.3),
    duplicate: some(0.2),
    lateDuplicate: some(0.02),
    lateMaxMs: heartbeatMs * 60,
    reorder: some(0.2),
    damage: some(0.05),
    truncate: some(0.02),
    datagramBytesMax: maybe(random, 0.1) ? 30_000 : CALM.datagramBytesMax,
    bytesPerMs: maybe(random, 0.2) ? between(random, 200, 2_000) : Infinity,
  };
}

function slowDisk(random: Random, electionMinMs: number): DiskQuality {
  return {
    syncMinMs: 0.2,
    syncMaxMs: electionMinMs * random() * 0.2,
    slow: random() * 0.02,
    slowMs: electionMinMs * 3,
  };
}

/** Few kinds of faults, half of them, or most: some bugs need calm between two blows. */
function someOf(random: Random, nemeses: readonly string[]): readonly string[] {
  const share = pick(random, [0.1, 0.25, 0.5]);
  return nemeses.filter(() => maybe(random, share));
}

function maybe(random: Random, probability: number): boolean {
  return random() < probability;
}
