/** The record of a run: its steps, and the messages that lead from one step to another. */

import type { NodeId } from "../../base/types.ts";
import type { Answer, Input, Message, StandardMessage } from "./protocol.ts";

/** One input to one node, and its effect. */
export interface RunStep {
  readonly node: NodeId;
  readonly input: Input;
  /** The message that arrives, or null if the input is no message. */
  readonly envelope: Envelope | null;
  /** True if the same message has arrived in an earlier step. */
  readonly isDuplicate: boolean;
  /** The node's previous answer, which has its state before this step. */
  readonly before: Answer;
  /** The node's answer. If the program has failed, the state is unchanged and nothing is sent. */
  readonly after: Answer;
  /** True if the program has not given a valid answer. */
  readonly hasFailed: boolean;
  /** The messages of `after`. */
  readonly sent: readonly Envelope[];
  /** The latest answer of each node after this step. Node 1 is at position 0. */
  readonly cluster: readonly Answer[];
  /** The text that the program has written to standard error during this step. */
  readonly stderr: string;
}

/** A message that has been sent. It can arrive any number of times. */
export interface Envelope {
  readonly message: Message;
  /**
   * The message, if it has the meaning that Figure 2 gives it. Null for the program's own types,
   * and for a RequestVote or a reply that may belong to a pre-vote.
   */
  readonly standard: StandardMessage | null;
  readonly sentIn: RunStep;
}

/** A step that is to blame for a finding. */
export interface Blame {
  readonly step: RunStep;
  /** What the node does wrong, as sentences that end with the section of the paper. */
  readonly text: string;
}

/** Returns the first message that a step sends back to the sender of its input, if any. */
export function replyOf({ envelope, sent }: RunStep): Envelope | undefined {
  const replies = sent.filter(({ message }) => message.to === envelope?.sentIn.node);
  return replies.find(({ message }) => message.type.endsWith("Reply")) ?? replies[0];
}

/**
 * Returns whether a step grants the vote or accepts the entries of its input, or null if neither. A
 * reply with a later term than its request accepts nothing, whatever it says. etcd sends such a
 * reply only to tell an old leader of the new term.
 */
export function approvalOf(step: RunStep): boolean | null {
  const [request, reply] = [step.envelope?.standard, replyOf(step)?.standard];
  if (!request || reply?.type !== `${request.type}Reply`) return null;
  const isPositive = reply.type === "RequestVoteReply" ? reply.voteGranted : reply["success"];
  if (isPositive !== true) return false;
  return reply.term > request.term ? null : true;
}

/** Checks whether the node of a step wins an election in it. */
export function isVictory({ before, after }: RunStep): boolean {
  if (after.role !== "leader") return false;
  return before.role !== "leader" || before.disk.term !== after.disk.term;
}

/** Checks whether a step changes the role, the commitIndex or the disk of its node. */
export function hasChanged({ before, after }: RunStep): boolean {
  return formatState(before) !== formatState(after);
}

/** Returns the state in an answer as text, which is equal for equal states. */
export function formatState({ role, commitIndex, disk }: Answer): string {
  return JSON.stringify([role, commitIndex, disk]);
}

/** Checks whether a node does nothing at all with a request, as if its handler were empty. */
export function isIgnoredRequest(step: RunStep): boolean {
  const isRequest = step.envelope?.standard?.type.endsWith("Reply") === false;
  return isRequest && step.sent.length === 0 && !step.after.resetTimer && !hasChanged(step);
}
