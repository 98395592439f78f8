/** Turns the messages of a step into arrows, and into lines in the notation of Figure 2. */

import type { NodeId } from "../../base/types.ts";
import { formatEntryText } from "./entry-text.ts";
import type { TracedMessage, TraceEvent } from "../../formats/trace/events.ts";
import { formatMessage } from "../../formats/trace/format.ts";
import type { Arrow, ClientArrow } from "./steps.ts";

/** The longest label that fits between two nodes. */
export const MAX_LABEL_LENGTH = 12;

/** Returns the arrows of `events`. Of several messages in one direction, the last one is drawn. */
export function arrowsOf(events: readonly TraceEvent[]): readonly Arrow[] {
  return drawnMessagesOf(events).map((event) => {
    const [from, to] = endsOf(event);
    const isPreVote = event.message.type === "preVote" || event.message.type === "preVoteReply";
    return {
      from,
      to,
      message: event.message,
      label: formatLabel(event.message),
      phase: phaseOf(event),
      isPreVote,
    };
  });
}

/** Returns one line for each arrow of `events`: "1 -> 2  TimeoutNow  term=3". */
export function detailsOf(events: readonly TraceEvent[]): readonly string[] {
  return drawnMessagesOf(events).map(
    (event) => `${endsOf(event).join(" -> ")}  ${formatMessage(event.message)}`,
  );
}

/** Returns the arrow for the request or response of a client, or null for any other event. */
export function clientArrowOf([event]: readonly TraceEvent[]): ClientArrow | null {
  const node = event !== undefined && "via" in event ? (event.via ?? null) : null;
  const arrow = (phase: ClientArrow["phase"], text: string): ClientArrow => ({
    node,
    phase,
    label: formatEntryText(text, MAX_LABEL_LENGTH),
  });
  switch (event?.type) {
    case "request":
      return arrow("request", event.text);
    case "response":
      if (event.index !== null) return arrow("response", "committed");
      return arrow("failure", event.hasFailed === true ? "failed" : "unknown");
    case "read request":
      return arrow("request", "read?");
    case "read response":
      return event.hasFailed
        ? arrow("failure", "failed")
        : arrow("response", event.text ?? "empty");
    default:
      return null;
  }
}

type MessageEvent = Extract<TraceEvent, { message: TracedMessage }>;

function drawnMessagesOf(events: readonly TraceEvent[]): readonly MessageEvent[] {
  const byDirection = new Map<string, MessageEvent>();
  for (const event of events) if ("message" in event) byDirection.set(endsOf(event).join(), event);
  return [...byDirection.values()];
}

function endsOf(event: MessageEvent): readonly [from: NodeId, to: NodeId] {
  if (event.type === "fault") return [event.from, event.to];
  return event.type === "send" ? [event.node, event.to] : [event.from, event.node];
}

function phaseOf(event: MessageEvent): Arrow["phase"] {
  if (event.type !== "fault") return event.type === "send" ? "sent" : "received";
  return event.fault === "lost" || event.fault === "partitioned" ? "dropped" : "sent";
}

const VOTE_LABELS = { granted: "yes", rejected: "no", deferred: "not now" } as const;
const PRE_VOTE_LABELS = { ...VOTE_LABELS, granted: "would vote", rejected: "would not" } as const;

function formatLabel(message: TracedMessage): string {
  switch (message.type) {
    case "preVote":
      return "pre-vote?";
    case "vote":
      return "vote?";
    case "preVoteReply":
      return PRE_VOTE_LABELS[message.result];
    case "voteReply":
      return VOTE_LABELS[message.result];
    case "append": {
      const { prevLogIndex, lastIndex } = message;
      const count = lastIndex - prevLogIndex;
      if (count === 0) return "match?";
      if (count === 1) return firstThatFits(`entry ${lastIndex}`, "1 entry");
      return firstThatFits(
        `entries ${prevLogIndex + 1}-${lastIndex}`,
        `${count} entries`,
        "entries",
      );
    }
    case "appendReply":
      return message.result === "matched"
        ? firstThatFits(`ok up to ${message.matchIndex}`, "ok")
        : "no";
    case "heartbeat":
      return "heartbeat";
    case "heartbeatReply":
      return firstThatFits(`term ${message.term}`, "reply");
    case "installSnapshot":
      return "snapshot";
    case "timeoutNow":
      return "take over";
    case "lostData":
      return "data lost";
  }
}

function firstThatFits(...labels: readonly string[]): string {
  return labels.find((label) => label.length <= MAX_LABEL_LENGTH)!;
}
