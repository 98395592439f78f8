/**
 * Runs the simulation for a seed and adds up the results of many seeds. The command in run.ts, the
 * tests and the chaos campaigns use this file.
 */

import { badBlock } from "./nemesis/bad-blocks.ts";
import { NEMESES } from "./nemesis/index.ts";
import { type RunPlan, swarmPlan } from "./plan.ts";
import { type RunOutcome, type RunObserver, simulate } from "./simulation.ts";
import type { StateMachineEvent } from "./state-machine-workload.ts";
import type { StoreEvent } from "./store-servers.ts";

/** Overrides for the plan that is derived from a seed. */
export interface SeedOptions {
  readonly nodes?: number | undefined;
  /** The length of the fault phase, in election timeouts. */
  readonly elections?: number | undefined;
  /** The factor by which the default fault rate of every nemesis is multiplied. */
  readonly intensity?: number | undefined;
  readonly verbose?: boolean;
  /** Whether to use a light workload with a single slow client, for tests that must be quick. */
  readonly quiet?: boolean;
  /** Whether to run replicas of state machines even if the seed's plan has none. */
  readonly stateMachines?: boolean;
  /** Whether to run the key-value store. It replaces the replicas unless `stateMachines` is set. */
  readonly store?: boolean;
  /** Whether disk blocks go bad even if the seed's plan does not have that fault. */
  readonly badBlocks?: boolean;
  /** Whether the nodes cannot open `.commit`. Use it only for a seed without bad blocks. */
  readonly forbidsCommitFile?: boolean;
}

/** The result of a run, together with the settings that are needed to report and repeat it. */
export type SeedOutcome = RunOutcome & {
  /** The maximum election timeout of the run. */
  readonly electionMs: number;
  /** The shell command that repeats the run. */
  readonly command: string;
};

const NEMESIS_NAMES = NEMESES.map(({ name }) => name);

/**
 * Returns the default cluster size for `seed`. Most seeds get three nodes, and some get five or
 * seven.
 */
export function clusterSizeOf(seed: number): number {
  return [3, 3, 3, 5, 7][seed % 5] ?? 3;
}

/** Derives a plan from `seed`, applies `options` to it, and runs the simulation. */
export async function runSeed(
  seed: number,
  options: SeedOptions = {},
  observer: RunObserver = {},
): Promise<SeedOutcome> {
  const {
    elections,
    intensity = 1,
    verbose = false,
    quiet = false,
    stateMachines = false,
    store = false,
    badBlocks = false,
    forbidsCommitFile = false,
  } = options;
  const nodes = options.nodes ?? clusterSizeOf(seed);
  const drawn = swarmPlan(seed, nodes, NEMESIS_NAMES, { verbose, intensity });
  const { heartbeatMs, electionMaxMs } = drawn.timings;
  const plan: RunPlan = {
    ...drawn,
    forbidsCommitFile,
    ...(elections !== undefined && { faultPhaseMs: electionMaxMs * elections }),
    ...(quiet && { clients: 1, concurrency: 2, thinkTimeMs: heartbeatMs * 2, store: false }),
    ...(stateMachines && { stateMachines }),
    ...(store && { store, stateMachines }),
    ...(badBlocks && { nemeses: [...drawn.nemeses, badBlock.name] }),
  };
  const flags = Object.entries({
    seed,
    nodes: options.nodes,
    elections,
    intensity: options.intensity,
  })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => ` --${name} ${value}`);
  if (quiet) flags.push(" --quiet");
  if (stateMachines) flags.push(" --state-machines");
  if (store) flags.push(" --store");
  if (badBlocks) flags.push(" --bad-blocks");
  if (forbidsCommitFile) flags.push(" --no-commit-file");
  const outcome = await simulate(plan, observer);
  const command = `bun test/support/simulator/run.ts${flags.join("")}`;
  return { ...outcome, electionMs: electionMaxMs, command };
}

interface Failure {
  readonly seed: number;
  readonly command: string;
  readonly violations: readonly string[];
}

/** Accumulates the statistics and failures of many simulated runs. */
export class SwarmStats {
  readonly failures: Failure[] = [];
  seeds = 0;
  events = 0;
  /** The number of faults that the nemeses injected, by kind. */
  readonly majorFaults = new Map<string, number>();
  /** The number of faults that affected a single datagram, sync, call or client. */
  minorFaults = 0;
  /** The number of times that each interesting event happened to state machines and replicas. */
  readonly stateMachineEvents = new Map<StateMachineEvent, number>();
  /** The number of times that each interesting event happened to the key-value store. */
  readonly storeEvents = new Map<StoreEvent, number>();
  operations = 0;
  acknowledged = 0;
  /** The number of runs in which nemeses injected faults and a random quorum was then healed. */
  healed = 0;
  /** The number of runs counted in `healed` in which the quorum made progress in time. */
  livenessOk = 0;
  /** The longest time that a healed quorum needed for an election, in configured timeouts. */
  slowestElection = 0;

  /**
   * Adds the result of a run. Returns a failure report if the run had violations, and null
   * otherwise.
   */
  add(outcome: SeedOutcome): string | null {
    const { seed, liveness, violations, command } = outcome;
    this.seeds += 1;
    this.events += outcome.events;
    this.acknowledged += outcome.acknowledged;
    this.operations += outcome.operations;
    for (const [name, count] of outcome.majorFaults)
      this.majorFaults.set(name, (this.majorFaults.get(name) ?? 0) + count);
    for (const [name, count] of outcome.stateMachineEvents)
      this.stateMachineEvents.set(name, (this.stateMachineEvents.get(name) ?? 0) + count);
    for (const [name, count] of outcome.storeEvents)
      this.storeEvents.set(name, (this.storeEvents.get(name) ?? 0) + count);
    this.minorFaults += sum(outcome.minorFaults.values());
    if (liveness !== null && outcome.majorFaults.size > 0) {
      this.healed += 1;
      if (liveness.ok) this.livenessOk += 1;
      const elections = (liveness.electedAfterMs ?? 0) / outcome.electionMs;
      this.slowestElection = Math.max(this.slowestElection, elections);
    }
    if (violations.length === 0) return null;
    this.failures.push({ seed, command, violations });
    return `seed ${seed} (${command})\n  ${violations.join("\n  ")}`;
  }

  /** Returns the totals as a plain object that can be printed as JSON. */
  summary() {
    const { seeds, events, minorFaults, operations, acknowledged } = this;
    const { healed, livenessOk, slowestElection } = this;
    return {
      ...{ seeds, events, minorFaults, operations, acknowledged },
      ...{ healed, livenessOk, slowestElection },
      majorFaults: sum(this.majorFaults.values()),
      stateMachineEvents: Object.fromEntries(this.stateMachineEvents),
      storeEvents: Object.fromEntries(this.storeEvents),
      violations: this.failures.length,
      failures: this.failures.map(
        ({ seed, command, violations }) => `seed ${seed}: ${violations[0]} (${command})`,
      ),
    };
  }
}

/** The totals of many runs, as `run.ts --json` prints them. */
export type SwarmSummary = ReturnType<SwarmStats["summary"]>;

function sum(numbers: Iterable<number>): number {
  let total = 0;
  for (const number of numbers) total += number;
  return total;
}
