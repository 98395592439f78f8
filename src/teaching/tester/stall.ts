/** Explains why a connected majority makes no progress, from the steps that it keeps repeating. */

import { formatNodes } from "../../base/lists.ts";
import { capitalize } from "../../base/text.ts";
import type { NodeId } from "../../base/types.ts";
import type { ViolatedProperty } from "./figure-3.ts";
import { commonIndexOf, compareLogs, formatEntry } from "./logs.ts";
import type { ProgramError } from "./protocol.ts";
import type { TestRun } from "./run.ts";
import { formatMessage } from "./sentences.ts";
import { type Blame, isVictory, replyOf, type RunStep, approvalOf } from "./step.ts";

/** The number of kinds of repeated messages that an explanation lists. */
const MAX_LISTED_MESSAGES = 4;

/** The fields of a rejection that tell the leader nothing about where the logs match. */
const PLAIN_REJECTION = ["to", "type", "term", "success"];

/** The step to blame, and the consequence that the user sees, as a clause. */
type Cause = readonly [blame: Blame, consequence: string];

/** Returns the violation of progress at the end of a calm period, which consists of `steps`. */
export function explainStall(
  run: TestRun,
  connected: readonly NodeId[],
  steps: readonly RunStep[],
): ViolatedProperty & { readonly blame: Blame } {
  // The first half of the period may still have been different from the loop that follows.
  const recent = steps.slice(steps.length >> 1);
  const leader = connected.find((node) => run.isLeader(node));
  let cause: Cause;
  const hasLeader = recent.some(({ after }) => after.role === "leader");
  const isLost =
    hasLeader && (leader === undefined || recent.some(isTimeout) || recent.some(isVictory));
  if (!hasLeader) cause = [blameElection(run, connected, steps), "they elect no leader"];
  else if (isLost || leader === undefined) cause = [blameLostLeader(steps), "no leader lasts"];
  else cause = blameReplication(run, leader, connected, recent);
  const [blame, consequence] = cause;
  const text = [
    `Progress is violated: ${formatNodes(connected)} are connected, but ${consequence}.`,
    ...(isLost ? [] : formatRepeatedMessages(recent, blame.step)),
  ].join("\n");
  return { kind: "violation", name: "Progress", text, blame };
}

/** Returns the error for a calm period in which the messages multiply. */
export function explainFlood(steps: readonly RunStep[]): ProgramError & { readonly blame: Blame } {
  const isCause = ({ envelope, sent }: RunStep) =>
    envelope?.message.type.endsWith("Reply") === true && sent.length > 0;
  const step = steps.findLast(isCause) ?? steps.findLast(({ sent }) => sent.length > 0)!;
  return {
    kind: "error",
    name: "flood",
    text: "The nodes flood the network: the number of messages in flight keeps growing.\nAfter a reply, send only to the node that has replied, and only if it still lacks entries.",
    blame: { step, text: "It answers this message with further ones, and that never ends." },
  };
}

/**
 * Follows the last election of the node with the best log, which no voter has a reason to refuse.
 */
