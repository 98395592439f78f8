/**
 * Implements a `raft simulate` run without a scenario. One client appends entries to a simulated
 * cluster while the requested faults are injected at random times.
 */

import type { Random } from "../../base/random.ts";
import { DEFAULT_TIMINGS } from "../../node/types.ts";
import type { RandomFaults } from "../playground/run.ts";
import type { SimMachine } from "./machine.ts";
import { HEALTHY_LINK } from "./network.ts";
import { pick } from "./random-streams.ts";
import {
  Simulation,
  type SimulationEvent,
  type SimulationPlan,
  type SimulationResult,
} from "./simulation.ts";

/** The seed, the size and the faults of a run. The keys appear in `--json` output. */
export interface DemonstrationOptions extends RandomFaults {
  readonly seed: number;
}

/** The callbacks with which `injectRandomFaults` runs a cluster, and checks whether to stop. */
interface RunControl {
  /** Runs the cluster as `SimCluster.run` does. */
  readonly advance: (untilMs: number, isDone: () => boolean) => Promise<void>;
  readonly isAborted: () => boolean;
}

/** The callbacks through which `demonstrate` reports its events and learns of an interruption. */
interface DemonstrationOutput {
  /** Receives each event when it happens. The simulation itself keeps no events. */
  readonly onEvent: (event: SimulationEvent) => void;
  /**
   * Gives the caller a chance to print buffered lines. Waiting here does not affect the simulation.
   */
  readonly flush: () => Promise<void>;
  /** Returns true if the run should stop early. The simulation calls this after every event. */
  readonly isAborted: () => boolean;
}

/** The time of the first append. The bootstrap and the first election are complete by then. */
const FIRST_ENTRY_MS = 1_500;
const FAULTLESS_LINK = { ...HEALTHY_LINK, minDelayMs: 0.2, maxDelayMs: 1 };
const ENTRY_INTERVAL_MS = 100;
const MAX_FAULT_DURATION_MS = 2_000;
const CLIENT_TIMEOUT_MS = 10_000;
/** How long after the last fault the logs may take to converge before the run gives up. */
const CONVERGENCE_TIMEOUT_MS = 60_000;
const FLUSH_INTERVAL_MS = 20;
/** The delay before a crash or partition is tried again if no node was available as its target. */
const FAULT_RETRY_DELAY_MS = 250;
/** The number of times that the first crash is postponed because there is no leader. */
const MAX_LEADER_RETRIES = 20;
/** The texts of the entries. They fit into a cell of the page, and do not look like indexes. */
const WORDS = "ant bee cat dog eel fox gnu hen jay koi owl pig ram yak".split(" ");
const LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";

/**
 * Runs a simulated cluster with the requested faults, and checks its safety after every event. The
 * run ends when all logs have converged, a violation is found, or the caller aborts.
 */
export async function demonstrate(
  options: DemonstrationOptions,
  output: DemonstrationOutput,
): Promise<SimulationResult> {
  const { isAborted } = output;
  const simulation = new Simulation(planRandomFaults(options, options.seed), output.onEvent);
  await injectRandomFaults(simulation, options, {
    async advance(untilMs, isDone) {
      await simulation.cluster.run(untilMs, isDone);
      await output.flush();
    },
    isAborted,
  });
  return simulation.finish(!isAborted());
}

/** Returns the plan of the simulation that `injectRandomFaults` needs. */
export function planRandomFaults(faults: RandomFaults, seed: number): SimulationPlan {
  const { nodes, loss, duplicate, reorder } = faults;
  const linkQuality = { ...FAULTLESS_LINK, loss, duplicate, reorder };
  return { seed, nodes, timings: DEFAULT_TIMINGS, linkQuality };
}

/**
 * Starts the nodes and the client, and injects faults until the run ends (see `demonstrate`). If
 * the caller lets the cluster run on afterward, no further entry or fault appears, and crashed or
 * partitioned nodes stay so.
 */
export async function injectRandomFaults(
  simulation: Simulation,
  options: RandomFaults,
  { advance, isAborted }: RunControl,
): Promise<void> {
  const { cluster, violations } = simulation;
  let hasEnded = false;
  for (const machine of cluster.machines.values()) simulation.start(machine);
  const isClientDone = sendEntries(simulation, options.entries, () => hasEnded);
  const faultPhaseEndMs = FIRST_ENTRY_MS + options.entries * ENTRY_INTERVAL_MS;
  const injector = new FaultInjector(simulation, cluster.randomStream("trouble"), () => hasEnded);
  injector.schedule(options.crashes, faultPhaseEndMs, () => injector.crash());
  injector.schedule(options.partitions, faultPhaseEndMs, () => injector.partition());
  const isSettled = (): boolean =>
    injector.pendingCount === 0 && isClientDone() && simulation.convergedIndex() !== null;
  const isDone = (): boolean => isAborted() || violations.length > 0 || isSettled();
  let lastFaultMs = 0;
  while (!isDone() && cluster.nowMs < lastFaultMs + CONVERGENCE_TIMEOUT_MS) {
    await advance(cluster.nowMs + FLUSH_INTERVAL_MS, isDone);
    if (injector.pendingCount > 0 || cluster.nowMs < faultPhaseEndMs) lastFaultMs = cluster.nowMs;
  }
  hasEnded = true;
  cluster.network.quality = FAULTLESS_LINK;
}

