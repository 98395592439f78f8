/** What happens to a node, told in sentences: NodeEvent -> lines for stderr, time of day first.
 *  How often a state that lasts is told is the node's affair. */

import { addressText, isLoopback } from "../base/hosts.ts";
import type { NodeId, WallMs } from "../base/types.ts";
import { commandVoice, endOf, sentenceOf, type Voice } from "../explain/facts.ts";
import { clusterFlag, type Hints } from "../explain/hints.ts";
import { dayAndTime, entriesText, numberWord, peerText, shortId } from "../explain/wording.ts";
import type { NodeEvent } from "../node/events.ts";
import { timeOfDay } from "../transport/clock.ts";

/** The text of one event, perhaps several lines; null when there is nothing new to say. */
export type Narrator = (event: NodeEvent, wallMs: WallMs) => string | null;

/** Continuation lines stand under the text, not under the time. */
const INDENT = " ".repeat("14:05:02  ".length);

/** Several peers may tell a node the same; it is told once. */
const SAME_BREATH_MS = 5_000;

/** The events of these types. */
type EventOf<Type extends NodeEvent["type"]> = Extract<NodeEvent, { readonly type: Type }>;

/** The narrator of node `self` of `cluster`. `ending`: what a person types to end it. */
export function createNarrator(
  self: NodeId,
  cluster: string,
  hints: Hints,
  ending = "Ctrl-C",
): Narrator {
  const voice = { ...commandVoice(cluster, hints), self, ending };
  let last = { line: "", wallMs: Number.NEGATIVE_INFINITY };
  return (event, wallMs) => {
    if (hints.local !== null && isExpected(event)) return null;
    const text = eventText(event, voice);
    if (text === null || event.type === "opened") return text;
    const [line = ""] = text.split("\n");
    if (line === last.line && wallMs - last.wallMs < SAME_BREATH_MS) return null;
    last = { line, wallMs };
    return `${timeOfDay(wallMs)}  ${text.replaceAll("\n", `\n${INDENT}`)}`;
  };
}

/** Nodes that are started together meet in a moment. */
function isExpected(event: NodeEvent): boolean {
  const waits = event.type === "fact" && event.fact.type === "not founded" && event.seconds === 0;
  return event.type === "met" || waits;
}

const ADMITTED = {
  voter: "this node is a voter now",
  joining: "this node is joining: it copies the log, and votes once it has caught up",
  learner: "this node is a learner now: it copies the log and has no vote",
} as const;

function eventText(event: NodeEvent, voice: Voice): string | null {
  const { self, hints, ending } = voice;
  switch (event.type) {
    case "opened":
      return openedText(event, hints);
    case "note":
    case "trace":
      return event.text;
    case "fact":
      return sentenceOf(event.fact, voice, event.seconds);
    case "over":
      return endOf(event.fact);
    case "met":
      return `met ${peerText(event.peer, true)}`;
    case "founded":
      return foundedText(event, voice);
    case "admitted":
      return ADMITTED[event.role];
    case "ready": {
      // Not in this terminal, where the node runs.
      const send = `${hints.command("send")} "hello"`;
      if (hints.local !== null) return `ready: in another terminal ${send}`;
      return `ready: ${send}   ${hints.command("status")}   (${ending} stops this node)`;
    }
    case "stopping":
      if (event.leader === null || event.handedOverMs === null) return "stopping";
      return `stopping: node ${event.leader} leads now (handed over in ${Math.round(event.handedOverMs)} ms)`;
    case "stopped by":
      // In the words that were typed elsewhere.
      return `stopped by ${event.by} (raft stop ${event.asLeader ? "leader" : self}${event.kill ? " --kill" : ""})`;
    case "leads": {
      const votes = event.votes.length === 0 ? "" : ` (votes: ${event.votes.join(", ")})`;
      return `node ${event.leader} leads in term ${event.term}${votes}`;
    }
    case "leader silent":
      return `node ${event.leader}, the leader, has been silent for ${event.seconds.toFixed(2)} s`;
    case "leadership lost":
      return `this node no longer leads: ${event.reason}. Nothing acknowledged is lost`;
    case "peer back":
      return `node ${event.peer.id} is back: ${event.votersHere} of ${event.voters} voters`;
  }
}

function openedText(event: EventOf<"opened">, hints: Hints): string {
  const where = isLoopback(event.address.host) ? "machine" : "network";
  const open =
    event.auth === "open"
      ? `open: anyone on this ${where} can read, write, falsify and stop it (${hints.executable} key new${clusterFlag(event.cluster)})`
      : "key";
  const address = addressText(event.address);
  // What the nodes of one terminal say alike is told once.
  const [who, place] =
    hints.local === null
      ? [`node ${event.id} of cluster ${event.cluster}, ${address}`, event.dataDir]
      : [`${hints.local} nodes of cluster ${event.cluster}`, event.dataDir.replace(/.\d+$/, "")];
  const lines = [
    `raft ${event.version}, ${who}, ${open}`,
    `data in ${place}${pastText(event, hints)}`,
  ];
  if (event.portTaken !== null && hints.local === null) {
    lines.push(
      `port ${event.portTaken} is taken by another program: this node uses ${event.address.port} and keeps it for next time`,
    );
  }
  if (event.networkDisk)
    lines.push(
      "this is a network disk: a node is only as durable as that disk, and nodes that share it fail together",
    );
  return lines.join("\n");
}

function pastText(event: EventOf<"opened">, hints: Hints): string {
  if (event.past === null) return " (new)";
  const founded =
    event.past.foundedMs === null ? "not founded" : `founded ${dayAndTime(event.past.foundedMs)}`;
  if (hints.local !== null) return `: ${founded} (to start anew: ${hints.wipeAll(1)})`;
  const anew = `to start anew: ${hints.wipe(event.id)}`;
  return `: ${entriesText(event.past.entries)}, ${founded}, last used ${dayAndTime(event.past.lastUsedMs)} (${anew})`;
}

function foundedText(event: EventOf<"founded">, { hints, self, ending }: Voice): string {
  const head = `founded cluster ${event.cluster} (${shortId(event.clusterId)}) with`;
  if (event.mixed) {
    const named = event.founders.map((peer) =>
      peer.userHost === null ? `${peer.id}` : `${peer.id} (${peer.userHost})`,
    );
    const anew = `${ending}, ${hints.wipe(self)}, then ${hints.upInCluster(self, "NAME")}`;
    return `${head} node ${named.join(", ")}. Not your group? ${anew}`;
  }
  const ids = event.founders.map((peer) => peer.id);
  if (ids.length === 1) return `${head} node ${ids[0]} alone: if it fails, so does the cluster`;
  const failing = ["none of them may fail", "any one of them may now fail"][event.canLose];
  return `${head} nodes ${ids.join(", ")}: ${failing ?? `any ${numberWord(event.canLose)} of them may now fail`}`;
}
