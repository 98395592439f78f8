/**
 * Checks that a connected majority makes progress once the faults have ended: it elects a leader,
 * commits a new command on all of its nodes, and keeps that leader while it is idle. In Part 1 of
 * the guide, it only elects a leader and keeps it.
 *
 * Time passes in heartbeat intervals, and nothing is random. In place of randomized timeouts
 * (§5.2), the nodes whose timers have run out take turns. A correct program therefore cannot be
 * unlucky.
 */

import type { NodeId, Term } from "../../base/types.ts";
import { commonIndexOf } from "./logs.ts";
import type { CalmPeriod, TestRun } from "./run.ts";
import { explainFlood, explainStall } from "./stall.ts";
import type { Envelope, RunStep } from "./step.ts";

/** The election timeout, in heartbeat intervals. */
const ELECTION_TIMEOUT_INTERVALS = 5;
/** The number of messages in a chain of requests and replies that fit into one interval. */
const HOPS_PER_INTERVAL = 6;
/** The number of timeouts that each node gets. With a pre-vote, a correct one needs up to three. */
const TIMEOUTS_PER_NODE = 6;
/** The number of heartbeat intervals with a leader that a cluster with empty logs gets. */
const BASE_INTERVALS = 25;
/** The further intervals for each entry, to back up nextIndex by one and then send one entry. */
const INTERVALS_PER_ENTRY = 4;
/** The idle intervals of a long period. The runner's election timeout has 10 to 20 intervals. */
const LONG_IDLE_INTERVALS = 30;
/** The number of steps that ends the period even if those limits have not been reached. */
const MAX_STEPS = 5_000;
/** The number of messages in flight above which a program floods the network. */
const MAX_IN_FLIGHT = 500;

/**
 * Loses the messages in flight, and then runs the connected nodes without faults. If they make no
 * progress, `run.failure` explains why.
 */
export async function checkProgress(run: TestRun, calm: CalmPeriod): Promise<void> {
  if (run.failure !== null) return;
  const { connected, isThorough, hasCommands } = calm;
  const start = run.steps.length;
  run.calm = { ...calm, start };
  run.inFlight = [];
  const timers = new Timers(run, calm);
  const longest = Math.max(...connected.map((node) => run.stateOf(node).disk.log.length));
  const isLate = () =>
    timers.timeouts > TIMEOUTS_PER_NODE * connected.length ||
    timers.ledIntervals > BASE_INTERVALS + INTERVALS_PER_ENTRY * longest;
  // Without a command, the leader must last longer than an election timeout.
  const shortIdleIntervals = isThorough || !hasCommands ? ELECTION_TIMEOUT_INTERVALS + 1 : 0;
  const minIdleIntervals = calm.isLong === true ? LONG_IDLE_INTERVALS : shortIdleIntervals;
  let idleIntervals = 0;
  let growingIntervals = 0;
  while (run.failure === null && run.steps.length - start < MAX_STEPS) {
    if (idleIntervals === 0 && isLate()) break;
    const { timeouts, leaderTerm } = timers;
    const { length: inFlight } = run.inFlight;
    await timers.runInterval();
    const hasSameLeader = leaderTerm !== null && timers.leaderTerm === leaderTerm;
    const isDone = hasCommands ? timers.hasCommitted : hasSameLeader;
    idleIntervals = isDone && timers.timeouts === timeouts ? idleIntervals + 1 : 0;
    growingIntervals = run.inFlight.length > inFlight ? growingIntervals + 1 : 0;
    if (idleIntervals <= minIdleIntervals) continue;
    if (isThorough && growingIntervals >= ELECTION_TIMEOUT_INTERVALS)
      run.failure ??= explainFlood(run.steps);
    return;
  }
  if (idleIntervals === 0) run.failure ??= explainStall(run, connected, run.steps.slice(start));
}

