/** Finds the send that caused each receipt, or the closest known event if the send is missing. */

import { partitionPoint } from "../../../base/lists.ts";
import type { NodeId, Term } from "../../../base/types.ts";
import type { TracedMessage } from "../../../formats/trace/events.ts";
import { isNodeEvent, type Lanes, type LinkedEvent, type LinkedNodeEvent } from "./lanes.ts";

/** The recorded copies of one message. */
interface Transmissions {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: TracedMessage;
  readonly sends: LinkedEvent[];
  receiptCount: number;
  /** Another message that has the same hash. */
  readonly other: Transmissions | undefined;
}

/** The messages that were sent, by `hashOf`. */
type MessageIndex = Map<number, Transmissions>;

/** Sets the `cause` of every receipt and network fault for which the recording has one. */
export function linkCauses(lanes: Lanes): void {
  const messages = indexSends(lanes);
  const histories = new Map<NodeId, readonly Milestone[]>();
  const historyOf = (node: NodeId): readonly Milestone[] => {
    if (!histories.has(node)) histories.set(node, listMilestones(lanes.get(node) ?? []));
    return histories.get(node)!;
  };
  for (const lane of lanes.values()) {
    for (const linked of lane) {
      const { event } = linked;
      if (event.type === "fault") {
        linked.cause = findCopies(messages, event.from, event.to, event.message)?.sends[0] ?? null;
      } else if (event.type === "receive") {
        const copies = findCopies(messages, event.from, event.node, event.message);
        if (copies === undefined) {
          linked.cause = findImpliedCause(historyOf(event.from), event.message);
          continue;
        }
        linked.cause = copies.sends[0]!;
        linked.likelyCause = copies.sends[copies.receiptCount++] ?? null;
      }
    }
  }
}

/**
 * Checks whether a receipt is of a message that is sent only once, so that its `cause` cannot be a
 * retransmission. A leader uses a new round for each attempt.
 */
export function hasCertainCause({ event }: LinkedEvent): boolean {
  return (
    "message" in event && (isFromLeader(event.message) || event.message.type === "heartbeatReply")
  );
}

function indexSends(lanes: Lanes): MessageIndex {
  const messages: MessageIndex = new Map();
  for (const lane of lanes.values()) {
    // Rounds restart with each process, so an equal message of an earlier process is another one.
    let startPosition = -1;
    for (const linked of lane) {
      const { event } = linked;
      if (event.type === "start") startPosition = linked.position;
      if (event.type !== "send") continue;
      const { node: from, to, message } = event;
      const copies = findCopies(messages, from, to, message);
      if (copies === undefined) {
        const hash = hashOf(from, to, message);
        const other = messages.get(hash);
        messages.set(hash, { from, to, message, sends: [linked], receiptCount: 0, other });
        continue;
      }
      linked.isResend = copies.sends.at(-1)!.position > startPosition;
      copies.sends.push(linked);
    }
  }
  return messages;
}

function findCopies(
  messages: MessageIndex,
  from: NodeId,
  to: NodeId,
  message: TracedMessage,
): Transmissions | undefined {
  let copies = messages.get(hashOf(from, to, message));
  while (
    copies &&
    !(copies.from === from && copies.to === to && isSameMessage(copies.message, message))
  )
    copies = copies.other;
  return copies;
}

/** Returns a number that is equal for a send and its receipts, and costs less than a text key. */
function hashOf(from: NodeId, to: NodeId, { term, round }: TracedMessage): number {
  return (((round * 251 + term) * 31 + from) * 31 + to) & 0x3fffffff;
}

/** Checks whether two messages on one link are copies of each other. */
export function isSameMessage(a: TracedMessage, b: TracedMessage): boolean {
  if (a.type !== b.type || a.term !== b.term || a.round !== b.round) return false;
  // One round can have several replies, such as a deferral and then a vote.
  if ("result" in a && "result" in b && a.result !== b.result) return false;
  return a.type !== "appendReply" || b.type !== "appendReply" || a.matchIndex === b.matchIndex;
}

/** An event, and how far its node had advanced by then. */
interface Milestone {
  readonly linked: LinkedNodeEvent;
  readonly term: Term;
  /**
   * The highest round of the term's leader that the node had sent or received. It is 0 if the node
   * had only just won the election, and -1 before that.
   */
  readonly round: number;
}

/** Lists the events of a node in ascending order of term and round. */
function listMilestones(lane: readonly LinkedEvent[]): readonly Milestone[] {
  const milestones: Milestone[] = [];
  for (const linked of lane) {
    if (!isNodeEvent(linked)) continue;
    const { event } = linked;
    const { term } = event.state;
    // A node that crashes before it has synced a new term restarts in the earlier one.
    while ((milestones.at(-1)?.term ?? 0) > term) milestones.pop();
    const last = milestones.at(-1);
    let round = last?.term === term ? last.round : -1;
    if (event.changes.some((change) => change.type === "role" && change.role === "leader"))
      round = Math.max(round, 0);
    if ("message" in event && event.message.term === term && isFromLeader(event.message))
      round = Math.max(round, event.message.round);
    milestones.push({ linked, term, round });
  }
  return milestones;
}

/**
 * Returns the sender's last event that must have preceded a message whose send was not recorded.
 *
 * A node sends a message of a term only after it has left all earlier terms. A leader sends its
 * rounds in ascending order, and a follower replies to a round only after it has received it.
 */
function findImpliedCause(
  milestones: readonly Milestone[],
  message: TracedMessage,
): LinkedEvent | null {
  // A voter that does not reject a pre-vote echoes the requested term, which says nothing about it.
  if (message.type === "preVoteReply" && message.result !== "rejected") return null;
  const term = message.type === "preVote" ? message.term - 1 : message.term;
  const findRound = (round: number): number =>
    partitionPoint(milestones, (at) => at.term < term || (at.term === term && at.round < round));
  // Other replies can echo a round of an earlier term, or one that has arrived late.
  const isAck = message.type === "appendReply" && message.result === "matched";
  if (isAck || isFromLeader(message)) {
    const last = milestones[findRound(isAck ? message.round + 1 : message.round) - 1];
    if (last?.term === term && last.round >= 0) return milestones[findRound(last.round)]!.linked;
  }
  return milestones[findRound(-1) - 1]?.linked ?? null;
}

function isFromLeader({ type }: TracedMessage): boolean {
  return (
    type === "append" || type === "heartbeat" || type === "installSnapshot" || type === "timeoutNow"
  );
}
