/**
 * Chooses the events of a run from a seed.
 *
 * Uniformly random events rarely elect a leader, and most bugs need three or four. A run is
 * therefore a series of rounds. In each, a chosen node tries to win an election, and then
 * replicates a few commands to changing subsets of the nodes. Between the steps, the network loses,
 * reorders and repeats messages, and nodes crash or time out, at rates that each run draws for
 * itself.
 */

import type { Random } from "../../base/random.ts";
import type { NodeId } from "../../base/types.ts";
import { commonIndexOf, compareLogs, isSameEntry } from "./logs.ts";
import type { Input } from "./protocol.ts";
import type { TestRun } from "./run.ts";
import { type Envelope, isVictory, type RunStep } from "./step.ts";

/** The number of steps after which a run injects no more faults. */
const MAX_STEPS = 400;
const MAX_ROUNDS = 7;
/** The number of deliveries after which the script moves on, even if messages keep coming. */
const MAX_DELIVERIES = 40;
/** The share of the runs of five nodes that open with an acknowledgment that is held back. */
const HELD_ACKNOWLEDGMENT_RATE = 0.2;
/** The commands of that opening's first leader. Its later log reaches this length with no-ops. */
const HELD_COMMANDS = 4;
/** The heartbeats of each leader in that opening, enough to send one entry with each. */
const HELD_HEARTBEATS = 5;

/**
 * The inputs that a run uses. "heartbeats" has only elections and heartbeats, "commands" adds
 * commands, and "all" also has crashes.
 */
export type Scope = "heartbeats" | "commands" | "all";

/**
 * Takes a run through elections, commands and faults. The same `random` repeats the same events.
 */
export async function injectFaults(
  run: TestRun,
  random: Random,
  scope: Scope,
  maxRounds = MAX_ROUNDS,
): Promise<void> {
  await new FaultScript(run, random, scope).play(maxRounds);
}

class FaultScript {
  readonly #run: TestRun;
  readonly #random: Random;
  readonly #scope: Scope;
  /** The probability of each fault after a step. A low rate lets the cluster get further. */
  #rates: Readonly<Record<"crash" | "timeout" | "repeat" | "loss" | "reorder", number>>;
  /** The probability that a leader reaches a majority. If it is low, the logs diverge. */
  readonly #reach: number;
  /** The nodes that can exchange messages at present. */
  #group: readonly NodeId[] = [];
  /** True while the network holds back every acknowledgment of a leader's last entry. */
  #isHolding = false;

