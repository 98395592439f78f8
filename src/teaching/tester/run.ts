/** One run of a cluster: applies events to the nodes of a program, and checks each step. */

import type { NodeId } from "../../base/types.ts";
import { type Departure, findDeparture } from "./figure-2.ts";
import { findViolation, type ViolatedProperty } from "./figure-3.ts";
import { History } from "./history.ts";
import type { TestedProgram } from "./processes.ts";
import {
  type Answer,
  type Input,
  isStandard,
  type Message,
  MESSAGE_FIELDS,
  parseAnswer,
  type ProgramError,
  type StandardMessage,
} from "./protocol.ts";
import type { Blame, Envelope, RunStep } from "./step.ts";

/**
 * The fields that do not turn a RequestVote into another message, besides those of the protocol.
 */
const NEUTRAL_FIELDS = ["to", "type", "from", "candidateId"];

/** The state of a node before its first answer. */
const BLANK: Answer = {
  send: [],
  resetTimer: false,
  role: "follower",
  commitIndex: 0,
  disk: { term: 0, votedFor: null, log: [] },
};

/** The conditions after the faults of a run, under which the cluster must make progress. */
export interface CalmPeriod {
  /** The nodes that are up. They are a majority. */
  readonly connected: readonly NodeId[];
  /**
   * True to also check an idle leader, and to deliver every copy of messages that are equal. That
   * takes many steps and finds few bugs.
   */
  readonly isThorough: boolean;
  /** False if the leader gets no command, so that it only has to stay the leader. */
  readonly hasCommands: boolean;
  /** True to watch the idle leader for six election timeouts instead of one. */
  readonly isLong?: boolean;
}

/** A cluster of a program's nodes, and the steps that it has taken. */
export class TestRun {
  readonly history: History;
  readonly steps: RunStep[] = [];
  /** The messages that have neither arrived nor been lost, oldest first. */
  inFlight: Envelope[] = [];
  /** The calm period, and the position of its first step. Null until the faults have ended. */
  calm: (CalmPeriod & { readonly start: number }) | null = null;
  /**
   * The first departure from Figure 2 that endangers safety, or else the first of any kind. The run
   * goes on after it, to see whether damage follows.
   */
  departure: Departure | null = null;
  /**
   * The violation or error that has ended the run. All later events are ignored. It has a `blame`
   * if it concerns the calm period as a whole, and not only the last step.
   */
  failure: ((ViolatedProperty | ProgramError) & { readonly blame?: Blame }) | null = null;
  readonly #program: TestedProgram;
  readonly #isExact: boolean;
  readonly #arrived = new Set<Envelope>();
  #cluster: readonly Answer[];
  #commandCount = 0;

  /** Starts the nodes 1 to `size` with empty disks. For `isExact`, see `TestedProgram.ask`. */
  static async start(program: TestedProgram, size: number, isExact = false): Promise<TestRun> {
    const run = new TestRun(program, size, isExact);
    const { nodes } = run;
    for (const id of nodes) await run.#perform(id, { type: "start", id, nodes, disk: null }, null);
    return run;
  }

  private constructor(program: TestedProgram, size: number, isExact: boolean) {
    this.history = new History(Array.from({ length: size }, (_, position) => position + 1));
    this.#program = program;
    this.#isExact = isExact;
    this.#cluster = this.nodes.map(() => BLANK);
  }

  get nodes(): readonly NodeId[] {
    return this.history.nodes;
  }

  /** Returns the latest answer of a node. */
  stateOf(node: NodeId): Answer {
    return this.#cluster[node - 1]!;
  }

  isLeader(node: NodeId): boolean {
    return this.stateOf(node).role === "leader";
  }

  /**
   * Fires a timer of a node, gives it a new command, or crashes and restarts it.
   *
   * @returns The step, or null if the protocol does not allow the event in the node's role.
   */
  async trigger(node: NodeId, type: Exclude<Input["type"], "message">): Promise<RunStep | null> {
    if (type === "start") {
      const { disk } = this.stateOf(node);
      return this.#perform(node, { type, id: node, nodes: this.nodes, disk }, null);
    }
    if (this.isLeader(node) === (type === "timeout")) return null;
    const input = type === "command" ? { type, command: `x${++this.#commandCount}` } : { type };
    return this.#perform(node, input, null);
  }

  /** Delivers a message, even if it has arrived before or has counted as lost. */
  deliver(envelope: Envelope): Promise<RunStep | null> {
    const { message, sentIn } = envelope;
    this.inFlight = this.inFlight.filter((other) => other !== envelope);
    return this.#perform(message.to, { type: "message", from: sentIn.node, message }, envelope);
  }

  async #perform(node: NodeId, input: Input, envelope: Envelope | null): Promise<RunStep | null> {
    if (this.failure !== null) return null;
    const { line, stderr } = await this.#program.ask(node, input, this.#isExact);
    const result = typeof line === "string" ? parseAnswer(line, node, this.nodes) : line;
    const hasFailed = "kind" in result;
    const before = this.stateOf(node);
    const after = hasFailed ? { ...before, send: [] } : result;
    const cluster = this.#cluster.with(node - 1, after);
    const isDuplicate = envelope !== null && this.#arrived.has(envelope);
    const sent: Envelope[] = [];
    const step = {
      node,
      input,
      envelope,
      isDuplicate,
      before,
      after,
      hasFailed,
      sent,
      cluster,
      stderr,
    };
    for (const message of after.send)
      sent.push({ message, standard: standardOf(message, step), sentIn: step });
    if (envelope !== null) this.#arrived.add(envelope);
    this.#cluster = cluster;
    this.steps.push(step);
    this.inFlight.push(...sent);
    if (hasFailed) {
      this.failure = result;
      return step;
    }
    this.history.add(step);
    if (this.departure?.isUnsafe !== true) {
      const departure = findDeparture(step, this.history);
      if (this.departure === null || departure?.isUnsafe === true) this.departure = departure;
    }
    this.failure = findViolation(step, this.history);
    return step;
  }
}

/**
 * Returns a message if it has the meaning of Figure 2, and otherwise null. A program may send its
 * pre-votes as RequestVote with a further field. Unlike an election, a pre-vote starts no term.
 */
function standardOf(message: Message, step: RunStep): StandardMessage | null {
  if (!isStandard(message)) return null;
  if (message.type === "RequestVoteReply")
    return step.envelope?.standard?.type === "RequestVote" ? message : null;
  if (message.type !== "RequestVote") return message;
  const { before, after } = step;
  const startsTerm = after.disk.term > before.disk.term && after.disk.term === message.term;
  const extras = Object.keys(message).filter(
    (name) => !(name in MESSAGE_FIELDS.RequestVote) && !NEUTRAL_FIELDS.includes(name),
  );
  // The disk of a new candidate shows no new term if the node has forgotten to save it.
  const hasFlag = extras.some((name) => message[name] === true);
  const startsElection = before.role === "follower" && after.role === "candidate" && !hasFlag;
  return startsTerm || startsElection || extras.length === 0 ? message : null;
}
