/** Converts a story into the steps that the replay view of the web page draws. */

import type { NodeId, Term } from "../../base/types.ts";
import type { TermRun } from "../../raft/types.ts";
import type { EntryLabel, NodeState } from "../../formats/trace/events.ts";
import { MAX_LABEL_LENGTH } from "../trace/arrows.ts";
import type { Arrow, FinishedReplay, NodeView, Step } from "../trace/steps.ts";
import { commonIndexOf, formatCommand } from "./logs.ts";
import type { Log } from "./protocol.ts";
import { fieldsOf, formatMessage } from "./sentences.ts";
import type { Envelope, RunStep } from "./step.ts";
import type { Story, StoryStep } from "./story.ts";

/** The number of characters from the end of standard error that fit into a note. */
const MAX_STDERR_LENGTH = 200;

/** Returns the replay of a story. One further step at its end shows the conclusion. */
export function replayOf(story: Story, title: string): FinishedReplay {
  const steps = story.steps.map((told, position) => drawStep(told, position, story));
  const [headline = "", ...rest] = story.conclusion.split("\n");
  const guilty = story.steps.findIndex(({ blame }) => blame !== null);
  const cause = story.steps[guilty] ?? null;
  const last = steps.at(-1)!;
  steps.push({
    ...last,
    id: "conclusion",
    actor: null,
    sentence: headline,
    details: rest,
    landmark: "violation",
    // An error has no guilty step. The last note then stays, because it has the standard error.
    note:
      cause === null
        ? last.note
        : { title: `The cause is in step ${guilty + 1}`, text: `${cause.sentence} ${cause.blame}` },
    scene: { ...last.scene, arrows: [], client: null },
  });
  return { title, steps, labels: labelsOf(story) };
}

function drawStep(told: StoryStep, position: number, story: Story): Step {
  const { step, prelude, sentence, blame } = told;
  const { node, input, envelope, sent, stderr } = step;
  const arrows =
    envelope === null ? sent.map((each) => arrowOf(each, "sent")) : [arrowOf(envelope, "received")];
  const messages = [...(envelope === null ? [] : [envelope]), ...sent];
  let title = prelude === null ? "Standard error" : "Before this step";
  if (blame !== null) title = "This is the guilty step";
  const output =
    stderr === ""
      ? null
      : `${title === "Standard error" ? "" : "Standard error: "}${stderr.slice(-MAX_STDERR_LENGTH)}`;
  const text = [prelude, blame, output].filter((part) => part !== null).join(" ");
  const note = text === "" ? null : { title, text };
  const isCrash = input.type === "start" && input.disk !== null;
  const hasCalmBegun = story.steps.slice(0, position + 1).some((each) => each.prelude !== null);
  const nodes = step.cluster.map((_, at) => drawNode(at + 1, step, story, hasCalmBegun));
  return {
    id: String(position),
    timeMs: 0,
    moment: { events: position, timeMs: 0 },
    actionCount: 0,
    actor: node,
    sentence,
    details: messages.map(
      ({ sentIn, message }) => `${sentIn.node} -> ${message.to}  ${formatMessage(message)}`,
    ),
    landmark: blame === null ? (isCrash ? "fault" : null) : "guilty",
    note,
    compared: [],
    preVote: null,
    scene: {
      nodes,
      arrows: [
        ...new Map(
          arrows.filter(({ from, to }) => from !== to).map((arrow) => [arrow.to, arrow]),
        ).values(),
      ],
      cuts: [],
      client: input.type === "command" ? { node, label: input.command, phase: "request" } : null,
    },
  };
}

function drawNode(id: NodeId, step: RunStep, story: Story, hasCalmBegun: boolean): NodeView {
  const { role, commitIndex, disk } = step.cluster[id - 1]!;
  const { term, log } = disk;
  const voters = step.cluster.map((_, at) => at + 1);
  const earlier = story.steps.map((told) => told.step);
  earlier.length = earlier.indexOf(step) + 1;
  const received = earlier.flatMap(({ node, envelope }) =>
    node === id && envelope?.standard?.term === term ? envelope : [],
  );
  const senderOf = ({ sentIn }: Envelope) => sentIn.node;
  const state: NodeState = {
    role,
    term,
    votedFor: voters.find((voter) => voter === disk.votedFor) ?? null,
    leader:
      role === "leader"
        ? id
        : (received.filter(({ message }) => message.type === "AppendEntries").map(senderOf)[0] ??
          null),
    voters,
    learners: [],
    termRuns: termRunsOf(log, 0),
    lastIndex: log.length,
    durableIndex: log.length,
    commitIndex: Math.min(commitIndex, log.length),
    votes: received.filter(({ message }) => message["voteGranted"] === true).map(senderOf),
    matchIndexes: [],
    timer: null,
  };
  const old = id === step.node ? step.before.disk.log : [];
  const common = commonIndexOf(old, log);
  return {
    id,
    state,
    down: hasCalmBegun && story.down.includes(id) ? "crashed" : null,
    isLastKnown: false,
    isOldLeader:
      role === "leader" &&
      step.cluster.some((other) => other.role === "leader" && other.disk.term > term),
    overwritten:
      common === old.length
        ? null
        : { firstIndex: common + 1, lastIndex: old.length, termRuns: termRunsOf(old, common) },
  };
}

function termRunsOf(log: Log, afterIndex: number): TermRun[] {
  return log
    .map(([term], at) => ({ firstIndex: at + 1, term }))
    .slice(afterIndex)
    .filter(({ term }, at, runs) => term !== runs[at - 1]?.term);
}

function arrowOf(envelope: Envelope, phase: Arrow["phase"]): Arrow {
  const { sentIn, message } = envelope;
  return {
    from: sentIn.node,
    to: message.to,
    label: labelOf(envelope).slice(0, MAX_LABEL_LENGTH),
    message: { type: "foreign", name: message.type, fields: fieldsOf(message) },
    phase,
  };
}

function labelOf({ standard, message }: Envelope): string {
  switch (standard?.type) {
    case "RequestVote":
      return "vote?";
    case "RequestVoteReply":
      return standard.voteGranted ? "yes" : "no";
    case "AppendEntries": {
      const { length } = standard.entries;
      if (length === 0) return "heartbeat";
      return length === 1 ? `entry ${standard.prevLogIndex + 1}` : `${length} entries`;
    }
    case "AppendEntriesReply":
      return standard.success ? `ok up to ${standard.matchIndex}` : "no";
    case undefined:
      return message.type;
  }
}

/**
 * Lists the entries. If Log Matching is violated, an index and a term can have several commands.
 */
function labelsOf({ steps }: Story): EntryLabel[] {
  const commands = new Map<string, { index: number; term: Term; texts: Set<string> }>();
  for (const { disk } of steps.flatMap(({ step }) => step.cluster))
    for (const [at, entry] of disk.log.entries()) {
      const key = `${at} ${entry[0]}`;
      if (!commands.has(key))
        commands.set(key, { index: at + 1, term: entry[0], texts: new Set() });
      commands.get(key)!.texts.add(formatCommand(entry));
    }
  return [...commands.values()].map(({ index, term, texts }) => ({
    index,
    term,
    kind: "entry",
    text: [...texts].join(" or "),
  }));
}