function blameElection(
  run: TestRun,
  connected: readonly NodeId[],
  steps: readonly RunStep[],
): Blame {
  const logOf = (node: NodeId) => run.stateOf(node).disk.log;
  const node = connected.reduce((a, b) => (compareLogs(logOf(b), logOf(a)) > 0 ? b : a));
  const best = steps.findLast((step) => isTimeout(step) && step.node === node);
  if (best === undefined) {
    const reset = steps.findLast((step) => step.node === node && step.after.resetTimer);
    const text = "It keeps resetting its election timer, so it never starts an election (§5.2).";
    return { step: reset ?? steps.at(-1)!, text };
  }
  if (best.sent.length === 0) {
    const hasHandler = run.steps.some((step) => isTimeout(step) && step.sent.length > 0);
    return {
      step: best,
      text: `It asks no node for a vote. ${hasHandler ? "Whatever its role or vote," : "Write this handler first:"} a node that times out starts a new term as a candidate, votes for itself, and sends RequestVote to all others (§5.2).`,
    };
  }
  const chain = [best];
  for (const step of steps)
    if (step.envelope && chain.includes(step.envelope.sentIn)) chain.push(step);
  const requests = chain.filter(({ envelope }) => envelope?.sentIn.node === best.node);
  const skipped = connected.find(
    (id) => id !== best.node && !requests.some((step) => step.node === id),
  );
  if (skipped !== undefined)
    return { step: best, text: `It does not ask node ${skipped} for its vote (§5.2).` };
  const silent = requests.find((step) => replyOf(step) === undefined);
  if (silent) {
    const { node: voter, envelope } = silent;
    const all = steps.filter(
      (step) => step.node === voter && step.envelope?.message.type === envelope?.message.type,
    );
    const step = all.some(replyOf) ? silent : all[0]!;
    const [misdirected] = step.sent;
    const instead =
      misdirected === undefined ? "" : `, but sends to node ${misdirected.message.to}`;
    return { step, text: `It does not reply to the candidate${instead} (§5.2).` };
  }
  const refusal = requests.find((step) => approvalOf(step) === false);
  if (refusal === undefined)
    return {
      step: chain.at(-1)!,
      text: `The election ends here without a leader, although no log is more up to date than that of node ${best.node} (§5.2).`,
    };
  return run.stateOf(best.node).disk.term === best.before.disk.term
    ? {
        step: best,
        text: `It stays in term ${best.after.disk.term}. Each election needs a new term, in which the nodes can vote again (§5.2).`,
      }
    : {
        step: refusal,
        text: "It refuses, although the candidate's log is at least as up to date as its own (§5.4.1).",
      };
}

/** Finds out why a follower has timed out beside a leader, or else where a leader gave up. */
function blameLostLeader(steps: readonly RunStep[]): Blame {
  let heartbeat: RunStep | undefined;
  const timeout = steps.find((step) => {
    if (step.input.type === "heartbeat") heartbeat = step;
    const leader = heartbeat && step.cluster[heartbeat.node - 1]!;
    return (
      isTimeout(step) && leader?.role === "leader" && leader.disk.term === step.before.disk.term
    );
  });
  if (timeout === undefined || heartbeat === undefined) {
    const step = steps.findLast(
      ({ before, after }) => before.role === "leader" && after.role !== "leader",
    );
    return {
      step: step ?? steps.at(-1)!,
      text: "It stops leading, as every leader before it has done (§5.2).",
    };
  }
  const receipt = steps.find(
    ({ node, envelope }) => node === timeout.node && envelope?.sentIn === heartbeat,
  );
  if (receipt === undefined)
    return {
      step: heartbeat,
      text: `It sends nothing to node ${timeout.node}, which therefore times out. Every follower needs a heartbeat, even without new entries (§5.2).`,
    };
  return {
    step: receipt,
    text: "It does not reset its election timer, so it times out although the leader is alive (§5.2).",
  };
}

