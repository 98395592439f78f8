/** Seeds and what they add up to: for the hand tool, the tests and the scoreboard. */

import { NEMESES } from "./nemesis/index.ts";
import { type Plan, swarmPlan } from "./plan.ts";
import { type RunOutcome, type RunWatcher, simulate } from "./simulation.ts";

export interface SeedWish {
  readonly nodes?: number | undefined;
  /** How long faults strike, election timeouts. */
  readonly elections?: number | undefined;
  /** How many times as often as usual nemeses strike. */
  readonly strikes?: number | undefined;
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

const NAMES = NEMESES.map(({ name }) => name);

/** The size of a seed's cluster: mostly three nodes. */
export function nodesOf(seed: number): number {
  return [3, 3, 3, 5, 7][seed % 5] ?? 3;
}

export async function runSeed(
  seed: number,
  wish: SeedWish = {},
  watcher: RunWatcher = {},
): Promise<SeedOutcome> {
  const { elections, strikes = 1, verbose = false, quiet = false } = wish;
  const nodes = wish.nodes ?? nodesOf(seed);
  const drawn = swarmPlan(seed, nodes, NAMES, { verbose, strikes });
  const { heartbeatMs, electionMaxMs } = drawn.timings;
  const plan: Plan = {
    ...drawn,
    ...(elections !== undefined && { faultsMs: electionMaxMs * elections }),
    ...(quiet && { clients: 1, outstanding: 2, thinkMs: heartbeatMs * 2 }),
  };
  const flags = Object.entries({ seed, nodes: wish.nodes, elections, strikes: wish.strikes })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => ` --${name} ${value}`);
  const outcome = await simulate(plan, watcher);
  const command = `bun test/support/simulator/run.ts${flags.join("")}${quiet ? " --quiet" : ""}`;
  return { ...outcome, nodes, electionMs: electionMaxMs, command };
}

interface Failure {
  readonly seed: number;
  readonly command: string;
  readonly violations: readonly string[];
}

/** What many runs add up to. */
export class Tally {
  readonly failures: Failure[] = [];
  /** Cluster-hours by the number of nodes. */
  readonly hours = new Map<number, number>();
  seeds = 0;
  events = 0;
  /** What nemeses did, by kind. */
  readonly strikes = new Map<string, number>();
  /** What befell single datagrams, syncs, calls and programs. */
  faults = 0;
  operations = 0;
  acknowledged = 0;
  /** Runs in which nemeses struck and a random quorum was healed, and those in which it went on. */
  healed = 0;
  livenessOk = 0;
  /** After the healing of a quorum, in election timeouts. */
  slowestElection = 0;

  /** A sentence when something broke. */
  add(outcome: SeedOutcome): string | null {
    const { seed, nodes, worldMs, liveness, violations, command } = outcome;
    this.seeds += 1;
    this.events += outcome.events;
    this.acknowledged += outcome.acknowledged;
    this.operations += outcome.operations;
    this.hours.set(nodes, (this.hours.get(nodes) ?? 0) + worldMs / 3_600_000);
    for (const [name, count] of outcome.strikes)
      this.strikes.set(name, (this.strikes.get(name) ?? 0) + count);
    this.faults += sum(outcome.faults.values());
    if (liveness !== null && outcome.strikes.size > 0) {
      this.healed += 1;
      if (liveness.ok) this.livenessOk += 1;
      const elections = (liveness.electedAfterMs ?? 0) / outcome.electionMs;
      this.slowestElection = Math.max(this.slowestElection, elections);
    }
    if (violations.length === 0) return null;
    this.failures.push({ seed, command, violations });
    return `seed ${seed} (${command})\n  ${violations.join("\n  ")}`;
  }

  get worldHours(): number {
    return sum(this.hours.values());
  }

  summary() {
    const { seeds, worldHours, events, faults, operations, acknowledged } = this;
    const { healed, livenessOk, slowestElection } = this;
    return {
      ...{ seeds, worldHours, events, faults, operations, acknowledged },
      ...{ healed, livenessOk, slowestElection },
      hours: Object.fromEntries(this.hours) as Readonly<Record<string, number>>,
      strikes: sum(this.strikes.values()),
      violations: this.failures.length,
      failures: this.failures.map(
        ({ seed, command, violations }) => `seed ${seed}: ${violations[0]} (${command})`,
      ),
    };
  }
}

/** What `run.ts --json` prints. */
export type Summary = ReturnType<Tally["summary"]>;

function sum(numbers: Iterable<number>): number {
  let all = 0;
  for (const number of numbers) all += number;
  return all;
}
