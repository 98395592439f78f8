/** Seeds and what they add up to: for the hand tool, the tests and the scoreboard. */

import { NEMESES } from "./nemesis/index.ts";
import { type RunPlan, swarmPlan } from "./plan.ts";
import { type RunOutcome, type RunObserver, simulate } from "./simulation.ts";

export interface SeedOptions {
  readonly nodes?: number | undefined;
  /** How long faults strike, election timeouts. */
  readonly elections?: number | undefined;
  /** How many times as often as usual nemeses strike. */
  readonly intensity?: number | undefined;
  readonly verbose?: boolean;
  /** Few clients, who think for long: for tests that must be quick. */
  readonly quiet?: boolean;
}

/** A run, and how it was asked for. */
export type SeedOutcome = RunOutcome & {
  readonly nodes: number;
  /** The longest election timeout, ms. */
  readonly electionMs: number;
  readonly command: string;
};

const NEMESIS_NAMES = NEMESES.map(({ name }) => name);

/** The size of a seed's cluster: mostly three nodes. */
export function clusterSizeOf(seed: number): number {
  return [3, 3, 3, 5, 7][seed % 5] ?? 3;
}

export async function runSeed(
  seed: number,
  options: SeedOptions = {},
  observer: RunObserver = {},
): Promise<SeedOutcome> {
  const { elections, intensity: intensity = 1, verbose = false, quiet = false } = options;
  const nodes = options.nodes ?? clusterSizeOf(seed);
  const drawn = swarmPlan(seed, nodes, NEMESIS_NAMES, { verbose, intensity });
  const { heartbeatMs, electionMaxMs } = drawn.timings;
  const plan: RunPlan = {
    ...drawn,
    ...(elections !== undefined && { faultPhaseMs: electionMaxMs * elections }),
    ...(quiet && { clients: 1, concurrency: 2, thinkTimeMs: heartbeatMs * 2 }),
  };
  const flags = Object.entries({
    seed,
    nodes: options.nodes,
    elections,
    intensity: options.intensity,
  })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => ` --${name} ${value}`);
  const outcome = await simulate(plan, observer);
  const command = `bun test/support/simulator/run.ts${flags.join("")}${quiet ? " --quiet" : ""}`;
  return { ...outcome, nodes, electionMs: electionMaxMs, command };
}

interface Failure {
  readonly seed: number;
  readonly command: string;
  readonly violations: readonly string[];
}

/** What many runs add up to. */
export class SwarmStats {
  readonly failures: Failure[] = [];
  /** Cluster-hours by the number of nodes. */
  readonly hours = new Map<number, number>();
  seeds = 0;
  events = 0;
  /** What nemeses did, by kind. */
  readonly majorFaults = new Map<string, number>();
  /** What befell single datagrams, syncs, calls and programs. */
  minorFaults = 0;
  operations = 0;
  acknowledged = 0;
  /** Runs in which nemeses struck and a random quorum was healed, and those in which it went on. */
  healed = 0;
  livenessOk = 0;
  /** After the healing of a quorum, in election timeouts. */
  slowestElection = 0;

  /** A sentence when something broke. */
  add(outcome: SeedOutcome): string | null {
    const { seed, nodes, simulatedMs, liveness, violations, command } = outcome;
    this.seeds += 1;
    this.events += outcome.events;
    this.acknowledged += outcome.acknowledged;
    this.operations += outcome.operations;
    this.hours.set(nodes, (this.hours.get(nodes) ?? 0) + simulatedMs / 3_600_000);
    for (const [name, count] of outcome.majorFaults)
      this.majorFaults.set(name, (this.majorFaults.get(name) ?? 0) + count);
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

  get simulatedHours(): number {
    return sum(this.hours.values());
  }

  summary() {
    const { seeds, simulatedHours, events, minorFaults, operations, acknowledged } = this;
    const { healed, livenessOk, slowestElection } = this;
    return {
      ...{ seeds, simulatedHours, events, minorFaults, operations, acknowledged },
      ...{ healed, livenessOk, slowestElection },
      hours: Object.fromEntries(this.hours) as Readonly<Record<string, number>>,
      majorFaults: sum(this.majorFaults.values()),
      violations: this.failures.length,
      failures: this.failures.map(
        ({ seed, command, violations }) => `seed ${seed}: ${violations[0]} (${command})`,
      ),
    };
  }
}

/** What `run.ts --json` prints. */
export type SwarmSummary = ReturnType<SwarmStats["summary"]>;

function sum(numbers: Iterable<number>): number {
  let total = 0;
  for (const number of numbers) total += number;
  return total;
}