/** Follows the newest entry of a lasting leader to the first place where it gets stuck. */
function blameReplication(
  run: TestRun,
  leader: NodeId,
  connected: readonly NodeId[],
  recent: readonly RunStep[],
): Cause {
  const { commitIndex, disk } = run.stateOf(leader);
  const index = disk.log.length;
  const command = recent.findLast(({ input }) => input.type === "command");
  if (command !== undefined)
    return [
      { step: command, text: "It does not append the command, as it is, to its log (§5.3)." },
      "no command gets into the log",
    ];

  const entry = `${formatEntry(disk.log.at(-1))} at index ${index}`;
  const followers = connected.filter((node) => node !== leader);
  const matchOf = (node: NodeId) => commonIndexOf(run.stateOf(node).disk.log, disk.log);
  const lacking = followers.find((node) => matchOf(node) < index);
  const follower =
    lacking ?? followers.find((node) => run.stateOf(node).commitIndex < index) ?? followers[0]!;
  let consequence = `node ${follower} never commits ${entry}`;
  if (commitIndex < index) consequence = `the leader never commits ${entry}`;
  if (lacking !== undefined) consequence = `node ${follower} never gets ${entry}`;
  const blame = (step: RunStep, text: string): Cause => [{ step, text }, consequence];

  const receipts = recent.filter(
    ({ node, envelope }) => node === follower && envelope?.sentIn.node === leader,
  );
  const rejection = receipts.findLast((step) => approvalOf(step) === false);
  const hasGoneBack = receipts.some(
    ({ envelope }) => Number(envelope?.standard?.["prevLogIndex"]) <= matchOf(follower),
  );
  const accepted = receipts.findLast((step) => approvalOf(step) === true);
  const receipt = (hasGoneBack ? accepted : rejection) ?? receipts.at(-1);
  if (receipt === undefined)
    return blame(
      recent.findLast(({ node }) => node === leader)!,
      `It sends nothing to node ${follower} (§5.3).`,
    );
  const { sentIn, standard: request } = receipt.envelope!;
  const reply = replyOf(receipt);
  const response = recent.find(({ envelope }) => envelope === reply) ?? sentIn;
  if (commitIndex >= index && lacking === undefined)
    return request?.type === "AppendEntries" && request.leaderCommit < index
      ? blame(
          sentIn,
          `It sends leaderCommit ${request.leaderCommit}, although its commitIndex is ${commitIndex} (Figure 2).`,
        )
      : blame(
          receipt,
          `It does not advance its commitIndex to ${index}, as the leader has done (Figure 2).`,
        );
  if (reply === undefined) return blame(receipt, "It does not reply to the leader (§5.3).");
  const hint = hasHint(reply.message)
    ? ` If it follows a hint in this rejection, node ${follower} may have computed that hint wrongly.`
    : "";
  if (approvalOf(receipt) === false)
    return blame(
      response,
      `It never goes back to prevLogIndex ${matchOf(follower)}, up to which the two logs match. After a rejection, nextIndex must decrease (§5.3).${hint}`,
    );
  if (lacking !== undefined)
    return request?.type === "AppendEntries" &&
      request.prevLogIndex + request.entries.length > matchOf(follower)
      ? blame(receipt, "It does not store the entries of this message (§5.3).")
      : blame(
          sentIn,
          `It never sends index ${matchOf(follower) + 1} to node ${follower}, which lacks that entry (§5.3).`,
        );
  const matchIndex = reply.standard?.["matchIndex"];
  return typeof matchIndex === "number" && matchIndex < index
    ? blame(
        receipt,
        `It stores the leader's log up to index ${index}, but only ever reports matchIndex ${matchIndex} (§5.3).`,
      )
    : blame(
        response,
        `${capitalize(formatNodes(connected))} store index ${index} and are a majority, but it does not advance its commitIndex (§5.3).`,
      );
}

/** Returns whether a rejection may tell the leader where the logs match. */
function hasHint(rejection: object): boolean {
  // A struct, as in Go, has a matchIndex of 0 in every rejection.
  return Object.entries(rejection).some(
    ([name, value]) => !PLAIN_REJECTION.includes(name) && !(name === "matchIndex" && value === 0),
  );
}

/** Says who keeps sending what on the link of the guilty step. */
function formatRepeatedMessages(recent: readonly RunStep[], guilty: RunStep): string[] {
  const ends = [guilty.node, guilty.envelope?.sentIn.node ?? guilty.node];
  const envelopes = recent
    .flatMap(({ envelope }) => envelope ?? [])
    .filter(({ sentIn, message }) => ends.every((end) => end === sentIn.node || end === message.to))
    // Requests come before their replies.
    .toSorted((a, b) => a.message.type.length - b.message.type.length);
  const kinds = Map.groupBy(
    envelopes,
    ({ sentIn, message }) => `${sentIn.node} ${message.to} ${message.type}`,
  );
  return [...kinds.values()]
    .filter((kind) => kind.length > 1)
    .map((kind) => kind.at(-1)!)
    .slice(0, MAX_LISTED_MESSAGES)
    .map(
      ({ sentIn, message }) =>
        `Node ${sentIn.node} keeps sending node ${message.to} messages like ${formatMessage(message)}.`,
    );
}

function isTimeout({ input }: RunStep): boolean {
  return input.type === "timeout";
}