/** The timers of the connected nodes, and a client that sends a command to each new leader. */
class Timers {
  /** The number of election timeouts so far. */
  timeouts = 0;
  /** The number of intervals so far in which some node has led. */
  ledIntervals = 0;
  readonly #run: TestRun;
  readonly #connected: readonly NodeId[];
  readonly #isThorough: boolean;
  readonly #hasCommands: boolean;
  /** The nodes in the order in which they get to time out. */
  #turns: readonly NodeId[];
  #now = 0;
  /** The interval in which each node's election timer was last reset. */
  readonly #resetAt = new Map<NodeId, number>();
  #lastTimeoutAt = 0;
  readonly #commands = new Set<unknown>();

  constructor(run: TestRun, { connected, isThorough, hasCommands }: CalmPeriod) {
    this.#hasCommands = hasCommands;
    this.#isThorough = isThorough;
    this.#run = run;
    this.#connected = connected;
    this.#turns = connected;
  }

  /** The highest term that a connected node leads, or null if none is a leader. */
  get leaderTerm(): Term | null {
    const leaders = this.#connected.filter((node) => this.#run.isLeader(node));
    const terms = leaders.map((node) => this.#run.stateOf(node).disk.term);
    return terms.length === 0 ? null : Math.max(...terms);
  }

  /** True if every connected node has committed a command of this period. */
  get hasCommitted(): boolean {
    return this.#connected.every((node) =>
      this.#hasCommand(node, this.#run.stateOf(node).commitIndex),
    );
  }

  async runInterval(): Promise<void> {
    const run = this.#run;
    this.#now++;
    const leaders = this.#connected.filter((node) => run.isLeader(node));
    if (leaders.length > 0) this.ledIntervals++;
    for (const node of leaders) {
      this.#observe(await run.trigger(node, "heartbeat"));
      if (this.#hasCommands && this.#needsCommand(node))
        this.#observe(await run.trigger(node, "command"));
    }
    await this.#deliver();
    const isExpired = (at = 0) => this.#now - at >= ELECTION_TIMEOUT_INTERVALS;
    const next = this.#turns.find(
      (node) => !run.isLeader(node) && isExpired(this.#resetAt.get(node)),
    );
    // Each election gets a whole timeout to itself, so that two candidates never split the vote.
    if (next === undefined || !isExpired(this.#lastTimeoutAt)) return;
    this.timeouts++;
    this.#lastTimeoutAt = this.#now;
    this.#turns = [...this.#turns.filter((node) => node !== next), next];
    this.#observe(await run.trigger(next, "timeout"));
    await this.#deliver();
  }

  async #deliver(): Promise<void> {
    const run = this.#run;
    for (let hop = 0; hop < HOPS_PER_INTERVAL; hop++) {
      run.inFlight = run.inFlight.filter(({ message }) => this.#connected.includes(message.to));
      if (run.inFlight.length > MAX_IN_FLIGHT) run.failure ??= explainFlood(run.steps);
      const keyOf = ({ sentIn, message }: Envelope) => JSON.stringify([sentIn.node, message]);
      if (!this.#isThorough && run.inFlight.length > 2 * run.nodes.length)
        run.inFlight = [...Map.groupBy(run.inFlight, keyOf).values()].map(([first]) => first!);
      for (const envelope of run.inFlight.slice()) this.#observe(await run.deliver(envelope));
    }
  }

  #observe(step: RunStep | null): void {
    if (step === null) return;
    const { node, input, before, after } = step;
    if (input.type === "command") this.#commands.add(input.command);
    if (after.resetTimer || before.role === "leader") this.#resetAt.set(node, this.#now);
  }

  /**
   * A leader gets a command only when those of its term are stored everywhere. A new one could
   * otherwise hide that the leader never sends a lost entry again.
   */
  #needsCommand(leader: NodeId): boolean {
    const run = this.#run;
    const { term, log } = run.stateOf(leader).disk;
    const index = log.findLastIndex((entry) => entry[0] === term && entry[1] !== null) + 1;
    const isStored = (node: NodeId) => commonIndexOf(run.stateOf(node).disk.log, log) >= index;
    return this.#connected.every(isStored) && !this.#hasCommand(leader, Infinity);
  }

  #hasCommand(node: NodeId, upToIndex: number): boolean {
    const { term, log } = this.#run.stateOf(node).disk;
    return log
      .slice(0, upToIndex)
      .some((entry) => entry[0] === term && this.#commands.has(entry[1]));
  }
}
