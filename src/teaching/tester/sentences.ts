/**
 * Puts a step into one sentence. Unlike the sentences of `src/teaching/trace`, these assume no
 * correct Raft, so they give no reasons and say only what the program has reported.
 */

import { formatList } from "../../base/lists.ts";
import { printable } from "../../base/text.ts";
import { commonIndexOf, formatCommand } from "./logs.ts";
import type { Log, Message } from "./protocol.ts";
import { isVictory, replyOf, type RunStep, approvalOf } from "./step.ts";

/** The number of commands that a sentence names. Of more, it gives only the count. */
const MAX_LISTED_COMMANDS = 3;
/** The longest value of a field that a sentence shows in full, in characters. */
const MAX_VALUE_LENGTH = 40;

/**
 * Returns the sentence for a step.
 *
 * @param previous - The step before it in the story, to which "that vote" can refer.
 */
export function describeStep(step: RunStep, previous: RunStep | undefined): string {
  const clauses = [describeInput(step, previous), ...describeEffects(step)];
  const last = clauses.length > 1 ? `, and ${clauses.pop()}` : "";
  return `Node ${step.node} ${clauses.join(", ")}${last}.`;
}

/** Formats a message with all of its fields: "RequestVoteReply (term 1, voteGranted true)". */
export function formatMessage(message: Message): string {
  const fields = fieldsOf(message).map((field) => field.join(" "));
  return `${formatValue(message.type)}${fields.length === 0 ? "" : ` (${fields.join(", ")})`}`;
}

/** Returns the names and values of a message's fields, except `to` and `type`, as text. */
export function fieldsOf(message: Message): (readonly [name: string, value: string])[] {
  return Object.entries(message)
    .filter(([name]) => name !== "to" && name !== "type")
    .map(([name, value]) => [formatValue(name), formatValue(value)]);
}

function describeInput(step: RunStep, previous: RunStep | undefined): string {
  const { input, envelope, before } = step;
  if (input.type === "start") return input.disk === null ? "starts" : "crashes and restarts";
  if (input.type === "command") return `gets the command ${input.command}`;
  if (input.type === "timeout") return "times out";
  if (envelope === null)
    return step.sent.length > 0 ? "sends a heartbeat" : "is due for a heartbeat";
  const { standard: message, sentIn } = envelope;
  const sender = `node ${sentIn.node}`;
  const isLate = message !== null && message.term < before.disk.term;
  const again = step.isDuplicate ? " again" : "";
  const owner = `${sender}'s${isLate ? " late" : ""}`;
  const isPrompt = sentIn === previous && !isLate;
  const approval = approvalOf(step);
  switch (message?.type) {
    case "RequestVote":
      if (approval === null) return `gets ${owner} RequestVote for term ${message.term}${again}`;
      return `${approval ? "grants" : "refuses"} ${sender} its vote for term ${message.term}${again}`;
    case "RequestVoteReply": {
      const noun = message.voteGranted ? "vote" : "refusal";
      return isPrompt
        ? `gets that ${noun}`
        : `gets ${owner} ${noun} from term ${message.term}${again}`;
    }
    case "AppendEntries": {
      const { term, prevLogIndex, entries, leaderCommit } = message;
      const verb = approval === null ? "gets" : approval ? "accepts" : "rejects";
      const commit = leaderCommit > 0 ? `, leaderCommit ${leaderCommit}` : "";
      return `${verb} ${owner} AppendEntries${again} (term ${term}, ${formatCommands(entries)} after index ${prevLogIndex}${commit})`;
    }
    case "AppendEntriesReply": {
      const noun = message.success ? "acknowledgment" : "rejection";
      const match = message.success ? `, matchIndex ${message.matchIndex}` : "";
      return `gets ${isPrompt ? "that" : owner} ${noun}${again} (term ${message.term}${match})`;
    }
    case undefined:
      return `gets ${owner} ${formatMessage(envelope.message)}${again}`;
  }
}

function describeEffects(step: RunStep): string[] {
  const { input, before, after } = step;
  if (step.hasFailed) return ["fails"];
  const { log } = after.disk;
  // The messages are ahead of the disk if the node has not saved its term.
  const term = Math.max(after.disk.term, ...step.sent.map(({ standard }) => standard?.term ?? 0));
  const effects: string[] = [];
  const isNewTerm = term !== before.disk.term;
  if (isVictory(step)) effects.push(`leads term ${term}`);
  else if (after.role !== before.role || (isNewTerm && after.role === "candidate")) {
    if (input.type !== "start") effects.push(`becomes a ${after.role} in term ${term}`);
  } else if (isNewTerm && approvalOf(step) === null) effects.push(`moves to term ${term}`);

  const common = commonIndexOf(before.disk.log, log);
  const [deleted, added] = [before.disk.log.slice(common), log.slice(common)];
  const place = `${Math.max(added.length, deleted.length) > 1 ? "from" : "at"} index ${common + 1}`;
  if (deleted.length > 0 && added.length > 0)
    effects.push(`replaces ${formatCommands(deleted)} with ${formatCommands(added)} ${place}`);
  else if (deleted.length > 0) effects.push(`deletes ${formatCommands(deleted)} ${place}`);
  else if (added.length > 0) {
    const isCommand =
      input.type === "command" && added.length === 1 && added[0]![1] === input.command;
    effects.push(`stores ${isCommand ? "it" : formatCommands(added)} ${place}`);
  }

  if (after.commitIndex > before.commitIndex) effects.push(`commits index ${after.commitIndex}`);
  else if (after.commitIndex < before.commitIndex && input.type !== "start")
    effects.push(`lowers its commitIndex to ${after.commitIndex}`);

  const own = step.sent.filter(({ standard }) => standard === null);
  const types = new Set(own.map(({ message }) => formatValue(message.type)));
  if (types.size > 0 && input.type !== "heartbeat")
    effects.push(
      own.length === 1 && own[0] === replyOf(step) ? "replies" : `sends ${formatList([...types])}`,
    );
  const isRequest = step.envelope?.standard?.type.endsWith("Reply") === false;
  if (isRequest && replyOf(step) === undefined) effects.push("does not reply");
  const isTrigger = input.type !== "message" && input.type !== "start";
  return isTrigger && effects.length === 0 && step.sent.length === 0 ? ["does nothing"] : effects;
}

function formatCommands(entries: Log): string {
  if (entries.length === 0) return "no entries";
  if (entries.length > MAX_LISTED_COMMANDS) return `${entries.length} entries`;
  return formatList(entries.map((entry) => (entry[1] === null ? "a no-op" : formatCommand(entry))));
}

function formatValue(value: unknown): string {
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return printable(text.length > MAX_VALUE_LENGTH ? `${text.slice(0, MAX_VALUE_LENGTH)}...` : text);
}
