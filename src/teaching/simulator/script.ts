/**
 * Provides the commands in which a scenario is written. They steer the production code only from
 * outside: they crash nodes, drop or delay messages, and choose the random election timeouts.
 */

import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import type { RaftClient } from "../../client/client.ts";
import { captureState } from "../../node/recorder/node-state.ts";
import { DEFAULT_TIMINGS } from "../../node/types.ts";
import { type RuleName, RULES } from "../playground/rules.ts";
import { RUN_LIMITS, type UserAction } from "../playground/run.ts";
import type { RaftTimings, Role } from "../../raft/types.ts";
import type { LogLimits } from "../../storage/types.ts";
import type { NodeState, TracedMessage } from "../../formats/trace/events.ts";
import { termAt } from "../trace/node-state.ts";
import { CLIENT_TIMEOUT_MS, performAction, startClient } from "./actions.ts";
import type { Challenge } from "./challenges/challenge.ts";
import { SMALL_CLUSTER_SETTINGS } from "./cluster.ts";
import type { SimMachine } from "./machine.ts";
import { HEALTHY_LINK } from "./network.ts";
import { RecordedRun, type UserInput } from "./recorded-run.ts";
import type { Simulation } from "./simulation.ts";

/** A script that leads a cluster through one case of the Raft paper. */
export interface Scenario {
  /** One or two sentences that say what the scenario shows. */
  readonly description: string;
  /** The number of nodes. Their IDs start at 1. */
  readonly nodes: number;
  /** The heartbeat interval and the range of election timeouts. Defaults to those of `raft up`. */
  readonly timings?: RaftTimings;
  /**
   * The delay of every link. It is constant, so that messages arrive in the order of sending. A
   * delay well above that of a disk sync separates the steps in time. Default: 0.5.
   */
  readonly linkDelayMs?: number;
  /** The limits of the log in which the scenario differs from other simulations. */
  readonly limits?: Partial<LogLimits>;
  /** True if the page shows the newest committed client entry as the value that a node stores. */
  readonly showsValue?: boolean;
  /**
   * The texts with which the no-ops of terms 1, 2 and so on are shown as client entries. A figure
   * of the paper has no no-ops, so real client entries would not have its indexes.
   */
  readonly noOpTexts?: readonly string[];
  /** The task that the user gets after the script, if any. */
  readonly challenge?: Challenge;
  /** Runs the script. All nodes have just been started, and have no data yet. */
  readonly run: (script: Script) => Promise<void>;
}

/** A cluster that a script has stopped steering. */
interface ScriptResult {
  readonly recorded: RecordedRun;
  /** A description of each situation that the script expected but did not reach. */
  readonly failures: readonly string[];
}

/** The optional parts of a note. */
export interface NoteOptions {
  /** What happens in the following steps, beginning with "Next". They no longer show it. */
  readonly next?: string;
  /**
   * The rules without which the note is untrue even if the run stays the same. If one of them is
   * off, the note says that instead.
   */
  readonly premises?: readonly RuleName[];
}

/** Selects Raft messages by their contents, sender and receiver. */
export type MessageFilter = (message: TracedMessage, from: NodeId, to: NodeId) => boolean;

const DEFAULT_LINK_DELAY_MS = 0.5;
/** The simulated time for which `Script.until` waits. */
const CONDITION_TIMEOUT_MS = 10_000;
/** The "random" number from which a favored node computes its election timeout. */
const FAVORED_DRAW = 0.05;
/** The smallest random number from which the other nodes compute their election timeouts. */
const MIN_UNFAVORED_DRAW = 0.7;

/** Ends a script, because the user takes over, or because of a violation or a failure. */
class ScriptStopped extends Error {}

/** The cluster of a running scenario, with the commands that steer it. */
export class Script {
  readonly #recorded: RecordedRun;
  readonly #simulation: Simulation;
  readonly #failures: string[] = [];
  /** True once a missing rule has made the notes untrue. */
  #hasLeftScript = false;
  #favored: readonly NodeId[] = [];
  #faults: { readonly matches: MessageFilter; readonly delayMs: number }[] = [];
  /** The acknowledged index of each entry by its text, or null if its client has given up. */
  readonly #outcomes = new Map<string, LogIndex | null>();

