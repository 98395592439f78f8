/** Lists the fields of a node, link, message or entry, with the names of the paper's Figure 2. */

import { formatNumber } from "../../../base/text.ts";
import type { LogIndex } from "../../../base/types.ts";
import type { SentMessage } from "../../../teaching/playground/run.ts";
import { isCut } from "../../../teaching/trace/cuts.ts";
import { mayBeCut } from "../../../formats/trace/events.ts";
import { formatMessage, MESSAGE_NAMES } from "../../../formats/trace/format.ts";
import { termAt } from "../../../teaching/trace/node-state.ts";
import type { Arrow, NodeView, Replay, Scene } from "../../../teaching/trace/steps.ts";
import type { ReadLabel } from "../../portable/api.ts";
import { formatLabel, formatRole, TRIMMED_KIND } from "../cluster/describe.ts";
import { absenceAt, overwrittenTermAt, statusAt } from "../cluster/log-window.ts";
import type { Subject } from "../cluster/selection.ts";

type Field = readonly [name: string, value: string | number];

/** The text with which the inspector describes a subject. */
export interface SubjectDescription {
  readonly title: string;
  /** The subject's state in a few words, such as "follower" or "in flight". */
  readonly status: string;
  readonly fields: readonly Field[];
}

/** The meaning of each field of the protocol, for a tooltip. */
export const FIELD_MEANINGS: Readonly<Record<string, string>> = {
  currentTerm: "The latest term that this node has seen",
  votedFor: "The candidate that has this node's vote in the current term",
  commitIndex: "The last entry that the node knows to be committed",
  lastLogIndex: "The index of the last entry in the log",
  lastLogTerm: "The term of the last entry in the log",
  nextIndex: "The next entry that the leader will send to each follower",
  matchIndex: "The last entry that the follower is known to share with the leader",
  prevLogIndex: "The index of the entry before the new ones",
  prevLogTerm: "The term that the follower must have at prevLogIndex",
  entries: "The indexes of the entries to store",
  leaderCommit: "The leader's commitIndex",
  success: "True if the follower's log matched at prevLogIndex",
};

const PHASES = { sent: "in flight", received: "just arrived", dropped: "lost" };

/** The fields of a trimmed entry. */
const TRIMMED: readonly Field[] = [["deleted by", "a trim or the retention policy"]];

/** The fields of an index without an entry. A restore's jump hides all entries before it. */
const NO_ENTRY: readonly Field[] = [
  ["cause", "a restore or recovery has skipped this index, or its internal entry was cleaned up"],
  ["earlier entries", "see raft log"],
];

/** Describes a subject as it is in `scene`, which must have the subject's node. */
export function describeSubject(
  subject: Subject,
  scene: Scene,
  labelOf: Replay["labelOf"],
): SubjectDescription {
  if (subject.kind === "message") return describeMessage(subject.envelope);
  const node = scene.nodes.find(({ id }) => id === subject.node)!;
  switch (subject.kind) {
    case "node":
      return {
        title: `Node ${node.id}`,
        status: withAge(formatRole(node), node),
        fields: nodeFields(node),
      };
    case "link": {
      const isBroken = isCut(scene.cuts, node.id, subject.peer);
      return {
        title: `Link between nodes ${node.id} and ${subject.peer}`,
        status: isBroken ? "cut" : "connected",
        fields: [["messages", `${isBroken ? "are lost" : "can pass"} in both directions`]],
      };
    }
    case "entry":
      return describeEntry(node, subject.index, scene, labelOf);
  }
}

/** Adds to a status that it is from the past, if the node may have changed since. */
function withAge(status: string, { state, down, isLastKnown }: NodeView): string {
  const isPast = isLastKnown || (down !== null && down !== "paused");
  return isPast && state !== null ? `${status}, last known state` : status;
}

function nodeFields({ state, down, isLastKnown }: NodeView): Field[] {
  if (state === null) return [];
  const fields: Field[] = [
    ["currentTerm", state.term],
    ["votedFor", state.votedFor ?? "none"],
    ["commitIndex", state.commitIndex],
    ["lastLogIndex", state.lastIndex],
  ];
  if (state.role === "leader") return fields;
  fields.push(
    ["lastLogTerm", state.lastIndex === 0 ? 0 : (termAt(state, state.lastIndex) ?? "unknown")],
    ["leader", state.leader ?? "unknown"],
  );
  if (state.timer !== null && down === null && !isLastKnown) {
    fields.push(["times out in", `${Math.max(0, Math.round(state.timer.remainingMs))} ms`]);
  }
  return fields;
}

function describeMessage(envelope: Arrow | SentMessage): SubjectDescription {
  const { from, to, message } = envelope;
  const status = `from node ${from} to node ${to}, ${PHASES["phase" in envelope ? envelope.phase : "sent"]}`;
  if (message.type === "foreign") return { title: message.name, status, fields: message.fields };
  const pairs = [...formatMessage(message).matchAll(/(\w+)=(\S+)/g)];
  return {
    title: MESSAGE_NAMES[message.type],
    status,
    fields: pairs.map(([, name, value]) => [name!, value!]),
  };
}

function describeEntry(
  node: NodeView,
  index: LogIndex,
  scene: Scene,
  labelOf: Replay["labelOf"],
): SubjectDescription {
  const title = `Entry ${formatNumber(index)} of node ${node.id}`;
  const absence = absenceAt(node.state, index, labelOf);
  if (absence !== null)
    return { title, status: absence, fields: absence === TRIMMED_KIND ? TRIMMED : NO_ENTRY };
  const currentTerm = node.state === null ? undefined : termAt(node.state, index);
  const term = currentTerm ?? overwrittenTermAt(node, index);
  if (term === undefined) {
    const status = isUnlisted(node, index) ? "trimmed, or too old to be listed" : "not in the log";
    return { title, status: node.state === null ? "unknown" : withAge(status, node), fields: [] };
  }
  const nodesUpTo = (limit: "durableIndex" | "commitIndex") =>
    scene.nodes.filter(
      ({ state }) => state && termAt(state, index) === term && index <= state[limit],
    );
  const fields: Field[] = [
    ["index", index],
    ["term", term],
    commandField(labelOf(index, term)),
    ["on the disk of", formatNodeList(nodesUpTo("durableIndex"))],
    ["known as committed by", formatNodeList(nodesUpTo("commitIndex"))],
  ];
  const unlisted = scene.nodes.filter((other) => isUnlisted(other, index));
  if (unlisted.length > 0) fields.push(["no information from", formatNodeList(unlisted)]);
  const status = currentTerm === undefined ? "overwritten" : statusAt(node.state!, index);
  return { title, status: withAge(status, node), fields };
}

/** Reports whether the page cannot tell which entry a node has at `index`, if any. */
function isUnlisted({ state }: NodeView, index: LogIndex): boolean {
  return state === null || (index <= state.lastIndex && termAt(state, index) === undefined);
}

/** Returns the text of an entry, or as much of it as the page has. */
function commandField(label: ReadLabel | undefined): Field {
  if (label === undefined) return ["command", "not known to this page; see raft log"];
  if (label.fullText) return ["command", formatLabel({ ...label, text: label.fullText })];
  return [mayBeCut(label) ? "command begins with" : "command", formatLabel(label) || '""'];
}

function formatNodeList(nodes: readonly NodeView[]): string {
  if (nodes.length === 0) return "no node";
  const names = nodes.map(({ id, state, isLastKnown }) =>
    isLastKnown && state !== null ? `${id} (last known)` : id,
  );
  return `${nodes.length === 1 ? "node" : "nodes"} ${names.join(", ")}`;
}