  constructor(run: TestRun, random: Random, scope: Scope) {
    this.#run = run;
    this.#scope = scope;
    this.#random = random;
    const rate = (highest: number) => (random() < 0.4 ? 0 : random() * highest);
    this.#rates = {
      crash: rate(0.06),
      timeout: rate(0.04),
      repeat: rate(0.3),
      loss: rate(0.15),
      reorder: rate(1),
    };
    this.#reach = this.#pick(run.nodes.length === 3 ? [0.2, 0.4, 0.8] : [0.05, 0.05, 0.3, 0.7]);
  }

  async play(maxRounds: number): Promise<void> {
    // Only a run that has begun earlier has messages in flight.
    this.#group = this.#run.nodes;
    await this.#deliver(this.#below(4));
    const { nodes, history } = this.#run;
    const mayOpen = this.#isInScope("command") && nodes.length === 5 && history.leaders.size === 0;
    if (mayOpen && this.#chance(HELD_ACKNOWLEDGMENT_RATE)) await this.#outliveAcknowledgment();
    const rounds = 2 + this.#below(maxRounds - 1);
    for (let round = 0; !this.#isOver; round++) {
      const unsafe = this.#findUnsafeCandidate();
      if (round >= rounds && (unsafe === undefined || round >= rounds + 2)) return;
      const node = unsafe ?? this.#chooseCandidate();
      await this.#elect(node);
      for (let turns = this.#pick([0, 1, 1, 1, 2, 3]); turns > 0; turns--)
        if (this.#run.isLeader(node)) await this.#replicate(node);
    }
  }

  /**
   * Holds back an acknowledgment until its receiver leads again, with other entries at the same
   * indexes. It is the first reply to its request, so even the caller of an RPC takes it. Random
   * rounds almost never get this far, because that leader must not crash in between.
   */
  async #outliveAcknowledgment(): Promise<void> {
    const run = this.#run;
    const [leader = 0, follower = 0, rival = 0, ...voters] = this.#shuffle(run.nodes);
    const lead = async (node: NodeId, followers: readonly NodeId[], commands: number) => {
      run.inFlight = [];
      this.#group = [node, ...voters];
      await this.#campaign(node);
      this.#group = [node, ...followers];
      for (; commands > 0; commands--) await this.#command(node);
      for (let beats = 0; beats < HELD_HEARTBEATS; beats++) {
        await this.#trigger(node, "heartbeat");
        await this.#deliver(MAX_DELIVERIES);
      }
    };
    await this.#withoutRandomFaults(async () => {
      this.#isHolding = true;
      await lead(leader, [follower], HELD_COMMANDS);
      this.#isHolding = false;
      await lead(rival, [leader], 1);
      await lead(leader, voters.slice(0, 1), 1);
    });
  }

  async #withoutRandomFaults(work: () => Promise<void>): Promise<void> {
    const rates = this.#rates;
    this.#rates = { crash: 0, timeout: 0, repeat: 0, loss: 0, reorder: 0 };
    await work();
    this.#rates = rates;
  }

  get #isOver(): boolean {
    return this.#run.failure !== null || this.#run.steps.length >= MAX_STEPS;
  }

  /** Returns a node that can win although it lacks a committed entry. A correct Raft has none. */
  #findUnsafeCandidate(): NodeId | undefined {
    const { nodes, history } = this.#run;
    const { length } = history.committed;
    const newest = history.committed.at(-1)?.entry;
    if (newest === undefined) return undefined;
    const lacksIt = (node: NodeId) =>
      !isSameEntry(this.#run.stateOf(node).disk.log[length - 1], newest);
    return nodes.find((node) => lacksIt(node) && this.#canWin(node));
  }

  /** Prefers a former leader, to which old replies belong, and a node that overwrites entries. */
  #chooseCandidate(): NodeId {
    const { nodes, history } = this.#run;
    const [latest, ...earlier] = [...history.leaders.values()].map(({ node }) => node).toReversed();
    let choices = nodes.filter((node) => node !== latest || this.#chance(0.3));
    const prefer = (probability: number, isPreferred: (node: NodeId) => boolean): void => {
      if (this.#chance(probability) && choices.some(isPreferred))
        choices = choices.filter(isPreferred);
    };
    const latestLog = history.leaders.get(Math.max(...history.leaders.keys()))?.log ?? [];
    const commonOf = (node: NodeId) => commonIndexOf(this.#run.stateOf(node).disk.log, latestLog);
    prefer(0.85, (node) => this.#canWin(node));
    prefer(0.7, (node) => earlier.includes(node));
    prefer(0.7, (node) => commonOf(node) < latestLog.length);
    return this.#pick(choices);
  }

  async #elect(node: NodeId): Promise<void> {
    const run = this.#run;
    const { majority } = run.history;
    const others = this.#shuffle(run.nodes.filter((other) => other !== node));
    const voters = this.#chance(0.7)
      ? [...this.#shuffle(this.#supportersOf(node)), ...others]
      : others;
    const size = this.#pick([majority - 1, majority, majority, majority, run.nodes.length]);
    this.#regroup([...new Set([node, ...voters])].slice(0, size));
    if (run.isLeader(node)) {
      await this.#trigger(node, this.#chance(0.3) ? "start" : "heartbeat");
      await this.#deliver(MAX_DELIVERIES);
    }
    await this.#campaign(node, () => (this.#chance(0.2) ? this.#pick(others) : null));
  }

  /** Lets a node time out until it leads. `pickRival` may name a node that times out with it. */
  async #campaign(node: NodeId, pickRival = (): NodeId | null => null): Promise<void> {
    const run = this.#run;
    for (let attempt = 1; attempt <= 3 && !run.isLeader(node); attempt++) {
      // With a pre-vote, a node refuses all candidates until it has lost its leader too.
      if (attempt === 2 && !run.steps.slice(-8).some(({ sent }) => sent.some(isVoteReply)))
        await this.#silenceLeader(node);
      await this.#trigger(node, "timeout");
      const rival = pickRival();
      if (rival !== null) await this.#trigger(rival, "timeout");
      await this.#deliver(MAX_DELIVERIES, () => run.isLeader(node));
    }
  }

  /**
   * Makes all nodes of the group but `candidate` give up their leader, and loses their requests.
   */
  async #silenceLeader(candidate: NodeId): Promise<void> {
    const run = this.#run;
    for (const node of this.#group) {
      if (node === candidate) continue;
      if (run.isLeader(node)) await this.#trigger(node, "start");
      await this.#trigger(node, "timeout");
    }
    run.inFlight = run.inFlight.filter(({ sentIn }) => !this.#group.includes(sentIn.node));
  }

  async #replicate(leader: NodeId): Promise<void> {
    const { nodes, history } = this.#run;
    const { log } = this.#run.stateOf(leader).disk;
    const others = this.#shuffle(nodes.filter((node) => node !== leader));
    const hasConflict = (node: NodeId) => {
      const own = this.#run.stateOf(node).disk.log;
      return commonIndexOf(own, log) < own.length;
    };
    const hasLed = (node: NodeId) => [...history.leaders.values()].some((led) => led.node === node);
    const needed = history.majority - 1;
    const isReaching = this.#chance(
      Math.max(this.#reach, others.some(hasConflict) && log.length > 0 ? 0.5 : 0),
    );
    // A minority is for overwriting entries. A majority is for committing without those nodes.
    const rank = (node: NodeId) => (hasConflict(node) ? (hasLed(node) ? 2 : 1) : 0);
    if (this.#chance(0.8)) others.sort((a, b) => (isReaching ? 1 : -1) * (rank(a) - rank(b)));
    const counts = isReaching
      ? [needed, needed, others.length]
      : [0, needed - 1, needed - 1, needed - 1];
    this.#regroup([leader, ...others.slice(0, this.#pick(counts))]);
    if (this.#chance(0.2)) await this.#trigger(leader, "heartbeat");
    // Without a command of its own, a leader replicates only entries of earlier terms (Figure 8).
    const hasOnlyOld = isReaching && log.length > history.committed.length && this.#chance(0.6);
    for (let commands = hasOnlyOld ? 0 : this.#pick([0, 1, 1, 1, 2, 3]); commands > 0; commands--) {
      await this.#command(leader);
      if (this.#chance(0.3)) await this.#deliver(this.#below(6));
    }
    for (let beats = this.#pick([0, 1, 1, 2, 3]); beats >= 0; beats--) {
      const count = this.#chance(0.2) ? this.#below(6) : MAX_DELIVERIES;
      await this.#deliver(count, () => this.#findUnsafeCandidate() !== undefined);
      // A leader that has been replaced without knowing it sends heartbeats too.
      const leaders = this.#group.filter((node) => this.#run.isLeader(node));
      if (beats > 0 && leaders.length > 0) await this.#trigger(this.#pick(leaders), "heartbeat");
    }
  }

  /** Changes the partition. The messages in flight are either lost, or arrive much later. */
  #regroup(group: readonly NodeId[]): void {
    const survival = this.#pick([0, 0.3, 1]);
    this.#group = group;
    this.#run.inFlight = this.#run.inFlight.filter(() => this.#chance(survival));
  }

  /** Delivers or loses up to `count` messages within the group. */
  async #deliver(count: number, isDone = () => false): Promise<void> {
    const run = this.#run;
    const group = this.#group;
    for (; count > 0 && !this.#isOver && !isDone(); count--) {
      const ready = run.inFlight.filter(
        ({ message, sentIn }) => group.includes(message.to) && group.includes(sentIn.node),
      );
      if (ready.length === 0) return;
      const envelope = this.#chance(this.#rates.reorder) ? this.#pick(ready) : ready[0]!;
      if (this.#chance(this.#rates.loss) || this.#isHeld(envelope))
        run.inFlight = run.inFlight.filter((other) => other !== envelope);
      else await this.#disturb(await run.deliver(envelope));
    }
  }

  async #trigger(node: NodeId, type: Parameters<TestRun["trigger"]>[1]): Promise<void> {
    if (this.#isOver || !this.#isInScope(type)) return;
    await this.#disturb(await this.#run.trigger(node, type));
  }

  /** Checks whether the scope allows an input of this type. */
  #isInScope(type: Input["type"]): boolean {
    if (type === "start") return this.#scope === "all";
    return type !== "command" || this.#scope !== "heartbeats";
  }

  /** Injects faults after a step. They hit the node that has just changed, where they hurt most. */
  async #disturb(step: RunStep | null): Promise<void> {
    if (step === null) return;
    const run = this.#run;
    const { node, before, after } = step;
    const hasChanged =
      isVictory(step) ||
      after.disk.term !== before.disk.term ||
      after.disk.log.length !== before.disk.log.length;
    const factor = hasChanged ? 2 : 0.5;
    // If a restart has lost something, further ones will show what that leads to.
    const crashRate = run.departure?.name === "restart" ? 0.12 : this.#rates.crash;
    if (this.#chance(crashRate * factor) && this.#isInScope("start"))
      await run.trigger(node, "start");
    if (this.#chance(this.#rates.timeout)) await run.trigger(this.#pick(run.nodes), "timeout");
    if (!this.#chance(this.#rates.repeat * factor)) return;
    // Any earlier message can arrive now, whether it has arrived before or not.
    const earlier = this.#sentTo(node);
    const approvals = earlier.filter(({ message }) => message["success"] ?? message["voteGranted"]);
    const choices = this.#pick([earlier, earlier.slice(-4), approvals]);
    for (const envelope of this.#shuffle(choices).slice(0, 1 + this.#below(3)))
      await run.deliver(envelope);
  }

  /** Checks whether to withhold a message. It counts as lost until `#command` delivers it. */
  #isHeld({ standard: reply }: Envelope): boolean {
    if (!this.#isHolding || reply?.type !== "AppendEntriesReply" || !reply.success) return false;
    return reply.matchIndex === this.#run.stateOf(reply.to).disk.log.length;
  }

  /** Gives a leader a command, and the replies of earlier terms that seem to acknowledge it. */
  async #command(leader: NodeId): Promise<void> {
    await this.#trigger(leader, "command");
    const { term, log } = this.#run.stateOf(leader).disk;
    const misleading = this.#sentTo(leader).filter(
      ({ standard: reply }) =>
        reply?.type === "AppendEntriesReply" &&
        reply.success &&
        reply.term < term &&
        reply.matchIndex >= log.length,
    );
    for (const envelope of misleading.slice(-2)) await this.#run.deliver(envelope);
  }

  #sentTo(node: NodeId): Envelope[] {
    return this.#run.steps.flatMap(({ sent }) => sent).filter(({ message }) => message.to === node);
  }

  #canWin(node: NodeId): boolean {
    return this.#supportersOf(node).length + 1 >= this.#run.history.majority;
  }

  /** Returns the other nodes whose logs allow them to vote for `node` (§5.4.1). */
  #supportersOf(node: NodeId): NodeId[] {
    const logOf = (id: NodeId) => this.#run.stateOf(id).disk.log;
    return this.#run.nodes.filter((id) => id !== node && compareLogs(logOf(node), logOf(id)) >= 0);
  }

  #chance(probability: number): boolean {
    return this.#random() < probability;
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#below(items.length)]!;
  }

  #shuffle<T>(items: readonly T[]): T[] {
    const keyed = items.map((item) => ({ item, key: this.#random() }));
    return keyed.toSorted((a, b) => a.key - b.key).map(({ item }) => item);
  }
}

function isVoteReply({ standard }: Envelope): boolean {
  return standard?.type === "RequestVoteReply";
}