/**
 * Appends "ant", "bee" and so on at fixed intervals, without waiting for earlier appends to
 * be acknowledged.
 *
 * @returns A function that reports whether the client has stopped waiting for every entry.
 */
function sendEntries(
  simulation: Simulation,
  entries: number,
  hasEnded: () => boolean,
): () => boolean {
  const simClient = simulation.cluster.addClient({ timeoutMs: CLIENT_TIMEOUT_MS });
  let settled = 0;
  void (async () => {
    const client = await simClient.connect();
    for (let number = 1; number <= entries; number++) {
      await simClient.sleep(number === 1 ? FIRST_ENTRY_MS : ENTRY_INTERVAL_MS);
      if (hasEnded()) return;
      void simulation.append(client, textOf(number - 1)).then(() => (settled += 1));
    }
  })();
  return () => settled === entries;
}

/** Returns a distinct text for each position from 0: "ant" to "yak", "antA" to "yakZ", "antAA". */
function textOf(position: number): string {
  let suffix = "";
  let rest = Math.floor(position / WORDS.length);
  for (; rest > 0; rest = Math.floor((rest - 1) / LETTERS.length))
    suffix = LETTERS[(rest - 1) % LETTERS.length]! + suffix;
  return WORDS[position % WORDS.length]! + suffix;
}

/** Injects node crashes and network partitions, and undoes each fault after a random delay. */
class FaultInjector {
  /** The number of scheduled faults that have not yet been injected and undone. */
  pendingCount = 0;
  readonly #simulation: Simulation;
  readonly #random: Random;
  readonly #hasEnded: () => boolean;
  /** The number of further attempts that may crash only a leader. It is 0 after the first crash. */
  #leaderRetries = MAX_LEADER_RETRIES;

  constructor(simulation: Simulation, random: Random, hasEnded: () => boolean) {
    this.#hasEnded = hasEnded;
    this.#simulation = simulation;
    this.#random = random;
  }

  /**
   * Schedules `count` faults at random times between the first append and `untilMs`.
   *
   * @param inject - Injects one fault. If it returns false, the fault is tried again later.
   */
  schedule(count: number, untilMs: number, inject: () => boolean): void {
    const { scheduler } = this.#simulation.cluster;
    this.pendingCount += count;
    const attempt = (): void => {
      if (this.#hasEnded()) return;
      if (!inject()) scheduler.at(scheduler.nowMs + FAULT_RETRY_DELAY_MS, attempt);
    };
    for (let i = 0; i < count; i++)
      scheduler.at(FIRST_ENTRY_MS + this.#random() * (untilMs - FIRST_ENTRY_MS), attempt);
  }

  /**
   * Kills a node and restarts it later. The first crash hits the leader, so that the run shows an
   * election. Returns false if there is no such node.
   */
  crash(): boolean {
    const needsLeader = this.#leaderRetries > 0;
    if (needsLeader) this.#leaderRetries -= 1;
    const machine = this.#pickTarget((each) => each.running && (!needsLeader || isLeader(each)));
    if (machine === null) return false;
    this.#leaderRetries = 0;
    this.#simulation.crash(machine);
    this.#undoAfter(MAX_FAULT_DURATION_MS * this.#random(), () => this.#simulation.start(machine));
    return true;
  }

  /** Isolates a node from the other nodes for a while. Returns false if all nodes are isolated. */
  partition(): boolean {
    const machine = this.#pickTarget((candidate) => !this.#simulation.isIsolated(candidate));
    if (machine === null) return false;
    this.#simulation.setIsolated(machine, true);
    this.#undoAfter(MAX_FAULT_DURATION_MS * (0.5 + this.#random() / 2), () =>
      this.#simulation.setIsolated(machine, false),
    );
    return true;
  }

  #undoAfter(delayMs: number, undo: () => void): void {
    const { scheduler } = this.#simulation.cluster;
    scheduler.at(scheduler.nowMs + delayMs, () => {
      if (this.#hasEnded()) return;
      undo();
      this.pendingCount -= 1;
    });
  }

  /**
   * Picks the machine for the next fault, or returns null if no machine is eligible. Prefers the
   * leader, because a leader's failure is the most interesting to watch.
   */
  #pickTarget(isEligible: (machine: SimMachine) => boolean): SimMachine | null {
    const machines = [...this.#simulation.cluster.machines.values()].filter(isEligible);
    if (machines.length === 0) return null;
    const leader = machines.find(isLeader);
    return leader !== undefined && this.#random() < 0.6 ? leader : pick(this.#random, machines);
  }
}

function isLeader({ node }: SimMachine): boolean {
  return node?.replica?.core.role === "leader";
}