  /**
   * Runs a scenario to its end, or to the first safety violation. If the caller lets the cluster
   * run on afterward, all messages arrive and all timeouts are random, but crashed or partitioned
   * nodes stay so.
   *
   * @param seed - The seed for keys, disk latencies and the timeouts that the script leaves random.
   *   A scenario must reach its situations with every seed.
   * @param input - The user takes over from the script with the first action.
   */
  static async run(scenario: Scenario, seed: number, input: UserInput): Promise<ScriptResult> {
    const script = new Script(scenario, seed, input);
    try {
      await scenario.run(script);
    } catch (error) {
      if (!(error instanceof ScriptStopped)) throw error;
    }
    script.favor();
    script.deliverAll();
    return { recorded: script.#recorded, failures: script.#failures };
  }

  private constructor(scenario: Scenario, seed: number, input: UserInput) {
    const { nodes, timings = DEFAULT_TIMINGS, linkDelayMs = DEFAULT_LINK_DELAY_MS } = scenario;
    const linkQuality = { ...HEALTHY_LINK, minDelayMs: linkDelayMs, maxDelayMs: linkDelayMs };
    const limits = { ...SMALL_CLUSTER_SETTINGS.limits, ...scenario.limits };
    this.#recorded = new RecordedRun({ seed, nodes, timings, linkQuality, limits }, input);
    this.#simulation = this.#recorded.simulation;
    this.#simulation.intercept(
      (...args) => this.#faults.find(({ matches }) => matches(...args))?.delayMs ?? 0,
    );
    const { cluster } = this.#simulation;
    for (const machine of cluster.machines.values()) {
      const random = cluster.randomStream(`election timeouts ${machine.id}`);
      machine.electionRandom = () => {
        if (this.#favored.length === 0) return random();
        if (this.#favored.includes(machine.id)) return FAVORED_DRAW;
        return MIN_UNFAVORED_DRAW + random() * (1 - MIN_UNFAVORED_DRAW);
      };
      this.#simulation.start(machine);
    }
  }

  /** The IDs of all nodes. */
  get ids(): readonly NodeId[] {
    return [...this.#simulation.cluster.machines.keys()];
  }

  /** Ends the hidden setup. The recording begins with the current state. Call this method once. */
  startRecording(): void {
    this.#recorded.startRecording();
    const timeMs = this.#simulation.cluster.nowMs;
    const unchanged = { type: "change", changes: [], entries: [], folded: 0, skipped: 0 } as const;
    for (const node of this.ids)
      this.#recorded.record({ ...unchanged, node, timeMs, state: this.node(node) });
  }

  /**
   * Begins a phase, and explains it.
   *
   * @param headline - The main statement, as one sentence of at most 130 characters. It must be
   *   true of the cluster as it is now.
   * @param text - The explanation. It stays visible without the headline until the next note, so it
   *   must be true of the whole phase. Together with `next`, it has at most 200 characters.
   */
  note(title: string, headline: string, text: string, options: NoteOptions = {}): void {
    const { premises = [], ...outlook } = options;
    const timeMs = this.#simulation.cluster.nowMs;
    this.#maybeStop();
    if (this.#hasLeftScript) return;
    const missing = premises.find((rule) => this.#recorded.input.rulesOff.includes(rule));
    const wording =
      missing === undefined ? { headline, text, ...outlook } : describeMissingRule(missing);
    this.#recorded.record({ type: "note", timeMs, title, ...wording });
  }

  /**
   * Gives the listed nodes the same short election timeout and the others a long one, from the next
   * time that each node resets its timer. Without arguments, makes all timeouts random again.
   */
  favor(...ids: NodeId[]): void {
    this.#favored = ids;
  }

  /** Performs one of the playground's actions, and does not wait for its effects. */
  perform(action: UserAction): void {
    this.#maybeStop();
    performAction(this.#recorded, action);
  }

  /** Crashes a node. Its disk keeps what has been synced. */
  crash(id: NodeId): void {
    this.perform({ type: "crash", node: id });
  }

  /** Starts a node that has crashed. */
  restart(id: NodeId): void {
    this.perform({ type: "restart", node: id });
  }

  /** Crashes and restarts all nodes, so that the cluster has no leader. */
  restartAll(): void {
    for (const id of this.ids) this.crash(id);
    for (const id of this.ids) this.restart(id);
  }

  /** Partitions a node from all other nodes. */
  isolate(id: NodeId): void {
    this.perform({ type: "isolate", node: id });
  }

  /** Heals all links of a node. */
  reconnect(id: NodeId): void {
    this.perform({ type: "reconnect", node: id });
  }

  /** Makes each later sync of a node's disk take `delayMs` longer, also after the script. */
  slowDownDisk(id: NodeId, delayMs: number): void {
    this.#machine(id).syncDelayMs = delayMs;
  }

  /** Drops the matching messages until `deliverAll`, together with the rest of their datagrams. */
  drop(matches: MessageFilter): void {
    this.#faults.push({ matches, delayMs: Infinity });
  }

  /** Delays the matching messages until `deliverAll`, together with the rest of their datagrams. */
  delay(delayMs: number, matches: MessageFilter): void {
    this.#faults.push({ matches, delayMs });
  }

  /** Stops dropping and delaying messages. */
  deliverAll(): void {
    this.#faults = [];
  }

  /**
   * Starts a client on the machine of the leader `id`, and waits until the leader has appended the
   * client's entry. The client goes on waiting for the response (see `outcome`).
   *
   * @param bytes - The size to which the entry is padded with spaces.
   */
  async send(id: NodeId, text: string, bytes = 0): Promise<void> {
    this.#maybeStop();
    const simulation = this.#simulation;
    const { host } = this.#machine(id);
    const simClient = simulation.cluster.addClient({ timeoutMs: CLIENT_TIMEOUT_MS }, host);
    const { lastIndex } = this.node(id);
    void simClient
      .connect()
      .then((client) => simulation.append(client, text, { payload: text.padEnd(bytes), via: id }))
      .then((index) => this.#outcomes.set(text, index))
      .then(() => simClient.kill());
    await this.until(`node ${id} appends "${text}"`, () => this.node(id).lastIndex > lastIndex);
  }

  /**
   * Works like `send`, but the client can reach only node `id`, and retries there for the rest of
   * the run. It therefore learns if that node commits the entry in a later term.
   */
  async sendPersistently(id: NodeId, text: string, bytes = 0): Promise<void> {
    this.#maybeStop();
    const simulation = this.#simulation;
    const { lastIndex } = this.node(id);
    const append = async (client: RaftClient): Promise<void> => {
      await simulation.append(client, text, { payload: text.padEnd(bytes), via: id });
    };
    startClient(simulation, this.#machine(id), append, RUN_LIMITS.timeMs);
    await this.until(`node ${id} appends "${text}"`, () => this.node(id).lastIndex > lastIndex);
  }

  /** Waits until the client of an entry stops waiting. Returns the acknowledged index, or null. */
  async outcome(text: string): Promise<LogIndex | null> {
    await this.until(`the client stops waiting for "${text}"`, () => this.#outcomes.has(text));
    return this.#outcomes.get(text) ?? null;
  }

  /**
   * Reads the newest client entry through node `id`. Returns its text, or null if the read fails or
   * the log has no such entry.
   */
  async read(id: NodeId): Promise<string | null> {
    const { events } = this.#recorded;
    const start = events.length;
    const findResponse = () => events.slice(start).find((event) => event.type === "read response");
    this.perform({ type: "read", node: id });
    await this.until(`the read from node ${id} ends`, () => findResponse() !== undefined);
    return findResponse()!.text;
  }

  /**
   * Runs the cluster until `condition` holds. Ends the script if it never does, or if a safety
   * property is violated.
   *
   * @param situation - The condition as a clause, for the report of a failure.
   */
  async until(situation: string, condition: () => boolean): Promise<void> {
    await this.#recorded.advance(this.#simulation.cluster.nowMs + CONDITION_TIMEOUT_MS, condition);
    this.#maybeStop();
    this.check(situation, condition());
    if (!condition()) throw new ScriptStopped();
  }

  /** Runs the cluster until node `id` is the leader, and checks that it leads `term`. */
  async untilLeader(id: NodeId, term: Term): Promise<void> {
    await this.until(`node ${id} is elected`, () => this.hasRole(id, "leader"));
    this.check(`node ${id} leads term ${term}`, this.node(id).term === term);
  }

  /** Runs the cluster until all running nodes have committed and synced the leader's whole log. */
  async untilCommitted(leader: NodeId): Promise<void> {
    await this.until(`the running nodes commit the log of node ${leader}`, () => {
      const { lastIndex } = this.node(leader);
      return this.ids.every((id) => {
        const { running, node } = this.#machine(id);
        const core = node?.replica?.core;
        return !running || (core?.commitIndex === lastIndex && core.durableIndex === lastIndex);
      });
    });
  }

  /** Runs the cluster until the leader's next heartbeat has reset the followers' timers. */
  async untilHeartbeat(): Promise<void> {
    const { timings, linkQuality } = this.#simulation.cluster.plan;
    await this.wait(timings.heartbeatMs + 4 * linkQuality.maxDelayMs);
  }

  /** Runs the cluster for `ms` milliseconds of simulated time. */
  async wait(ms: number): Promise<void> {
    await this.#recorded.advance(this.#simulation.cluster.nowMs + ms);
    this.#maybeStop();
  }

  /**
   * Reports a failure unless the script has reached the intended situation. The script continues,
   * so that a bug can still lead to a safety violation.
   */
  check(situation: string, isReached: boolean): void {
    if (isReached) return;
    this.#failures.push(situation);
    if (this.#recorded.input.rulesOff.length === 0) return;
    this.note(
      "A different course",
      "With a rule switched off, the run has left the course of this scenario.",
      "The notes end here, because they describe the run with all rules. The scenario's faults may continue.",
    );
    this.#hasLeftScript = true;
  }

  /** Checks the terms of the entries in the logs of nodes 1, 2 and so on, such as "1 1 4". */
  checkLogs(...logs: string[]): void {
    for (const [at, log] of logs.entries()) {
      const actual = this.terms(at + 1);
      this.check(`node ${at + 1} has the terms ${log}, and not ${actual}`, actual === log);
    }
  }

  /** Returns the terms in the log of a node, such as "1 1 4". A crashed node has its last log. */
  terms(id: NodeId): string {
    const state = this.node(id);
    return Array.from({ length: state.lastIndex }, (_, at) => termAt(state, at + 1)).join(" ");
  }

  /** Returns whether a node is running and has the given role. */
  hasRole(id: NodeId, role: Role): boolean {
    return this.#machine(id).node?.replica?.core.role === role;
  }

  /** Returns the last index that `leader` knows to be on the disk of `follower`. */
  matchIndex(leader: NodeId, follower: NodeId): LogIndex {
    const { matchIndexes } = this.node(leader);
    return matchIndexes.find(({ id }) => id === follower)?.matchIndex ?? 0;
  }

  /**
   * Returns the state of a node. A crashed node has the state at its crash.
   *
   * @throws If the node has not completed the bootstrap yet.
   */
  node(id: NodeId): NodeState {
    const { node, process } = this.#machine(id);
    if (node?.replica && process)
      return captureState(node.replica.core, process.clock.monotonicMs(), null);
    const state = this.#recorded.lastStates.get(id);
    if (state === undefined) throw new Error(`node ${id} has not bootstrapped yet`);
    return state;
  }

  #machine(id: NodeId): SimMachine {
    const machine = this.#simulation.cluster.machines.get(id);
    if (machine === undefined) throw new Error(`the scenario has no node ${id}`);
    return machine;
  }

  /** Ends the script if the user takes over here, or if a safety property has been violated. */
  #maybeStop(): void {
    if (this.#recorded.mustStop) throw new ScriptStopped();
  }
}

function describeMissingRule(name: RuleName): { headline: string; text: string } {
  const { title, statement } = RULES[name];
  return {
    headline: `This part of the lesson relies on the rule "${title}", which is switched off.`,
    text: `The rule says: ${statement} Switch it on to read the explanation.`,
  };
}
